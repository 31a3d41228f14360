use crate::limits::DAY;
use crate::{
    Admission, Authority, Certificate, Invitation, Invitee, KeySource, PkiError, Signer, pem,
};
use conclave_input::Input;
use conclave_types::{ClusterId, PrincipalName};
use tempfile::TempDir;

async fn authority() -> (TempDir, Authority) {
    let dir = TempDir::new().unwrap();
    let source = KeySource {
        token: None,
        secret: "five words drawn by dice".to_owned().into(),
    };
    let authority = Authority::create(&dir.path().join("authority"), ClusterId([7; 16]), source)
        .await
        .unwrap();
    (dir, authority)
}

fn invite(authority: &mut Authority) -> Invitation {
    let name = PrincipalName::new("ann").unwrap();
    authority
        .invite(
            Invitee::Principal {
                name,
                is_custodian: true,
            },
            DAY,
        )
        .unwrap()
}

fn request(invitation: &Invitation) -> Certificate {
    invitation
        .request(&Signer::generate().unwrap().public_key())
        .unwrap()
}

#[track_caller]
fn assert_refused(admission: Result<Admission, PkiError>, reason: &str) {
    let admission = admission.unwrap();
    assert!(
        matches!(&admission, Admission::Refused(why) if why.contains(reason)),
        "{admission:?}"
    );
}

#[tokio::test]
async fn an_invitation_admits_one_key() {
    let (_dir, mut authority) = authority().await;
    let invitation = invite(&mut authority);
    let first = request(&invitation);
    let Admission::Admitted(issued) = authority.admit(&first, &[]).unwrap() else {
        panic!("the first request was refused")
    };
    assert_eq!(issued.public_key(), first.public_key());
    assert_eq!(issued.identity(), Some(invitation.terms.invitee.identity()));
    assert_eq!(authority.admit(&first, &[]).unwrap(), Admission::Known);
    assert_refused(authority.admit(&request(&invitation), &[]), "used before");

    let copied = invite(&mut authority);
    let rivals = [request(&copied), request(&copied)];
    assert_refused(authority.admit(&rivals[0], &rivals), "two keys");
    assert_refused(authority.admit(&rivals[1], &[]), "withdrawn");

    let superseded = invite(&mut authority);
    invite(&mut authority);
    assert_refused(authority.admit(&request(&superseded), &[]), "withdrawn");
}

#[tokio::test]
async fn another_authority_admits_nobody_even_for_the_same_cluster() {
    let ((_ours, mut ours), (_theirs, mut theirs)) = (authority().await, authority().await);
    invite(&mut ours);
    assert_refused(
        ours.admit(&request(&invite(&mut theirs)), &[]),
        "has not issued",
    );
}

#[tokio::test]
async fn a_changed_byte_of_the_terms_is_noticed() {
    let (_dir, mut authority) = authority().await;
    let invitation = invite(&mut authority);
    let file = Input::new("ann.invitation", invitation.text().as_bytes());
    assert_eq!(Invitation::parse(&file).unwrap().terms, invitation.terms);

    let content = file.invitation().unwrap();
    let end = str::from_utf8(&content)
        .unwrap()
        .find(r#"","certificate":"#)
        .unwrap();
    for at in 0..end {
        let mut changed = content.to_vec();
        changed[at] ^= 1;
        let file = Input::new(
            "ann.invitation",
            pem("CONCLAVE INVITATION", &changed).as_bytes(),
        );
        assert!(
            matches!(Invitation::parse(&file), Err(PkiError::Altered(_))),
            "byte {at}"
        );
    }
}

#[tokio::test]
async fn an_old_copy_of_the_ledger_learns_what_was_revoked() {
    let (_dir, mut authority) = authority().await;
    let (who, key) = (
        invite(&mut authority).terms.invitee.identity(),
        Signer::generate().unwrap().public_key(),
    );
    let issued = authority.issue(&who, &key, &[], 1).unwrap();
    let old = authority.ledger.clone();
    authority.ledger.revoke(|it| *it == issued).unwrap();
    let lists = authority.delivery().unwrap().revocation_lists;

    authority.ledger = old;
    assert_eq!(authority.ledger.current().len(), 1);
    authority.ledger.absorb(&lists[0]);
    assert!(authority.ledger.current().is_empty());
    assert!(matches!(
        authority.renew(&issued, &[], 1),
        Err(PkiError::Refused { .. })
    ));
}
