//! The requests that a region can pass on to its home, and what each is about. Both sides read a request in the same way, so home
//! believes nothing that the region says about it.

use conclave_core::regions::Topic;
use conclave_core::{DataKeyId, KeyId, KeyName, KeyringName, Revision, Rule, State};
use conclave_proto::{ApiRequest, v1 as wire};

pub(super) trait Forwardable: ApiRequest + Default {
    /// `None` for a read, for a request that only home takes, and for a malformed one.
    fn subject(&self) -> Option<Subject> {
        None
    }

    /// The revision that the subject must have. 0: any.
    fn expected_revision(&mut self) -> Option<&mut u64> {
        None
    }
}

/// What a request names.
pub(super) enum Subject {
    Key(KeyName),
    KeyId(KeyId),
    DataKey(DataKeyId),
    /// `None` for `*`.
    Rules(Option<KeyringName>),
}

impl Subject {
    /// The topic, and the subject's revision in this cluster. `None` for an unknown id.
    pub(super) fn find(&self, state: &State) -> Option<(Topic, Revision)> {
        let keys = state.keys();
        let (name, revision) = match self {
            Self::Key(name) => (name, keys.get(name).map(|it| it.info.revision)),
            Self::KeyId(id) => {
                let info = &keys.by_id(*id)?.info;
                (&info.name, Some(info.revision))
            }
            Self::DataKey(id) => {
                let found = keys.data_key(*id)?;
                (&keys.by_id(found.key)?.info.name, Some(found.revision))
            }
            Self::Rules(keyring) => {
                let place = keyring.as_ref().map_or("*", KeyringName::as_str);
                let revision = state.access().revision_on(place);
                return Some((Topic::Rules(keyring.clone()), revision));
            }
        };
        Some((Topic::Keys(name.keyring()), revision.unwrap_or_default()))
    }
}

fn key(text: &str) -> Option<Subject> {
    let named = || KeyName::new(text).ok().map(Subject::Key);
    KeyId::parse(text).map(Subject::KeyId).or_else(named)
}

fn data_key(id: &[u8]) -> Option<Subject> {
    DataKeyId::from_slice(id).map(Subject::DataKey)
}

fn rules(keyring: &str) -> Option<Subject> {
    if matches!(keyring, "" | "*") {
        return Some(Subject::Rules(None));
    }
    let keyring = KeyringName::new(keyring).ok()?;
    Some(Subject::Rules(Some(keyring)))
}

/// All rules of a well-formed change are on the same keyring.
fn changed_rules(asked: &wire::ChangeRulesRequest) -> Option<Subject> {
    let first: Rule = asked.add.first().or(asked.remove.first())?.parse().ok()?;
    rules(first.scope.keyring())
}

/// Each row is a request, its subject, and the field with the expected revision.
macro_rules! forwardable {
    ($($Request:ident: |$it:pat_param| $subject:expr $(, $expected:ident)?;)+) => {$(
        impl Forwardable for wire::$Request {
            fn subject(&self) -> Option<Subject> {
                let $it = self;
                $subject
            }

            $(fn expected_revision(&mut self) -> Option<&mut u64> {
                Some(&mut self.$expected)
            })?
        }
    )+};
}

forwardable! {
    CreateKeyRequest:              |it| key(&it.name);
    RotateKeyRequest:              |it| key(&it.name);
    TransitionRequest:             |it| key(&it.name);
    SetKeyRotationRequest:         |it| key(&it.name);
    ScheduleKeyDestructionRequest: |it| key(&it.name);
    ReleaseKeyNameRequest:         |it| key(&it.name);
    UpdateKeyRequest:              |it| key(&it.name), expected_revision;
    UpdateKeyLabelsRequest:        |it| key(&it.name);
    RemoveKeyMaterialRequest:      |it| key(&it.name);
    SetRewrapPolicyRequest:        |it| key(&it.name);
    RequestRewrapRequest:          |it| key(&it.name);
    RewrapDataKeysRequest:         |it| key(&it.name);
    CreateAliasRequest:            |it| key(&it.alias);
    UpdateAliasRequest:            |it| key(&it.alias);
    DeleteAliasRequest:            |it| key(&it.alias);
    GenerateDataKeyRequest:        |it| it.register.then(|| key(&it.key)).flatten();
    RegisterDataKeyRequest:        |it| key(&it.key);
    ChangeDataKeyRequest:          |it| data_key(&it.data_key_id), expected_revision;
    DeleteDataKeyRequest:          |it| data_key(&it.data_key_id);
    ChangeRulesRequest:            |it| changed_rules(it), expected_revision;
    GrantRequest:                  |it| rules(&it.grant.as_ref()?.keyring);
    RevokeRequest:                 |it| rules(&it.grant.as_ref()?.keyring);
    ListRulesRequest:              |it| it.wait_for_regions.then(|| rules(&it.keyring)).flatten();
    RefreshIssuerRequest:          |_| rules("*");
    DrawCredentialRequest:         |_| rules("*");
}

// A region could replace the public key of an import job with its own.
impl Forwardable for wire::CreateImportJobRequest {}
impl Forwardable for wire::ImportKeyRequest {}

impl Forwardable for wire::GetKeyRequest {}
impl Forwardable for wire::ListKeysRequest {}
impl Forwardable for wire::GetPublicKeyRequest {}
impl Forwardable for wire::GetImportJobRequest {}
impl Forwardable for wire::ListImportJobsRequest {}
impl Forwardable for wire::GetDataKeyRequest {}
impl Forwardable for wire::ListDataKeysRequest {}
impl Forwardable for wire::ListAliasesRequest {}
impl Forwardable for wire::GetKeyHistoryRequest {}
impl Forwardable for wire::GetDestructionCertificateRequest {}
