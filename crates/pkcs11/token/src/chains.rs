//! [`Chains`]: stores and removes the certificates of keys, and those of their authorities.
//!
//! Java renews a certificate in several calls: it removes the old chain, and then stores the new one. If a part of the new chain is
//! refused, the old chain comes back.

use crate::certificate::{self, Labels};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::limits::RENEWAL_MAX;
use crate::version::{Version, id_text};
use conclave_client::v1;
use cryptoki_sys as ck;
use std::collections::BTreeMap;
use std::time::Instant;

/// New values of labels. `None` removes a label.
type Change = BTreeMap<String, Option<String>>;

#[derive(Default)]
pub(crate) struct Chains {
    /// The key whose certificate came last. The next authorities probably belong to it.
    last: Option<String>,
    renewal: Option<Renewal>,
}

/// Begins when a key's certificate is removed.
struct Renewal {
    key: String,
    since: Instant,
    has_certificate: bool,
    /// For each key's id, what reverses all changes since then.
    undo: BTreeMap<String, Change>,
}

impl Chains {
    /// Replaces the version's certificate, and drops the authorities that no certificate of this key needs any more.
    pub(crate) fn store(&mut self, version: &Version, der: &[u8], cluster: &Cluster) -> Result<()> {
        let key = cluster.key(&version.key_id())?;
        let (label, value) = (certificate::label(version.number), certificate::encode(der));
        let mut after: Labels = key.labels.clone();
        after.insert(label.clone(), value.clone());
        let unused = certificate::unused_authorities(&after).into_iter();
        let change = unused.map(|it| (it, None)).chain([(label, Some(value))]);
        self.relabel(&key, change.collect(), cluster)?;
        if let Some(renewal) = self.renewal.as_mut().filter(|it| it.key == key.name) {
            renewal.has_certificate = true;
        }
        self.last = Some(key.name);
        Ok(())
    }

    /// The keys that should keep this authority's certificate, because a certificate of theirs names it as the issuer.
    pub(crate) fn issued_by(&self, der: &[u8], mut keys: Vec<v1::Key>) -> Vec<v1::Key> {
        keys.retain(|key| certificate::has_issuer(&key.labels, der));
        match keys
            .iter()
            .position(|key| Some(&key.name) == self.last.as_ref())
        {
            Some(place) => vec![keys.swap_remove(place)],
            None => keys,
        }
    }

    pub(crate) fn store_authority(
        &mut self,
        key: &v1::Key,
        der: &[u8],
        cluster: &Cluster,
    ) -> Result<()> {
        let change = (
            certificate::authority_label(der),
            Some(certificate::encode(der)),
        );
        self.relabel(key, [change].into(), cluster)
    }

    pub(crate) fn remove(&mut self, version: &Version, cluster: &Cluster) -> Result<()> {
        self.renewal = Some(Renewal {
            key: version.key.clone(),
            since: Instant::now(),
            has_certificate: false,
            undo: BTreeMap::new(),
        });
        let change = [(certificate::label(version.number), None)];
        self.relabel(&cluster.key(&version.key_id())?, change.into(), cluster)
    }

    pub(crate) fn remove_authority(
        &mut self,
        keys: &[v1::Key],
        der: &[u8],
        cluster: &Cluster,
    ) -> Result<()> {
        let label = certificate::authority_label(der);
        for key in keys.iter().filter(|it| it.labels.contains_key(&label)) {
            self.relabel(key, [(label.clone(), None)].into(), cluster)?;
        }
        Ok(())
    }

    pub(crate) fn end_renewal(&mut self) {
        self.renewal = None;
    }

    /// Reverses the renewal that this error has broken, and says so. `key` is where the refused certificate belongs, if that is known.
    pub(crate) fn recover(&mut self, error: Error, key: Option<&str>, cluster: &Cluster) -> Error {
        let is_broken = |it: &mut Renewal| {
            let is_meant = key.map_or(!it.has_certificate, |key| key == it.key);
            is_meant && !it.undo.is_empty() && it.since.elapsed() < RENEWAL_MAX
        };
        let Some(Renewal { key, undo, .. }) = self.renewal.take_if(is_broken) else {
            return error;
        };
        let restored: Vec<_> = undo
            .into_iter()
            .map(|(key, change)| apply(key, change, cluster))
            .collect();
        let problem = match restored.into_iter().find_map(Result::err) {
            None => format!("{error}. {key} has its former certificates again"),
            Some(second) => format!(
                "{error}. {key} may now lack its certificate, so store it again with pkcs11-tool: {second}"
            ),
        };
        let code = match error.code() {
            // The only data are the labels, which are too large.
            ck::CKR_DATA_INVALID => ck::CKR_DEVICE_MEMORY,
            code => code,
        };
        Error::explained(code, problem)
    }

    fn relabel(&mut self, key: &v1::Key, change: Change, cluster: &Cluster) -> Result<()> {
        let old: Vec<_> = change
            .keys()
            .map(|it| (it.clone(), key.labels.get(it).cloned()))
            .collect();
        apply(id_text(&key.key_id), change, cluster)?;
        if let Some(renewal) = &mut self.renewal {
            // Of other keys, a renewal only removes authorities.
            let is_part = |(label, value): &(String, Option<String>)| {
                key.name == renewal.key
                    || (!renewal.has_certificate
                        && value.is_some()
                        && certificate::is_authority_label(label))
            };
            let old: Vec<_> = old.into_iter().filter(is_part).collect();
            for (label, value) in old {
                let undo = renewal.undo.entry(id_text(&key.key_id)).or_default();
                undo.entry(label).or_insert(value);
            }
        }
        Ok(())
    }
}

fn apply(key: String, change: Change, cluster: &Cluster) -> Result<()> {
    let mut request = v1::UpdateKeyLabelsRequest {
        name: key,
        ..Default::default()
    };
    for (label, value) in change {
        match value {
            Some(value) => request.set.extend([(label, value)]),
            None => request.remove.push(label),
        }
    }
    cluster.relabel(request)
}
