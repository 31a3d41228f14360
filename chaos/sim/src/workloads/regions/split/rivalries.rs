//! Changes of both sites that meet in one key. Single draws seldom give these, because each takes several steps.

use super::draw::{Change, Step};
use super::{KEYRING, Split};
use crate::invariants::regions::merges::{State, Subject};
use conclave_checker::invariants::Violation;
use conclave_client::v1;
use rand::seq::IndexedRandom as _;

const SCHEDULE: Step = Step::Schedule { force: true };

#[derive(Clone, Copy, Debug)]
enum Rivalry {
    /// One site destroys a key that the other goes on using.
    DestroysKey,
    /// The same, after it has stopped a version.
    StopsVersionFirst(Step),
    /// One site destroys a version under which the other wraps a data key.
    DestroysWrapper(Step),
    /// Both schedule a destruction, and one cancels it.
    Cancels,
    /// Both make a key of one name, and one destroys its own.
    DestroysNamesake,
}

const RIVALRIES: [Rivalry; 7] = [
    Rivalry::DestroysKey,
    Rivalry::StopsVersionFirst(Step::Compromise),
    Rivalry::StopsVersionFirst(Step::Disable),
    Rivalry::DestroysWrapper(SCHEDULE),
    Rivalry::DestroysWrapper(Step::Schedule { force: false }),
    Rivalry::Cancels,
    Rivalry::DestroysNamesake,
];

impl Split<'_> {
    /// Draws one rivalry for each key that both sites have in service. The clocks must leap afterwards. Returns the destructions
    /// without force that home has refused, as it does until a version has been unused for long.
    pub(super) async fn act_as_rivals(
        &mut self,
        [heir, home]: [usize; 2],
    ) -> Result<Vec<Change>, Violation> {
        let mut refused = Vec::new();
        let picture = self.record.sites[home].clone();
        let in_service =
            |(key, _): &(&usize, &u32)| picture.state(&Subject::Key(**key)) == Some(State::Active);
        for (&key, &primary) in picture.primaries.iter().filter(in_service) {
            let (whole, version) = (Subject::Key(key), Subject::Version(key, primary));
            let at_home = |subject: &Subject, step| (home, Change::Step(subject.clone(), step));
            let rivalry = *RIVALRIES.choose(&mut self.rng).expect("there are some");
            self.trace(&format!("rivalry in key {key}: {rivalry:?}"));
            let changes = match rivalry {
                Rivalry::DestroysKey => vec![at_home(&whole, SCHEDULE)],
                Rivalry::StopsVersionFirst(step) => {
                    vec![at_home(&version, step), at_home(&whole, SCHEDULE)]
                }
                Rivalry::DestroysWrapper(step) => vec![
                    (
                        heir,
                        Change::Register {
                            key,
                            has_life: false,
                        },
                    ),
                    (home, Change::Rotate(key)),
                    at_home(&version, step),
                ],
                Rivalry::Cancels => vec![
                    at_home(&whole, SCHEDULE),
                    at_home(&whole, Step::Cancel),
                    (heir, Change::Step(whole.clone(), SCHEDULE)),
                ],
                Rivalry::DestroysNamesake => {
                    let name = format!("{KEYRING}/person-{}", self.record.keys.len());
                    let create =
                        Change::Create(name, v1::RewrapPolicy::default(), v1::Protection::Software);
                    let second = Subject::Key(self.record.keys.len() + 1);
                    vec![
                        (heir, create.clone()),
                        (home, create),
                        at_home(&second, SCHEDULE),
                    ]
                }
            };
            for (site, change) in changes {
                if !self.make(&self.caller(site), &change).await? {
                    if matches!(change, Change::Step(_, Step::Schedule { force: false })) {
                        refused.push(change);
                    }
                    break;
                }
            }
        }
        Ok(refused)
    }
}
