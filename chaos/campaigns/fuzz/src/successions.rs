//! No changed succession leads a verifier anywhere, even if the newest audit key has signed the change.

use crate::input::{edited, parts};
use conclave_crypto::audit::verifier_key;
use conclave_crypto::custodian::CustodianKey;
use conclave_crypto::succession::{AuditKeys, sign};
use conclave_crypto::{AuditSigningSeed, Share};
use std::sync::LazyLock;

static BEGINNING: LazyLock<String> =
    LazyLock::new(|| format!("conclave-succession/1\n{}", holders(1)));
static GENUINE: LazyLock<String> = LazyLock::new(|| {
    let statement = format!(
        "conclave-handover/1\nfrom 1\nto 2\nresult 0\n{}",
        holders(2)
    );
    let signatures = custodians(1).map(|it| {
        let armored = it.sign(&statement);
        format!("signature {}\n", armored.lines().nth(1).unwrap())
    });
    let (signatures, root) = (signatures.concat(), hex::encode([4; 32]));
    format!("{}{statement}{signatures}retired 40 {root}\n", *BEGINNING)
});

/// The parts are edits before and after the signing, and lines to add.
pub(crate) fn run(input: &[u8]) {
    let [before, after, added] = parts(input);
    let body = [&edited(GENUINE.as_bytes(), before), added].concat();
    let signed = sign(&seed(2), &String::from_utf8_lossy(&body));
    let offered = String::from_utf8_lossy(&edited(signed.as_bytes(), after)).into_owned();
    if let Ok(keys) = AuditKeys::parse(&offered) {
        assert_eq!(AuditKeys::parse(&keys.to_string()), Ok(keys));
    }
    let mut keys = AuditKeys::parse(&BEGINNING).unwrap();
    let followed = keys.follow(&offered);
    assert!(followed.is_ok() || !input.is_empty());
    let text = keys.to_string();
    if text != *BEGINNING {
        // No custodian signs the other lines. The newest key vouches for them.
        let is_vouched = |line: &&str| {
            ["signature ", "retired ", "signed "]
                .iter()
                .any(|it| line.starts_with(it))
        };
        let [found, genuine] = [&text, &GENUINE].map(|it| it.lines().filter(|it| !is_vouched(it)));
        assert!(followed.is_ok() && found.eq(genuine), "{text}");
        assert_eq!(keys.newest(), key(2));
    }
}

fn seed(number: u8) -> AuditSigningSeed {
    AuditSigningSeed::from_fn(|it| it.fill(number))
}

fn key(number: u8) -> String {
    verifier_key(&seed(number), "log").unwrap()
}

fn custodians(set: u8) -> [CustodianKey; 2] {
    [0, 1].map(|it| CustodianKey::of(&Share::from_bytes(&[10 * set + it; 113]).unwrap()))
}

fn holders(set: u8) -> String {
    let lines = custodians(set).map(|it| format!("custodian {}\n", hex::encode(it.id())));
    format!("audit-key {}\nthreshold 2\n{}", key(set), lines.concat())
}
