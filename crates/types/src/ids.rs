//! Separate types for ids, numbers and times, so that nobody can confuse them.

use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($of:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub struct $name(pub $of);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A node of the cluster. An id is never used again.
    NodeId(u64)
);

number!(
    /// The place of an entry in the Raft log.
    LogIndex(u64)
);

number!(
    /// Milliseconds since the Unix epoch.
    TimeMs(u64)
);

number!(
    /// Milliseconds on one machine's clock that never jumps, and that also runs while the machine sleeps.
    UptimeMs(u64)
);

number!(
    /// A key version, from 1; 0 is no version.
    VersionNumber(u32)
);

number!(
    /// The log index of the last change of something. 0 if the thing never existed.
    Revision(u64)
);

number!(
    /// A key-encryption key, from 1.
    KekNumber(u32)
);

number!(
    /// A generation of the root key, from 1.
    Generation(u32)
);

number!(
    /// The place of a record in the audit log, from 0.
    AuditSequence(u64)
);

number!(
    /// The index of the log entry that made a proposal.
    ProposalId(u64)
);

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub struct $name(pub [u8; 16]);

        impl $name {
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self)
            }

            pub fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", u128::from_be_bytes(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }
    };
}

id!(
    /// A cluster, drawn when it is formed.
    ClusterId
);

id!(
    /// A key, drawn when it is created.
    KeyId
);

id!(
    /// A registered data key, computed from the request that makes it.
    DataKeyId
);

id!(
    /// An import job, drawn by the node that makes it.
    ImportJobId
);

id!(
    /// A credential: a part of the hash of its name. Only its holder knows the name.
    CredentialId
);

id!(
    /// A request, drawn by the client and kept across its retries.
    RequestId
);

id!(
    /// A set of shares, drawn at the ceremony.
    SetId
);

id!(
    /// An attempt to unseal a node, drawn by that node.
    AttemptId
);

id!(
    /// The data directory of a node that joins, drawn by that node.
    DiskId
);

id!(
    /// The link between a region and its home: a part of the hash of the region's public keys.
    Fingerprint
);

id!(
    /// A repository of backups, or another place with key material.
    PlaceId
);

id!(
    /// A process that takes backups on a schedule, drawn by that process.
    JobId
);

impl TimeMs {
    /// This time, `length_ms` later.
    #[must_use]
    pub fn plus(self, length_ms: u64) -> Self {
        Self(self.0.saturating_add(length_ms))
    }
}

impl ImportJobId {
    /// The id is bound into the job's wrapped private key. So nobody can change `end` and still use this key.
    pub fn new(random: [u8; 8], end: TimeMs) -> Self {
        Self((u128::from(u64::from_be_bytes(random)) << 64 | u128::from(end.0)).to_be_bytes())
    }

    /// From then on, no node opens the job's private key. An id of 0.2.0 is all random: only one in ten million has ended.
    pub fn end(self) -> TimeMs {
        TimeMs(self.0.last_chunk().map_or(0, |it| u64::from_be_bytes(*it)))
    }
}

impl KeyId {
    /// A UUID of version 4 (RFC 9562, section 5.4), because tools for AWS check this.
    pub fn of_random(mut bytes: [u8; 16]) -> Self {
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
    }

    /// Reads 32 hexadecimal digits, or the same digits as a UUID. No key name has this form.
    pub fn parse(text: &str) -> Option<Self> {
        let is_uuid = text.len() == 36 && text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
        if text.len() != 32 && !is_uuid {
            return None;
        }
        let mut digits = text.chars().filter(|it| !is_uuid || *it != '-');
        let number = digits.try_fold(0_u128, |number, digit| {
            Some(number << 4 | u128::from(digit.to_digit(16)?))
        });
        number.map(|it| Self(it.to_be_bytes()))
    }
}
