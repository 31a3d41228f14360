//! `conclave evidence`: makes packs for auditors, and verifies them (docs/security/evidence.md).

mod destructions;
mod log;
mod make;
mod pack;
mod regions;

use super::audit::cosign::QuorumArgs;
use super::audit::proof::{with_witnesses, witnesses_text};
use super::audit::succession;
use crate::error::CliError;
use crate::parse::verifier_key;
use crate::session::Session;
use crate::show;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Args, Subcommand};
use conclave_client::v1;
use conclave_evidence::{Grade, Population, Report, Side};
use conclave_proto::store::v1::AuditRecord;
use prost::Message as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const HELP: &str = "\
The pack holds a report, all records of the period, and what an auditor needs to check both
without a cluster. It names the principals, keys and rules of all keyrings. You need `audit` on `*`.

Examples:
  conclave evidence --framework pci-dss --from 2026-10-01 --to 2026-12-31 --out pack.tar
  conclave evidence --framework soc2 --from 2026-01-01 --to 2026-12-31 \\
    --sample 25 --seed 7 --out pack.tar
  tar xf pack.tar report.html

If keys were destroyed in the period, pack.tar.copies.txt lists each place that had their material.";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, after_help = HELP)]
pub(crate) struct EvidenceArgs {
    #[command(subcommand)]
    command: Option<EvidenceCommand>,
    #[command(flatten)]
    make: Option<make::MakeArgs>,
}

#[derive(Debug, Subcommand)]
enum EvidenceCommand {
    /// Check every record of a pack, and compute its report again, without a cluster
    #[command(after_help = "\
Get the verifier key from somebody whom you trust, and not from the person who gave you the pack.

Examples:
  conclave evidence verify pack.tar --verifier-key 'conclave.example/…+c74f20a3+ARpc…'
  conclave evidence verify pack.tar --verifier-key KEY --witnesses 2 --witness-key A --witness-key B
  conclave evidence verify home.tar --verifier-key KEY --region eu.tar --region us.tar")]
    Verify(VerifyArgs),
    /// Show records of a pack, without a cluster
    #[command(after_help = "\
The command first checks the pack, with the verifier key in the pack. So also run `verify`.

Examples:
  conclave evidence records pack.tar 4711 4712
  conclave evidence records pack.tar --population exports --output json")]
    Records(RecordsArgs),
}

#[derive(Debug, Args)]
struct VerifyArgs {
    /// What `conclave evidence` wrote
    pack: PathBuf,
    /// The cluster's verifier key or succession [default: the key in the pack, which proves less]
    #[arg(long, value_name = "KEY", value_parser = verifier_key)]
    verifier_key: Option<String>,
    /// A signed checkpoint that you got during the period. The pack must continue its log
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    /// A region's pack of the same period. It must agree with the roots that PACK has of this region; repeat the option for several
    #[arg(long = "region", value_name = "FILE")]
    regions: Vec<PathBuf>,
    #[command(flatten)]
    quorum: QuorumArgs,
}

#[derive(Debug, Args)]
struct RecordsArgs {
    /// What `conclave evidence` wrote
    pack: PathBuf,
    /// The numbers of the records [default: all records of the period]
    #[arg(
        value_name = "RECORD",
        conflicts_with = "population",
        value_delimiter = ','
    )]
    records: Vec<u64>,
    /// Only the records of this population
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(Population::ALL.map(|(_, it)| it)).map(String::from))]
    population: Option<String>,
}

pub(crate) async fn run(args: EvidenceArgs, session: &Session) -> Result<(), CliError> {
    match (args.command, args.make) {
        (Some(EvidenceCommand::Verify(args)), _) => verify(&args, session),
        (Some(EvidenceCommand::Records(args)), _) => records(&args, session),
        (None, Some(args)) => make::run(&args, session).await,
        (None, None) => Err(CliError::Usage {
            problem: "the command needs --framework, --from, --to and --out".to_owned(),
            remedy: "see `conclave evidence --help`",
        }),
    }
}

fn verify(args: &VerifyArgs, session: &Session) -> Result<(), CliError> {
    args.quorum.warn_if_weak(session.output);
    let earlier = args
        .checkpoint
        .as_deref()
        .map(read_checkpoint)
        .transpose()?;
    let mut regions = regions::Regions::new(!args.regions.is_empty());
    let mut destructions = destructions::Destructions::default();
    let (head, report) = pack::read(
        &args.pack,
        args.verifier_key.as_deref(),
        earlier.as_deref(),
        |leaf| {
            regions.read(leaf.record, leaf.side);
            if leaf.side == Side::Inside {
                destructions.read(leaf.record);
            }
            Ok(())
        },
    )?;
    for path in &args.regions {
        regions.verify(path, &head)?;
    }
    if let Some(count) = destructions.verify(&args.pack, &head.verifier_key, session.output)? {
        session.output.note(&format!(
            "the lists of copies for {count} destruction(s) are signed, too"
        ));
    }
    let witnessed = args.quorum.check(&head.checkpoint)?;
    let is_retired = |keys: &String| succession::needs_later_root(keys, &head.checkpoint);
    let rests_on_retired_key = args.verifier_key.as_ref().is_some_and(is_retired);
    if rests_on_retired_key {
        succession::warn(session.output, "ask for a new pack of the same period");
    }
    let text = || {
        let (pack, key) = (args.pack.display(), &head.verifier_key);
        format!(
            "verified:  {pack}\nkey:       {key}{}\n{}{}",
            witnesses_text(&witnessed),
            summary_text(&report),
            regions.text(summary_text)
        )
    };
    let json = || {
        let mut shown = with_witnesses(summary_json(&report), &witnessed);
        shown["verified"] = json!(true);
        shown["regions"] = regions.json(summary_json);
        shown["verifier_key"] = json!(head.verifier_key);
        shown["verifier_key_is_yours"] = json!(args.verifier_key.is_some());
        shown["rests_on_retired_key"] = json!(rests_on_retired_key);
        shown["framework_is_built_in"] = json!(report.framework_is_built_in);
        shown
    };
    session.output.print(text, json)?;
    if args.verifier_key.is_none() {
        session.output.note(
            "warning: the key comes from the pack itself, and anybody can make such a pack. Compare the key with the cluster's, or add \
             --verifier-key",
        );
    }
    if earlier.is_some() {
        session
            .output
            .note("the pack continues the log of your checkpoint");
    }
    Ok(())
}

fn records(args: &RecordsArgs, session: &Session) -> Result<(), CliError> {
    // First the whole check, so that no forged record is printed.
    pack::read(&args.pack, None, None, |_| Ok(()))?;
    let mut missing = args.records.clone();
    pack::read(
        &args.pack,
        None,
        None,
        |pack::Leaf {
             bytes: leaf,
             record,
             side,
             ..
         }| {
            missing.retain(|it| *it != record.sequence);
            let is_wanted = if args.records.is_empty() {
                side == Side::Inside
                    && args
                        .population
                        .as_ref()
                        .is_none_or(|it| it == Population::of(record).name())
            } else {
                args.records.contains(&record.sequence)
            };
            if !is_wanted {
                return Ok(());
            }
            let entry = v1::AuditEntry {
                sequence: record.sequence,
                leaf: leaf.to_vec(),
                // A pack has no personal data, so none is missing.
                record: Some(AuditRecord {
                    personal_data_hash: Vec::new(),
                    ..AuditRecord::decode(leaf).unwrap_or_default()
                }),
                ..v1::AuditEntry::default()
            };
            session
                .output
                .print(|| show::audit_text(&entry), || show::audit_json(&entry))
        },
    )?;
    missing.first().map_or(Ok(()), |it| {
        let problem = format!("the pack does not have record {it}");
        Err(CliError::Usage {
            problem,
            remedy: "name a record of the period, or ask for a pack that is made with --whole-log",
        })
    })
}

/// Takes a bare checkpoint, or what `conclave audit root` prints.
fn read_checkpoint(path: &Path) -> Result<String, CliError> {
    conclave_backup::read_checkpoint(path).map_err(CliError::input("PACK_INVALID"))
}

fn summary_text(report: &Report) -> String {
    let exceptions = report
        .lines
        .iter()
        .filter(|it| it.grade == Grade::Exception);
    let exceptions = exceptions.map(|it| format!("exception: {} {} (not shown)", it.id, it.asks));
    let lines = [
        format!("report:    {}, {}", report.title, report.period),
        format!("lines:     {}", report.summary()),
    ];
    let basis = report.basis.iter().map(|it| format!("basis:     {it}"));
    lines
        .into_iter()
        .chain(exceptions)
        .chain(basis)
        .collect::<Vec<_>>()
        .join("\n")
}

fn summary_json(report: &Report) -> Value {
    let lines = report
        .lines
        .iter()
        .map(|it| json!({ "id": it.id, "asks": it.asks, "grade": it.grade }));
    json!({ "title": report.title, "scope": report.scope, "basis": report.basis, "lines": lines.collect::<Vec<_>>() })
}
