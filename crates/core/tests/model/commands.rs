//! Turns steps into commands, as a node would make them.

use crate::model::finding;
use crate::model::grant::{Grant, Role};
use crate::model::reference::Model;
use crate::model::steps::{DataKeyStep, Kind, Step, UseStep, key_name, principal};
use conclave_core::{
    Actor, Algorithm, AttemptId, AuditSequence, Authentication, BatchId, Body, Change, ClusterId,
    Command, Custodian, Custody, CustodyEvent, DataKeyId, EncryptionContext, Generation, KekNumber,
    KeyId, KeySpec, KeyringName, Later, Level, NodeId, PrincipalName, Protection, RequestId,
    Revision, RewrapPolicy, Rewrapped, RootWrapped, RotationPeriod, Scope, SetId, State, TimeMs,
    UseBatch, VersionNumber, WaitingPeriod, Wrapped, Write,
};

/// In the order in which they become custodians.
const CUSTODIANS: [&str; 4] = ["bob", "carl", "ann", "root"];

fn recipient(number: u8) -> String {
    format!("age1{number}")
}

fn wrapped(bytes: u16) -> Wrapped {
    Wrapped {
        kek: KekNumber(1),
        blob: vec![7; usize::from(bytes)],
        tag: Vec::new(),
    }
}

fn custody(set: u8, count: u8, threshold: u8, confirmed: bool) -> Custody {
    let custodian = |name: &&str| {
        let name = PrincipalName::new(name).expect("a good name");
        let mut it = Custodian::new(name, recipient(0), &[set; 32]);
        it.confirmed = confirmed;
        it
    };
    Custody {
        set: SetId([set; 16]),
        generation: Generation(1),
        threshold,
        custodians: CUSTODIANS
            .iter()
            .take(usize::from(count))
            .map(custodian)
            .collect(),
        check_value: [set; 32],
        wrapped: RootWrapped {
            hsm_kek: wrapped(40),
            software_kek: wrapped(40),
            integrity_key: wrapped(40),
            audit_signing_key: wrapped(40),
        },
        audit_verifier_key: "audit+1".to_owned(),
        later: Later::default(),
    }
}

fn event(number: u8, custodian: u8, set: u8, reason: u16) -> CustodyEvent {
    let set = SetId([set; 16]);
    let attempt = AttemptId([custodian; 16]);
    let reason = "r".repeat(usize::from(reason));
    match number {
        0 => CustodyEvent::ShareAccepted { set, attempt },
        1 => CustodyEvent::ShareRefused {
            custodian: None,
            reason,
        },
        2 => CustodyEvent::Unsealed { set, attempt },
        3 => CustodyEvent::Resumed,
        4 => CustodyEvent::Cancelled { attempt },
        _ => CustodyEvent::Sealed { reason },
    }
}

impl Step {
    /// The command as a node makes it. The node sees `current`, or `stale` where it lags.
    pub(crate) fn command(
        &self,
        model: &Model,
        current: &State,
        stale: &State,
        past: &[Command],
    ) -> Command {
        let body = match &self.kind {
            Kind::Repeat(which) => match past.iter().rev().nth(usize::from(*which)) {
                Some(command) => return command.clone(),
                None => Body::Tick,
            },
            Kind::Tick => Body::Tick,
            Kind::Form(admins) => Body::Form {
                cluster: ClusterId([1; 16]),
                admins: admins.iter().copied().map(principal).collect(),
            },
            Kind::Uses {
                incarnation,
                sequence,
                records,
            } => {
                let seen = |step: &UseStep| if step.stale { stale } else { current };
                let id = BatchId {
                    incarnation: u64::from(*incarnation),
                    sequence: u64::from(*sequence),
                };
                Body::Uses(UseBatch::new(
                    id,
                    records.iter().map(|it| it.record(seen(it))),
                ))
            }
            Kind::Create { .. }
            | Kind::Rotate { .. }
            | Kind::Transition { .. }
            | Kind::SetRotation { .. }
            | Kind::Destroy { .. }
            | Kind::OfDataKeys(_)
            | Kind::Finding(_)
            | Kind::Erased(_)
            | Kind::CorrectTime { .. }
            | Kind::RaiseLevel(_)
            | Kind::Forget(_)
            | Kind::Access { .. }
            | Kind::InitCustody { .. }
            | Kind::Join(_)
            | Kind::Confirm { .. }
            | Kind::Event { .. } => Body::Write(Write {
                request: RequestId([self.request; 16]),
                attempt: 0,
                actor: if self.actor == 9
                    || matches!(
                        self.kind,
                        Kind::Erased(_) | Kind::OfDataKeys(DataKeyStep::Rewrap { .. })
                    ) && self.actor != 1
                {
                    Actor::Node
                } else {
                    Actor::Principal(principal(self.actor), Authentication::Certificate([1; 32]))
                },
                source: "s".repeat(usize::from(self.source)),
                change: self.change(model),
                later: Later::default(),
            }),
        };
        let time = if let Kind::CorrectTime { behind_ms } = self.kind {
            model.time.saturating_sub(behind_ms.into())
        } else {
            model.time.saturating_add_signed(self.time)
        };
        Command {
            node: NodeId(self.node.into()),
            time: TimeMs(time),
            seed: [0; 32],
            body,
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind")]
    fn change(&self, model: &Model) -> Change {
        match &self.kind {
            Kind::Create {
                key,
                id,
                set,
                pre_active,
                date,
                rotate,
                blob,
            } => Change::CreateKey {
                spec: KeySpec {
                    activate_at: date.map(|after| TimeMs(model.time + u64::from(after))),
                    rotate_every: rotate.map(hours),
                    ..spec(*key, *id, *pre_active)
                },
                id: KeyId([*id; 16]),
                set: set.map_or_else(|| model.set(), |set| SetId([set; 16])),
                material: Box::new(wrapped(*blob).into()),
            },
            Kind::Rotate {
                key,
                wrong_id,
                offset,
                blob,
            } => rotation(model, *key, *wrong_id, *offset, *blob),
            Kind::Access {
                give,
                to,
                scope,
                role,
            } => access(*give, *to, *scope, role),
            Kind::InitCustody {
                set,
                count,
                threshold,
                confirmed,
            } => Change::InitCustody(Box::new(custody(*set, *count, *threshold, *confirmed))),
            Kind::Join(number) => Change::JoinCustody {
                recipient: recipient(*number),
            },
            Kind::Confirm { set, proof } => Change::ConfirmShare {
                set: SetId([*set; 16]),
                proof: [*proof; 32],
            },
            Kind::Event {
                event: number,
                custodian,
                set,
                reason,
            } => Change::Custody(event(*number, *custodian, *set, *reason)),
            Kind::Transition {
                key,
                version,
                transition,
            } => Change::Transition {
                name: key_name(*key),
                version: version.map(|n| VersionNumber(n.into())),
                transition: *transition,
            },
            Kind::SetRotation { key, hours } => set_rotation(*key, *hours),
            Kind::Destroy {
                key,
                version,
                days,
                unused_for_ms,
            } => destruction(*key, *version, *days, *unused_for_ms),
            Kind::OfDataKeys(step) => data_keys(step, model),
            Kind::Finding(step) => finding::change(step),
            Kind::Erased(ahead) => Change::Erased {
                through: Revision(model.destroyed.saturating_add_signed((*ahead).into())),
            },
            Kind::CorrectTime { .. } => Change::CorrectTime,
            Kind::RaiseLevel(to) => Change::RaiseLevel {
                to: Level::new(*to).expect("never 0"),
            },
            Kind::Forget(back) => Change::ForgetPersonalData {
                records: back
                    .iter()
                    .map(|back| AuditSequence(model.audit.saturating_sub((*back).into())))
                    .collect(),
            },
            Kind::Form(_) | Kind::Uses { .. } | Kind::Repeat(_) | Kind::Tick => {
                unreachable!("no writes")
            }
        }
    }
}

fn data_keys(step: &DataKeyStep, model: &Model) -> Change {
    match step {
        DataKeyStep::SetRewrap {
            key,
            by_hand,
            deactivate_old,
        } => Change::SetRewrap {
            name: key_name(*key),
            policy: RewrapPolicy {
                by_hand: *by_hand,
                deactivate_old: *deactivate_old,
            },
        },
        DataKeyStep::RequestRewrap { key } => Change::RequestRewrap {
            name: key_name(*key),
        },
        DataKeyStep::Rewrap { key, count, lie } => rewrap(model, *key, *count, *lie),
        DataKeyStep::DeleteDataKey { id } => Change::DeleteDataKey {
            id: DataKeyId([*id; 16]),
        },
    }
}

fn spec(key: u8, id: u8, pre_active: bool) -> KeySpec {
    KeySpec {
        name: key_name(key),
        algorithm: algorithm(id),
        protection: if id == 3 && pre_active {
            Protection::Hsm
        } else {
            Protection::Software
        },
        labels: EncryptionContext::default(),
        pre_active,
        activate_at: None,
        rotate_every: None,
        rewrap: RewrapPolicy::default(),
        exportable: false,
        later: Later::default(),
    }
}

fn destruction(key: u8, version: Option<u8>, days: u8, unused_for_ms: Option<u32>) -> Change {
    let after = WaitingPeriod::from_ms(u64::from(days) * 86_400_000);
    Change::ScheduleDestruction {
        name: key_name(key),
        version: version.map(|n| VersionNumber(n.into())),
        after: after.expect("within its bounds"),
        unused_for_ms: unused_for_ms.map(u64::from),
    }
}

/// Re-wraps up to `count` data keys of a key. Another node may already have done this for some of them.
fn rewrap(model: &Model, key: u8, count: u8, lie: u8) -> Change {
    let name = key_name(key);
    let found = model.keys.get(name.as_str());
    let primary = found.map_or(1, |key| key.versions.len());
    let ours = model.data_keys.iter();
    let ours = ours.filter(|(_, it)| it.name == name.as_str() || lie == 1);
    let bytes = match (lie, count % 2) {
        (3, 0) => conclave_core::limits::DATA_KEY_WRAPPED_BYTES_MAX + 1,
        // This would take more memory than was counted for the data key.
        (3, _) => 513,
        _ => 90,
    };
    let items = ours.take(usize::from(count)).map(|(id, it)| Rewrapped {
        id: DataKeyId(*id),
        from: VersionNumber(it.version.saturating_sub(u32::from(lie == 2))),
        wrapped: vec![9; bytes].into(),
    });
    Change::RewrapDataKeys {
        id: KeyId(if lie == 4 {
            [99; 16]
        } else {
            found.map_or([0; 16], |key| key.id)
        }),
        to: VersionNumber(u32::try_from(primary).expect("few") - u32::from(lie == 5)),
        items: items.collect(),
        name,
    }
}

fn algorithm(id: u8) -> Algorithm {
    match id {
        0 | 2 => Algorithm::Aes256Gcm,
        4 => Algorithm::HmacSha384,
        _ => Algorithm::ChaCha20Poly1305,
    }
}

fn hours(count: u8) -> RotationPeriod {
    RotationPeriod::from_ms(u64::from(count) * 3_600_000).expect("within its bounds")
}

fn set_rotation(key: u8, every: Option<u8>) -> Change {
    Change::SetRotation {
        name: key_name(key),
        every: every.map(hours),
    }
}

fn rotation(model: &Model, key: u8, wrong_id: bool, offset: u8, blob: u16) -> Change {
    let found = model.keys.get(key_name(key).as_str());
    let last = found.map_or(0, |key| key.versions.len());
    let id = found.map_or([0; 16], |key| key.id);
    Change::RotateKey {
        name: key_name(key),
        id: KeyId(if wrong_id { [99; 16] } else { id }),
        version: VersionNumber(u32::try_from(last).expect("few") + u32::from(offset)),
        material: Box::new(wrapped(blob).into()),
    }
}

fn access(give: bool, to: u8, scope: u8, role: Role) -> Change {
    let ring = |text| Scope::Keyring(KeyringName::new(text).expect("a good name"));
    let scope = match scope {
        0 => Scope::All,
        1 => ring("a"),
        _ => ring("b"),
    };
    let grant = Grant {
        principal: principal(to),
        scope,
        role,
    };
    if give {
        Change::add_rule(grant.rule())
    } else {
        Change::remove_rule(grant.rule())
    }
}
