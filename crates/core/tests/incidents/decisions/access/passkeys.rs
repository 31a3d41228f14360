//! The accounts of the console (docs/operate/console.md).

use crate::incidents::cluster::{Cluster, HOUR, who};
use crate::incidents::console::{CODE, REFUSED, fingerprint, invite, passkey, revoke};
use crate::incidents::rules::add;
use conclave_core::access::{Account, ConsoleStep, PublicPasskey};
use conclave_core::limits::INVITATION_LIFE_MS;
use conclave_core::{Authentication, Change, Later, Rule, State, Table, TimeMs};

const INVITED: (&str, Authentication) = ("ann", Authentication::Console(CODE));

fn adding(id: Vec<u8>, key: Vec<u8>, fingerprint: String) -> ConsoleStep {
    let public = PublicPasskey {
        id,
        key,
        fingerprint,
        later: Later(()),
    };
    ConsoleStep::AddPasskey(public.into())
}

fn account_of_ann(cluster: &Cluster) -> Account {
    let account = cluster.state.logins().accounts().get(&who("ann"));
    account.cloned().unwrap_or_default()
}

/// Each principal has a passkey. Copies one row, because so many writes would be slow.
fn with_accounts(count: usize) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.enter("user0000", 1);
    let sign_out = ConsoleStep::SignOut { everywhere: true };
    cluster.must("user0000", Change::Console(sign_out));
    let mut rows = Vec::new();
    cluster.state.each_row(&mut |table, name, row| {
        if let (Table::Logins, Some(stem)) = (table, name.strip_suffix(b"0000")) {
            let names = (0..count).map(|number| [stem, format!("{number:04}").as_bytes()].concat());
            rows.extend(names.map(|name| (table, name, row.to_vec())));
        } else {
            rows.push((table, name.to_vec(), row.to_vec()));
        }
    });
    cluster.state = State::load(rows).expect("the rows are sound");
    cluster
}

#[test]
fn each_part_of_a_passkey_is_checked() {
    let longest = format!("{:a<64}", "SHA256:");
    for (id_bytes, key_bytes, fingerprint, expected) in [
        (512, 512, longest.as_str(), true),
        (0, 1, "SHA256:a", false),
        (513, 1, "SHA256:a", false),
        (1, 513, "SHA256:a", false),
        (1, 1, "MD5:a", false),
        (1, 1, "SHA256:a\n", false),
        (1, 1, &format!("{longest}a"), false),
    ] {
        let step = adding(vec![1; id_bytes], vec![1; key_bytes], fingerprint.into());
        assert_eq!(step.is_bounded(), expected, "{step:?}");
    }
}

#[test]
fn a_passkey_needs_a_new_id_and_a_new_key() {
    let mut cluster = Cluster::with_passkeys();
    cluster.must("ann", invite());
    for (id, key, is_added) in [(1, 3, false), (3, 1, false), (3, 3, true)] {
        let change = Change::Console(adding(vec![id], vec![key], fingerprint(key)));
        assert_eq!(cluster.write_by(INVITED, change).is_ok(), is_added);
    }
}

#[test]
fn a_principal_who_is_shut_out_cannot_use_an_earlier_code() {
    let mut cluster = Cluster::new();
    cluster.must("ann", invite());
    cluster.must("root", add("deny ann all on *"));
    assert_eq!(cluster.write_by(INVITED, passkey(1)), REFUSED);
}

#[test]
fn a_revocation_of_own_passkeys_under_another_name_ends_nothing() {
    let mut cluster = Cluster::with_passkeys();
    assert_eq!(cluster.write("ann", revoke("bob", None, true)), REFUSED);
    assert_eq!(cluster.sessions(), [1, 2]);
}

/// The certificate 1 has asked for both passkeys, and the certificate 2 for the code.
#[test]
fn a_revoked_certificate_leaves_the_passkeys_of_other_certificates() {
    let certificate = |number| Authentication::Certificate([number; 32]);
    for (revoked, passkeys, is_invited) in [(1, 0, false), (2, 2, false), (3, 2, true)] {
        let mut cluster = Cluster::with_passkeys();
        cluster.write_by(("ann", certificate(2)), invite()).unwrap();
        let change = Change::add_rule(Rule::revoking(&[revoked; 32]));
        cluster.write_by(("root", certificate(9)), change).unwrap();
        let account = account_of_ann(&cluster);
        assert_eq!(account.passkeys.len(), passkeys);
        assert_eq!(account.is_invited(&CODE, TimeMs(cluster.time)), is_invited);
    }
}

#[test]
fn a_session_counts_for_its_passkey_for_eight_hours_and_then_a_sign_in_clears_it() {
    let counts = |cluster: &Cluster, time| {
        let account = account_of_ann(cluster);
        [0, 1].map(|index| account.sessions_of(&account.passkeys[index], TimeMs(time)))
    };
    let mut cluster = Cluster::with_passkeys();
    cluster.sign_in("ann", 1, 3, cluster.time + 1).unwrap();
    let end = cluster.time + 8 * HOUR;
    assert_eq!(counts(&cluster, end - 1), [2, 1]);
    assert_eq!(counts(&cluster, end), [0, 0]);
    cluster.time = end;
    cluster.sign_in("ann", 1, 4, end).unwrap();
    assert_eq!(counts(&cluster, end - 1), [1, 0]);
}

#[test]
fn among_ten_thousand_accounts_only_an_expired_code_makes_room() {
    let mut cluster = with_accounts(9_999);
    cluster.must("ann", invite());
    cluster.must("user0000", invite());
    cluster.time += INVITATION_LIFE_MS - 1;
    assert_eq!(cluster.refuses("bob", invite()), "LIMIT_REACHED");
    cluster.time += 1;
    cluster.must("bob", invite());
    assert_eq!(account_of_ann(&cluster), Account::default());
    assert_eq!(cluster.state.logins().accounts().len(), 10_000);
}
