//! `KeyService`.

use super::unary;

unary! { key:
    /// Creates a key with version 1.
    create_key = CREATE_KEY(CreateKeyRequest) -> Key, patient => change(name);
    /// One key.
    get_key = GET_KEY(GetKeyRequest) -> Key => read(name);
    /// The public half of a version, to verify or encrypt with elsewhere.
    get_public_key = GET_PUBLIC_KEY(GetPublicKeyRequest) -> PublicKey => read(name);
    /// One page of the keys whose name starts with a prefix, in the order of their names.
    list_keys = LIST_KEYS(ListKeysRequest) -> ListKeysResponse => list(prefix);
    /// Sets some labels of a key and removes others.
    update_key_labels = UPDATE_KEY_LABELS(UpdateKeyLabelsRequest) -> Key => change(name);
    /// Creates an alias for a key.
    create_alias = CREATE_ALIAS(CreateAliasRequest) -> Alias => change(alias);
    /// Moves an alias to another key, and returns the key that it had before.
    update_alias = UPDATE_ALIAS(UpdateAliasRequest) -> UpdateAliasResponse => change(alias);
    /// Deletes an alias. The key stays.
    delete_alias = DELETE_ALIAS(DeleteAliasRequest) -> DeleteAliasResponse => change(alias);
    /// One page of the aliases whose name starts with a prefix, in the order of their names.
    list_aliases = LIST_ALIASES(ListAliasesRequest) -> ListAliasesResponse => list(prefix);
    /// One page of a key's history: all changes, without uses, the earliest first.
    get_key_history = GET_KEY_HISTORY(GetKeyHistoryRequest) -> GetKeyHistoryResponse => at_home();
    /// Makes a new primary version.
    rotate_key = ROTATE_KEY(RotateKeyRequest) -> Key, patient => change(name);
    /// Moves a key or a version from `PRE_ACTIVE` to `ACTIVE`.
    activate_key = ACTIVATE_KEY(TransitionRequest) -> Key => change(name);
    /// Moves a key or a version from `ACTIVE` to `SUSPENDED`.
    suspend_key = SUSPEND_KEY(TransitionRequest) -> Key => change(name);
    /// Moves a key or a version from `SUSPENDED` to `ACTIVE`.
    resume_key = RESUME_KEY(TransitionRequest) -> Key => change(name);
    /// Moves a key or a version from `ACTIVE` or `SUSPENDED` to `DISABLED`, which allows no use.
    disable_key = DISABLE_KEY(TransitionRequest) -> Key => change(name);
    /// Moves a key or a version from `DISABLED` back to `ACTIVE` or `SUSPENDED`, whichever it was before.
    enable_key = ENABLE_KEY(TransitionRequest) -> Key => change(name);
    /// Moves a key or a version to `DEACTIVATED`.
    deactivate_key = DEACTIVATE_KEY(TransitionRequest) -> Key => change(name);
    /// Moves a key or a version to `COMPROMISED`.
    mark_key_compromised = MARK_KEY_COMPROMISED(TransitionRequest) -> Key => change(name);
    /// Schedules the destruction of a key or a version.
    schedule_key_destruction = SCHEDULE_KEY_DESTRUCTION(ScheduleKeyDestructionRequest) -> Key => change(name);
    /// Moves a key or a version from `DESTROY_SCHEDULED` to `DISABLED`. If it was `PRE_ACTIVE`, `DEACTIVATED` or
    /// `COMPROMISED` before, it returns to that state.
    cancel_key_destruction = CANCEL_KEY_DESTRUCTION(TransitionRequest) -> Key => change(name);
    /// Sets what happens to a key's registered data keys after a rotation.
    set_rewrap_policy = SET_REWRAP_POLICY(SetRewrapPolicyRequest) -> Key => change(name);
    /// Re-wraps a key's registered data keys under its primary version.
    request_rewrap = REQUEST_REWRAP(RequestRewrapRequest) -> Key => change(name);
    /// Deprecated: use [`request_rewrap`](Self::request_rewrap).
    rewrap_data_keys = REWRAP_DATA_KEYS(RewrapDataKeysRequest) -> Key => change(name);
    /// The metadata of a registered data key.
    get_data_key = GET_DATA_KEY(GetDataKeyRequest) -> DataKey => read_by_id();
    /// One page of the registered data keys of a key, in the order of their ids.
    list_data_keys = LIST_DATA_KEYS(ListDataKeysRequest) -> ListDataKeysResponse => read(key);
    /// Changes the labels or the state of a registered data key that has a life.
    change_data_key = CHANGE_DATA_KEY(ChangeDataKeyRequest) -> ChangeDataKeyResponse => change_by_id();
    /// Deletes a registered data key.
    delete_data_key = DELETE_DATA_KEY(DeleteDataKeyRequest) -> DeleteDataKeyResponse => change_by_id();
    /// Makes an import job: its public key wraps the material for one import.
    create_import_job = CREATE_IMPORT_JOB(CreateImportJobRequest) -> ImportJob, patient => change_in(keyring);
    /// One import job.
    get_import_job = GET_IMPORT_JOB(GetImportJobRequest) -> ImportJob => read_by_id();
    /// All import jobs.
    list_import_jobs = LIST_IMPORT_JOBS(ListImportJobsRequest) -> ListImportJobsResponse => at_home();
    /// A certificate that proves to others that a key or a version is destroyed (see
    /// [`crate::proof`]).
    get_destruction_certificate = GET_DESTRUCTION_CERTIFICATE(GetDestructionCertificateRequest) -> DestructionCertificate => at_home();
    /// Imports wrapped material as a new key or version.
    import_key = IMPORT_KEY(ImportKeyRequest) -> Key => change_by_id();
    /// Removes the material of a lent key, without a waiting period.
    remove_key_material = REMOVE_KEY_MATERIAL(RemoveKeyMaterialRequest) -> Key => change(name);
    /// Frees the name of a key that is destroyed, or waits for its destruction.
    release_key_name = RELEASE_KEY_NAME(ReleaseKeyNameRequest) -> Key => change(name);
    /// Makes several changes of one key together, or none of them, if the key is still as expected.
    update_key = UPDATE_KEY(UpdateKeyRequest) -> Key => change(name);
    /// Gives a key another rotation period, or none.
    set_key_rotation = SET_KEY_ROTATION(SetKeyRotationRequest) -> Key => change(name);
}
