//! [`Version`]: one version of a key in the cluster.

use crate::cluster::Cluster;
use crate::error::Result;
use crate::mechanism::Kind;
use crate::naming::came_unnamed;
use conclave_client::Client;
use conclave_client::v1;
use std::sync::OnceLock;

/// A key version, as it was at the last search.
pub(crate) struct Version {
    /// With the keyring.
    pub(crate) key: String,
    /// 0 for a cipher's key: it has one object for all versions, because each message names its version.
    pub(crate) number: u32,
    pub(crate) kind: Kind,
    /// The key's id and the number. It never changes, and is `CKA_ID` unless a program has chosen that.
    pub(crate) id: Vec<u8>,
    pub(crate) chosen_id: Option<Vec<u8>>,
    /// With the keyring. Only for a key that came without a label.
    pub(crate) alias: Option<String>,
    pub(crate) is_primary: bool,
    pub(crate) is_imported: bool,
    pub(crate) is_exportable: bool,
    /// `SubjectPublicKeyInfo`, once somebody has asked for it.
    pub(crate) public_key: OnceLock<Vec<u8>>,
}

/// The key's id with which these bytes begin, in the form that a request takes in place of a name.
pub(crate) fn id_text(bytes: &[u8]) -> String {
    let id = bytes.first_chunk().copied().unwrap_or_default();
    format!("{:032x}", u128::from_be_bytes(id))
}

impl Version {
    /// Names the key in requests. A program may hold its handle while the key's name goes to another key.
    pub(crate) fn key_id(&self) -> String {
        id_text(&self.id)
    }

    pub(crate) fn keyring(&self) -> &str {
        self.key.split_once('/').unwrap_or_default().0
    }

    fn name(&self) -> &str {
        let name = self.alias.as_ref().unwrap_or(&self.key);
        name.split_once('/').unwrap_or_default().1
    }

    pub(crate) fn is_unnamed(&self) -> bool {
        came_unnamed(&self.key) && self.alias.is_none()
    }

    pub(crate) fn shown_id(&self) -> &[u8] {
        self.chosen_id.as_ref().unwrap_or(&self.id)
    }

    pub(crate) fn has_id(&self, id: &[u8]) -> bool {
        id == self.id || id == self.shown_id()
    }

    /// Java gives its label as the id of each certificate and key that it writes, and then reads the real id.
    pub(crate) fn accepts_id(&self, id: &[u8]) -> bool {
        self.has_id(id) || self.answers_to(id, false)
    }

    pub(crate) fn can_choose_id(&self) -> bool {
        came_unnamed(&self.key) && self.number == 1 && self.chosen_id.is_none()
    }

    /// `www` for the primary version, and `www@1` for an older one.
    pub(crate) fn label(&self) -> String {
        if self.is_primary {
            self.name().to_owned()
        } else {
            self.numbered_label()
        }
    }

    fn numbered_label(&self) -> String {
        format!("{}@{}", self.name(), self.number)
    }

    /// A rotation changes the label. A program that has named the version, by number or by id, must still find it.
    pub(crate) fn answers_to(&self, label: &[u8], has_id: bool) -> bool {
        label == self.numbered_label().as_bytes()
            || (label == self.name().as_bytes() && (self.is_primary || has_id))
    }

    pub(crate) fn public_key(&self, cluster: &Cluster) -> Result<&[u8]> {
        if let Some(known) = self.public_key.get() {
            return Ok(known);
        }
        let request = v1::GetPublicKeyRequest {
            name: self.key_id(),
            version: self.number,
            ..Default::default()
        };
        let answer =
            cluster.call(async move |client: Client| client.get_public_key(request).await)?;
        Ok(self.public_key.get_or_init(|| answer.der))
    }
}
