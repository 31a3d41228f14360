//! `conclave inventory`. It prints each page of keys as it comes, so its memory does not grow with their number.

mod cbom;
mod item;

use crate::error::CliError;
use crate::output::one_line;
use crate::session::Session;
use cbom::Cbom;
use clap::Args;
use conclave_client::{Client, v1};
use conclave_proto::Reason;
use conclave_proto::inventory::{Totals, is_use};
use item::{Callers, HEADING, Item};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const PAGE_SIZE: u32 = 1_000;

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
    let chosen = args.keyring.as_deref().filter(|it| *it != "*");
    let (client, keyring) = (session.client()?, chosen.unwrap_or_default());
    let cbom = args
        .cbom
        .as_deref()
        .map(|it| Cbom::create(it, chosen, session.output));
    let mut cbom = cbom.transpose()?;
    let mut callers = visible_callers(&client, keyring, args.records, session).await?;
    if !session.output.is_json() {
        session
            .output
            .print(|| HEADING.to_owned(), serde_json::Value::default)?;
    }
    let mut is_empty = true;
    let mut list = |item: &Item| {
        is_empty = false;
        cbom.as_mut().map_or(Ok(()), |it| it.add(item))?;
        session
            .output
            .print(|| one_line(&item.text()), || item.json())
    };
    let (mut totals, mut must_move) = (Totals::default(), BTreeSet::new());
    let mut request = v1::ListKeysRequest {
        prefix: chosen.map(|it| format!("{it}/")).unwrap_or_default(),
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    loop {
        let page = client.list_keys(request.clone()).await?;
        for key in page
            .keys
            .iter()
            .filter(|it| it.state() != v1::KeyState::Destroyed)
        {
            let item = Item::of_key(key, callers.remove(&key.key_id).unwrap_or_default());
            if totals.add(key) {
                must_move.extend(item.callers.keys().cloned());
            }
            list(&item)?;
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    match list_clouds(&client, keyring, list).await {
        Err(error) if error.reason() == Reason::PermissionDenied => session
            .output
            .warning(&format!("keys in clouds are not shown: {error}")),
        listed => listed?,
    }
    // An empty list would pass for a cluster without cryptography.
    if is_empty {
        return Err(CliError::NothingDone {
            problem: "the cluster shows you no key".to_owned(),
            remedy: "check --keyring, and your permission `read`",
        });
    }
    cbom.map_or(Ok(()), Cbom::finish)?;
    warn_of_regions(&client, chosen, session).await;
    sum_up(totals, must_move, session);
    Ok(())
}

/// No callers, with a warning, if the audit log cannot be read.
async fn visible_callers(
    client: &Client,
    keyring: &str,
    records: u64,
    session: &Session,
) -> Result<BTreeMap<Vec<u8>, Callers>, CliError> {
    match callers(client, keyring, records).await {
        Err(error)
            if [Reason::PermissionDenied, Reason::ArchiveFailed]
                .iter()
                .any(|it| error.reason() == *it) =>
        {
            session
                .output
                .warning(&format!("callers are not shown: {error}"));
            Ok(BTreeMap::new())
        }
        found => Ok(found?),
    }
}

/// Each cluster counts only its own uses.
async fn warn_of_regions(client: &Client, keyring: Option<&str>, session: &Session) {
    let all = client
        .get_regions(v1::GetRegionsRequest {})
        .await
        .unwrap_or_default();
    let regions = all
        .regions
        .iter()
        .map(|it| (format!("in region {}", it.name), &it.keyrings));
    let home = all
        .home
        .iter()
        .filter(|it| !it.has_fenced)
        .map(|it| ("at home".to_owned(), &it.keyrings));
    for (place, keyrings) in regions.chain(home) {
        if keyrings
            .iter()
            .any(|it| keyring.is_none_or(|name| name == it.name))
        {
            session.output.warning(&format!(
                "the uses and callers {place} are not shown: run this command there, too"
            ));
        }
    }
}

async fn list_clouds(
    client: &Client,
    keyring: &str,
    mut list: impl FnMut(&Item) -> Result<(), CliError>,
) -> Result<(), CliError> {
    for target in client
        .cloud_targets(keyring)
        .await?
        .into_iter()
        .filter_map(|it| it.target)
    {
        for seen in client
            .cloud_keys(&target.name, false)
            .await?
            .iter()
            .filter_map(|it| it.seen.as_ref())
        {
            Item::of_cloud(&target.name, seen).map_or(Ok(()), |it| list(&it))?;
        }
    }
    Ok(())
}

fn sum_up(totals: Totals, must_move: BTreeSet<String>, session: &Session) {
    if totals.keys == 0 {
        let text = "all these keys are in clouds: check your permission `read`";
        return session.output.warning(text);
    }
    session.output.note(&format!(
        "a quantum computer breaks {} of these {} keys of the cluster, with {} % of their uses",
        totals.classical_keys,
        totals.keys,
        totals.classical_percent()
    ));
    if !must_move.is_empty() {
        session.output.note(&format!(
            "callers of these keys: {}",
            Vec::from_iter(must_move).join(", ")
        ));
    }
}

/// By the key's id.
async fn callers(
    client: &Client,
    keyring: &str,
    records: u64,
) -> Result<BTreeMap<Vec<u8>, Callers>, conclave_client::ClientError> {
    let page = |start, page_size| {
        client.list_audit(v1::ListAuditRequest {
            start,
            page_size,
            keyring: keyring.to_owned(),
            ..Default::default()
        })
    };
    let mut all = BTreeMap::<_, Callers>::new();
    let end = if records == 0 {
        0
    } else {
        page(u64::MAX, 1).await?.size
    };
    let mut start = end.saturating_sub(records);
    while start < end {
        let found = page(start, PAGE_SIZE).await?;
        for record in found
            .entries
            .into_iter()
            .filter_map(|it| it.record)
            .filter(is_use)
        {
            *all.entry(record.key_id)
                .or_default()
                .entry(record.principal)
                .or_default() += u64::from(record.count);
        }
        start = found.next.max(start + 1);
    }
    Ok(all)
}
