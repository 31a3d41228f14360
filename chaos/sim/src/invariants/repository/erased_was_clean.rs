//! Whenever a certificate says that the repository was clean at some time, it was: no file, draft, hidden version or unfinished upload had the
//! material (P6). If a copy has come back, certificate or status says so after the job's next look.

use super::{LOOK_DELAY, View};
use crate::invariants::broken;
use crate::invariants::destroyed_is_erased::Material;
use crate::world::store::Object;
use conclave_checker::invariants::Violation;
use conclave_core::places::{CopyKind, CopyStatus};
use conclave_core::{Key, KeyId, TimeMs, VersionNumber};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A job asks for the time, and then lists. The answer takes at most its deadline.
const LISTING_DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct ErasedWasClean {
    /// The material in the volume's objects, by their indexes. Only those are read that a certificate speaks of.
    found: BTreeMap<usize, BTreeSet<(KeyId, VersionNumber)>>,
    judged: BTreeSet<Claim>,
}

/// A line "erased" in a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    key: KeyId,
    /// `None` for the whole key.
    version: Option<VersionNumber>,
    clean_at: TimeMs,
}

impl ErasedWasClean {
    pub(super) fn check(&mut self, view: &mut View<'_>) -> Result<(), Violation> {
        for claim in claims(view) {
            if !self.judged.insert(claim) {
                continue;
            }
            let (first, last) = view.shared.times.lock().when(claim.clean_at);
            let volume = &view.store.volume;
            let mut revisions = volume.revisions_between(first, last + LISTING_DELAY);
            let copies = self.copies(view, claim, |object| {
                object.revisions.start < revisions.end && revisions.start < object.revisions.end
            });
            let is_clean = |revision| !copies.iter().any(|it| it.revisions.contains(&revision));
            if !revisions.any(is_clean) {
                let names: Vec<_> = copies.iter().map(|object| &object.name).collect();
                let detail = format!(
                    "{claim:?} speaks of {first:?} to {last:?}, when the material was in {names:?}"
                );
                return Err(broken("erased_was_clean", "P6", detail));
            }
            view.shared.count("certificate says erased");
        }
        Ok(())
    }

    /// For a moment at which status is all right.
    pub(super) fn check_still_clean(&mut self, view: &mut View<'_>) -> Result<(), Violation> {
        let revision = view.store.volume.revision();
        for claim in claims(view) {
            let copies = self.copies(view, claim, |object| object.revisions.contains(&revision));
            let Some(copy) = copies.first() else { continue };
            if !view.store.is_disturbed_within(LOOK_DELAY) {
                let detail = format!(
                    "status is all right beside {claim:?}, and {} has the material",
                    copy.name
                );
                return Err(broken("erased_was_clean", "P6", detail));
            }
            view.shared
                .count("erased material back before the next look");
        }
        Ok(())
    }

    /// Those of the chosen objects that have the claim's material.
    fn copies<'a>(
        &mut self,
        view: &mut View<'a>,
        claim: Claim,
        is_chosen: impl Fn(&Object) -> bool,
    ) -> Vec<&'a Object> {
        let objects = view.store.volume.objects().iter().enumerate();
        let chosen = objects.filter(|(_, object)| object.may_be_backup() && is_chosen(object));
        let has_material = |(index, object): &(usize, &Object)| {
            let found = self.found.entry(*index);
            let mut found = found.or_insert_with(|| material_in(view, object)).iter();
            found.any(|(key, version)| {
                *key == claim.key && claim.version.is_none_or(|own| own == *version)
            })
        };
        let copies = chosen.filter(has_material);
        copies.map(|(_, object)| object).collect()
    }
}

/// All that the certificates would say now of the store.
fn claims(view: &View<'_>) -> Vec<Claim> {
    let (state, mut claims) = (view.ledger.committed(), Vec::new());
    let mut add = |key: &Key, version, destruction: Option<&conclave_core::Destruction>| {
        let Some(done) = destruction.and_then(|it| Some((it.done?, it.at))) else {
            return;
        };
        let statement = state.copies_of((key, version), done, &BTreeMap::new());
        let erased = statement.copies.into_iter().filter(|copy| {
            (copy.kind, copy.status) == (CopyKind::Repository, CopyStatus::Erased)
                && copy.name.contains(&view.store.location)
        });
        claims.extend(erased.map(|copy| Claim {
            key: key.info.id,
            version,
            clean_at: copy.time.unwrap_or(state.time()),
        }));
    };
    for key in state.keys().list("", None) {
        add(key, None, key.info.destruction.as_deref());
        for (number, version) in key.versions.iter() {
            add(key, Some(number), version.destruction.as_deref());
        }
    }
    claims
}

/// Opens the bytes with all identities that any custodian ever had, and searches as much as can be read.
fn material_in(view: &mut View<'_>, object: &Object) -> BTreeSet<(KeyId, VersionNumber)> {
    let identity = view.shared.folders.identity_in_safe();
    let opener = (view.ledger.committed(), identity);
    let pieces = view.shelf.read(&view.store.volume, opener, &object.bytes);
    let pieces = pieces.into_iter().flatten().map_while(Result::ok);
    let rows = pieces.flat_map(|piece| piece.rows);
    let bytes: Vec<u8> = rows.flat_map(|row| row.value).collect();
    let is_there = |it: &&Material| memchr::memmem::find(&bytes, &it.blob).is_some();
    let found = view.ledger.materials.iter().filter(is_there);
    let found: BTreeSet<_> = found.map(|it| (it.key, it.version)).collect();
    if !found.is_empty() {
        view.shared.count("backup searched for erased material");
    }
    found
}
