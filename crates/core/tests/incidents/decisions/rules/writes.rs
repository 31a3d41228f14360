//! Where a write needs its permission, and what a refused caller learns.

use crate::incidents::approvals::suspend;
use crate::incidents::cluster::{Cluster, HOUR, PROOF, custody, join, key, wrapped};
use crate::incidents::data_key_lives::registration;
use crate::incidents::logins::LOGIN;
use crate::incidents::rules::{add, label};
use conclave_core::clouds::CloudStep;
use conclave_core::rules::Why;
use conclave_core::{
    Change, DataKeyId, Forbidden, ImportJobId, ImportLife, ImportMethod, KeyringName, Later,
    NewImportJob, Pairs, Permission, Protection,
};

#[test]
fn a_change_belongs_to_the_keyring_of_its_subject() {
    let mut cluster = Cluster::with_rules(&["allow ann user on a"]);
    let (id, unknown) = (DataKeyId([1; 16]), DataKeyId([2; 16]));
    assert!(cluster.records(registration(&cluster, id, Pairs::default())));
    let job = NewImportJob {
        id: ImportJobId([5; 16]),
        keyring: KeyringName::new("b").unwrap(),
        method: ImportMethod::RsaOaep3072Sha256Aes256,
        lives: ImportLife::from_ms(HOUR).unwrap(),
        set: custody().set,
        wrapped: wrapped(),
        public: Box::default(),
        protection: Protection::Software,
        later: Later::default(),
    };
    let target = CloudStep::RemoveTarget {
        target: key("c/google"),
        force: false,
    };
    for (change, expected) in [
        (suspend(), Some("a")),
        (Change::DeleteDataKey { id }, Some("a")),
        (Change::DeleteDataKey { id: unknown }, None),
        (Change::CreateImportJob(job.into()), Some("b")),
        (Change::Cloud(target.into()), Some("c")),
        (add("allow ann read on d"), Some("d")),
        (add("allow ann read on e/k"), Some("e")),
        (add("allow ann read on *"), None),
        (Change::CorrectTime, None),
    ] {
        let keyring = cluster.state.keyring_of(&change);
        assert_eq!(
            keyring.as_ref().map(KeyringName::as_str),
            expected,
            "{change:?}"
        );
    }
}

#[test]
fn a_refusal_says_what_the_caller_lacks() {
    // As in docs/reference/reasons.md.
    let decrypt =
        "the caller may not decrypt with this key: this needs a rule that allows `decrypt`";
    for (act, end) in [
        (Permission::Decrypt, decrypt),
        (Permission::TakeBackup, "allows `backup` on `*`"),
        (Permission::Seal, "allows `seal` on `*`, or a custodian"),
        (Permission::Unseal, "needs a custodian"),
        (Permission::Approve, "proposal that names the caller"),
    ] {
        let text = Forbidden::from(act).to_string();
        assert!(text.ends_with(end), "{text}");
    }
}

#[test]
fn the_refusal_of_a_guarded_label_says_where_access_is_needed() {
    for (guard, place) in [
        ("allow bob read on a", "the keyring"),
        ("deny bob read on *", "`*`"),
    ] {
        let guard = format!("{guard} when label.env = dev");
        let mut cluster = Cluster::with_rules(&["allow ann label on a", &guard]);
        let text = cluster
            .write("ann", label("env", "dev"))
            .unwrap_err()
            .to_string();
        assert!(
            text.contains(&format!("\"env\", so this needs `access` on {place}")),
            "{text}"
        );
    }
}

#[test]
fn a_share_needs_both_a_custodian_and_a_certificate() {
    let mut cluster = Cluster::logged_in();
    let refused = |why| {
        Err(Forbidden {
            act: Permission::Unseal,
            why,
        }
        .into())
    };
    let confirm = Change::ConfirmShare {
        set: custody().set,
        proof: PROOF,
    };
    assert_eq!(cluster.write("ann", confirm), refused(Why::NoRule));
    assert_eq!(
        cluster.write_by(("ann", LOGIN), join("ann")),
        refused(Why::NotCertified)
    );
}
