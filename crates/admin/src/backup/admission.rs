//! Decides whether a job may write into a place: it must be the repository that the cluster knows, and this incarnation must own it.

use super::cluster::Cluster;
use super::options::{Options, TakeOver};
use conclave_backup::{Listing, Owner, RepositoryId};
use conclave_core::limits::PLACE_NAME_BYTES_MAX;
use conclave_core::observations::plain_within;
use conclave_core::{LogIndex, PlaceId};

const FOREIGN: &str = "this place has backups of another cluster, and none of this one: name a folder of its own, or move them away";
const LOST: &str = "the repository that was here is gone, so the job writes nothing. Mount it again. If it is lost for good, run \
    `conclave backup give-up` with this place, and the job begins a new one";
const LOST_BELOW_LEVEL: &str = "the repository that was here is gone, so the job writes nothing. Mount it again. If it is lost for good, \
    restart the job, and it begins a new one";
const INHERITED: &str = "this repository belongs to another incarnation of the cluster, such as the one that it was restored from, so the \
    job writes nothing. If that one is gone for good, add --take-over to a job. In a rehearsal, name another place";
const OVERTAKEN: &str = "a cluster that was restored from this one has taken this repository over, so the job writes nothing. If that \
    one serves now, stop these old nodes. If it was a rehearsal, stop it, and run `conclave backup take --take-over` once";

/// What a job finds at its location.
pub(super) struct Found<'a> {
    pub(super) machine: &'a str,
    /// The whole path or the URL.
    pub(super) location: &'a str,
    /// `None` if the folder does not exist.
    pub(super) repository: Option<&'a (Listing, RepositoryId)>,
    /// The repository that this process has seen here before.
    pub(super) earlier: Option<PlaceId>,
}

/// Returns whether the place still needs its marker. Fails if a repository should be here, and is not.
pub(super) fn needs_marker(
    found: &Found<'_>,
    cluster: &Cluster,
    options: &Options,
) -> Result<bool, &'static str> {
    let (listing, id) = found.repository.map(|(listing, id)| (listing, id)).unzip();
    if listing.is_some_and(Listing::has_marker) {
        return Ok(false);
    }
    let location = plain_within(found.location, PLACE_NAME_BYTES_MAX);
    let here = cluster.recovery.repositories.iter().filter(|planned| {
        // Several machines may have a folder of this name, each on its own disk.
        planned.location == location && ["", found.machine].contains(&&*planned.only_machine)
    });
    let here = here.filter_map(|planned| PlaceId::from_slice(&planned.repository_id));
    let mut known = here
        .chain(found.earlier.filter(|_| !cluster.plans_repositories()))
        .collect::<Vec<_>>();
    // A bucket of this name in another store is another repository.
    known.retain(|known| id.is_none_or(|id| !id.is_bucket || id.id == *known));
    let lacks_only_marker =
        listing.and_then(Listing::newest).is_some() && id.is_some_and(|id| known.contains(&id.id));
    if !known.is_empty() && !lacks_only_marker {
        return Err(if cluster.plans_repositories() {
            LOST
        } else {
            LOST_BELOW_LEVEL
        });
    }
    if options.take_turns && listing.is_some_and(Listing::is_foreign) {
        return Err(FOREIGN);
    }
    Ok(true)
}

/// Returns whether this incarnation must still become the owner. Fails if it may not. `newest` is the last entry of the log in the
/// newest backup, if the job has read it.
pub(super) fn needs_owner(
    listing: &Listing,
    newest: Option<LogIndex>,
    cluster: &Cluster,
    options: &Options,
) -> Result<bool, &'static str> {
    let other = newest.filter(|index| cluster.is_other_incarnation(*index));
    let is_overtaken = other.is_some_and(|index| index.0 > cluster.applied_index);
    let Some(incarnation) = cluster.incarnation() else {
        return if is_overtaken {
            Err(OVERTAKEN)
        } else {
            Ok(false)
        };
    };
    let (is_schedule, is_told) = (
        options.every.is_some(),
        options
            .take_over
            .is_some_and(|told| told.covers(incarnation)),
    );
    let has_lost_it = match listing.owner(incarnation) {
        Owner::This => return Ok(false),
        Owner::Nobody if other.is_none() => return Ok(is_schedule || is_told),
        Owner::Nobody => is_overtaken,
        Owner::Other { has_taken_over } => has_taken_over,
    };
    // The option stays in the settings of a schedule. It must not let old nodes take the repository back.
    match (is_told && !(is_schedule && has_lost_it), has_lost_it) {
        (true, _) => Ok(true),
        (false, true) => Err(OVERTAKEN),
        (false, false) => Err(INHERITED),
    }
}

impl TakeOver {
    fn covers(self, incarnation: conclave_core::ClusterId) -> bool {
        self == Self::Any || self == Self::For(incarnation)
    }
}
