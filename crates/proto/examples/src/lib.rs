//! An example request for each call of `conclave.v1`, and a way to make any of these calls. Tests that go through all
//! calls use it. A new call needs no line here if its fields have the names of earlier ones.

mod calling;
mod node;
mod transit;

use conclave_proto::DESCRIPTORS;
use prost_reflect::bytes::Bytes;
use prost_reflect::{
    DescriptorPool, FieldDescriptor, Kind, MapKey, MessageDescriptor, ServiceDescriptor,
};
use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

pub use calling::{Failed, make};
pub use node::Node;
pub use prost_reflect::{DynamicMessage, MethodDescriptor, Value};

/// The values of fields, by name. `AddMemberRequest.name` is the field `name` of one message only. Numbers are written in
/// digits, and commas separate the items of a list. Messages and maps are filled if they have any value here.
static VALUES: &[(&str, &[u8])] = &[
    ("AddMemberRequest.name", b"node9"),
    ("GenerateDataKeyPairRequest.algorithm", b"6"),
    ("CloudTarget.name", b"demo/cloud"),
    (
        "ApproveRegionRequest.fingerprint",
        b"0123456789abcdef0123456789abcdef",
    ),
    (
        "ApprovePairRequest.fingerprint",
        b"0123456789abcdef0123456789abcdef",
    ),
    ("SetRegionQuotaRequest.quota_percent", b"25"),
    ("HandBackRequest.fingerprint", &[1; 16]),
    ("BackupDestination.name", b"s3://backups/kms"),
    ("job_id", &[1; 16]),
    ("lease_ms", b"1000"),
    ("repository", b"filled"),
    ("repository_id", &[1; 16]),
    ("account", b"123456789012"),
    ("act", b"encrypt"),
    ("aws", b"filled"),
    ("add", b"allow guest user on demo"),
    ("api_address", b"kms9:7101"),
    ("ciphertext", &[1; 120]),
    ("cluster_id", &[1; 16]),
    ("code_hash", &[1; 32]),
    ("custodian", b"custodian-1"),
    ("custodians", b"custodian-1,custodian-2"),
    ("data_key_id", &[1; 16]),
    ("expires_at", b"filled"),
    ("fingerprint", b"SHA256:a"),
    ("format", b"1"),
    ("generation", b"1"),
    ("goal", b"1"),
    ("handover_id", &[1; 16]),
    ("import_job_id", &[1; 16]),
    ("issuer", b"https://issuer.example"),
    ("items", b"filled"),
    ("key_set", KEY_SET),
    ("kind", b"1"),
    ("length", b"32"),
    ("level", b"2"),
    ("mac", &[1; 32]),
    ("members", b"filled"),
    ("message", b"x"),
    ("node_id", b"1"),
    ("node_ids", b"1"),
    ("offer", b"conclave-region-offer:"),
    ("peer_address", b"kms9:7201"),
    ("peer_public_key", &PEER),
    ("plaintext", b"x"),
    ("prepare_only", b"yes"),
    ("grant", b"filled"),
    ("policy", b"filled"),
    ("Grant.role", b"3"),
    ("principal", b"guest"),
    ("proof", &[1; 32]),
    ("recipient", RECIPIENT),
    ("proposal_id", b"1"),
    ("region", b"eu-central-1"),
    ("scope", b"demo"),
    ("seconds", b"4000000000"),
    ("sender_secret", &[1; 32]),
    ("sequences", b"1"),
    ("set", b"cards"),
    ("set_id", &[1; 16]),
    ("share", &[1; 113]),
    ("signature", &[1; 64]),
    ("site", b"eu-central-1"),
    ("target", b"demo/cloud"),
    ("threshold", b"2"),
    ("vote", b"filled"),
    ("wanted", b"1"),
    ("web_addresses", b"kms9:7301"),
    ("wrapped_key", &[1; 400]),
    // With these, the calls would mean something else, or need another right.
    ("ImportKeyRequest.key", b""),
    ("ListAliasesRequest.key", b""),
    ("ListRulesRequest.principal", b""),
    ("ListAuditRequest.keyring", b""),
    ("ApproveRequest.signature", b""),
    ("ListImportJobsRequest.keyring", b""),
    ("ExportKeyRequest.target", b""),
    ("ListCloudTargetsRequest.keyring", b""),
    ("handover_digest", b""),
    ("FollowHomeRequest.set_id", b""),
    ("FollowHomeRequest.vote", b""),
    ("CustodianVote.signature", b""),
    ("ApproveDecisionRequest.signature", b"x"),
    ("ApproveDecisionRequest.id", b"1"),
    ("SetProtectionPeriodRequest.keyring", b"demo"),
];

/// Fields that no call needs.
const OPTIONAL: &str = "groups aad activate_at algorithm attempt_id by_hand consistency context \
    deactivate_old_versions destination_aad destination_context destination_key digest expected_key exportable force \
    from_end label labels lifetime method newest page_size page_token pre_active prefix protection public_key purpose \
    reason register remove replace_context request_id rewrap_policy rotation_period scheme start state version \
    learner manifest segments_held replaces tiebreaker waiting_period without_plaintext without_private_key \
    expected_revision source time after nanos with_details only_leaves origin loan vault_context life intent \
    take_from unique_label name_part everywhere attestation azure_vault google trusted_bridge revision target_revision send_again wrapping_key_sha256 \
    require_signatures signed_at_ms attestation_roots without_approvals only_different copies others ends_round problem request authorities \
    revocation_lists certificate endorsements waiting unrecorded closed_invitations reusable keep_schedule vault_hash \
    any_salt_length all_versions oaep_hash as_vault lease second_site quota_percent without_credentials expected same_as without_waiting without_versions \
    wait_for_regions expected_key_id states set_labels remove_labels release_name replace_secrets overlap \
    destination has_older_backups machine place on_member takes_turns failing erases_after_ms through_revision leftovers \
    issued notes authority revocation_list approvals create_key for_tokens oldest_backup_records other_name look observed_at unknown erasing \
    period_ms since keys keyrings data_key_ids delivered for_use";

/// Bob's X25519 public key of RFC 7748 section 6.1, as `SubjectPublicKeyInfo` (RFC 8410).
pub const PEER: [u8; 44] = [
    0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x6e, 0x03, 0x21, 0x00, 0xde, 0x9e, 0xdb, 0x7d,
    0x7b, 0x7d, 0xc1, 0xb4, 0xd3, 0x5b, 0x61, 0xc2, 0xec, 0xe4, 0x35, 0x37, 0x3f, 0x83, 0x43, 0xc8,
    0x5b, 0x78, 0x67, 0x4d, 0xad, 0xfc, 0x7e, 0x14, 0x6f, 0x88, 0x2b, 0x4f,
];
/// From the documentation of age.
const RECIPIENT: &[u8] = b"age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

/// From RFC 8037, appendix A.2.
const KEY_SET: &[u8] =
    br#"{"keys":[{"kid":"1","kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the compiler wrote them"));

/// All calls of the API port that take a single request.
pub fn calls() -> Vec<MethodDescriptor> {
    let services: Vec<_> = POOL.services().collect();
    let services = services
        .iter()
        .filter(|it| it.package_name() == "conclave.v1" && it.name() != "LoginService");
    let calls = services.flat_map(ServiceDescriptor::methods);
    calls.filter(|it| !it.is_client_streaming()).collect()
}

/// Finds a call by its service and name: `CryptoService.Encrypt`.
pub fn call(name: &str) -> MethodDescriptor {
    let mut calls = calls().into_iter();
    let found = calls.find(|it| name_of(it) == name);
    found.unwrap_or_else(|| panic!("there is no call {name}"))
}

/// The service and name of a call, as [`call`] takes them.
pub fn name_of(call: &MethodDescriptor) -> &str {
    let name = call.full_name();
    name.strip_prefix("conclave.v1.").unwrap_or(name)
}

/// Makes requests about existing things. Fields without a value in here have their usual example.
#[derive(Clone, Debug, Default)]
pub struct Examples(pub BTreeMap<String, Vec<u8>>);

impl Examples {
    /// The key is called `keyring/key`, its alias `keyring/key-alias`, and what a call creates `keyring/key-new`.
    pub fn of_key(key: &str) -> Self {
        let keyring = key.split('/').next().unwrap_or_default();
        let named = ["name", "key", "version_of", "wrapping_key"];
        let named = named
            .iter()
            .fold(Self::default(), |it, field| it.with(field, key));
        let named = named
            .with("keyring", keyring)
            .with("target", format!("{keyring}/cloud"))
            .with("CloudTarget.name", format!("{keyring}/cloud"))
            .with("add", format!("allow guest user on {keyring}"));
        named
            .with("alias", format!("{key}-alias"))
            .creating(&format!("{key}-new"))
    }

    /// With the name of what a call creates.
    #[must_use]
    pub fn creating(self, name: &str) -> Self {
        let created = ["CreateKeyRequest.name", "CreateAliasRequest.alias"];
        created.iter().fold(self, |it, field| it.with(field, name))
    }

    /// With a value as in the constant `VALUES`. Without bytes, the field is left out.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl AsRef<[u8]>) -> Self {
        self.0.insert(field.to_owned(), value.as_ref().to_vec());
        self
    }

    /// # Panics
    /// If nobody has said what an example has in some field.
    pub fn request(&self, call: &MethodDescriptor) -> DynamicMessage {
        self.message(&call.input())
    }

    fn message(&self, of: &MessageDescriptor) -> DynamicMessage {
        let mut message = DynamicMessage::new(of.clone());
        for field in of.fields() {
            let value = self.value(&field);
            let oneof = field.containing_oneof();
            let is_taken = oneof.is_some_and(|it| it.fields().any(|it| message.has_field(&it)));
            if !value.is_empty() && !is_taken {
                message.set_field(&field, self.convert(&field, value));
            }
        }
        message
    }

    fn value(&self, field: &FieldDescriptor) -> &[u8] {
        let name = field.name();
        let of_message = format!("{}.{name}", field.parent_message().name());
        let own = |name: &str| self.0.get(name).map(Vec::as_slice);
        let usual = |name: &str| {
            VALUES
                .iter()
                .find(|(it, _)| *it == name)
                .map(|(_, value)| *value)
        };
        let optional = || OPTIONAL.split(' ').any(|it| it == name).then_some(&[][..]);
        let found = own(&of_message).or_else(|| usual(&of_message));
        let found = found
            .or_else(|| own(name))
            .or_else(|| usual(name))
            .or_else(optional);
        found.unwrap_or_else(|| {
            panic!("{of_message}: say in crates/proto/examples/src/lib.rs what an example has in this field")
        })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no field has another kind")]
    fn convert(&self, field: &FieldDescriptor, value: &[u8]) -> Value {
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        let number = |value: &[u8]| -> u32 { text(value).parse().expect("a number in digits") };
        let one = |value: &[u8]| match field.kind() {
            Kind::Message(of) => Value::Message(self.message(&of)),
            Kind::Bytes => Value::Bytes(Bytes::copy_from_slice(value)),
            Kind::String => Value::String(text(value)),
            Kind::Bool => Value::Bool(true),
            Kind::Enum(_) => Value::EnumNumber(number(value).cast_signed()),
            Kind::Uint32 => Value::U32(number(value)),
            Kind::Uint64 => Value::U64(number(value).into()),
            Kind::Int64 => Value::I64(number(value).into()),
            kind => panic!("{}: no example has a {kind:?}", field.full_name()),
        };
        if field.is_map() {
            let pair = (
                MapKey::String("team".to_owned()),
                Value::String(text(value)),
            );
            Value::Map(HashMap::from([pair]))
        } else if field.is_list() {
            Value::List(value.split(|byte| *byte == b',').map(one).collect())
        } else {
            one(value)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_proto::v1;

    #[test]
    fn every_call_has_an_example() {
        let examples = Examples::of_key("demo/a");
        let calls = calls();
        assert!(calls.len() > 60, "{}", calls.len());
        for call in &calls {
            // Panics if a field has none.
            examples.request(call);
        }
        let encrypt = examples.with("version", "300");
        let encrypt = encrypt.request(&call("CryptoService.Encrypt"));
        let expected = v1::EncryptRequest {
            key: "demo/a".to_owned(),
            version: 300,
            plaintext: b"x".to_vec(),
            ..v1::EncryptRequest::default()
        };
        assert_eq!(
            encrypt.transcode_to::<v1::EncryptRequest>().unwrap(),
            expected
        );
    }
}
