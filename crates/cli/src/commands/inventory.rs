//! `conclave inventory`.

use crate::error::CliError;
use crate::output::{one_line, printable};
use crate::session::Session;
use crate::show;
use clap::Args;
use conclave_admin::destination;
use conclave_admin::draft::Content;
use conclave_admin::inventory::{Cbom, Inventory, Item};
use prost_types::Timestamp;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const HEADING: &str = "ALGORITHM            BITS  QUANTUM  PROTECTION  CREATED           USES  LAST USE    STATE              KEY  CALLERS";

const HELP: &str = "\
Examples:
  conclave inventory
  conclave inventory --keyring payments --cbom payments.cdx.json

It lists the keys that you may read, here and in the clouds, except destroyed ones. BITS is the
strength against today's computers. QUANTUM says whether a quantum computer breaks the key. USES
counts since the key was made. CALLERS has the uses in the latest audit records. Callers and clouds
need the permission `audit`. With --output json, each key is one line. It fails if it finds no key.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct InventoryArgs {
    /// Only this keyring
    #[arg(long, value_parser = crate::parse::keyring)]
    keyring: Option<String>,
    /// Look for callers in this many of the latest audit records
    #[arg(long, value_name = "COUNT", default_value_t = 100_000)]
    records: u64,
    /// Also write a cryptography bill of materials (CycloneDX 1.6) to this file
    #[arg(long, value_name = "FILE")]
    cbom: Option<PathBuf>,
}

pub(crate) async fn run(args: &InventoryArgs, session: &Session) -> Result<(), CliError> {
    let keyring = args.keyring.as_deref().filter(|name| *name != "*");
    let (client, output) = (session.client()?, session.output);
    let create = |path: &Path| {
        if destination::is_stdout(path) {
            return Err(CliError::Usage {
                problem: "--cbom needs a file, because standard output has the list".to_owned(),
                remedy: "give a name such as keys.cdx.json",
            });
        }
        Cbom::create(
            destination::open(path, Content::Public, &output)?,
            path,
            keyring,
        )
    };
    let cbom = args.cbom.as_deref().map(create).transpose()?;
    let inventory = Inventory::begin(&client, keyring, args.records, &output).await?;
    if !output.is_json() {
        output.print(|| HEADING.to_owned(), Value::default)?;
    }
    let show = |item: &Item| output.print(|| one_line(&text(item)), || json(item));
    inventory.list(cbom, show).await
}

fn text(item: &Item) -> String {
    let or_unknown = |cell: Option<String>| cell.unwrap_or_else(|| "?".to_owned());
    let day = |time: Option<Timestamp>| {
        time.map_or_else(|| "-".to_owned(), |time| show::day(Some(&time)))
    };
    let callers = item
        .callers
        .iter()
        .map(|(name, uses)| format!("{name}={uses}"));
    let row = format!(
        "{:<19}  {:>4}  {:<7}  {:<10}  {:<10}  {:>10}  {:<10}  {:<17}  {}{}  {}",
        item.algorithm,
        or_unknown(item.strength.map(|strength| strength.bits.to_string())),
        item.strength
            .map_or("?", |strength| if strength.is_classical() {
                "breaks"
            } else {
                "safe"
            }),
        or_unknown(item.protection.clone()),
        day(item.created_at),
        or_unknown(item.uses.map(|uses| uses.to_string())),
        day(item.last_used_at),
        item.state,
        item.target
            .as_ref()
            .map_or_default(|target| format!("{target}:")),
        item.name,
        callers.collect::<Vec<_>>().join(",")
    );
    printable(row.replace(['\n', '\t'], " ").trim_end())
}

fn json(item: &Item) -> Value {
    let time = |time: Option<Timestamp>| time.map(|time| show::time(Some(&time)));
    json!({
        "name": item.name, "id": item.id, "target": item.target, "algorithm": item.algorithm, "state": item.state,
        "strength_bits": item.strength.map(|strength| strength.bits), "quantum_safe": item.strength.map(|strength| !strength.is_classical()),
        "protection": item.protection, "created_at": time(item.created_at), "uses": item.uses,
        "last_used_at": time(item.last_used_at), "callers": item.callers,
    })
}
