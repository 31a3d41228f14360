//! `conclave audit prove`, `conclave audit verify` and `conclave key certificate`.

use super::quorum::{QuorumArgs, with_witnesses, witnesses_text};
use crate::destination::Destination;
use crate::error::CliError;
use crate::parse::{key_name, verifier_key};
use crate::session::Session;
use crate::show;
use clap::Args;
use conclave_admin::audit::log;
use conclave_admin::audit::proof::{self, Proved};
use conclave_admin::audit::regions::{self, Region};
use conclave_admin::copies;
use conclave_backup::Archive;
use conclave_client::proof::Certified;
use conclave_client::v1;
use conclave_core::places::Statement;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct ProveArgs {
    /// The records' numbers; at most 100 records
    #[arg(required = true, value_name = "RECORD", value_delimiter = ',')]
    records: Vec<u64>,
    /// Ask no node, but read this archive. The proofs then have the signatures of its witnesses, and no personal data
    #[arg(long, value_name = "PLACE", requires = "verifier_key")]
    archive: Option<String>,
    /// The cluster's verifier key, its succession, or the record of its ceremony
    #[arg(long, value_name = "KEY", requires = "archive", value_parser = verifier_key)]
    verifier_key: Option<String>,
    /// The records are of the region that this profile calls. Run this at home: then home's verifier key proves them
    #[arg(long, value_name = "PROFILE", conflicts_with = "archive")]
    region: Option<String>,
    /// Where to write it [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// What `audit prove` or `key certificate` wrote, or an archive: a directory, or `s3://BUCKET/PREFIX`
    #[arg(value_name = "PLACE")]
    file: PathBuf,
    /// The cluster's verifier key, its succession, or the record of its ceremony
    #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
    verifier_key: String,
    /// Only for proofs: if a retired key has signed one, its log must be the beginning of this archive
    #[arg(long, value_name = "PLACE")]
    archive: Option<String>,
    /// Only for an archive: it must also begin with the log of this signed checkpoint
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    #[command(flatten)]
    quorum: QuorumArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CertificateArgs {
    /// The key's name
    #[arg(value_parser = key_name)]
    name: String,
    /// Of this version [default: of the key as a whole]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Where to write it. FILE.copies gets the signed list of all places that had the material [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(crate) async fn prove(args: ProveArgs, session: &Session) -> Result<(), CliError> {
    let out = args.out.as_deref();
    if let Some((location, key)) = args.archive.zip(args.verifier_key) {
        let proofs = Archive::open(&location, &key)?.prove(&args.records)?;
        return write([proofs], out, session).await;
    }
    let client = session.client()?;
    let Some(profile) = args.region else {
        return write([log::prove(&client, args.records).await?], out, session).await;
    };
    let links = regions::links(&client).await?;
    let of_region = session.with_profile(Some(&profile)).client()?;
    let region = Region::open(of_region, &profile, &links).await?;
    write(region.prove(&client, args.records).await?, out, session).await
}

pub(crate) async fn certificate(args: CertificateArgs, session: &Session) -> Result<(), CliError> {
    let request = v1::GetDestructionCertificateRequest {
        name: args.name,
        version: args.version.unwrap_or(0),
        ..v1::GetDestructionCertificateRequest::default()
    };
    let client = session.client()?;
    let certificate = client.get_destruction_certificate(request).await?;
    let destruction = certificate.destruction.unwrap_or_default();
    let out = args.out.as_deref();
    write([certificate.proofs.unwrap_or_default()], out, session).await?;
    if let Some(statement) = Statement::parse(&certificate.statement) {
        session.output.note(&copies::to_text(&statement));
        if let Some(out) = out.filter(|path| copies::has_place(path)) {
            copies::save(out, &[certificate.statement], &[], &session.output);
        }
    }
    let (erased, nodes) = (destruction.erased_by_nodes.len(), destruction.nodes);
    if u32::try_from(erased).is_ok_and(|erased| erased < nodes) {
        session.output.note(&format!(
            "erased on {erased} of {nodes} nodes so far: make the certificate again when all nodes \
             have erased it"
        ));
    }
    session.output.note(&old_copies(&certificate.old_sets));
    Ok(())
}

fn old_copies(sets: &[v1::OldSet]) -> String {
    if sets.is_empty() {
        return "the custodians can still open an old copy of a disk with this material: run `conclave custody rotate-root`, then destroy the old shares".to_owned();
    }
    let lines = sets.iter().map(|set| {
let (id, gone) = (hex::encode(&set.set_id), set.discarded_by.len());
format!("set {id}: {gone} of {} custodians say that their share is destroyed; {} shares open a copy", gone + set.kept_by.len(), set.threshold)
});
    let can_open = sets
        .iter()
        .any(|set| u32::try_from(set.kept_by.len()).is_ok_and(|kept| kept >= set.threshold));
    let verdict = if can_open {
        "enough old shares remain to open"
    } else {
        "too few old shares remain to open"
    };
    format!(
        "{verdict} an old copy of a disk with this material. This is the word of the custodians, and not proved:\n  {}",
        lines.collect::<Vec<_>>().join("\n  ")
    )
}

async fn write(
    proofs: impl IntoIterator<Item = v1::RecordProofs>,
    to: Option<&Path>,
    session: &Session,
) -> Result<(), CliError> {
    let text = proof::to_text(proofs)?;
    let out = Destination::public(to, false, session.output)?;
    out.put(text.as_bytes()).await
}

pub(crate) fn verify(args: &VerifyArgs, session: &Session) -> Result<(), CliError> {
    let place = args.file.to_string_lossy();
    let quorum = args.quorum.quorum();
    quorum.warn_if_weak(&session.output);
    if args.file.is_dir() || place.contains("://") {
        return verify_archive(&place, args, session);
    }
    if args.checkpoint.is_some() {
        return Err(CliError::Usage {
            problem: format!(
                "--checkpoint needs an archive, and {} is none",
                conclave_input::shown(&args.file)
            ),
            remedy: "name the directory of an archive, or leave out --checkpoint",
        });
    }
    let (key, archive) = (&args.verifier_key, args.archive.as_deref());
    let verified = proof::verify_file(&args.file, key, archive, &quorum, &session.output)?;
    let (proved, certified) = (&verified.proved, verified.certified.as_ref());
    let statement = verified.statement.as_ref();
    let table = statement.map(|statement| format!("\n\n{}", copies::to_text(statement)));
    session.output.print(
        || {
            text(proved, certified)
                + &witnesses_text(&verified.witnessed)
                + &table.unwrap_or_default()
        },
        || {
            let mut shown = with_witnesses(json(proved, certified), &verified.witnessed);
            if let Some(statement) = statement {
                shown["destroyed"]["copies"] = copies::to_json(statement);
            }
            shown["rests_on_retired_key"] = json!(verified.rests_on_retired_key);
            shown
        },
    )
}

fn verify_archive(place: &str, args: &VerifyArgs, session: &Session) -> Result<(), CliError> {
    if args.archive.is_some() {
        return Err(CliError::Usage {
            problem: "--archive is for proofs, and the first argument is an archive itself"
                .to_owned(),
            remedy: "leave out --archive",
        });
    }
    let key = verifier_key(&args.verifier_key).map_err(|problem| CliError::Usage {
        problem,
        remedy: "get the cluster's verifier key from somebody whom you trust",
    })?;
    let (checkpoint, quorum) = (args.checkpoint.as_deref(), args.quorum.quorum());
    let verified = proof::verify_archive(place, &key, checkpoint, &quorum, &session.output)?;
    let (size, root, is_retired) = (
        verified.size,
        hex::encode(verified.root),
        verified.rests_on_retired_key,
    );
    let witnesses = witnesses_text(&verified.witnessed);
    let shown =
        json!({ "verified": true, "size": size, "root": root, "rests_on_retired_key": is_retired });
    session.output.print(
        || format!("verified:  all {size} records of {place}\nroot:      {root}{witnesses}"),
        || with_witnesses(shown, &verified.witnessed),
    )
}

fn text(proved: &[Proved], certified: Option<&Certified>) -> String {
    let records = proved.iter().map(
        |Proved {
             entry,
             size,
             region,
         }| {
            let log = match region {
                None => format!("the cluster's log of {size} records"),
                Some(name) => format!(
                    "the first {size} records of region {name}, whose root is in the cluster's log"
                ),
            };
            format!("{}\n          proved: in {log}", show::proved_text(entry))
        },
    );
    let mut lines: Vec<_> = records.collect();
    if let Some(certified) = certified {
        lines.push(String::new());
        let what = show::key_and_version(&certified.key, certified.version);
        let (id, at) = (
            hex::encode(&certified.key_id),
            show::time_ms(certified.destroyed_ms),
        );
        lines.push(format!("destroyed: {what} (id {id}), {at}"));
        for (node, at) in &certified.erased_ms {
            lines.push(format!("erased:    by node {node}, {}", show::time_ms(*at)));
        }
    }
    lines.join("\n")
}

fn json(proved: &[Proved], certified: Option<&Certified>) -> Value {
    let record = |proved: &Proved| json!({ "record": show::audit_record_json(&proved.entry), "size": proved.size, "region": proved.region });
    let erased = |certified: &Certified| {
        let nodes = certified.erased_ms.iter();
        nodes
            .map(|(node, at)| json!({ "node_id": node, "time": show::time_ms(*at) }))
            .collect::<Vec<_>>()
    };
    let destroyed = certified.map(|certified| {
        json!({
            "key": certified.key,
            "key_id": hex::encode(&certified.key_id),
            "version": certified.version,
            "time": show::time_ms(certified.destroyed_ms),
            "erased": erased(certified),
        })
    });
    json!({
        "verified": true,
        "records": proved.iter().map(record).collect::<Vec<_>>(),
        "destroyed": destroyed,
    })
}
