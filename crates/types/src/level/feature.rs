//! What each level has brought. Code asks for a feature, and only this table knows the feature's level. Algorithms and operations
//! have their levels in their own tables.

use super::Level;

macro_rules! features {
    ($($level:ident { $($(#[$doc:meta])+ $feature:ident,)* })+) => {
        /// Something that nodes of an earlier release cannot read, or would do differently. It is not stored.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$doc])+ $feature,)*)+
        }

        impl Feature {
            /// The first level that has this feature.
            pub const fn level(self) -> Level {
                match self {
                    $($(Self::$feature => Level::$level,)*)+
                }
            }
        }
    };
}

// A feature of a released level never moves, because old logs must replay. A new feature belongs to the last level.
features! {
    SECOND {
        /// Copies of keys in clouds, and exports for them.
        Clouds,
        /// The console, with its passkeys and sessions.
        Console,
        /// States, dates and labels of registered data keys.
        DataKeyLifecycle,
        /// Keys whose owner lends their material, and can remove it.
        LentKeys,
        /// A key that is not exportable says so in its wrapped material.
        LockedInKeys,
        /// Import jobs with a wrapping key of 2048 bits.
        Rsa2048Imports,
        /// Creations of keys share log entries.
        SharedCreations,
        /// No rule adds a credential whose id another one has.
        UnambiguousCredentials,
        /// Keys that also open the format of Vault's transit engine.
        VaultKeys,
    }
    THIRD {
        /// A correction of time also moves the time of the newest backup.
        BackupTimeCorrection,
        /// Keys from Vault that give equal ciphertexts for equal plaintexts.
        ConvergentKeys,
        /// The state has the certificates with which custodians proved their shares.
        CustodianCertificates,
        /// The permission `deactivate`.
        DeactivatePermission,
        /// Registered data keys that are long, or that KMIP has wrapped.
        LongDataKeys,
        /// HMAC keys of other lengths than 32 bytes, and those that come with a key from Vault.
        LongHmacKeys,
        /// Keys have more and longer labels than a context has pairs.
        ManyLabels,
        /// Members change their addresses.
        MemberMoves,
        /// The name of a destroyed key can be given again.
        NameRelease,
        /// A rotation that leaves the date of the next one as it is.
        OffScheduleRotations,
        /// A new version waits for a backup before it becomes primary.
        PreparedRotations,
        /// Links, shared keyrings and leases.
        Regions,
        /// One import job takes many keys.
        ReusableImportJobs,
        /// Audit records have their details as types, beside the text.
        TypedAuditDetails,
        /// Every key that Vault's API can use also writes Vault's own formats.
        VaultFormats,
        /// Tokens for the clients of Vault.
        VaultTokens,
    }
    FOURTH {
        /// The statement of a proposal has the facts that its approvers rely on, and names each permission.
        ApprovalFacts,
        /// Several changes of a key in one log entry, with preconditions.
        AtomicKeyUpdates,
        /// Backup jobs, their identity and their erasures, and the settings in a backup.
        BackupJobs,
        /// The permission `compromise`. A policy that deactivates needs only `deactivate`.
        CompromisePermission,
        /// The list of places that have had key material.
        CopyTracking,
        /// Custodians sign their decisions, and the public proof of a share is no vote.
        CustodianSignatures,
        /// Rules against exports and imports also hold for regions and for wrapped keys.
        ExportGuards,
        /// A region passes changes on to its home.
        Forwarding,
        /// A region keeps its keys under a new or restored home, and hands back what home lacks.
        HandBack,
        /// A region records which authorities of its home it trusts, and who vouched for them.
        HomeTrust,
        /// Regions get keys at protection HSM.
        HsmKeysInRegions,
        /// Imported material says which file brought it.
        ImportMarks,
        /// Vault's API takes plaintexts and messages above 64 KiB.
        LongInputs,
        /// Tokens for the clients of Vault that last longer than an hour.
        LongVaultTokens,
        /// `require` rules for imports and for changes of members.
        MoreDualControl,
        /// Audit records of certificates, changes of trust and failed logins.
        Observations,
        /// A pair of sites, which can exchange their roles.
        Pairs,
        /// `apply` checks the ids that a caller gave for keys.
        ResolvedIds,
        /// New material waits until a region has it.
        SecondSite,
        /// Custody has a service key, which can be replaced with the other secrets, and regions get keys for credentials.
        ServiceKeyRotation,
        /// Rotations and destructions share log entries, and such an entry says if regions must hear of it.
        SharedKeyChanges,
        /// A cluster for development shortens the wait before a destruction.
        ShortDestructions,
        /// The state remembers the ids of data keys that are gone.
        SpentDataKeys,
        /// A token that was made from a certificate does not count as that certificate.
        TokensAreBearers,
        /// Old destroyed keys leave memory.
        Tombstones,
    }
    FIFTH {
        /// Each node notes which tiles of the audit log have records about which keyring.
        AuditIndex,
        /// `limit` rules count new keys, and a batch fits into its quotas as a whole.
        CreationQuotas,
        /// Data keys are re-wrapped to an imported version only at the request of a caller who may decrypt them.
        GuardedRewraps,
        /// Plain fields of keys, which the state stores by name.
        KeyProperties,
        /// A return after a takeover or a restore is a merge, and sites give version numbers from their own blocks.
        Merges,
        /// The cluster judges each repository of a schedule, erasures have the date of a look, and backups share personal data.
        PlannedRepositories,
        /// What ends keys is final only after a period, in which the custodians can take it back.
        ProtectionPeriod,
    }
}
