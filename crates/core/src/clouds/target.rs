//! [`CloudTarget`]: a place in a cloud that holds keys.

use super::wanted::Wanted;
use crate::algorithm::{Algorithm, Mechanism, ReceivingKind};
use crate::codec::Later;
use crate::ids::Revision;
use crate::limits::{
    AWS_MATERIALS_MAX, CLOUD_NAME_BYTES_MAX, CLOUD_ROOTS_MAX, CLOUD_VERSIONS_MAX,
    PUBLIC_KEY_BYTES_MAX,
};
use crate::names::{KeyName, PrincipalName};
use crate::refusal::CloudRefusal;
use conclave_types::sha256;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The bridge sends its token to a vault's host, so a target cannot name other hosts.
const VAULTS: [&str; 3] = [
    ".vault.azure.net",
    ".vault.azure.cn",
    ".vault.usgovcloudapi.net",
];

const MANAGED_HSMS: [&str; 3] = [
    ".managedhsm.azure.net",
    ".managedhsm.azure.cn",
    ".managedhsm.usgovcloudapi.net",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cloud {
    Aws {
        account: String,
        region: String,
    },
    Azure {
        vault: String,
    },
    Google {
        project: String,
        region: String,
        key_ring: String,
    },
}

/// To which wrapping keys a node exports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trust {
    /// To none: the target is only for the inventory.
    Nobody,
    /// To any key that this principal hands in.
    Bridge(PrincipalName),
    /// To the key whose `SubjectPublicKeyInfo` has this SHA-256.
    Key([u8; 32]),
    /// To an import job of the target that an HSM attests. Each of these certificates, in DER, must vouch for the HSM.
    Roots(Vec<Vec<u8>>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloudTarget {
    pub cloud: Cloud,
    /// The name of each copy begins with it.
    pub prefix: String,
    pub trust: Trust,
    /// Orders are refused unless `require` rules cover them.
    pub needs_approvals: bool,
    /// When the target was added or last changed. `apply` sets it.
    pub revision: Revision,
    pub later: Later<()>,
}

impl CloudTarget {
    pub fn check(&self) -> Result<(), CloudRefusal> {
        let is_word = |it: &str| {
            (1..=CLOUD_NAME_BYTES_MAX).contains(&it.len())
                && it
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
        };
        let (is_place, rule) = match &self.cloud {
            Cloud::Aws { account, region } => (
                account.len() == 12
                    && account.bytes().all(|it| it.is_ascii_digit())
                    && is_word(region),
                "AWS needs an account of 12 digits, and a region such as eu-central-1",
            ),
            Cloud::Azure { vault } => (
                VAULTS
                    .iter()
                    .chain(&MANAGED_HSMS)
                    .any(|it| vault.strip_suffix(it).is_some_and(is_word)),
                "Azure needs the host name of a vault, as in NAME.vault.azure.net or NAME.managedhsm.azure.net",
            ),
            Cloud::Google {
                project,
                region,
                key_ring,
            } => (
                is_word(project) && is_word(region) && is_word(key_ring),
                "Google needs a project, a region and a key ring, each of letters, digits, '-' and '_'",
            ),
        };
        let is_prefix =
            self.prefix.is_empty() || (is_word(&self.prefix) && !self.prefix.contains('_'));
        let is_trust = match (&self.trust, &self.cloud) {
            (Trust::Nobody | Trust::Bridge(_), _) | (Trust::Key(_), Cloud::Azure { .. }) => true,
            (Trust::Roots(all), Cloud::Google { .. }) => {
                // With only the maker's root, any owner of such an HSM would pass.
                (2..=CLOUD_ROOTS_MAX).contains(&all.len())
                    && all.first() != all.last()
                    && all.iter().all(|it| it.len() <= PUBLIC_KEY_BYTES_MAX)
            }
            (Trust::Key(_) | Trust::Roots(_), _) => false,
        };
        let rules = [
            (is_place, rule),
            (is_prefix, "a prefix has only letters, digits and '-'"),
            (
                is_trust,
                "only Azure has a fixed wrapping key, and only Google has roots: 2 to 4 different ones, of at most 4 KiB each",
            ),
        ];
        let broken = rules.into_iter().find(|(holds, _)| !holds);
        broken.map_or(Ok(()), |(_, rule)| {
            Err(CloudRefusal::Malformed(rule.to_owned()))
        })
    }

    /// The name of a key's copy. It has only characters that all clouds take, and Azure ignores capitals.
    pub fn name_of(&self, key: &KeyName) -> String {
        let (_, own) = key.as_str().split_once('/').unwrap_or_default();
        format!("{}{own}", self.prefix)
            .replace(['/', '.', '_'], "-")
            .to_ascii_lowercase()
    }

    pub(crate) fn takes(&self, algorithm: Algorithm) -> bool {
        use Algorithm::{Aes256Gcm, EcdsaP256, EcdsaP384, HmacSha256, Rsa2048, Rsa3072, Rsa4096};
        let takes_secret = match &self.cloud {
            Cloud::Aws { .. } | Cloud::Google { .. } => {
                [Aes256Gcm, HmacSha256].contains(&algorithm)
            }
            Cloud::Azure { vault } => {
                algorithm == Aes256Gcm && MANAGED_HSMS.iter().any(|it| vault.ends_with(it))
            }
        };
        takes_secret
            || [EcdsaP256, EcdsaP384, Rsa2048, Rsa3072, Rsa4096].contains(&algorithm)
            || matches!(
                algorithm.mechanism(),
                Mechanism::Receive(ReceivingKind::Oaep(..))
            )
    }

    /// How many versions a copy can have.
    pub(crate) fn versions_max(&self, algorithm: Algorithm) -> usize {
        match (&self.cloud, algorithm == Algorithm::Aes256Gcm) {
            (Cloud::Aws { .. }, true) => AWS_MATERIALS_MAX,
            (Cloud::Aws { .. }, false) => 1,
            (Cloud::Azure { .. } | Cloud::Google { .. }, _) => CLOUD_VERSIONS_MAX,
        }
    }

    /// Why one version cannot have this state. `None` if it can.
    pub(crate) fn refuses_version(&self, wanted: Wanted) -> Option<&'static str> {
        match (&self.cloud, wanted) {
            (Cloud::Aws { .. }, _) => Some("AWS has one state for all versions of a key"),
            (Cloud::Azure { .. }, Wanted::Deleted) => Some("Azure deletes only whole keys"),
            (Cloud::Azure { .. } | Cloud::Google { .. }, _) => None,
        }
    }
}

impl fmt::Display for Cloud {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Aws { account, region } => write!(f, "AWS account {account} in {region}"),
            Self::Azure { vault } => write!(f, "Azure vault {vault}"),
            Self::Google {
                project,
                region,
                key_ring,
            } => write!(
                f,
                "Google key ring {key_ring} of project {project} in {region}"
            ),
        }
    }
}

impl fmt::Display for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nobody => f.write_str("takes no keys"),
            Self::Bridge(name) => write!(f, "trusts any wrapping key of the bridge {name}"),
            Self::Key(hash) => write!(
                f,
                "trusts the wrapping key with SHA-256 {}",
                hex::encode(hash)
            ),
            Self::Roots(all) => {
                let hashes: Vec<_> = all.iter().map(|it| hex::encode(sha256(it))).collect();
                write!(f, "trusts the roots with SHA-256 {}", hashes.join(" and "))
            }
        }
    }
}

impl fmt::Display for CloudTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let approvals = if self.needs_approvals {
            ""
        } else {
            ", needs no approvals"
        };
        write!(
            f,
            "{}, has the prefix '{}', {}{approvals}",
            self.cloud, self.prefix, self.trust
        )
    }
}
