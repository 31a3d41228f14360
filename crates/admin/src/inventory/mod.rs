//! Lists all keys with their strength and use. Each page of keys is shown as it comes, so memory does not grow with their number.

mod cbom;
mod item;

pub use cbom::Cbom;
pub use item::{Callers, Item};

use crate::dialog::Dialog;
use crate::error::Error;
use conclave_client::{Client, v1};
use conclave_proto::Reason;
use conclave_proto::inventory::{Totals, is_use};
use std::collections::{BTreeMap, BTreeSet};

const PAGE_SIZE: u32 = 1_000;

pub struct Inventory<'a> {
    client: &'a Client,
    dialog: &'a dyn Dialog,
    /// `None` for all keyrings.
    keyring: Option<&'a str>,
    /// By the key's id.
    callers: BTreeMap<Vec<u8>, Callers>,
}

impl<'a> Inventory<'a> {
    /// Counts the callers in the latest `records`. Finds none, with a warning, if the audit log cannot be read.
    pub async fn begin(
        client: &'a Client,
        keyring: Option<&'a str>,
        records: u64,
        dialog: &'a dyn Dialog,
    ) -> Result<Self, Error> {
        let unreadable = [Reason::PermissionDenied, Reason::ArchiveFailed];
        let callers = match callers(client, keyring.unwrap_or_default(), records).await {
            Err(error) if unreadable.iter().any(|reason| error.reason() == *reason) => {
                dialog.warn(&format!("callers are not shown: {error}"));
                BTreeMap::new()
            }
            found => found?,
        };
        Ok(Self {
            client,
            dialog,
            keyring,
            callers,
        })
    }

    /// Shows each key of the cluster and of the clouds, and adds it to `cbom`. Fails if there is no key.
    pub async fn list(
        mut self,
        mut cbom: Option<Cbom>,
        show: impl Fn(&Item) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (client, dialog, chosen) = (self.client, self.dialog, self.keyring);
        let keyring = chosen.unwrap_or_default();
        let mut is_empty = true;
        let mut list = |item: &Item| {
            is_empty = false;
            cbom.as_mut().map_or(Ok(()), |cbom| cbom.add(item))?;
            show(item)
        };
        let (mut totals, mut must_move) = (Totals::default(), BTreeSet::new());
        let mut request = v1::ListKeysRequest {
            prefix: chosen.map_or_default(|name| format!("{name}/")),
            page_size: PAGE_SIZE,
            ..Default::default()
        };
        loop {
            let page = client.list_keys(request.clone()).await?;
            for key in page
                .keys
                .iter()
                .filter(|key| key.state() != v1::KeyState::Destroyed)
            {
                let item = Item::of_key(key, self.callers.remove(&key.key_id).unwrap_or_default());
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
        match list_clouds(client, keyring, list).await {
            Err(error) if error.reason() == Reason::PermissionDenied => {
                dialog.warn(&format!("keys in clouds are not shown: {error}"));
            }
            listed => listed?,
        }
        // An empty list would pass for a cluster without cryptography.
        if is_empty {
            return Err(Error::NothingDone {
                problem: "the cluster shows you no key".to_owned(),
                remedy: "check --keyring, and your permission `read`",
            });
        }
        cbom.map_or(Ok(()), Cbom::finish)?;
        warn_of_regions(client, chosen, dialog).await;
        sum_up(totals, must_move, dialog);
        Ok(())
    }
}

/// Warns of the uses in other clusters, because each cluster counts only its own uses.
async fn warn_of_regions(client: &Client, keyring: Option<&str>, dialog: &dyn Dialog) {
    let all = client
        .get_regions(v1::GetRegionsRequest {})
        .await
        .unwrap_or_default();
    let regions = all
        .regions
        .iter()
        .map(|region| (format!("in region {}", region.name), &region.keyrings));
    let home = all
        .home
        .iter()
        .filter(|home| !home.has_fenced)
        .map(|home| ("at home".to_owned(), &home.keyrings));
    for (place, keyrings) in regions.chain(home) {
        if keyrings
            .iter()
            .any(|shared| keyring.is_none_or(|name| name == shared.name))
        {
            dialog.warn(&format!(
                "the uses and callers {place} are not shown: run this command there, too"
            ));
        }
    }
}

async fn list_clouds(
    client: &Client,
    keyring: &str,
    mut list: impl FnMut(&Item) -> Result<(), Error>,
) -> Result<(), Error> {
    for target in client
        .cloud_targets(keyring)
        .await?
        .into_iter()
        .filter_map(|status| status.target)
    {
        for seen in client
            .cloud_keys(&target.name, false)
            .await?
            .iter()
            .filter_map(|key| key.seen.as_ref())
        {
            Item::of_cloud(&target.name, seen).map_or(Ok(()), |item| list(&item))?;
        }
    }
    Ok(())
}

fn sum_up(totals: Totals, must_move: BTreeSet<String>, dialog: &dyn Dialog) {
    if totals.keys == 0 {
        let text = "all these keys are in clouds: check your permission `read`";
        return dialog.warn(text);
    }
    dialog.note(&format!(
        "a quantum computer breaks {} of these {} keys of the cluster, with {} % of their uses",
        totals.classical_keys,
        totals.keys,
        totals.classical_percent()
    ));
    if !must_move.is_empty() {
        dialog.note(&format!(
            "callers of these keys: {}",
            Vec::from_iter(must_move).join(", ")
        ));
    }
}

/// Counts the uses of each caller, by the key's id.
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
            .filter_map(|entry| entry.record)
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
