//! The tests of `conclave-core` have the other decisions that a snapshot must not undo.

use super::{CLUSTER, append_entries, applied, entry, follower, sent_of, untold};
use crate::types::Entry;
use conclave_core::custody::Signers;
use conclave_core::{
    Actor, Authentication, Body, Change, Custodian, Custody, Generation, KekNumber, Later, Level,
    PrincipalName, RequestId, RootWrapped, SetId, TimeMs, Wrapped, Write,
};
use futures::stream;

/// A ceremony, and then ticks up to the entry `last`.
fn ceremony(signers: Option<Signers>, last: u8) -> Vec<Entry> {
    let [admin, ann, bob] = ["admin", "ann", "bob"].map(|it| PrincipalName::new(it).unwrap());
    let (set, proof, recipient) = (SetId([2; 16]), [6; 32], |name| format!("age1{name}"));
    let wrapped = Wrapped {
        kek: KekNumber(1),
        blob: vec![1; 40],
        tag: Vec::new(),
    };
    let custodians = [&ann, &bob];
    let mut custody = Custody {
        set,
        generation: Generation(1),
        threshold: 2,
        custodians: (custodians.map(|it| Custodian::new(it.clone(), recipient(it), &proof))).into(),
        check_value: [4; 32],
        wrapped: RootWrapped {
            hsm_kek: wrapped.clone(),
            software_kek: wrapped.clone(),
            integrity_key: wrapped.clone(),
            audit_signing_key: wrapped,
        },
        audit_verifier_key: "audit+1".to_owned(),
        later: Later::default(),
    };
    custody.later.signers = signers;
    let joins = custodians.map(|it| {
        (
            it,
            Change::JoinCustody {
                recipient: recipient(it),
            },
        )
    });
    let confirmations = custodians.map(|it| (it, Change::ConfirmShare { set, proof }));
    let mut changes = (joins.into_iter())
        .chain([(&admin, Change::InitCustody(Box::new(custody)))])
        .chain(confirmations);
    let form = Body::FormAt {
        cluster: CLUSTER,
        admins: vec![admin.clone()],
        level: Level::NEWEST,
    };
    let later = (1..=last).map(|number| {
        changes.next().map_or(Body::Tick, |(by, change)| {
            Body::Write(Write {
                request: RequestId([number; 16]),
                attempt: 0,
                actor: Actor::Principal(by.clone(), Authentication::Certificate([1; 32])),
                source: "test".to_owned(),
                change,
                later: Later::default(),
            })
        })
    });
    let bodies = (0..).zip([form].into_iter().chain(later));
    bodies
        .map(|(index, it)| entry(index, TimeMs(index), it))
        .collect()
}

#[tokio::test]
async fn a_snapshot_that_drops_the_signatures_is_refused() {
    let signers = Signers {
        keys: vec![[1; 32], [2; 32]],
        ..Signers::default()
    };
    let api = follower().await;
    append_entries(&api, ceremony(Some(signers.clone()), 5), Some(5)).await;
    applied(&api, 5).await;
    let take = async |signers| {
        let (offer, chunks) = sent_of(ceremony(signers, 16)).await;
        let mut chunks = stream::iter(chunks.into_iter().map(Ok));
        api.take(&offer, &mut chunks, &untold()).await
    };
    let refused = take(None).await.unwrap_err();
    assert!(refused.message().contains("signatures"), "{refused}");
    take(Some(signers)).await.unwrap();
    applied(&api, 16).await;
}
