//! Writes the statement of a proposal. People read exactly the bytes that they sign, so the statement says everything that the
//! change does, in printable ASCII.

use super::Proposal;
use crate::access::{ApprovalStep, ConsoleStep, Export, ExportedTo, LoginStep, RulesChange};
use crate::change::Change;
use crate::ids::{ClusterId, ProposalId, VersionNumber};
use crate::level::Level;
use crate::lifecycle::Transition;
use crate::names::KeyName;

/// How the statement of this proposal begins.
pub fn heading(id: ProposalId) -> String {
    format!("Conclave proposal {id}\n")
}

pub(crate) fn statement(
    cluster: ClusterId,
    level: Level,
    id: ProposalId,
    proposal: &Proposal,
) -> String {
    let Proposal {
        requester,
        revision,
        expires_at,
        write,
        ..
    } = proposal;
    let mut acts = if level >= Level::FOURTH {
        full_lines(&write.change)
    } else {
        lines(&write.change)
    };
    let ids = write.later.resolved.iter();
    acts.extend(ids.map(|(id, name)| format!("where key {name} has the id {id}")));
    let acts: Vec<_> = acts.iter().map(|it| escape(it)).collect();
    format!(
        "{}cluster {cluster}, revision {revision}, expires at {expires_at} ms\n{requester} asks to\n  {}\n",
        heading(id),
        acts.join("\n  ")
    )
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other change has an act that can need approval"
)]
fn lines(change: &Change) -> Vec<String> {
    match change {
        Change::RemoveMaterial { name } => vec![format!("remove the material of key {name}")],
        Change::UpdateKey(update) => update.parts().flat_map(|it| full_lines(&it)).collect(),
        Change::Rules(it) => rules(it),
        Change::ScheduleDestruction {
            name,
            version,
            after,
            unused_for_ms,
        } => {
            let force = if unused_for_ms.is_none() {
                ", even if it is in use"
            } else {
                ""
            };
            vec![format!("destroy {} in {after}{force}", key(name, *version))]
        }
        Change::Transition {
            name,
            version,
            transition,
        } => {
            let (key, operation) = (key(name, *version), transition.operation());
            vec![match transition.target() {
                Some(to) => format!("make {key} {to} ({operation})"),
                None if *transition == Transition::Enable => format!("enable {key} ({operation})"),
                None => format!("cancel the destruction of {key} ({operation})"),
            }]
        }
        Change::SetLabels { name, set, remove } => {
            let set = set.iter().map(|it| format!("  set {}", pair(it)));
            let removed = remove.iter().map(|it| format!("  remove {}", quote(it)));
            [format!("change labels of key {name}")]
                .into_iter()
                .chain(set)
                .chain(removed)
                .collect()
        }
        Change::SetAlias { alias, target, .. } => {
            vec![format!("let alias {alias} lead to key {target}")]
        }
        Change::SetRewrap { name, policy } => {
            vec![format!("set the re-wrap policy of key {name}: {policy}")]
        }
        Change::DeleteAlias { alias } => vec![format!("delete alias {alias}")],
        Change::DeleteDataKey { id } => vec![format!("delete data key {id}")],
        Change::ForgetPersonalData { records } => {
            let records: Vec<_> = records.iter().map(ToString::to_string).collect();
            vec![format!(
                "forget the personal data of audit records {}",
                records.join(" ")
            )]
        }
        Change::Approval(ApprovalStep::Export(it)) => export(it),
        Change::Cloud(step) => step.lines(),
        Change::Region(step) => vec![step.words()],
        Change::Login(LoginStep::Refresh { issuer, keys }) => {
            vec![format!("trust these keys of issuer {issuer}: {keys}")]
        }
        Change::Console(ConsoleStep::Revoke {
            principal, passkey, ..
        }) => vec![match passkey {
            Some(it) => format!("revoke the passkey {it} of {principal}"),
            None => format!("revoke all passkeys of {principal}"),
        }],
        other => vec![other.describe().operation.to_string()],
    }
}

/// Below level 4, the statements of the first two have only the name of the operation.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others are the same at all levels"
)]
fn full_lines(part: &Change) -> Vec<String> {
    match part {
        Change::ReleaseName { name } => vec![format!("release the name of key {name}")],
        Change::SetRotation { name, every } => {
            let when = every.map_or("only by hand".to_owned(), |it| format!("every {it}"));
            vec![format!("rotate key {name} {when}")]
        }
        other => lines(other),
    }
}

fn rules(change: &RulesChange) -> Vec<String> {
    let removed = change
        .remove
        .iter()
        .map(|it| format!("remove the rule: {it}"));
    let added = change.add.iter().map(|it| format!("add the rule: {it}"));
    removed.chain(added).collect()
}

fn export(it: &Export) -> Vec<String> {
    let mut lines = vec![format!("export {}", key(&it.key, Some(it.version)))];
    match &it.to {
        ExportedTo::Public(hash) => {
            lines.push(format!(
                "to the public key with SHA-256 {}",
                hex::encode(hash)
            ));
        }
        ExportedTo::Key(name, version, context) => {
            lines.push(format!(
                "to everybody who can decrypt with {}",
                key(name, Some(*version))
            ));
            lines.extend(
                context
                    .iter()
                    .map(|it| format!("  with context {}", pair(it))),
            );
        }
    }
    lines
}

fn pair((name, value): (&str, &str)) -> String {
    format!("{} = {}", quote(name), quote(value))
}

fn key(name: &KeyName, version: Option<VersionNumber>) -> String {
    version.map_or_else(
        || format!("key {name}"),
        |it| format!("version {it} of key {name}"),
    )
}

/// Not `{:?}`: its output depends on the compiler's tables of Unicode, and all nodes must write the same bytes.
fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

/// So no text can begin a line of its own, or look like another text.
fn escape(line: &str) -> String {
    line.chars()
        .map(|it| {
            if "\"'".contains(it) {
                it.to_string()
            } else {
                it.escape_default().to_string()
            }
        })
        .collect()
}
