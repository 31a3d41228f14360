//! A keyring as an AWS account: its number, its ARNs, and the names that its keys and aliases have in `conclave.v1`.

use crate::error::DoorError;
use crate::limits::{NAME_BYTES_MAX, NAME_SEGMENTS_MAX, SEGMENT_BYTES_MAX};
use conclave_door_kit::uuid;
use sha2::{Digest as _, Sha256};

const ALIAS: &str = "alias/";
/// Begins each segment of an alias that is no valid name as it is. AWS allows no dot in an alias.
const ESCAPED: &str = "0.";
const RESERVED_ALIAS: &str = "alias/aws/";

/// The caller's keyring, in the region that the caller has signed for.
pub(crate) struct Account {
    pub(crate) number: String,
    /// All names in the keyring begin like this.
    pub(crate) name_prefix: String,
    /// The account as a principal.
    pub(crate) root_arn: String,
    /// Ends with the colon before the resource.
    arn_prefix: String,
}

/// How a request names a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyReference {
    Id([u8; 16]),
    /// With the keyring.
    Alias(String),
}

impl KeyReference {
    /// For the fields of `conclave.v1` that take the name of a key.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Id(id) => uuid::format(id),
            Self::Alias(name) => name.clone(),
        }
    }
}

impl Account {
    pub(crate) fn new(keyring: &str, region: &str) -> Self {
        // Callers store ARNs, so this derivation must never change.
        let hash = Sha256::digest(keyring);
        let start = hash.first_chunk().expect("a hash has more than 8 bytes");
        let number = format!("{:012}", u64::from_be_bytes(*start) % 10_u64.pow(12));
        Self {
            arn_prefix: format!("arn:{}:kms:{region}:{number}:", partition(region)),
            root_arn: format!("arn:{}:iam::{number}:root", partition(region)),
            name_prefix: format!("{keyring}/"),
            number,
        }
    }

    pub(crate) fn key_arn(&self, key_id: &[u8]) -> String {
        self.arn(&format!("key/{}", uuid::format(key_id)))
    }

    pub(crate) fn arn(&self, resource: &str) -> String {
        format!("{}{resource}", self.arn_prefix)
    }

    /// Takes a key's id, an alias, or the ARN of either.
    pub(crate) fn reference(&self, text: &str) -> Result<KeyReference, DoorError> {
        let resource = if text.starts_with("arn:") {
            self.resource(text)?
        } else {
            text
        };
        let reference = if resource.starts_with(ALIAS) {
            self.name_of_alias(resource).map(KeyReference::Alias)
        } else {
            uuid::parse(resource).map(KeyReference::Id)
        };
        reference.ok_or_else(|| DoorError::NotFound(text.into()))
    }

    /// `alias/x` is `<keyring>/x`. `None` if no such alias can exist.
    pub(crate) fn name_of_alias(&self, alias: &str) -> Option<String> {
        let path = alias
            .strip_prefix(ALIAS)
            .filter(|it| !it.is_empty() && !alias.starts_with(RESERVED_ALIAS))?;
        let is_plain =
            path.split('/').all(is_segment) && path.split('/').count() < NAME_SEGMENTS_MAX;
        let name = format!(
            "{}{}",
            self.name_prefix,
            if is_plain {
                path.to_owned()
            } else {
                escape(path)?
            }
        );
        (name.len() <= NAME_BYTES_MAX).then_some(name)
    }

    /// `None` if the door cannot reach an alias with this name.
    pub(crate) fn alias_of_name(&self, name: &str) -> Option<String> {
        let path = name.strip_prefix(&self.name_prefix)?;
        let pieces = path
            .split('/')
            .map(|it| it.strip_prefix(ESCAPED))
            .collect::<Option<String>>();
        let unescaped = pieces.map(|it| it.replace(".c", ":").replace(".s", "/"));
        let mut aliases = unescaped
            .as_deref()
            .into_iter()
            .chain([path])
            .map(|it| format!("{ALIAS}{it}"));
        aliases.find(|it| self.name_of_alias(it).as_deref() == Some(name))
    }

    /// The key's id or the alias in an ARN.
    fn resource<'a>(&self, arn: &'a str) -> Result<&'a str, DoorError> {
        let parts: Vec<_> = arn.splitn(6, ':').collect();
        let resource = match parts[..] {
            [_, _, "kms", _, _, alias] if alias.starts_with(ALIAS) => Some(alias),
            [_, _, "kms", _, _, key] => key.strip_prefix("key/").filter(|it| !it.contains('/')),
            _ => None,
        };
        let resource = resource.ok_or_else(|| DoorError::Arn(arn.into()))?;
        if !arn.starts_with(&self.arn_prefix) {
            return Err(DoorError::NotFound(arn.into()));
        }
        Ok(resource)
    }
}

/// Names a version of a key, as `KeyMaterialId`. It says nothing about the material.
pub(crate) fn material_id(key_id: &[u8], version: u32) -> String {
    hex::encode(Sha256::digest([key_id, &version.to_be_bytes()].concat()))
}

fn partition(region: &str) -> &'static str {
    match region {
        _ if region.starts_with("cn-") => "aws-cn",
        _ if region.starts_with("us-gov-") => "aws-us-gov",
        _ => "aws",
    }
}

/// Stored aliases depend on this, so it can never change.
fn escape(path: &str) -> Option<String> {
    if !path
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || b":/_-".contains(&it))
    {
        return None;
    }
    let text = path.replace('/', ".s").replace(':', ".c");
    let pieces = text.as_bytes().chunks(SEGMENT_BYTES_MAX - ESCAPED.len());
    let segments: Vec<_> = pieces
        .map(|it| format!("{ESCAPED}{}", String::from_utf8_lossy(it)))
        .collect();
    Some(segments.join("/"))
}

fn is_segment(segment: &str) -> bool {
    segment.starts_with(|it: char| it.is_ascii_alphanumeric())
        && segment.len() <= SEGMENT_BYTES_MAX
        && segment
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
}
