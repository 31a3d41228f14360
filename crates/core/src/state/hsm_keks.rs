//! A key of protection HSM goes only to sites whose HSMs can use it (docs/adr/0080).

use super::State;
use crate::algorithm::{Algorithm, Protection};
use crate::change::Change;
use crate::custody::{HsmCard, HsmNews};
use crate::ids::{ClusterId, Fingerprint};
use crate::keys::{ImportTarget, Key, KeySpec};
use crate::level::Feature;
use crate::material::Material;
use crate::names::{KeyName, KeyringName, RegionName};
use crate::refusal::{Malformation, Refusal, RegionRefusal};
use crate::regions::{Link, LinkState, Share};
use std::collections::{BTreeMap, BTreeSet};

/// What a site's HSMs can use. A site that has sent no card can use nothing.
struct Abilities<'a> {
    keks: BTreeSet<Fingerprint>,
    card: Option<&'a HsmCard>,
}

impl Abilities<'_> {
    fn covers(&self, kek: Option<Fingerprint>, algorithm: Algorithm) -> bool {
        let offers = |it: &HsmCard| it.receiver.algorithms.contains(algorithm.as_str());
        kek.is_some_and(|it| self.keks.contains(&it)) && self.card.is_some_and(offers)
    }
}

impl State {
    /// The HSM KEK for a new key. `None` is the own one.
    pub fn hsm_kek_for(&self, spec: &KeySpec) -> Option<Fingerprint> {
        self.choose_hsm_kek(&spec.name, spec.protection, spec.algorithm)
    }

    /// For a new version: that of the last one, because each site that has the key has this KEK. A key without material counts as new.
    pub fn next_hsm_kek(&self, key: &Key) -> Option<Fingerprint> {
        let (info, last) = (&key.info, hsm_keks_of(key).last());
        last.unwrap_or_else(|| self.choose_hsm_kek(&info.name, info.protection, info.algorithm))
    }

    /// In a shared keyring, it is a KEK that all its sites have. After a takeover, the former home is such a site, because the keyring
    /// will go back to it.
    fn choose_hsm_kek(
        &self,
        name: &KeyName,
        protection: Protection,
        algorithm: Algorithm,
    ) -> Option<Fingerprint> {
        let keks = self.custodians.hsm_keks();
        if protection != Protection::Hsm || keks.taken.is_empty() {
            return None;
        }
        let keyring = name.keyring();
        let former = self
            .regions
            .home()
            .filter(|it| it.later.taken.contains(&keyring));
        let former = former.map(|it| self.abilities_of(it.cluster));
        let fits = |kek: &Fingerprint| self.all_can_use(&keyring, Some(*kek), algorithm);
        let goes_back = |kek: &Fingerprint| former.as_ref().is_none_or(|it| it.keks.contains(kek));
        let fitting: Vec<_> = keks.all().filter(fits).collect();
        let chosen = fitting
            .iter()
            .copied()
            .find(goes_back)
            .or(fitting.first().copied());
        chosen.filter(|it| keks.taken.contains_key(it))
    }

    /// The cards of home and of the linked regions.
    pub fn hsm_sites(&self) -> impl Iterator<Item = (ClusterId, &HsmCard)> {
        let (linked, sites) = (self.linked_sites(), &self.custodians.hsm_keks().sites);
        let present = sites.iter().filter(move |(it, _)| linked.contains(*it));
        present.map(|(site, card)| (*site, card))
    }

    /// The cards of the other regions, for a standby that becomes home. Without them, it could create no key while a region is silent.
    pub(super) fn hsm_cards_for(&self, standby: ClusterId) -> BTreeMap<ClusterId, HsmCard> {
        let without_parcel = |card: &HsmCard| HsmCard {
            parcel: None,
            ..card.clone()
        };
        let others = self.hsm_sites().filter(|(site, _)| *site != standby);
        others
            .map(|(site, card)| (site, without_parcel(card)))
            .collect()
    }

    /// A standby that was restored, or has other devices now, may have lost what it had when it got a keyring.
    pub(super) fn check_standby_can_use(&self) -> Result<(), RegionRefusal> {
        let Some((_, link)) = self.regions.standby() else {
            return Ok(());
        };
        let mut shares = link.open_shares();
        shares.try_for_each(|(keyring, _)| self.check_site_can_use(link.offer.region, keyring))
    }

    /// Refuses to give a site a keyring with a key that its HSMs cannot use.
    fn check_site_can_use(
        &self,
        site: ClusterId,
        keyring: &KeyringName,
    ) -> Result<(), RegionRefusal> {
        let own = self.custodians.hsm_keks().own_fingerprint();
        let (abilities, prefix) = (self.abilities_of(site), format!("{keyring}/"));
        for key in self.keys.list(&prefix, None) {
            if !hsm_keks_of(key).all(|it| abilities.covers(it.or(own), key.info.algorithm)) {
                return Err(RegionRefusal::InHsm(key.info.name.clone()));
            }
        }
        Ok(())
    }

    /// The name, algorithm and material, if the change gives a key of protection HSM the only material that it has. Other versions have
    /// the KEK of the last one, so no region can hold up their rotation.
    fn only_hsm_material<'a>(
        &self,
        change: &'a Change,
    ) -> Option<(&'a KeyName, Algorithm, &'a Material)> {
        if let Change::CreateKey { spec, material, .. }
        | Change::Import {
            target: ImportTarget::Key { spec, .. },
            material,
            ..
        } = change
        {
            return (spec.protection == Protection::Hsm).then_some((
                &spec.name,
                spec.algorithm,
                &**material,
            ));
        }
        let (Change::RotateKey { name, material, .. }
        | Change::PrepareRotation { name, material, .. }
        | Change::RotateOffSchedule { name, material, .. }
        | Change::Import {
            target: ImportTarget::Version { name, .. },
            material,
            ..
        }) = change
        else {
            return None;
        };
        let key = self.keys.get(name).filter(|_| self.has(Feature::Merges))?;
        let is_bare = key.info.protection == Protection::Hsm && hsm_keks_of(key).next().is_none();
        is_bare.then_some((name, key.info.algorithm, &**material))
    }

    pub(super) fn check_hsm_keks(&self, change: &Change) -> Result<(), RegionRefusal> {
        if let Some((name, algorithm, material)) = self.only_hsm_material(change)
            && self.is_shared(name)
        {
            let own = self.custodians.hsm_keks().own_fingerprint();
            let kek = material.wrapped.hsm_kek().or(own);
            if !self.all_can_use(&name.keyring(), kek, algorithm) {
                return Err(RegionRefusal::InHsm(name.clone()));
            }
            self.check_first_key_tried(&name.keyring(), kek)?;
        } else if let Change::Region(step) = change
            && let Some((name, keyring)) = step.shared()
            && let Some(link) = self.regions.links().get(name)
            && link.state == LinkState::Linked
            && !has_open(link, keyring)
        {
            self.check_site_can_use(link.offer.region, keyring)?;
            let (own, prefix) = (
                self.custodians.hsm_keks().own_fingerprint(),
                format!("{keyring}/"),
            );
            let mut keks = self.keys.list(&prefix, None).flat_map(hsm_keks_of);
            keks.try_for_each(|kek| self.check_tried((name, link), kek.or(own)))?;
        }
        Ok(())
    }

    /// A keyring that has such keys already may have been shared below level 5, and must go on working until the first trial.
    fn check_first_key_tried(
        &self,
        keyring: &KeyringName,
        kek: Option<Fingerprint>,
    ) -> Result<(), RegionRefusal> {
        let links = self.regions.links().iter();
        let mut links = links.filter(|(_, link)| has_open(link, keyring));
        let tried = links.try_for_each(|region| self.check_tried(region, kek));
        tried.or_else(|refusal| {
            let prefix = format!("{keyring}/");
            let first = self.keys.list(&prefix, None).flat_map(hsm_keks_of).next();
            first.map(drop).ok_or(refusal)
        })
    }

    fn check_tried(
        &self,
        (name, link): (&RegionName, &Link),
        kek: Option<Fingerprint>,
    ) -> Result<(), RegionRefusal> {
        let keks = self.custodians.hsm_keks();
        let has_passed = kek.is_some_and(|kek| keks.has_passed_trial(link.offer.region, kek));
        if has_passed || !self.has(Feature::Merges) {
            Ok(())
        } else {
            Err(RegionRefusal::Untried(name.clone()))
        }
    }

    pub(super) fn note_hsm_news(&mut self, news: &HsmNews) -> Result<(), Refusal> {
        self.require(Feature::HsmKeysInRegions)?;
        if !news.is_bounded() {
            return Err(Refusal::Malformed(Malformation::Text));
        }
        let linked = self.linked_sites();
        self.custodians
            .note_hsm_news(&mut self.shared, news, &linked);
        Ok(())
    }

    fn all_can_use(
        &self,
        keyring: &KeyringName,
        kek: Option<Fingerprint>,
        algorithm: Algorithm,
    ) -> bool {
        let mut links = self.regions.links().values();
        links.all(|it| {
            !has_open(it, keyring) || self.abilities_of(it.offer.region).covers(kek, algorithm)
        })
    }

    fn abilities_of(&self, site: ClusterId) -> Abilities<'_> {
        let card = self.custodians.hsm_keks().sites.get(&site);
        let keks = card.map_or_default(HsmCard::keks);
        Abilities { keks, card }
    }

    /// The linked regions, and home or the former home.
    fn linked_sites(&self) -> BTreeSet<ClusterId> {
        let links = self.regions.links().values();
        let linked = links.filter(|it| it.state == LinkState::Linked);
        let home = self.regions.home().map(|it| it.cluster);
        linked.map(|it| it.offer.region).chain(home).collect()
    }
}

fn has_open(link: &Link, keyring: &KeyringName) -> bool {
    link.shares.get(keyring).is_some_and(Share::is_open)
}

/// The HSM KEK of each version that has material. Empty for a key of protection SOFTWARE.
fn hsm_keks_of(key: &Key) -> impl Iterator<Item = Option<Fingerprint>> {
    let is_inside = key.info.protection == Protection::Hsm;
    let versions = key.versions.iter().take_while(move |_| is_inside);
    versions.filter_map(|(_, it)| Some(it.wrapped.as_ref()?.hsm_kek()))
}
