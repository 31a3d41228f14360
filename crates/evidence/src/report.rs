//! [`Report`]: a framework's controls, each with its answer and its grade.

use crate::exceptions::Exceptions;
use crate::findings::{Finding, Ground, Query};
use crate::framework::{Control, Framework, Source};
use crate::population::Population;
use crate::scope::Scope;
use crate::tally::Tally;
use crate::words;
use conclave_record::AuditRecord;
use serde::Serialize;

const CANNOT_SHOW: [&str; 5] = [
    "Copies made outside. Nobody can see whether somebody kept an exported key, an imported key, a data key or an old share.",
    "Whether all your data is encrypted. The log shows only what reached Conclave.",
    "That two custodians are two people. The log shows two names, each with its own certificate.",
    "That the times are right. They come from the clocks of the nodes. Only witnesses who cosigned a checkpoint can say by when its \
     records existed, and that the cluster has shown them no other history.",
    "What a hostile node did without the log. Whoever controls an unsealed node can use its keys, and can sign checkpoints.",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Grade {
    Proved,
    Stated,
    Yours,
    Exception,
}

#[derive(Debug, Serialize)]
pub struct Report {
    pub title: String,
    pub period: String,
    pub verifier_key: String,
    /// The name, the size and the root of the log.
    pub checkpoint: Vec<String>,
    pub framework_is_built_in: bool,
    pub scope: Scope,
    /// Which records the report has read, and what it lacks.
    pub basis: Vec<String>,
    pub cannot_show: [&'static str; 5],
    pub lines: Vec<Line>,
    pub populations: Vec<Sampled>,
}

#[derive(Debug, Serialize)]
pub struct Line {
    pub id: String,
    pub asks: String,
    pub says: String,
    pub grade: Grade,
    pub query: Option<Query>,
    /// The records behind the line.
    pub population: Option<Population>,
    pub exceptions: Exceptions,
}

#[derive(Debug, Serialize)]
pub struct Sampled {
    pub population: Population,
    pub records: u64,
    /// In the order of the log.
    pub sample: Vec<Drawn>,
}

#[derive(Debug, Serialize)]
pub struct Drawn {
    pub record: u64,
    pub time: String,
    pub principal: String,
    pub operation: String,
    pub key: String,
    pub outcome: String,
}

impl Grade {
    /// With their meanings.
    pub const ALL: [(Self, &str); 4] = [
        (
            Self::Proved,
            "computed from the log, and you can compute it again",
        ),
        (Self::Stated, "the word of our software"),
        (Self::Yours, "people and paper: Conclave cannot know"),
        (Self::Exception, "something that an auditor must look at"),
    ];

    pub fn name(self) -> &'static str {
        ["Proved", "Stated", "Yours", "Exception"][self as usize]
    }
}

impl Report {
    pub fn new(
        mut tally: Tally,
        framework: &Framework,
        (verifier_key, checkpoint): (&str, &str),
    ) -> Self {
        tally.keys.finish(tally.end_ms, &tally.scope);
        let sampled = |(population, _): (Population, _)| {
            let drawing = tally.populations.get(&population);
            let mut sample: Vec<_> = drawing
                .iter()
                .flat_map(|it| it.drawn.values())
                .map(Drawn::of)
                .collect();
            sample.sort_by_key(|it| it.record);
            Sampled {
                population,
                records: drawing.map_or(0, |it| it.count),
                sample,
            }
        };
        Self {
            title: framework.title.clone(),
            period: tally.scope.period(),
            verifier_key: verifier_key.to_owned(),
            checkpoint: checkpoint.lines().take(3).map(str::to_owned).collect(),
            framework_is_built_in: framework.is_built_in,
            scope: tally.scope,
            basis: basis(&tally, framework),
            cannot_show: CANNOT_SHOW,
            lines: framework
                .controls
                .iter()
                .map(|it| Line::answer(it, &tally))
                .collect(),
            populations: Population::ALL.map(sampled).into(),
        }
    }

    /// `7 Proved, 3 Stated, 4 Yours and 1 Exception`
    pub fn summary(&self) -> String {
        let lines = |grade| self.lines.iter().filter(|it| it.grade == grade).count();
        let counts = [Grade::Proved, Grade::Stated, Grade::Yours]
            .map(|it| format!("{} {}", lines(it), it.name()));
        words::list(
            counts
                .into_iter()
                .chain([words::count(lines(Grade::Exception), "Exception")]),
        )
    }
}

impl Line {
    /// The line before any record is read. A query says nothing yet, and has the best grade that it can get.
    pub fn planned(control: &Control) -> Self {
        let (says, grade, query) = match &control.by {
            Source::Query(query) if query.row().1 == Ground::Software => {
                (String::new(), Grade::Stated, Some(*query))
            }
            Source::Query(query) => (String::new(), Grade::Proved, Some(*query)),
            Source::Stated(text) => (text.clone(), Grade::Stated, None),
            Source::Yours(text) => (text.clone(), Grade::Yours, None),
        };
        let population = query.and_then(|it| it.row().2);
        Self {
            id: control.id.clone(),
            asks: control.asks.clone(),
            says,
            grade,
            query,
            population,
            exceptions: Exceptions::default(),
        }
    }

    fn answer(control: &Control, tally: &Tally) -> Self {
        let line = Self::planned(control);
        let Some((find, ground, _)) = line.query.map(Query::row) else {
            return line;
        };
        let Finding {
            mut says,
            mut exceptions,
        } = find(tally);
        if let Some(record) = tally.upgrade {
            "Not known.".clone_into(&mut says);
            exceptions = Exceptions::default();
            let why = "the records before this upgrade from the first release say too little: choose a period that begins after it";
            exceptions.add(record, || why.to_owned());
        }
        if let Some(first) = tally.unreadable.named.first() {
            exceptions.add(first.record, || first.what.clone());
        }
        let grade = if exceptions.count > 0 {
            Grade::Exception
        } else if ground == Ground::History && tally.skipped[0] > 0 {
            Grade::Stated
        } else {
            line.grade
        };
        Self {
            says,
            grade,
            exceptions,
            ..line
        }
    }
}

impl Drawn {
    fn of(record: &AuditRecord) -> Self {
        Self {
            record: record.sequence,
            time: words::moment(record.time_ms),
            principal: record.principal.clone(),
            operation: record.operation.clone(),
            key: words::key(record),
            outcome: words::outcome(record),
        }
    }
}

fn basis(tally: &Tally, framework: &Framework) -> Vec<String> {
    let size = words::count(tally.size, "record");
    let mut basis = vec![match tally.range {
        Some((first, last)) => {
            format!(
                "The log has {size}. The period has records {} to {}.",
                words::number(first),
                words::number(last)
            )
        }
        None => format!("The log has {size}. None of them lies in the period."),
    }];
    if !framework.is_built_in {
        basis.push("The pack has its own framework, which can leave controls out or say anything: read framework.toml.".to_owned());
    }
    if tally.scope.sample > 0 {
        let Scope { sample, seed, .. } = tally.scope;
        basis.push(format!("The samples have up to {}, drawn with the seed {seed}. They are fair only if the auditor chose the seed after the period.", words::count(sample, "record")));
    }
    if tally.skipped[0] > 0 {
        basis.push(format!(
            "The pack leaves out {}. You have only our word that no change of a key or of the custodians is among them. So lines \
             that depend on earlier changes are Stated. A pack that is made with --whole-log proves them.",
            words::count(tally.skipped[0], "earlier record")
        ));
    }
    basis.extend(tally.regions.basis());
    basis
}
