//! `KeyService`.

use super::unary;
use crate::v1::key_service_client::KeyServiceClient;

unary! { KeyServiceClient<_>:
    /// Creates a key with version 1.
    create_key = create_key(CreateKeyRequest) -> Key, patient;
    /// One key.
    get_key = get_key(GetKeyRequest) -> Key;
    /// The public half of a version, to verify or encrypt with elsewhere.
    get_public_key = get_public_key(GetPublicKeyRequest) -> PublicKey;
    /// One page of the keys whose name starts with a prefix, in the order of their names.
    list_keys = list_keys(ListKeysRequest) -> ListKeysResponse;
    /// Sets some labels of a key and removes others.
    update_key_labels = update_key_labels(UpdateKeyLabelsRequest) -> Key;
    /// Creates an alias for a key.
    create_alias = create_alias(CreateAliasRequest) -> Alias;
    /// Moves an alias to another key, and returns the key that it had before.
    update_alias = update_alias(UpdateAliasRequest) -> UpdateAliasResponse;
    /// Deletes an alias. The key stays.
    delete_alias = delete_alias(DeleteAliasRequest) -> DeleteAliasResponse;
    /// One page of the aliases whose name starts with a prefix, in the order of their names.
    list_aliases = list_aliases(ListAliasesRequest) -> ListAliasesResponse;
    /// One page of a key's history: all changes, without uses, the earliest first.
    get_key_history = get_key_history(GetKeyHistoryRequest) -> GetKeyHistoryResponse;
    /// Makes a new primary version.
    rotate_key = rotate_key(RotateKeyRequest) -> Key, patient;
    /// Moves a key or a version from `PRE_ACTIVE` to `ACTIVE`.
    activate_key = activate_key(TransitionRequest) -> Key;
    /// Moves a key or a version from `ACTIVE` to `SUSPENDED`.
    suspend_key = suspend_key(TransitionRequest) -> Key;
    /// Moves a key or a version from `SUSPENDED` to `ACTIVE`.
    resume_key = resume_key(TransitionRequest) -> Key;
    /// Moves a key or a version from `ACTIVE` or `SUSPENDED` to `DISABLED`, which allows no use.
    disable_key = disable_key(TransitionRequest) -> Key;
    /// Moves a key or a version from `DISABLED` back to `ACTIVE` or `SUSPENDED`, whichever it was before.
    enable_key = enable_key(TransitionRequest) -> Key;
    /// Moves a key or a version to `DEACTIVATED`.
    deactivate_key = deactivate_key(TransitionRequest) -> Key;
    /// Moves a key or a version to `COMPROMISED`.
    mark_key_compromised = mark_key_compromised(TransitionRequest) -> Key;
    /// Schedules the destruction of a key or a version.
    schedule_key_destruction = schedule_key_destruction(ScheduleKeyDestructionRequest) -> Key;
    /// Moves a key or a version from `DESTROY_SCHEDULED` to `DISABLED`. If it was `PRE_ACTIVE`, `DEACTIVATED` or
    /// `COMPROMISED` before, it returns to that state.
    cancel_key_destruction = cancel_key_destruction(TransitionRequest) -> Key;
    /// Sets what happens to a key's registered data keys after a rotation.
    set_rewrap_policy = set_rewrap_policy(SetRewrapPolicyRequest) -> Key;
    /// Re-wraps a key's registered data keys under its primary version.
    request_rewrap = request_rewrap(RequestRewrapRequest) -> Key;
    /// Deprecated: use [`request_rewrap`](Self::request_rewrap).
    rewrap_data_keys = rewrap_data_keys(RewrapDataKeysRequest) -> Key;
    /// The metadata of a registered data key.
    get_data_key = get_data_key(GetDataKeyRequest) -> DataKey;
    /// One page of the registered data keys of a key, in the order of their ids.
    list_data_keys = list_data_keys(ListDataKeysRequest) -> ListDataKeysResponse;
    /// Changes the labels or the state of a registered data key that has a life.
    change_data_key = change_data_key(ChangeDataKeyRequest) -> ChangeDataKeyResponse;
    /// Deletes a registered data key.
    delete_data_key = delete_data_key(DeleteDataKeyRequest) -> DeleteDataKeyResponse;
    /// Makes an import job: its public key wraps the material for one import.
    create_import_job = create_import_job(CreateImportJobRequest) -> ImportJob, patient;
    /// One import job.
    get_import_job = get_import_job(GetImportJobRequest) -> ImportJob;
    /// All import jobs.
    list_import_jobs = list_import_jobs(ListImportJobsRequest) -> ListImportJobsResponse;
    /// A certificate that proves to others that a key or a version is destroyed (see
    /// [`crate::proof`]).
    get_destruction_certificate = get_destruction_certificate(GetDestructionCertificateRequest) -> DestructionCertificate;
    /// Imports wrapped material as a new key or version.
    import_key = import_key(ImportKeyRequest) -> Key;
    /// Removes the material of a lent key, without a waiting period.
    remove_key_material = remove_key_material(RemoveKeyMaterialRequest) -> Key;
    /// Frees the name of a key that is destroyed, or waits for its destruction.
    release_key_name = release_key_name(ReleaseKeyNameRequest) -> Key;
    /// Gives a key another rotation period, or none.
    set_key_rotation = set_key_rotation(SetKeyRotationRequest) -> Key;
}
