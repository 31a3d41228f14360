//! What a node remembers of other sites beside the replicated state. Only [`crate::regions`] acts on it.

use conclave_core::regions::{Lease, Timer};
use conclave_core::{ClusterId, Fingerprint, KeyringName, Revision, TimeMs, UptimeMs};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use tonic::transport::Channel;

#[derive(Default)]
pub(crate) struct Links {
    /// In a region, and at the home of a pair. Each lease is for [one copy](conclave_core::regions::Home::copy_of).
    pub(crate) leases: RwLock<BTreeMap<KeyringName, (Revision, Lease)>>,
    /// In a region: why the last request has failed.
    pub(crate) problem: Mutex<Option<String>>,
    /// In a region: how often home has granted a request, and when it last did.
    pub(crate) answers: Mutex<(u64, Option<TimeMs>)>,
    /// In a region: whether home has last said that it did not give the region's keyrings.
    pub(crate) keeps_keys: AtomicBool,
    /// Why the last announcement to the other site has failed.
    pub(crate) announcing: Mutex<Option<String>>,
    /// The link under which the other site has last called this node, and when.
    pub(crate) announced: Mutex<Option<(Fingerprint, TimeMs)>>,
    /// Whether the other site has said in its last answer that it knows this one as home.
    pub(crate) is_confirmed: AtomicBool,
    /// In a region that waits for its custodians: the first lines of what home would merge, and how many there are.
    pub(crate) difference: Mutex<(Vec<String>, u64)>,
    /// In a region: the connection on which home has last taken a change.
    pub(crate) home_line: Mutex<Option<HomeLine>>,
    /// At home, by [`conclave_core::regions::Share::key`].
    pub(crate) watches: Mutex<BTreeMap<(Revision, u16), Watch>>,
}

/// What a node of home has seen of one share.
#[derive(Default)]
pub(crate) struct Watch {
    pub(crate) timer: Timer,
    /// A change that the region lacks, and since when.
    pub(crate) behind: Option<(Revision, UptimeMs)>,
}

/// The connection on which a node of a region passes changes on to home.
#[derive(Clone)]
pub(crate) struct HomeLine {
    pub(crate) home: ClusterId,
    /// The entry that last gave the link a new authority. No connection outlasts it.
    pub(crate) trusted: Revision,
    pub(crate) address: String,
    pub(crate) channel: Channel,
    /// From the last reply. Empty before the first.
    pub(crate) ticket: Vec<u8>,
}
