//! The changes of the sites, and the looks that compare each site with the record.

use super::caller::Caller;
use super::draw::{Change, Draw, Step};
use super::{Split, within};
use crate::invariants::broken;
use crate::invariants::regions::merges::{Picture, State, Subject};
use crate::plan::A_DAY;
use crate::workloads::regions::cluster::note_failure;
use crate::workloads::regions::opening::is_passing;
use crate::world::regions::{HOME, STANDBY};
use crate::world::time::elapsed;
use conclave_checker::invariants::Violation;
use conclave_client::ClientError;
use futures::future::{join, join_all};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(100);
/// The clocks leap by so many days. A takeover may put a destruction off by 30.
const LEAPS_DAYS: [u32; 2] = [1, 32];
/// Recorded time follows the clocks within this time.
const LEAP_TAKES: Duration = Duration::from_secs(2);
/// A standby is behind for less than so many looks.
const LOOKS_MAX: usize = 12;

impl Split<'_> {
    pub(super) fn caller(&self, site: usize) -> Caller {
        Caller::new(self.world, site, self.world.machines_of(site))
    }

    pub(super) fn draw(&mut self, site: usize, is_split: bool) -> Change {
        let mut draw = Draw {
            rng: &mut self.rng,
            site: &self.record.sites[site],
            has_hsm_keys: self.has_hsm_keys,
            is_split,
        };
        draw.change()
    }

    /// Lets the sites make changes in turns. `each` is their number for one site.
    pub(super) async fn work(
        &mut self,
        sites: &[usize],
        each: RangeInclusive<usize>,
    ) -> Result<(), Violation> {
        let callers: Vec<_> = sites.iter().map(|it| self.caller(*it)).collect();
        let is_split = self.record.knows(HOME) || self.record.knows(STANDBY);
        for _ in 0..self.rng.random_range(each) {
            for caller in &callers {
                let change = self.draw(caller.site, is_split);
                let is_made = self.make(caller, &change).await?;
                // So that most versions have a ciphertext.
                if is_made && let Change::Rotate(key) = change {
                    self.make(caller, &Change::Encrypt(key)).await?;
                } else if is_made && let Change::Create(..) = change {
                    let key = self.record.keys.len() - 1;
                    self.make(caller, &Change::Encrypt(key)).await?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn change_each_key(
        &mut self,
        site: usize,
        change: fn(usize) -> Change,
    ) -> Result<(), Violation> {
        let caller = self.caller(site);
        let keys: Vec<_> = self.record.sites[site].primaries.keys().copied().collect();
        for key in keys {
            self.make(&caller, &change(key)).await?;
        }
        Ok(())
    }

    /// Repeats a change until the site acknowledges or refuses it. Returns whether it was acknowledged.
    pub(super) async fn make(
        &mut self,
        caller: &Caller,
        change: &Change,
    ) -> Result<bool, Violation> {
        let (world, id) = (self.world, caller.admin.request_id().to_vec());
        let site = world.sites[caller.site].name;
        let answered = async {
            loop {
                match Box::pin(caller.send(&self.record, change, id.clone())).await {
                    Err(error) if error.code().is_none_or(is_passing) => {
                        note_failure(world, &error);
                    }
                    Err(error) if error.reason() == "REGIONS_PENDING" => {
                        note_failure(world, &error);
                    }
                    answer => return answer,
                }
                sleep(PAUSE).await;
            }
        };
        let answer = within(&format!("{change:?} in {site}"), answered).await?;
        let outcome = answer.as_ref().map_or_else(ClientError::reason, |_| "done");
        let line = format!("{site} is asked for {change:?}: {outcome}");
        world.trace.line(elapsed(), &line);
        let relies_on_counts = matches!(
            change,
            Change::Step(subject, Step::Schedule { force: false }) if self.record.is_common(subject)
        );
        match answer {
            Ok(_) if relies_on_counts && self.record.knows(caller.site) => {
                Err(broken("splits_end_nothing", "P2", line))
            }
            Ok(answer) => {
                caller.note(&mut self.record, (change, id), answer)?;
                Ok(true)
            }
            Err(error) if error.reason() == "ASK_HOME" => {
                Err(broken("regions_serve_again", "P8", line))
            }
            Err(_) => Ok(false),
        }
    }

    /// Compares the sites with what they have acknowledged.
    pub(super) async fn look(&mut self, sites: &[usize]) -> Result<(), Violation> {
        let callers: Vec<_> = sites.iter().map(|it| self.caller(*it)).collect();
        let looks = (callers.iter()).map(|it| it.steady_picture(self.world, &self.record));
        let pictures = within("a look at the keys", join_all(looks)).await?;
        let mut seen = sites.iter().zip(pictures);
        seen.try_for_each(|(site, picture)| self.record.check_site(*site, picture))
    }

    /// Lets destructions fall due. No call is under way, because a cluster forgets its request ids meanwhile. Returns whether
    /// all keys count as unused now.
    pub(super) async fn leap(&mut self, sites: &[usize]) -> Result<bool, Violation> {
        self.look(sites).await?;
        let days = *LEAPS_DAYS.choose(&mut self.rng).expect("there are some");
        self.trace(&format!("the clocks leap by {days} days"));
        self.world.notes.lock().leap += days * A_DAY;
        sleep(LEAP_TAKES).await;
        self.look(sites).await?;
        Ok(days > 1)
    }

    pub(super) async fn picture_of(&self, site: usize) -> Result<Picture, Violation> {
        let caller = self.caller(site);
        within(
            "a look at the keys",
            caller.steady_picture(self.world, &self.record),
        )
        .await
    }

    /// Waits until both sites show the same.
    pub(super) async fn common_picture(&self) -> Result<Picture, Violation> {
        let [one, other] = [HOME, STANDBY].map(|it| self.caller(it));
        let mut differences = Vec::new();
        for _ in 0..LOOKS_MAX {
            let looks = join(
                one.steady_picture(self.world, &self.record),
                other.steady_picture(self.world, &self.record),
            );
            let (one, other) = within("a look at the keys", looks).await?;
            if one == other {
                return Ok(one);
            }
            differences = one.differences(&other);
        }
        let detail = format!("the sites of a pair stay different: {differences:?}");
        Err(broken("pairs_become_equal", "P2", detail))
    }

    pub(super) async fn check_secrets(&self) -> Result<(), Violation> {
        let callers = [HOME, STANDBY].map(|it| self.caller(it));
        let checks = (callers.iter()).map(|it| it.check_secrets(self.world, &self.record));
        let checked = within("opening the secrets", join_all(checks)).await?;
        checked.into_iter().collect()
    }

    /// Cancels each destruction and enables all, so that each secret must open unless somebody has ended it for good.
    pub(super) async fn uncover(&mut self, home: usize) -> Result<(), Violation> {
        let caller = self.caller(home);
        let subjects = self.record.sites[home].facts.keys();
        let subjects: Vec<Subject> = subjects.filter(|it| it.key().is_some()).cloned().collect();
        for subject in subjects {
            for (state, step) in [
                (State::Scheduled, Step::Cancel),
                (State::Disabled, Step::Enable),
            ] {
                if self.record.sites[home].state(&subject) == Some(state) {
                    self.make(&caller, &Change::Step(subject.clone(), step))
                        .await?;
                }
            }
        }
        let picture = self.common_picture().await?;
        self.record.check_uncovered(&picture)?;
        self.record.agree(picture);
        self.check_secrets().await
    }
}
