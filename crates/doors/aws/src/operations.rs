//! The table of operations with their parameters, and all that the door refuses because Conclave has nothing like it.

mod aliases;
mod data_keys;
mod encryption;
mod imports;
mod keys;
mod macs;
mod policies;
mod public_keys;
mod rotation;
mod signing;
mod tags;

use crate::call::Call;
use crate::error::DoorError;
use conclave_door_kit::json::Json;
use std::mem;
use zeroize::Zeroizing;

macro_rules! operations {
    ($($operation:ident => $method:ident($($argument:expr)?) [$($parameter:ident)*];)+) => {
        impl Call<'_> {
            pub(crate) async fn run(&self, operation: &str) -> Result<Json, DoorError> {
                match operation {
                    $(stringify!($operation) => {
                        self.check_parameters(&[$(stringify!($parameter)),*])?;
                        self.withhold_if_dry(self.$method($($argument)?).await?)
                    })+
                    _ => Err(refuse(operation)),
                }
            }
        }
    };
}

operations! {
    CreateKey            => create_key()              [KeySpec CustomerMasterKeySpec KeyUsage Origin Description Tags Policy
                                                       BypassPolicyLockoutSafetyCheck MultiRegion CustomKeyStoreId XksKeyId];
    DescribeKey          => describe_key()            [KeyId GrantTokens];
    ListKeys             => list_keys()               [Limit Marker ResourceOwners];
    EnableKey            => enable_key()              [KeyId];
    DisableKey           => disable_key()             [KeyId];
    ScheduleKeyDeletion  => schedule_key_deletion()   [KeyId PendingWindowInDays];
    CancelKeyDeletion    => cancel_key_deletion()     [KeyId];
    GetKeyLastUsage      => get_key_last_usage()      [KeyId];

    GetParametersForImport    => get_parameters_for_import()    [KeyId WrappingAlgorithm WrappingKeySpec];
    ImportKeyMaterial         => import_key_material()          [KeyId ImportToken EncryptedKeyMaterial ValidTo ExpirationModel
                                                                 ImportType KeyMaterialId KeyMaterialDescription];
    DeleteImportedKeyMaterial => delete_imported_key_material() [KeyId KeyMaterialId];

    GetKeyPolicy         => get_key_policy()          [KeyId PolicyName];
    PutKeyPolicy         => put_key_policy()          [KeyId PolicyName Policy BypassPolicyLockoutSafetyCheck];
    ListKeyPolicies      => list_key_policies()       [KeyId Limit Marker];
    ListGrants           => list_grants()             [KeyId Limit Marker GrantId GranteePrincipal GranteeServicePrincipal];

    CreateAlias          => create_alias()            [AliasName TargetKeyId];
    UpdateAlias          => update_alias()            [AliasName TargetKeyId];
    DeleteAlias          => delete_alias()            [AliasName];
    ListAliases          => list_aliases()            [KeyId Limit Marker];

    TagResource          => tag_resource()            [KeyId Tags];
    UntagResource        => untag_resource()          [KeyId TagKeys];
    ListResourceTags     => list_resource_tags()      [KeyId Limit Marker];
    UpdateKeyDescription => update_key_description()  [KeyId Description];

    EnableKeyRotation    => enable_key_rotation()     [KeyId RotationPeriodInDays];
    DisableKeyRotation   => set_rotation(None)        [KeyId];
    GetKeyRotationStatus => get_key_rotation_status() [KeyId];
    RotateKeyOnDemand    => rotate_key_on_demand()    [KeyId];
    ListKeyRotations     => list_key_rotations()      [KeyId IncludeKeyMaterial Limit Marker];

    Encrypt              => encrypt()                 [KeyId Plaintext EncryptionContext EncryptionAlgorithm GrantTokens DryRun];
    Decrypt              => decrypt()                 [KeyId CiphertextBlob EncryptionContext EncryptionAlgorithm GrantTokens
                                                       Recipient DryRun DryRunModifiers];
    ReEncrypt            => re_encrypt()              [CiphertextBlob SourceKeyId SourceEncryptionContext SourceEncryptionAlgorithm
                                                       DestinationKeyId DestinationEncryptionContext DestinationEncryptionAlgorithm
                                                       GrantTokens DryRun DryRunModifiers];
    GenerateRandom       => generate_random()         [NumberOfBytes CustomKeyStoreId Recipient];
    Sign                 => sign()                    [KeyId Message MessageType SigningAlgorithm GrantTokens DryRun];
    Verify               => verify()                  [KeyId Message MessageType SigningAlgorithm Signature GrantTokens DryRun];
    GenerateMac          => generate_mac()            [KeyId Message MacAlgorithm GrantTokens DryRun];
    VerifyMac            => verify_mac()              [KeyId Message MacAlgorithm Mac GrantTokens DryRun];
    GetPublicKey         => get_public_key()          [KeyId GrantTokens];
    DeriveSharedSecret   => derive_shared_secret()    [KeyId KeyAgreementAlgorithm PublicKey GrantTokens Recipient DryRun];
    Decapsulate          => decapsulate()             [KeyId SharedSecretCiphertextBlob EncapsulationAlgorithm GrantTokens DryRun];

    GenerateDataKey                     => generate_data_key(data_keys::Plaintext::Returned)
        [KeyId KeySpec NumberOfBytes EncryptionContext GrantTokens Recipient DryRun];
    GenerateDataKeyWithoutPlaintext     => generate_data_key(data_keys::Plaintext::Withheld)
        [KeyId KeySpec NumberOfBytes EncryptionContext GrantTokens DryRun];
    GenerateDataKeyPair                 => generate_data_key_pair(data_keys::Plaintext::Returned)
        [KeyId KeyPairSpec EncryptionContext GrantTokens Recipient DryRun];
    GenerateDataKeyPairWithoutPlaintext => generate_data_key_pair(data_keys::Plaintext::Withheld)
        [KeyId KeyPairSpec EncryptionContext GrantTokens DryRun];
}

const RULES: &str = "only Conclave's access rules say who may use a key; what to do: ask an administrator for a rule";
const REGIONS: &str = "Conclave shares whole keyrings with regions; what to do: ask an administrator to run `conclave region share`";
const KEY_STORES: &str = "Conclave has no custom key stores; what to do: create a key with protection HSM by Conclave's own API";
const PUBLIC_KEY: &str =
    "nodes do not encapsulate; what to do: call GetPublicKey, and use the public key yourself";
const DESCRIPTIONS: &str = "material has no description of its own; what to do: describe the key";
const DRY_RUN: &str = "a dry run checks the whole request; what to do: send a ciphertext";
const ENCLAVES: &str =
    "Conclave does not verify attestation documents, and will not answer in clear instead";

#[rustfmt::skip]
const REFUSED_OPERATIONS: &[(&[&str], &str)] = &[
    (&["CreateGrant", "ListRetirableGrants", "RetireGrant", "RevokeGrant"],                RULES),
    (&["ReplicateKey", "UpdatePrimaryRegion"],                                             REGIONS),
    (&["CreateCustomKeyStore", "DescribeCustomKeyStores", "UpdateCustomKeyStore"],         KEY_STORES),
    (&["ConnectCustomKeyStore", "DisconnectCustomKeyStore", "DeleteCustomKeyStore"],       KEY_STORES),
    (&["Encapsulate"],                                                                     PUBLIC_KEY),
];

#[rustfmt::skip]
const REFUSED_PARAMETERS: &[(&str, &str)] = &[
    ("DryRunModifiers",  DRY_RUN),
    ("GrantTokens",      RULES),
    ("Recipient",        ENCLAVES),
    ("MultiRegion",      REGIONS),
    ("CustomKeyStoreId", KEY_STORES),
    ("XksKeyId",         KEY_STORES),
    ("KeyMaterialDescription", DESCRIPTIONS),
];

impl Call<'_> {
    /// Only uses have `DryRun`, and they change nothing. A use is made and audited, because even its success tells the caller something.
    fn withhold_if_dry(&self, answer: Json) -> Result<Json, DoorError> {
        if self.get("DryRun").is_off() {
            Ok(answer)
        } else {
            Err(DoorError::DryRun)
        }
    }

    fn check_parameters(&self, known: &[&str]) -> Result<(), DoorError> {
        self.request.expect_only(known)?;
        match REFUSED_PARAMETERS
            .iter()
            .find(|(name, _)| !self.get(name).is_off())
        {
            Some(&(what, why)) => Err(DoorError::Unsupported { what, why }),
            None => Ok(()),
        }
    }
}

fn refuse(operation: &str) -> DoorError {
    let refusal = REFUSED_OPERATIONS.iter().find_map(|&(names, why)| {
        let what = *names.iter().find(|it| **it == operation)?;
        Some(DoorError::Unsupported { what, why })
    });
    refusal.unwrap_or_else(|| DoorError::UnknownOperation(operation.into()))
}

/// Moves bytes into a request without a copy. The service wipes the request, so nothing may fail between this and the call.
pub(crate) fn hand_over(mut bytes: Zeroizing<Vec<u8>>) -> Vec<u8> {
    mem::take(&mut *bytes)
}

const DAY_SECONDS: i64 = 24 * 60 * 60;

fn duration_of(days: u32) -> prost_types::Duration {
    prost_types::Duration {
        seconds: i64::from(days) * DAY_SECONDS,
        nanos: 0,
    }
}
