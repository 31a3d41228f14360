//! A region that has keys from an earlier link gives its new home what this home lacks, before it erases anything (docs/adr/0065).

use super::Regions;
use super::cursor::Cursor;
use super::feed::Page;
use super::link::{Link, LinkState};
use super::messages::{Request, Update};
use crate::ids::Fingerprint;
use crate::keys::{DataKey, Keys};
use crate::limits::{HAND_BACK_BYTES, HAND_BACK_PIECE_BYTES};
use crate::names::{KeyringName, RegionName};
use crate::refusal::RegionRefusal;

impl Link {
    /// Whether this link has given each keyring that the region has. Otherwise home's list of shares would make the region erase keys
    /// that this home may lack.
    pub fn has_given_all(&self, request: &Request) -> bool {
        let mut held = request.keyrings.iter();
        held.all(|(keyring, it)| {
            self.shares
                .get(keyring)
                .is_some_and(|share| share.id == it.share)
        })
    }
}

impl Regions {
    /// The link of a region that may hand keys back. This ends with the region's first request for leases.
    pub fn handing_back(&self, id: Fingerprint) -> Result<(&RegionName, &Link), RegionRefusal> {
        let (name, link) = self.served(id)?;
        if link.state != LinkState::Linked || link.heard_at.is_some() {
            return Err(RegionRefusal::NoHandBack(name.clone()));
        }
        Ok((name, link))
    }

    /// Like [`Self::handing_back`], but also refuses a keyring that the custodians have not seen in the offer.
    pub fn check_hand_back(
        &self,
        id: Fingerprint,
        keyring: &KeyringName,
    ) -> Result<(), RegionRefusal> {
        let (name, link) = self.handing_back(id)?;
        if !link.offer.later.keeps.contains(keyring) {
            return Err(RegionRefusal::NotOffered(name.clone(), keyring.clone()));
        }
        Ok(())
    }
}

/// In a region: the next items of a keyring, with one list for each request. The cursor is `None` after the last.
pub(crate) fn kept_items(
    keys: &Keys,
    keyring: &KeyringName,
    after: Cursor,
    with_destroyed: bool,
) -> (Vec<Vec<Update>>, Option<Cursor>) {
    let mut page = Page::after(after, keys);
    let is_last = page.copy(keyring);
    // A data key under a destroyed version opens nowhere.
    let has_material = |it: &DataKey| {
        let version = keys
            .by_id(it.key)
            .and_then(|key| key.versions.get(it.version));
        version.is_some_and(|it| it.wrapped.is_some())
    };
    page.updates
        .retain(|it| !matches!(it, Update::DataKey(_, Some(data_key)) if !has_material(data_key)));
    let pieces = page.updates.into_iter().flat_map(|update| {
        let Update::Key(copy) = update else {
            return vec![update];
        };
        let pieces = copy
            .pieces(HAND_BACK_PIECE_BYTES, with_destroyed)
            .into_iter();
        pieces.map(|it| Update::Key(it.into())).collect()
    });
    let (mut requests, mut used) = (Vec::<Vec<_>>::new(), 0_usize);
    for piece in pieces {
        let bytes = piece.encoded_bytes();
        used = used.saturating_add(bytes);
        if let Some(last) = requests.last_mut().filter(|_| used <= HAND_BACK_BYTES) {
            last.push(piece);
        } else {
            used = bytes;
            requests.push(vec![piece]);
        }
    }
    (requests, (!is_last).then_some(page.cursor))
}
