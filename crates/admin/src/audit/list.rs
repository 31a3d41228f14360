//! Lists audit records: those of one cluster, or those of a home together with its regions.

use super::regions::{self, Region};
use crate::dialog::Dialog;
use crate::error::Error;
use crate::limits::RECORDS_PER_PAGE;
use conclave_client::{Client, ClientError, v1};

/// Which records to list.
pub struct Query {
    /// The first record. Without it and without a keyring, the list has the newest records.
    pub start: Option<u64>,
    pub limit: u32,
    /// Whether to read what the node itself has, even without a quorum.
    pub is_local: bool,
    pub keyring: Option<String>,
}

impl Query {
    /// Shows the records of one cluster, and tells what the list lacks.
    pub async fn list(
        &self,
        client: &Client,
        dialog: &dyn Dialog,
        show: impl Fn(&v1::AuditEntry) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let more = self.read(client, |entry| show(&entry)).await?;
        if let Some(text) = more {
            dialog.note(&text);
        }
        // A node of an earlier release, and the auditor of one keyring, get no answer.
        if !self.is_local
            && let Ok(links) = regions::links(client).await
        {
            for link in links {
                dialog.note(&format!(
                    "note: the uses in region {} are in its own log; see --region",
                    link.name
                ));
            }
        }
        Ok(())
    }

    /// Shows the records of home and of the regions that `profiles` call, in the order of time. A region that cannot be read does not
    /// hide the others, but the result is then an error.
    pub async fn list_with_regions(
        &self,
        home: &Client,
        profiles: &[String],
        connect: impl Fn(&str) -> Result<Client, Error>,
        dialog: &dyn Dialog,
        show: impl Fn(&v1::AuditEntry, Option<&v1::Region>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let links = regions::links(home).await?;
        if links.is_empty() {
            return Err(Error::Usage {
                problem: "this cluster has no regions".to_owned(),
                remedy: "run the command at home, or leave out --region",
            });
        }
        let (mut unread, mut failure) = (Vec::from_iter(&links), None);
        let (entries, mut has_more) = self.read_all(home).await?;
        let mut all: Vec<_> = entries.into_iter().map(|entry| (None, entry)).collect();
        for profile in profiles {
            let read = async {
                let region = Region::open(connect(profile)?, profile, &links).await?;
                if unread.contains(&region.link) {
                    let (entries, is_cut) = self.read_all(&region.client).await?;
                    region.check(&entries).await?;
                    all.extend(entries.into_iter().map(|entry| (Some(region.link), entry)));
                    has_more |= is_cut;
                    unread.retain(|link| *link != region.link);
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = read.await {
                dialog.warn(&format!(
                    "the profile '{profile}' cannot read a region's log"
                ));
                failure
                    .replace(error)
                    .inspect(|earlier| dialog.report_failure(earlier));
            }
        }
        all.sort_by_key(|(_, entry)| entry.record.as_ref().map(|record| record.time_ms));
        let (limit, count) = (self.limit as usize, all.len());
        let first = if self.keyring.is_some() {
            0
        } else {
            count.saturating_sub(limit)
        };
        for (link, entry) in all.iter().skip(first).take(limit) {
            show(entry, *link)?;
        }
        if has_more || count > limit {
            dialog.note("note: there may be more records; see --limit");
        }
        for link in unread {
            let (name, records) = (&link.name, link.audit_records);
            dialog.warn(&format!(
                "this list lacks region {name}, whose log has at least {records} records"
            ));
        }
        failure.map_or(Ok(()), Err)
    }

    /// Returns the records, and whether the limit has cut the list.
    async fn read_all(&self, client: &Client) -> Result<(Vec<v1::AuditEntry>, bool), Error> {
        let mut all: Vec<v1::AuditEntry> = Vec::new();
        let take = |entry: v1::AuditEntry| {
            if self.keyring.is_none()
                && all
                    .last()
                    .is_some_and(|last| last.sequence.checked_add(1) != Some(entry.sequence))
            {
                let what = "a list of audit records skips a record";
                return Err(ClientError::BadAnswer { what }.into());
            }
            all.push(entry);
            Ok(())
        };
        let more = self.read(client, take).await?;
        Ok((all, more.is_some()))
    }

    /// Reads page by page, so that a long list needs no more memory than a short one. Returns a note if the limit has cut the list.
    async fn read(
        &self,
        client: &Client,
        mut take: impl FnMut(v1::AuditEntry) -> Result<(), Error>,
    ) -> Result<Option<String>, Error> {
        let consistency = if self.is_local {
            v1::ReadConsistency::Local
        } else {
            v1::ReadConsistency::Linearizable
        }
        .into();
        let (limit, mut more) = (u64::from(self.limit), None);
        let mut next = if let Some(start) = self.start.or(self.keyring.as_ref().map(|_| 0)) {
            start
        } else {
            let size = client
                .audit_root(v1::AuditRootRequest { consistency })
                .await?
                .size;
            more = (size > limit)
                .then(|| format!("note: the newest {limit} of {size} records; see --limit"));
            size.saturating_sub(limit)
        };
        let mut left = self.limit;
        while left > 0 {
            let request = v1::ListAuditRequest {
                start: next,
                keyring: self.keyring.clone().unwrap_or_default(),
                page_size: left.min(RECORDS_PER_PAGE),
                consistency,
                ..Default::default()
            };
            let page = client.list_audit(request).await?;
            left = left.saturating_sub(u32::try_from(page.entries.len()).unwrap_or(u32::MAX));
            page.entries.into_iter().try_for_each(&mut take)?;
            if page.next <= next || page.next >= page.size {
                return Ok(more);
            }
            next = page.next;
        }
        let rest = || format!("note: there may be more records; go on with --start {next}");
        Ok(more.or(self.keyring.as_ref().map(|_| rest())))
    }
}
