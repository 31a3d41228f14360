//! Sends a change to one site, and notes in the record what the site has acknowledged.

use super::draw::{Change, Step};
use crate::invariants::regions::merges::{Intent, Record, Secret, State, Subject, Value};
use crate::world::machine::Machine;
use crate::world::regions::World;
use conclave_checker::invariants::Violation;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use std::time::Duration;

/// The shortest that a cluster allows.
const WAITING_PERIOD: Duration = Duration::from_hours(24);

/// The administrator and the application of one site.
pub(super) struct Caller {
    pub(super) site: usize,
    pub(super) admin: Client,
    pub(super) app: Client,
}

/// What the record needs of an acknowledgement.
pub(super) enum Answer {
    Key(Box<v1::Key>),
    Ciphertext(v1::EncryptResponse),
    DataKey(v1::RegisterDataKeyResponse),
    Done,
}

impl Caller {
    pub(super) fn new(world: &World, site: usize, machines: &[Machine]) -> Self {
        let [admin, app] = ["admin", "app"].map(|it| world.client(it, machines, false));
        Self { site, admin, app }
    }

    /// Calls once. The request id is also the plaintext of a ciphertext or a data key.
    pub(super) async fn send(
        &self,
        record: &Record,
        change: &Change,
        request_id: Vec<u8>,
    ) -> Result<Answer, ClientError> {
        let admin = &self.admin;
        let name = |key: &usize| self.name(record, *key);
        let key = match change {
            Change::Create(name, policy, protection) => {
                let request = v1::CreateKeyRequest {
                    request_id,
                    rewrap_policy: Some(*policy),
                    ..requests::create_key_with(name, *protection)
                };
                admin.create_key(request).await
            }
            Change::Rotate(key) => {
                let request = v1::RotateKeyRequest {
                    request_id,
                    ..requests::rotate_key(&name(key))
                };
                admin.rotate_key(request).await
            }
            Change::Step(subject, step) => {
                let request = v1::TransitionRequest {
                    request_id,
                    name: subject.key().as_ref().map_or_default(name),
                    version: version_of(subject),
                };
                Box::pin(self.step(request, *step)).await
            }
            Change::Release(key) => {
                let name = name(key);
                let request = v1::ReleaseKeyNameRequest { request_id, name };
                admin.release_key_name(request).await
            }
            Change::Policy(key, policy) => {
                let request = v1::SetRewrapPolicyRequest {
                    request_id,
                    name: name(key),
                    policy: Some(*policy),
                };
                admin.set_rewrap_policy(request).await
            }
            Change::Label(key, label, value) => {
                let request = v1::UpdateKeyLabelsRequest {
                    request_id,
                    name: name(key),
                    set: value.iter().map(|it| (label.clone(), it.clone())).collect(),
                    remove: Vec::from_iter(value.is_none().then(|| label.clone())),
                };
                admin.update_key_labels(request).await
            }
            Change::Alias(alias, key) => {
                let exists = record.sites[self.site].has(&Subject::Alias(alias.clone()));
                let (alias, key) = (alias.clone(), key.as_ref().map(name));
                return Box::pin(self.alias(request_id, (alias, exists), key)).await;
            }
            Change::Rule { .. }
            | Change::Encrypt(_)
            | Change::Register { .. }
            | Change::Mark(..)
            | Change::Delete(_) => return Box::pin(self.other(record, change, request_id)).await,
        };
        key.map(|key| Answer::Key(Box::new(key)))
    }

    pub(super) fn note(
        &self,
        record: &mut Record,
        (change, request_id): (&Change, Vec<u8>),
        answer: Answer,
    ) -> Result<(), Violation> {
        let active = Some(Value::State(State::Active));
        let mut keep = |subject: Subject, ciphertext| {
            let plaintext = request_id.clone();
            record.secrets.push(Secret {
                subject,
                ciphertext,
                plaintext,
            });
        };
        let (fact, intent) = match (change, answer) {
            (_, Answer::Key(key)) => return self.note_key(record, change, &key),
            (Change::Encrypt(key), Answer::Ciphertext(made)) => {
                let version = Subject::Version(*key, made.version);
                keep(version.clone(), made.ciphertext);
                record.note_use(self.site, version);
                return Ok(());
            }
            (Change::Register { key, .. }, Answer::DataKey(made)) => {
                let number = record.data_keys.len();
                keep(Subject::DataKey(number), Vec::new());
                record.data_keys.push(made.data_key_id);
                let wrapper = Subject::Version(*key, made.version);
                record.note_use(self.site, wrapper.clone());
                record.sites[self.site].wrappers.insert(number, wrapper);
                ((Subject::DataKey(number), active), Intent::Create)
            }
            (Change::Alias(name, key), _) => {
                let fact = (Subject::Alias(name.clone()), key.map(Value::Key));
                (fact, Intent::Other)
            }
            (Change::Rule { text, adds }, _) => {
                let fact = (Subject::Rule(text.clone()), adds.then_some(Value::Present));
                let revokes = *adds == text.starts_with("deny ");
                (
                    fact,
                    if revokes {
                        Intent::Revoke
                    } else {
                        Intent::Other
                    },
                )
            }
            (Change::Mark(number, state), _) => {
                let state = Some(Value::State(State::of(*state)));
                ((Subject::DataKey(*number), state), Intent::Revoke)
            }
            (Change::Delete(number), _) => ((Subject::DataKey(*number), None), Intent::Revoke),
            _ => unreachable!("`send` gives each change its own kind of answer"),
        };
        record.note(self.site, fact, intent)
    }

    fn note_key(
        &self,
        record: &mut Record,
        change: &Change,
        key: &v1::Key,
    ) -> Result<(), Violation> {
        let known = record.keys.iter().position(|it| *it == key.key_id);
        let number = known.unwrap_or_else(|| {
            record.keys.push(key.key_id.clone());
            record.keys.len() - 1
        });
        let active = || Some(Value::State(State::Active));
        let name = (Subject::Name(number), Some(Value::Text(key.name.clone())));
        let policy = |it: &v1::RewrapPolicy| (Subject::Policy(number), Some(policy_of(*it)));
        let newest = key.versions.last().map_or(0, |it| it.number);
        let newest = (Subject::Version(number, newest), active());
        let (facts, intent) = match change {
            Change::Create(_, asked, _) => {
                let whole = (Subject::Key(number), active());
                (vec![whole, name, policy(asked), newest], Intent::Create)
            }
            Change::Rotate(_) => (vec![newest], Intent::Create),
            Change::Step(subject, step) => {
                let version = key
                    .versions
                    .iter()
                    .find(|it| it.number == version_of(subject));
                let state = State::of(version.map_or(key.state(), v1::KeyVersion::state));
                let fact = (subject.clone(), Some(Value::State(state)));
                (vec![fact], intent_of(*step))
            }
            Change::Release(_) => (vec![name], Intent::Other),
            Change::Policy(_, asked) => (vec![policy(asked)], Intent::Other),
            Change::Label(_, label, value) => {
                let subject = Subject::Label(number, label.clone());
                (
                    vec![(subject, value.clone().map(Value::Text))],
                    Intent::Other,
                )
            }
            Change::Alias(..)
            | Change::Rule { .. }
            | Change::Encrypt(_)
            | Change::Register { .. }
            | Change::Mark(..)
            | Change::Delete(_) => unreachable!("no key is the answer to these"),
        };
        (facts.into_iter()).try_for_each(|fact| record.note(self.site, fact, intent))
    }

    fn name(&self, record: &Record, key: usize) -> String {
        let name = record.sites[self.site].name(key);
        name.expect("a change is drawn from this picture")
            .to_owned()
    }

    async fn step(
        &self,
        request: v1::TransitionRequest,
        step: Step,
    ) -> Result<v1::Key, ClientError> {
        let admin = &self.admin;
        match step {
            Step::Suspend => admin.suspend_key(request).await,
            Step::Resume => admin.resume_key(request).await,
            Step::Disable => admin.disable_key(request).await,
            Step::Enable => admin.enable_key(request).await,
            Step::Deactivate => admin.deactivate_key(request).await,
            Step::Compromise => admin.mark_key_compromised(request).await,
            Step::Cancel => admin.cancel_key_destruction(request).await,
            Step::Schedule { force } => {
                let request = v1::ScheduleKeyDestructionRequest {
                    request_id: request.request_id,
                    name: request.name,
                    version: request.version,
                    waiting_period: WAITING_PERIOD.try_into().ok(),
                    force,
                };
                admin.schedule_key_destruction(request).await
            }
        }
    }

    async fn alias(
        &self,
        request_id: Vec<u8>,
        (alias, exists): (String, bool),
        key: Option<String>,
    ) -> Result<Answer, ClientError> {
        match key {
            Some(key) if exists => {
                let request = v1::UpdateAliasRequest {
                    request_id,
                    alias,
                    key,
                    ..Default::default()
                };
                self.admin.update_alias(request).await?;
            }
            Some(key) => {
                let request = v1::CreateAliasRequest {
                    request_id,
                    alias,
                    key,
                };
                self.admin.create_alias(request).await?;
            }
            None => {
                let request = v1::DeleteAliasRequest { request_id, alias };
                self.admin.delete_alias(request).await?;
            }
        }
        Ok(Answer::Done)
    }

    /// Rules, uses and data keys.
    async fn other(
        &self,
        record: &Record,
        change: &Change,
        request_id: Vec<u8>,
    ) -> Result<Answer, ClientError> {
        if let Change::Rule { text, adds } = change {
            let build = if *adds {
                requests::add_rule
            } else {
                requests::remove_rule
            };
            let request = v1::ChangeRulesRequest {
                request_id,
                ..build(text)
            };
            self.admin.change_rules(request).await?;
        } else if let Change::Encrypt(key) = change {
            let request = requests::encrypt(&self.name(record, *key), &request_id);
            return self.app.encrypt(request).await.map(Answer::Ciphertext);
        } else if let Change::Register { key, has_life } = change {
            let life = has_life.then(|| v1::DataKeyLife {
                state: v1::KeyState::Active.into(),
                ..Default::default()
            });
            let request = v1::RegisterDataKeyRequest {
                key: self.name(record, *key),
                plaintext: request_id.clone(),
                request_id,
                life,
                ..Default::default()
            };
            return self
                .app
                .register_data_key(request)
                .await
                .map(Answer::DataKey);
        } else if let Change::Mark(number, state) = change {
            let request = v1::ChangeDataKeyRequest {
                request_id,
                data_key_id: record.data_keys[*number].clone(),
                state: (*state).into(),
                ..Default::default()
            };
            self.admin.change_data_key(request).await?;
        } else if let Change::Delete(number) = change {
            let request = v1::DeleteDataKeyRequest {
                request_id,
                data_key_id: record.data_keys[*number].clone(),
            };
            self.admin.delete_data_key(request).await?;
        }
        Ok(Answer::Done)
    }
}

pub(super) fn policy_of(policy: v1::RewrapPolicy) -> Value {
    Value::Policy {
        by_hand: policy.by_hand,
        deactivates: policy.deactivate_old_versions,
    }
}

/// 0 stands for the whole key.
fn version_of(subject: &Subject) -> u32 {
    if let Subject::Version(_, number) = subject {
        *number
    } else {
        0
    }
}

fn intent_of(step: Step) -> Intent {
    match step {
        Step::Resume | Step::Enable => Intent::Other,
        Step::Cancel => Intent::Cancel,
        Step::Schedule { force: false } => Intent::DestroyUnused,
        Step::Suspend
        | Step::Disable
        | Step::Deactivate
        | Step::Compromise
        | Step::Schedule { force: true } => Intent::Revoke,
    }
}
