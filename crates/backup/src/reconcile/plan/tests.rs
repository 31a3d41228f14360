//! What the plan makes of one look at a repository. It is hour 100, and the two destructions of [`DESTRUCTIONS`] are due.

use super::*;
use crate::clocks::Clocks;
use crate::erasure::tests::destroyed;
use crate::listing::Listing;
use crate::names::{OwnerName, draft_prefix};
use crate::reconcile::Retention;
use conclave_core::ClusterId;

const HOUR_MS: u64 = 3_600_000;
const NOW: TimeMs = hour(100);
const GRACE_MS: u64 = 48 * HOUR_MS;
/// The revision, the audit record, and when the material was made.
const DESTRUCTIONS: [(u64, u64, TimeMs); 2] = [(7, 25, hour(5)), (9, 35, hour(15))];

const fn hour(count: u64) -> TimeMs {
    TimeMs(count * HOUR_MS)
}

struct Scene {
    seen: Seen,
    findings: Findings,
    newest: String,
    keep: Option<usize>,
    erases: bool,
}

impl Scene {
    /// Has only the newest backup, which is from after both destructions.
    fn new() -> Self {
        let listing = Listing {
            tag: "ab".to_owned(),
            files: BTreeMap::new(),
        };
        let mut scene = Self {
            seen: Seen {
                listing,
                hidden: Vec::new(),
                unclear: None,
            },
            findings: Findings::default(),
            newest: String::new(),
            keep: None,
            erases: true,
        };
        scene.newest = scene.backup(9, 100, 50).name().to_owned();
        scene
    }

    fn file(&mut self, name: &str, modified: TimeMs) -> Object {
        let file = File {
            name: name.to_owned(),
            etag: modified.0.to_string(),
            bytes: 1,
            modified,
        };
        let object = Object::of(&file);
        self.seen.listing.files.insert(name.to_owned(), file);
        object
    }

    fn backup(&mut self, serial: u64, at: u64, records: u64) -> Object {
        self.file(&name(serial, at, records), hour(at))
    }

    fn version(&mut self, name: &str) -> Object {
        let (name, id) = (name.to_owned(), "v1".to_owned());
        self.hide(Hidden::Version { name, id })
    }

    fn upload(&mut self, name: &str, begun: TimeMs) -> Object {
        let (name, id) = (name.to_owned(), "u1".to_owned());
        self.hide(Hidden::Upload { name, id, begun })
    }

    fn hide(&mut self, hidden: Hidden) -> Object {
        self.seen.hidden.push(hidden.clone());
        Object::Hidden(hidden)
    }

    fn has_read(&mut self, object: &Object, held: Option<RangeInclusive<u64>>) {
        let finding = self.findings.of(object);
        (finding.read_through, finding.held) = (Revision(9), held.map(revisions));
    }

    fn has_failed(&mut self, object: &Object) {
        self.findings.of(object).failure = Some("denied".to_owned());
    }

    fn needs_parts(&mut self, backup: &Object, parts: &[&str]) {
        self.findings.of(backup).parts = Some(parts.iter().map(ToString::to_string).collect());
    }

    fn plan(&mut self) -> Plan {
        let now = Clocks {
            cluster: NOW,
            machine: NOW,
        };
        let destroyed = destroyed(&DESTRUCTIONS);
        let erasure = destroyed.due((now, GRACE_MS), Revision(0), &self.seen.listing);
        let goal = Goal {
            newest: &self.newest,
            retention: Retention {
                keep: self.keep,
                undo_ms: 0,
                is_uneventful: &|_| false,
            },
            erasure: erasure.filter(|_| self.erases),
            grace_ms: Some(GRACE_MS),
            now,
        };
        Plan::of(&self.seen, &self.findings, &goal)
    }
}

fn name(serial: u64, at: u64, records: u64) -> String {
    BackupName::format("ab", serial, hour(at), records)
}

fn revisions(range: RangeInclusive<u64>) -> RangeInclusive<Revision> {
    Revision(*range.start())..=Revision(*range.end())
}

fn purge(object: &Object, held: RangeInclusive<u64>, unless_bad: Option<Object>) -> Action {
    Action::Purge {
        object: object.clone(),
        held: revisions(held),
        unless_bad,
    }
}

fn left(plan: &Plan) -> Vec<(u64, u64, Option<TimeMs>)> {
    let leftovers = plan.leftovers().into_iter();
    (leftovers.map(|left| (left.first.0, left.last.0, left.locked_until))).collect()
}

#[test]
fn only_backups_whose_names_allow_due_material_are_read() {
    let mut scene = Scene::new();
    scene.backup(1, 1, 10);
    let doubtful = [scene.backup(2, 10, 20), scene.backup(3, 35, 30)];
    scene.backup(4, 50, 36);

    let plan = scene.plan();
    assert_eq!(plan.actions, doubtful.map(Action::Inspect));
    assert_eq!(left(&plan), [(7, 7, None), (9, 9, None)]);
    assert!(plan.is_unknown && !plan.erases_any_through(Revision(9)));
    assert_eq!(plan.oldest_records, 10);
}

#[test]
fn material_counts_as_left_until_a_look_shows_that_it_is_gone() {
    let mut scene = Scene::new();
    let backup = scene.backup(2, 20, 20);
    scene.has_read(&backup, Some(7..=9));

    let plan = scene.plan();
    let rewrite = Action::Rewrite(backup.clone(), revisions(7..=9));
    assert_eq!(left(&plan), [(7, 9, None)]);
    assert!(plan.erases_any_through(Revision(7)) && !plan.erases_any_through(Revision(6)));
    assert_eq!((plan.actions, plan.is_unknown), (vec![rewrite], false));

    for held in [None, Some(10..=10)] {
        scene.has_read(&backup, held);
        let plan = scene.plan();
        assert!(plan.actions.is_empty() && left(&plan).is_empty());
    }
}

#[test]
fn what_an_earlier_reading_has_found_still_counts() {
    let mut scene = Scene::new();
    let backup = scene.backup(2, 20, 20);
    scene.has_read(&backup, Some(7..=7));
    scene.findings.of(&backup).read_through = Revision(7);

    assert_eq!(left(&scene.plan()), [(7, 9, None)]);
}

#[test]
fn a_file_that_has_failed_is_reported_and_not_tried_again() {
    for held in [None, Some(7..=7)] {
        let mut scene = Scene::new();
        let backup = scene.backup(2, 10, 20);
        if held.is_some() {
            scene.has_read(&backup, held);
        }
        scene.has_failed(&backup);

        let plan = scene.plan();
        assert_eq!(left(&plan), [(7, 7, None)]);
        assert!(plan.actions.is_empty() && plan.unerasable == ["denied"]);
    }
}

#[test]
fn an_expired_backup_is_only_deleted_but_its_hidden_version_is_read() {
    for held in [None, Some(7..=7)] {
        let mut scene = Scene::new();
        scene.keep = Some(1);
        let backup = scene.backup(2, 10, 20);
        let version = scene.version(backup.name());
        if held.is_some() {
            scene.has_read(&backup, held);
        }

        let expected = [Action::Delete(vec![backup]), Action::Inspect(version)];
        assert_eq!(scene.plan().actions, expected);
    }
}

#[test]
fn a_file_that_cannot_be_deleted_is_reported() {
    let mut scene = Scene::new();
    scene.keep = Some(1);
    let backup = scene.backup(1, 1, 10);
    scene.has_failed(&backup);

    let plan = scene.plan();
    assert!(plan.actions.is_empty() && plan.undeletable[0].starts_with("denied"));
}

#[test]
fn the_name_of_a_file_that_came_late_or_has_changed_is_not_trusted() {
    let (clean, in_time) = (name(4, 50, 36), hour(50).plus(1_000 + WRITING_MS_MAX));
    let mut scene = Scene::new();
    scene.file(&clean, in_time);
    assert!(scene.plan().actions.is_empty());
    let late = scene.file(&clean, in_time.plus(1));
    assert_eq!(scene.plan().actions, [Action::Inspect(late)]);

    scene.findings.begin_pass(&scene.seen);
    let changed = scene.file(&clean, hour(50));
    // The job has verified the newest backup itself.
    scene.file(&name(9, 100, 50), hour(200));
    assert_eq!(scene.plan().actions, [Action::Inspect(changed)]);
}

#[test]
fn backups_from_before_a_takeover_of_the_repository_are_read() {
    let mut scene = Scene::new();
    let earlier = scene.backup(4, 50, 36);
    let owner = OwnerName {
        generation: 2,
        serial: 10,
        incarnation: ClusterId([3; 16]),
    };
    scene.file(&owner.format("ab"), NOW);

    let plan = scene.plan();
    assert_eq!(plan.oldest_records, 0);
    assert_eq!(plan.actions, [Action::Inspect(earlier)]);
}

#[test]
fn copies_under_other_names_are_read() {
    let mut scene = Scene::new();
    let copy = format!("{}.partial", name(4, 50, 36));
    let copies = [scene.file(&copy, hour(50)), scene.version(&copy)];
    scene.version("ab.repository");
    scene.file(&format!("._{}", name(4, 50, 36)), hour(50));

    let plan = scene.plan();
    assert_eq!(plan.oldest_records, 0);
    assert_eq!(plan.actions, copies.map(Action::Inspect));
}

#[test]
fn a_store_that_may_hide_more_leaves_all_unknown() {
    let mut scene = Scene::new();
    assert_eq!(scene.plan().oldest_records, 50);
    scene.seen.unclear = Some("no list".to_owned());

    let plan = scene.plan();
    assert_eq!((left(&plan), plan.oldest_records), (vec![(0, 9, None)], 0));
    assert!(plan.is_unknown && plan.unerasable == ["no list"]);
}

#[test]
fn a_hidden_version_goes_when_its_lock_has_ended_and_the_current_file_verifies() {
    let mut scene = Scene::new();
    let backup = scene.backup(2, 10, 20);
    let version = scene.version(backup.name());
    scene.has_read(&backup, None);
    scene.has_read(&version, Some(7..=7));

    scene.findings.of(&version).locked_until = Some(NOW.plus(1));
    let plan = scene.plan();
    assert_eq!(left(&plan), [(7, 7, Some(NOW.plus(1)))]);
    assert!(plan.actions.is_empty());

    scene.findings.of(&version).locked_until = Some(NOW);
    assert_eq!(scene.plan().actions, [purge(&version, 7..=7, Some(backup))]);
}

#[test]
fn the_version_null_is_not_purged_in_the_pass_that_rewrites_its_file() {
    let mut scene = Scene::new();
    let (backup, other) = (scene.backup(2, 10, 20), scene.backup(3, 11, 21));
    let [null, other_null] = [&backup, &other].map(|file| {
        let (name, id) = (file.name().to_owned(), "null".to_owned());
        scene.hide(Hidden::Version { name, id })
    });
    let version = scene.version(backup.name());
    scene.has_read(&other, None);
    for object in [&backup, &null, &other_null, &version] {
        scene.has_read(object, Some(7..=7));
    }

    let expected = [
        Action::Rewrite(backup.clone(), revisions(7..=7)),
        purge(&other_null, 7..=7, Some(other)),
        purge(&version, 7..=7, Some(backup)),
    ];
    assert_eq!(scene.plan().actions, expected);
}

#[test]
fn an_upload_is_aborted_if_it_may_have_due_material_or_is_old() {
    let mut scene = Scene::new();
    let backup = scene.backup(2, 10, 20);
    scene.has_read(&backup, None);
    let due = scene.upload(backup.name(), NOW);
    assert_eq!(scene.plan().actions, [purge(&due, 7..=7, None)]);

    let mut scene = Scene::new();
    let begun = TimeMs(NOW.0 - UPLOAD_AGE_MS_MAX);
    scene.upload(&name(5, 60, 40), begun.plus(1));
    let old = scene.upload(&name(4, 50, 36), begun);
    assert_eq!(scene.plan().actions, [Action::Delete(vec![old.clone()])]);
    scene.has_failed(&old);
    assert!(scene.plan().actions.is_empty());
}

#[test]
fn a_draft_expires_by_the_clock_of_the_store() {
    let mut scene = Scene::new();
    scene.erases = false;
    let written = TimeMs(NOW.0 - DRAFT_AGE_MS_MAX);
    scene.file(".unfinished-young", written.plus(1));
    let old = scene.file(".unfinished-old", written);
    assert_eq!(scene.plan().actions, [Action::Delete(vec![old])]);

    scene.file(&name(9, 100, 50), hour(99));
    assert!(scene.plan().actions.is_empty());
}

#[test]
fn a_draft_is_purged_only_if_it_may_have_due_material_and_nobody_else_writes_it() {
    let own = |records| draft_prefix("ab", records) + "x";
    let drafts = [
        (own(35), true, true),
        (own(36), false, false),
        (format!("{SMALL_DRAFT}x"), false, false),
        (".unfinished-erasure-x".to_owned(), true, true),
        // Of another cluster, and of an earlier release.
        (draft_prefix("cd", 1) + "x", false, false),
        (".unfinished-x".to_owned(), false, true),
    ];
    for (name, is_purged, is_left) in drafts {
        let mut scene = Scene::new();
        let draft = scene.file(&name, NOW);

        let plan = scene.plan();
        let expected = Vec::from_iter(is_purged.then(|| purge(&draft, 0..=9, None)));
        assert_eq!(left(&plan) == [(0, 9, None)], is_left, "{name}");
        assert_eq!(plan.actions, expected, "{name}");
    }
}

#[test]
fn the_draft_of_an_earlier_release_is_purged_after_the_grace_period() {
    let mut scene = Scene::new();
    // With the store's clock so far behind, no draft expires.
    scene.file(&name(9, 100, 50), hour(1));
    let draft = scene.file(".unfinished-x", TimeMs(NOW.0 - GRACE_MS));
    let hidden = scene.version(".unfinished-y");

    let expected = [draft, hidden].map(|draft| purge(&draft, 0..=9, None));
    assert_eq!(scene.plan().actions, expected);
}

#[test]
fn a_part_stays_while_any_backup_may_need_it() {
    let mut scene = Scene::new();
    let (older, newest) = (scene.backup(4, 50, 36), scene.backup(9, 100, 50));
    scene.file("ab-part-used-000000004-00.part", NOW);
    scene.file("ab-part-coming-000000009-00.part", NOW);
    let spare = scene.file("ab-part-spare-000000003-00.part", NOW);
    scene.needs_parts(&newest, &["ab-part-used"]);
    assert_eq!(scene.plan().actions, [Action::ListParts(older.clone())]);

    scene.keep = Some(1);
    assert_eq!(scene.plan().actions, [Action::Delete(vec![older.clone()])]);
    scene.keep = None;
    scene.has_failed(&older);
    assert!(scene.plan().actions.is_empty());

    scene.needs_parts(&older, &[]);
    assert_eq!(scene.plan().actions, [Action::Delete(vec![spare])]);
}

#[test]
fn leftovers_are_merged_with_the_latest_lock() {
    let mut plan = Plan::default();
    for revision in 0..=LEFTOVERS_MAX as u64 {
        plan.leave(revisions(revision..=revision), Some(hour(revision)));
    }
    plan.leave(revisions(2..=2), None);

    assert_eq!(left(&plan)[..2], [(0, 1, Some(hour(1))), (2, 3, None)]);
    assert!(left(&plan).len() <= LEFTOVERS_MAX);
}

#[test]
fn names_that_no_single_history_could_have_are_not_trusted() {
    let backups = [
        ("a", 1, 10),
        ("longer", 2, 70),
        ("b", 3, 20),
        ("twin", 4, 30),
        ("other twin", 4, 31),
        ("c", 5, 40),
    ];
    let all = backups.map(|(name, serial, records)| BackupName {
        name,
        serial,
        records,
        before: None,
    });
    assert_eq!(
        other_histories(&all, None),
        ["longer", "twin", "other twin"].into()
    );
    assert_eq!(other_histories(&all, Some(5)).len(), 5);
}

#[test]
fn only_a_log_that_shrinks_shows_another_history() {
    let names = [name(1, 10, 41), name(2, 20, 40), name(3, 30, 40)];
    let all = names
        .each_ref()
        .map(|it| BackupName::parse(it, "ab").unwrap());
    assert_eq!(other_histories(&all, None), [names[0].as_str()].into());
}
