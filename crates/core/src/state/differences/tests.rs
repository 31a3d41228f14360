//! The choice of the base. This site has been restored, or has taken the keyring `a` over with a copy up to revision 100, at time 5.

mod pages;

use super::Returning::{self, Again, Partner, Region};
use super::base::BaseOf::{
    self, Home, Nobody, Outdated, RestoredHome, RestoredSite, ReturningSite, Stranger, UnawareHome,
};
use crate::codec::Later;
use crate::ids::{ClusterId, PlaceId, Revision, TimeMs};
use crate::limits::INDEX_GAP;
use crate::merge::{Basis, Loss, Split};
use crate::names::KeyringName;
use crate::places::{Place, PlaceKind};
use crate::regions::{self, EarlierHomes, Source, States, StatesPage};
use crate::state::State;
use crate::state::splits::NO_COPY;
use std::collections::BTreeSet;

const OURS: Option<ClusterId> = Some(ClusterId([1; 16]));
const OLD_HOME: Option<ClusterId> = Some(ClusterId([2; 16]));
const OTHER: Option<ClusterId> = Some(ClusterId([3; 16]));

fn site(split: Option<Split>) -> State {
    let mut state = State::new();
    let home = OLD_HOME.map(|cluster| regions::Home::new(cluster, Revision(1)));
    state.cluster = OURS;
    state.regions.put_home(&mut state.shared.rows, home);
    if let Some(split) = split {
        state.shared.base.put_split(&mut state.shared.rows, split);
    }
    state
}

fn page(source: Source, from: Option<ClusterId>) -> StatesPage {
    StatesPage {
        keyring: KeyringName::new("a").unwrap(),
        source,
        copied_from: from,
        earlier_homes: EarlierHomes::new(),
        states: States::Keys(Vec::new(), Vec::new()),
        never_received: BTreeSet::new(),
        later: Later(()),
    }
}

/// Also returns the time from which the sites differ.
fn base(home: &State, site: Returning, source: Source, from: Option<ClusterId>) -> (BaseOf, u64) {
    let (base, since) = home.base_for(&page(source, from), site);
    (base, since.0)
}

/// A row has the site, the cluster and the revision of its copy, the base, and the time.
#[track_caller]
fn assert_copies(home: &State, rows: &[(Returning, Option<ClusterId>, u64, BaseOf, u64)]) {
    for (row, &(site, from, whole, expected, since)) in rows.iter().enumerate() {
        let found = base(home, site, Source::Copy(Revision(whole)), from);
        assert!(found == (expected, since), "row {row}");
    }
}

#[test]
fn after_a_takeover_only_an_older_copy_of_the_same_log_is_outdated() {
    let mut split = Split::for_test(Basis::Copy);
    assert_copies(
        &site(Some(split.clone())),
        &[
            (Region, OLD_HOME, 100, Outdated, 5),
            (Region, None, 100, Outdated, 5),
            (Region, OLD_HOME, 101, Home, 5),
            (Region, OTHER, 100, Home, 5),
            (Region, OTHER, 0, Outdated, 5),
            (Region, OURS, 101, Outdated, 5),
            (Partner, OTHER, 101, Outdated, 5),
            (Again, OLD_HOME, 101, Outdated, 0),
        ],
    );
    // So far behind, a copy is from before a restore of the old home.
    for known in split.keyrings.values_mut() {
        *known = Revision(INDEX_GAP / 2 + 100);
    }
    let rows = [
        (Region, OLD_HOME, 100, Home, 5),
        (Region, OLD_HOME, 101, Outdated, 5),
    ];
    assert_copies(&site(Some(split)), &rows);
}

#[test]
fn after_a_restore_a_copy_from_the_lost_time_counts() {
    let mut split = Split::for_test(Basis::Backup);
    split.restored_after = Some(Revision(50));
    let rows = [
        (Partner, None, 50, Outdated, 5),
        (Partner, None, 51, Home, 5),
        (Region, None, 50, Outdated, 5),
        (Region, OLD_HOME, 50, Home, 5),
    ];
    assert_copies(&site(Some(split.clone())), &rows);

    let loss = Loss::for_test(70, 90);
    split.restore = Some(loss);
    let rows = [
        (Partner, None, 70, Home, 5),
        (Partner, None, 71, RestoredHome(loss), 70),
    ];
    assert_copies(&site(Some(split)), &rows);
}

/// The site has lost the revisions between 50 and 90, and between 120 and 200.
fn restored_twice(split: Option<Split>) -> (State, [BaseOf; 2]) {
    let (mut home, losses) = (
        site(split),
        [Loss::for_test(50, 90), Loss::for_test(120, 200)],
    );
    for loss in losses {
        home.shared.base.losses.add(&mut home.shared.rows, loss);
    }
    (home, losses.map(UnawareHome))
}

#[test]
fn a_copy_from_the_lost_time_of_any_restore_counts() {
    assert_copies(&site(None), &[(Region, OTHER, 10, Outdated, 0)]);
    let (home, [first, second]) = restored_twice(None);
    assert_copies(
        &home,
        &[
            (Region, OURS, 50, Outdated, 0),
            (Region, OURS, 51, first, 50),
            (Region, OURS, 199, second, 120),
            (Region, OLD_HOME, 51, Outdated, 0),
            (Region, OTHER, 10, Stranger(Loss::for_test(50, 200)), 50),
            (Partner, None, 89, first, 50),
            (Partner, None, 90, Outdated, 0),
            (Again, OURS, 51, Outdated, 0),
        ],
    );
    let mut split = Split::for_test(Basis::Backup);
    split.restored_after = Some(Revision(120));
    let rows = [(Region, OURS, 51, first, 50), (Region, OURS, 121, Home, 5)];
    assert_copies(&restored_twice(Some(split.clone())).0, &rows);

    // Both restores were in this split, and the second has moved its base.
    let last = Loss::for_test(120, 200);
    (split.restored_after, split.restore) = (Some(Revision(50)), Some(last));
    let rows = [
        (Region, OURS, 51, first, 50),
        (Region, OURS, 121, RestoredHome(last), 120),
        (Partner, None, 90, Home, 5),
        (Region, OTHER, 10, Home, 5),
    ];
    assert_copies(&restored_twice(Some(split)).0, &rows);

    // The split that the first page of a copy has begun does not change the base of the next.
    let mut split = Split::for_test(Basis::Unknown);
    split
        .keyrings
        .values_mut()
        .for_each(|known| *known = NO_COPY);
    let foreign = Stranger(Loss::for_test(50, 200));
    let rows = [
        (Region, OURS, 51, first, 50),
        (Region, OTHER, 10, foreign, 50),
    ];
    assert_copies(&restored_twice(Some(split)).0, &rows);
}

/// The base for a copy of the cluster `from`, which has gone on from this revision of ours.
fn base_of_fork(home: &State, from: Option<ClusterId>, fork: u64) -> BaseOf {
    let mut page = page(Source::Copy(Revision(1000)), from);
    page.earlier_homes.insert(OURS.unwrap(), Revision(fork));
    home.base_for(&page, Region).0
}

#[test]
fn the_copy_of_a_later_home_has_the_base_of_the_time_at_which_that_took_over() {
    let (home, [first, second]) = restored_twice(None);
    assert!(base_of_fork(&home, OTHER, 51) == first);
    assert!(base_of_fork(&home, OTHER, 121) == second);
    assert!(base_of_fork(&home, OTHER, 50) == UnawareHome(Loss::for_test(50, 200)));

    // This site has taken over, and is restored into that split. In the lost time, it has given the keyring back.
    let (mut split, loss) = (Split::for_test(Basis::Copy), Loss::for_test(70, 90));
    (split.restored_after, split.restore) = (Some(loss.after), Some(loss));
    for fork in [70, 71] {
        assert!(base_of_fork(&site(Some(split.clone())), OLD_HOME, fork) == RestoredHome(loss));
    }
    split.basis = Basis::Backup;
    assert!(base_of_fork(&site(Some(split)), OTHER, 70) == Home);
}

#[test]
fn a_fork_does_not_count_if_this_site_has_copied_the_later_home_since() {
    let (mut home, [first, _]) = restored_twice(Some(Split::for_test(Basis::Copy)));
    let mut old = home.regions.home().unwrap().clone();
    let homes = [(OURS.unwrap(), Revision(60))].into();
    (old.merging_mut().earlier_homes).insert(KeyringName::new("a").unwrap(), homes);
    home.regions.put_home(&mut home.shared.rows, Some(old));
    assert!(base_of_fork(&home, OLD_HOME, 60) == Home);
    assert!(base_of_fork(&home, OLD_HOME, 61) == first);
}

#[test]
fn a_copy_from_after_a_restore_is_outdated_only_if_home_knows_its_share() {
    // The keyring, the first revision and the end of the share, and whether the copy is outdated.
    for (keyring, since, until, is_outdated) in [
        ("a", 210, 121, true),
        ("b", 210, 121, false),
        ("a", 211, 121, false),
        ("a", 10, 120, false),
    ] {
        let (mut home, [_, second]) = restored_twice(None);
        let kind = PlaceKind::FormerRegion(KeyringName::new(keyring).unwrap());
        let place = Place::new(kind, "eu".to_owned(), Revision(since), TimeMs(until));
        home.shared.places.all.insert(PlaceId([1; 16]), place);
        let (expected, time) = if is_outdated {
            (Outdated, 0)
        } else {
            (second, 120)
        };
        assert_copies(&home, &[(Region, OURS, 210, expected, time)]);
    }
}

#[test]
fn of_two_homes_the_one_with_the_surer_base_gives_it() {
    use Basis::{Backup, Copy, Unknown};
    // Our basis, the other site with its basis and revision, the base, and the time.
    let rows = [
        (Copy, Partner, Unknown, 100, Home, 5),
        (Copy, Partner, Backup, 101, Home, 5),
        (Copy, Partner, Backup, 99, RestoredSite, 5),
        (Copy, Partner, Copy, 100, ReturningSite, 5),
        (Copy, Region, Copy, 100, Home, 5),
        (Backup, Partner, Unknown, 99, Home, 5),
        (Backup, Partner, Backup, 100, ReturningSite, 0),
        (Unknown, Partner, Copy, 100, ReturningSite, 0),
        (Unknown, Partner, Unknown, 100, Nobody, 0),
        (Unknown, Region, Copy, 100, Outdated, 5),
    ];
    for (row, (ours, other, theirs, through, expected, since)) in rows.into_iter().enumerate() {
        let home = site(Some(Split::for_test(ours)));
        let found = base(&home, other, Source::Home(theirs, Revision(through)), None);
        assert!(found == (expected, since), "row {row}");
    }
}

#[test]
fn home_gives_the_base_of_what_a_restored_site_has_replayed() {
    assert!(RestoredSite.for_item(true) == Home);
    assert!(RestoredSite.for_item(false) == RestoredSite);
    assert!(ReturningSite.for_item(true) == ReturningSite);
}
