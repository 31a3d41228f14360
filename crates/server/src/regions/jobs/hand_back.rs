//! A node of a region that has keys from an earlier link compares them with its new home, hands back what home lacks, and only then lets
//! the region erase them (docs/adr/0065).

use super::home_connection::{Connection, Problem, signed_request};
use crate::commit::commit;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    COMPARE_REST_FACTOR, HAND_BACK_CONFLICT_PAUSE, HAND_BACK_PAUSE, LINK_COMMIT_PATIENCE,
};
use conclave_core::keys::KeyCopy;
use conclave_core::limits::DIFFERENCE_BYTES_MAX;
use conclave_core::regions::{
    Cursor, Decision, HandBack, Home, LinkEvent, MergeRequest, PairProof, PossessionProof, Reply,
    StatesCursor, Update,
};
use conclave_core::{
    Body, Command, Feature, Fingerprint, KeyId, KeyringName, Later, Revision, VersionNumber,
};
use conclave_keystore::{LinkKeys, exits};
use conclave_proto::peer::v1::HandBackReply;
use conclave_raft::Replica;
use futures::FutureExt as _;
use futures::future::select_ok;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// Whether some node of home has all keys of this region. This needs no link, and changes nothing.
pub(in crate::regions) async fn home_has_all_keys(
    context: &NodeContext,
    replica: &Replica,
    home: &Home,
) -> bool {
    let passes = home.web.iter().map(|address| {
        async move {
            let connection = Connection::open(context, home.cluster, address).await?;
            Pass::new(context, replica, home, connection)
                .only_compare()
                .await
        }
        .boxed()
    });
    let passes: Vec<_> = passes.collect();
    !passes.is_empty() && matches!(select_ok(passes).await, Ok((true, _)))
}

/// One pass through all keys.
pub(super) struct Pass<'a> {
    context: &'a NodeContext,
    replica: &'a Replica,
    home: &'a Home,
    connection: Connection,
    /// The keys of which home has something else under the same number or label.
    conflicts: BTreeSet<KeyId>,
    /// A merge knows versions only by their numbers, so it must not get the states of these.
    conflicting_versions: BTreeSet<(KeyId, VersionNumber)>,
    proofs: Vec<PossessionProof>,
}

impl<'a> Pass<'a> {
    /// The connection must be new. An older one may have been verified by other authorities than those of `home`.
    pub(super) fn new(
        context: &'a NodeContext,
        replica: &'a Replica,
        home: &'a Home,
        connection: Connection,
    ) -> Self {
        Self {
            context,
            replica,
            home,
            connection,
            conflicts: BTreeSet::new(),
            conflicting_versions: BTreeSet::new(),
            proofs: Vec::new(),
        }
    }

    pub(super) async fn run(mut self) -> Result<(), Problem> {
        if self.replica.with_state(|state| state.has(Feature::Merges)) {
            self.find_conflicting_versions().await?;
            self.check_nobody_must_vote().await?;
            self.send_states(false).await?;
        }
        for (keyring, items) in requests(self.replica, self.home) {
            self.settle(keyring, items).await?;
        }
        if let Some(id) = self.conflicts.first() {
            let name = self
                .replica
                .with_state(|state| state.keys().by_id(*id).map(|it| it.info.name.to_string()));
            let text = format!(
                "home has other material under the same numbers or labels, for {} key(s) such as {}. The region keeps its copy until \
                 its custodians take over or erase it (manual: A lost home)",
                self.conflicts.len(),
                name.unwrap_or_default()
            );
            return Err(Problem {
                pause: HAND_BACK_CONFLICT_PAUSE,
                ..text.into()
            });
        }
        // A conflict if the copy has changed meanwhile. The next turn finds out what has become of it.
        let nothing = Update::Shares {
            revision: Revision(0),
            keyrings: BTreeMap::new(),
            quota_percent: self.home.quota_percent,
        };
        let event = LinkEvent::Receive {
            count: self.home.count,
            updates: vec![nothing],
        };
        let (command, deadline) = (
            Command::new(self.context.config.node, Body::Link(event)),
            Instant::now() + LINK_COMMIT_PATIENCE,
        );
        commit(&self.context.replica, command, false, deadline).await?;
        Ok(self
            .context
            .catch_up(self.replica, deadline)
            .await
            .map(drop)?)
    }

    async fn only_compare(mut self) -> Result<bool, Problem> {
        let unsealed = self.context.unsealed()?;
        self.proofs = self
            .replica
            .with_state(|state| unsealed.prove_possession(state.keys()));
        drop(unsealed);
        for (keyring, items) in requests(self.replica, self.home) {
            if !self.compare(keyring, items).await?.0.is_empty() {
                return Ok(false);
            }
        }
        Ok(self.conflicts.is_empty())
    }

    /// Home answers for a whole item, so each version of a conflicting item is compared again by itself.
    async fn find_conflicting_versions(&mut self) -> Result<(), Problem> {
        for (keyring, items) in requests(self.replica, self.home) {
            let changed = items.into_iter().filter_map(|item| {
                let Update::Key(copy) = item else { return None };
                copy.with_changed_versions()
            });
            for copy in self.conflicting(keyring, changed.collect()).await? {
                for single in copy.by_version() {
                    let version = (single.info.id, single.versions[0].0);
                    if !self.conflicting(keyring, vec![single]).await?.is_empty() {
                        self.conflicting_versions.insert(version);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the copies under whose numbers home has other material.
    async fn conflicting(
        &mut self,
        keyring: &KeyringName,
        copies: Vec<KeyCopy>,
    ) -> Result<Vec<KeyCopy>, Problem> {
        if copies.is_empty() {
            return Ok(copies);
        }
        let items = copies.iter().map(|copy| Update::Key(copy.clone().into()));
        let reply = self.send_digests(keyring, items.collect()).await?;
        let found = (0..)
            .zip(copies)
            .filter(|(place, _)| reply.conflicting.contains(place));
        Ok(found.map(|(_, copy)| copy).collect())
    }

    /// Fails if material must go to home, and the custodians have not agreed. They then see the difference, before anything of it is merged.
    async fn check_nobody_must_vote(&mut self) -> Result<(), Problem> {
        let began = Instant::now();
        for (keyring, items) in requests(self.replica, self.home) {
            let (lacking, receiving_key) = self.compare(keyring, items).await?;
            match self.pair_for(keyring, &receiving_key) {
                Ok(_) => break,
                Err(_) if lacking.is_empty() => {}
                Err(problem) => {
                    let difference = self.send_states(true).await?;
                    *self.context.links.difference.lock() = difference;
                    let pause = problem.pause.max(began.elapsed() * COMPARE_REST_FACTOR);
                    return Err(Problem { pause, ..problem });
                }
            }
        }
        *self.context.links.difference.lock() = Default::default();
        Ok(())
    }

    /// Returns the first lines of the difference, and how many it has.
    async fn send_states(&mut self, is_preview: bool) -> Result<(Vec<String>, u64), Problem> {
        let (mut lines, mut count, mut bytes) = (Vec::new(), 0, 0);
        let mut add = |line: String| {
            (count, bytes) = (count + 1, bytes + line.len());
            if bytes <= DIFFERENCE_BYTES_MAX && !line.contains(char::is_control) {
                lines.push(line);
            }
        };
        (self.replica).with_state(|it| it.conflicts(&self.conflicting_versions).for_each(&mut add));
        let mut next = Some(StatesCursor::START);
        while let Some(cursor) = next {
            let Some((mut page, after)) = self.replica.with_state(|it| it.states_page(&cursor))
            else {
                break;
            };
            page.leave_out(&self.conflicting_versions);
            let (link, keys) = self.link()?;
            let later = Later::default();
            let request = MergeRequest {
                link,
                page,
                is_preview,
                later,
            }
            .encode();
            let message = MergeRequest::signed_form(&request);
            let request = signed_request(&keys, self.home, request, &message)?;
            (self.connection.merge(request).await?.into_iter()).for_each(&mut add);
            next = after;
        }
        Ok((lines, count))
    }

    /// The pair whose custodians let material go to this key, or `None` if those of a hand-back do.
    fn pair_for(
        &self,
        keyring: &KeyringName,
        receiving_key: &[u8],
    ) -> Result<Option<&'a PairProof>, Problem> {
        let decided = &self.home.later.decisions;
        let pair = self.home.later.partner.as_ref().map(|it| &it.proof);
        let pair =
            pair.filter(|it| it.names_its_offer() && it.offer.receiving_key == receiving_key);
        let is_named = decided.receiver == HandBack::fingerprint_of(receiving_key);
        if pair.is_some() || (decided.may_hand_back && is_named) {
            return Ok(pair);
        }
        let wrong = if decided.may_hand_back {
            "the cluster that answers has another fingerprint than the custodians have named, and "
        } else {
            ""
        };
        let text = format!(
            "{wrong}home lacks keys or compromises that this region keeps, such as some of keyring {keyring}. To give them to home, \
             the region's custodians run `conclave region hand-back` with the fingerprint that `conclave region status` shows at home"
        );
        Err(Problem {
            pause: HAND_BACK_PAUSE,
            ..text.into()
        })
    }

    /// Returns when home has each of these items, or something else in its place.
    async fn settle(&mut self, keyring: &KeyringName, items: Vec<Update>) -> Result<(), Problem> {
        let (lacking, receiving_key) = self.compare(keyring, items).await?;
        if lacking.is_empty() {
            return Ok(());
        }
        let (decided, pair) = (
            &self.home.later.decisions,
            self.pair_for(keyring, &receiving_key)?,
        );
        let mut wrapped = Reply {
            updates: lacking.clone(),
            ..Reply::default()
        };
        let custody = self.replica.with_state(|state| state.custody().cloned());
        let named = Decision::HandBack(decided.receiver).text(self.home.cluster, self.home.since);
        let (decision, signatures) = pair.map_or((&named, &decided.signatures), |it| {
            (&it.decision, &it.signatures)
        });
        let (custody, unsealed) = (
            custody.ok_or(ServiceError::NoCustody)?,
            self.context.unsealed()?,
        );
        unsealed
            .check_decided(&custody, decision, signatures)
            .await?;
        exits::hand_back(&unsealed, &mut wrapped, &receiving_key)?;
        drop(unsealed);
        self.send(keyring, wrapped.updates, wrapped.encapsulated)
            .await?;
        if !self.compare(keyring, lacking).await?.0.is_empty() {
            return Err(format!("home has not taken all keys of keyring {keyring}").into());
        }
        Ok(())
    }

    /// Returns the items that home lacks, and the key to wrap them for.
    async fn compare(
        &mut self,
        keyring: &KeyringName,
        items: Vec<Update>,
    ) -> Result<(Vec<Update>, Vec<u8>), Problem> {
        let reply = self.send_digests(keyring, items.clone()).await?;
        let mut lacking = Vec::new();
        for (place, item) in (0..).zip(items) {
            if reply.conflicting.contains(&place) {
                self.conflicts.extend(item.key());
                // Home would take the compromise of our version for that of its own.
                continue;
            }
            // Under other material, a data key would not open.
            let is_useless = matches!(&item, Update::DataKey(..))
                && item.key().is_some_and(|it| self.conflicts.contains(&it));
            if reply.lacking.contains(&place) && !is_useless {
                lacking.push(item);
            }
        }
        Ok((lacking, reply.receiving_key.into()))
    }

    async fn send_digests(
        &mut self,
        keyring: &KeyringName,
        mut items: Vec<Update>,
    ) -> Result<HandBackReply, Problem> {
        self.context.unsealed()?.put_digests(&mut items)?;
        self.send(keyring, items, Vec::new()).await
    }

    async fn send(
        &mut self,
        keyring: &KeyringName,
        items: Vec<Update>,
        encapsulated: Vec<u8>,
    ) -> Result<HandBackReply, Problem> {
        let (link, keys) = self.link()?;
        let (keyring, later) = (keyring.clone(), Later::default());
        let request = HandBack {
            link,
            keyring,
            items,
            encapsulated,
            proofs: self.proofs.clone(),
            later,
        }
        .encode();
        let message = HandBack::signed_form(&request);
        let request = signed_request(&keys, self.home, request, &message)?;
        self.connection.hand_back(request).await
    }

    fn link(&self) -> Result<(Fingerprint, Arc<LinkKeys>), ServiceError> {
        let unsealed = self.context.unsealed()?;
        let (offer, keys) =
            (self.replica).with_state(|state| self.context.offer(state, &unsealed))?;
        Ok((offer.fingerprint(), keys))
    }
}

/// The items of all keyrings, with one list for each request. It reads the state page by page.
fn requests<'a>(
    replica: &'a Replica,
    home: &'a Home,
) -> impl Iterator<Item = (&'a KeyringName, Vec<Update>)> + Send {
    home.keyrings.keys().flat_map(move |keyring| {
        let mut cursor = Some(Cursor::Start);
        let pages = std::iter::from_fn(move || {
            let after = cursor.take()?;
            let (page, next) = replica.with_state(|state| state.kept_items(keyring, after));
            cursor = next;
            Some(page)
        });
        pages.flatten().map(move |items| (keyring, items))
    })
}
