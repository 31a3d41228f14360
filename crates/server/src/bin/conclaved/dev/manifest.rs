//! `conclaved dev --apply`: the keys and rules of an application.

use super::files::Files;
use super::people::{connect, patiently};
use anyhow::{Result, anyhow};
use conclave_input::{Input, Kind};
use conclave_manifest::{Cause, Cluster, Failure, Manifest, OtherRules, Plan};
use conclave_proto::text::printable;
use conclave_proto::{methods, v1};
use std::path::Path;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// A file that is right as far as one can tell without a cluster.
pub(super) struct Seed {
    file: String,
    manifest: Manifest,
    requirements_left_out: usize,
}

impl Seed {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let input = Input::read(path, Kind::RULES)?;
        let file = input.name().to_owned();
        let mut manifest =
            Manifest::parse(&input.text()?).map_err(|it| describe(&file, it.into()))?;
        Ok(Self {
            requirements_left_out: manifest.remove_requirements(),
            file,
            manifest,
        })
    }

    /// Sorted, and without `*`.
    pub(super) fn keyrings(&self) -> impl Iterator<Item = &str> {
        let all = self.manifest.keyrings().into_iter();
        all.filter(|keyring| *keyring != "*")
    }

    /// Returns what the developer should know, a line each.
    pub(super) async fn apply(&self, files: &Files) -> Result<Vec<String>> {
        let admin = Calls(connect(files, "admin", 0)?);
        let failed = |failure| describe(&self.file, failure);
        let steps = || async {
            let plan = Plan::new(&admin, &self.manifest, OtherRules::Keep).await;
            let plan = plan.map_err(failed)?;
            plan.apply(&admin).await.map_err(|it| failed(it.failure))?;
            anyhow::Ok(plan.warnings)
        };
        let mut warnings = patiently(steps).await?;
        if self.requirements_left_out > 0 {
            warnings.push(
                "the `require` rules are left out, because they would wait for approvals"
                    .to_owned(),
            );
        }
        let note = |warning: &String| format!("Warning: {warning}.");
        Ok(warnings.iter().map(note).collect())
    }
}

/// A cluster that is unavailable stays a [`Status`], so that [`patiently`] tries again.
fn describe(file: &str, Failure { line, cause }: Failure<Status>) -> anyhow::Error {
    let why = match cause {
        Cause::Call(status) if status.code() == Code::Unavailable => return status.into(),
        Cause::Call(status) => status.message().to_owned(),
        Cause::Forbidden(text) => text,
        Cause::Wrong { text, remedy } => format!("{text}; {remedy}"),
    };
    let line = line.map_or_default(|it| format!(", line {it}"));
    anyhow!("{file}{line}: {}", printable(&why, usize::MAX))
}

struct Calls(Channel);

macro_rules! forward {
    ($($call:ident = $service:ident::$method:ident($request:ident) -> $answer:ident;)+) => {
        $(async fn $call(&self, request: v1::$request) -> Result<v1::$answer, Status> {
            methods::$service::$method.call(&self.0, request).await
        })+
    };
}

impl Cluster for Calls {
    type Error = Status;

    fn reason(status: &Status) -> String {
        let info = status.get_details_error_info();
        info.map_or_default(|it| it.reason)
    }

    conclave_manifest::for_each_call!(forward);
}
