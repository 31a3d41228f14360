//! Signatures of "a statement" by OpenSSH 9.2 with its software FIDO token, and by Chromium with its virtual authenticator.

use conclave_crypto::approval::verify;
use conclave_record::Signature;

const STATEMENT: &str = "a statement";

fn file(name: &str) -> String {
    std::fs::read_to_string(format!("tests/vectors/approvals/{name}.txt"))
        .expect("it is in the repository")
}

/// The fingerprint that `ssh-keygen -l` printed, and the signature.
fn ssh(name: &str) -> (String, Signature) {
    let text = file(name);
    let (fingerprint, ssh) = text.split_once('\n').expect("it has two parts");
    (
        fingerprint.to_owned(),
        Signature {
            ssh: ssh.to_owned(),
            ..Signature::default()
        },
    )
}

#[test]
fn signatures_of_openssh_verify_only_unchanged() {
    for (name, touched) in [
        ("ed25519", None),
        ("ed25519-sk", Some(true)),
        ("ecdsa-sk", Some(true)),
        ("no-touch", Some(false)),
    ] {
        let (fingerprint, good) = ssh(name);
        let signed = verify(&good, STATEMENT).unwrap();
        assert_eq!(
            (signed.fingerprint, signed.touched, signed.page),
            (fingerprint, touched, None)
        );
        assert_eq!(verify(&good, "a statement."), None);
        for at in good.ssh.find('\n').unwrap() + 1..good.ssh.rfind("\n-").unwrap() {
            let mut bad = good.clone();
            bad.ssh.replace_range(
                at..=at,
                if good.ssh[at..].starts_with('A') {
                    "B"
                } else {
                    "A"
                },
            );
            assert_eq!(verify(&bad, STATEMENT), None, "{name} at {at}");
            bad.ssh.truncate(at);
            assert_eq!(verify(&bad, STATEMENT), None, "{name} cut at {at}");
        }
    }
    assert_eq!(
        verify(&ssh("commit").1, STATEMENT),
        None,
        "another namespace"
    );
}

#[test]
fn an_assertion_of_a_browser_verifies_only_unchanged() {
    let good: Vec<_> = file("passkey")
        .lines()
        .map(|it| hex::decode(it).unwrap())
        .collect();
    let check = |parts: Vec<Vec<u8>>, statement| {
        let [passkey, client_data, authenticator_data, assertion] = parts.try_into().unwrap();
        verify(
            &Signature {
                ssh: String::new(),
                passkey,
                client_data,
                authenticator_data,
                assertion,
            },
            statement,
        )
    };
    let signed = check(good.clone(), STATEMENT).unwrap();
    assert_eq!(
        (signed.touched, signed.page.as_deref()),
        (Some(true), Some("kms1.example.com"))
    );
    assert_eq!(check(good.clone(), "a statement."), None);
    for (part, at) in (0..4).flat_map(|part| (0..good[part].len()).map(move |at| (part, at))) {
        let mut bad = good.clone();
        bad[part][at] ^= 1;
        assert_eq!(check(bad, STATEMENT), None, "part {part} at {at}");
    }
}
