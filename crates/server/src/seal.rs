//! Whether this node is sealed.

use conclave_core::{PrincipalName, SetId};
use conclave_env::HsmError;
use conclave_keystore::{Keystore, ShareSlot, Unsealed};
use conclave_proto::v1::SealState;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

enum State {
    Sealed { reason: String },
    Unsealed(Arc<Unsealed>),
}

/// How often a node was sealed since it started.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Closings(pub(crate) u64);

type Shares = BTreeMap<PrincipalName, Vec<u8>>;

pub struct Seal {
    state: RwLock<State>,
    pub(crate) attempt: ShareSlot,
    /// The shares that approve a handover. They never count for an unseal.
    pub(crate) approvals: ShareSlot,
    /// The shares for giving, taking or loading HSM KEKs.
    pub(crate) for_hsm_keks: ShareSlot,
    /// The encrypted shares of the ceremony that this node has held, for their custodians to fetch. No disk has them.
    pub(crate) dealt: Mutex<Option<(SetId, Shares)>>,
    /// Held during a ceremony or an unseal, commits included. Sealing does not wait for it.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// Held while the HSM is cleared, and while keys are put in place; never through a commit.
    pub(crate) closings: tokio::sync::Mutex<Closings>,
    /// Held while the order to seal this node is written to its disk, or removed.
    pub(crate) order: Arc<tokio::sync::Mutex<()>>,
    /// Why the last attempt to clear the HSM failed.
    uncleared: Mutex<Option<HsmError>>,
    /// Why the HSM did not answer when it was last asked.
    hsm_trouble: Mutex<Option<HsmError>>,
}

impl Seal {
    pub(crate) fn new(keystore: &Keystore) -> Self {
        let state = State::Sealed {
            reason: "the node was started".to_owned(),
        };
        Self {
            state: RwLock::new(state),
            attempt: ShareSlot::new(keystore),
            approvals: ShareSlot::new(keystore),
            for_hsm_keks: ShareSlot::new(keystore),
            dealt: Mutex::new(None),
            turn: tokio::sync::Mutex::new(()),
            closings: tokio::sync::Mutex::default(),
            order: Arc::default(),
            uncleared: Mutex::default(),
            hsm_trouble: Mutex::default(),
        }
    }

    /// Read this before an unseal begins. It waits until nobody is clearing the HSM.
    pub(crate) async fn closings(&self) -> Closings {
        *self.closings.lock().await
    }

    /// The keys of an unsealed node, or why the node is sealed. A caller who has the keys may finish its work after a seal.
    /// Its calls to the HSM then fail.
    pub fn keys(&self) -> Result<Arc<Unsealed>, String> {
        match &*self.state.read() {
            State::Unsealed(keys) => Ok(keys.clone()),
            State::Sealed { reason } => Err(reason.clone()),
        }
    }

    /// Why the node is sealed, and whether the HSM may still have the KEKs. `None` if the node is unsealed.
    pub fn reason(&self) -> Option<String> {
        let state = self.state.read();
        let State::Sealed { reason } = &*state else {
            return None;
        };
        Some(match (&*self.uncleared.lock(), &*self.hsm_trouble.lock()) {
            (Some(error), _) => format!("{reason}; the KEKs may still be in the HSM: {error}"),
            (None, Some(error)) => format!("{reason}; the HSM does not answer: {error}"),
            (None, None) => reason.clone(),
        })
    }

    /// Returns the trouble before.
    pub(crate) fn set_hsm_trouble(&self, trouble: Option<HsmError>) -> Option<HsmError> {
        mem::replace(&mut *self.hsm_trouble.lock(), trouble)
    }

    /// Whether the node is sealed and its HSM must still be cleared.
    pub(crate) fn is_uncleared(&self) -> bool {
        self.uncleared.lock().is_some()
    }

    pub(crate) fn set_cleared(&self, cleared: Result<(), HsmError>) {
        *self.uncleared.lock() = cleared.err();
    }

    /// `has_custody` says whether there was a ceremony.
    pub fn state(&self, has_custody: bool) -> SealState {
        match &*self.state.read() {
            State::Unsealed(_) => SealState::Unsealed,
            State::Sealed { .. } if has_custody => SealState::Sealed,
            State::Sealed { .. } => SealState::Uninitialized,
        }
    }

    pub(crate) fn open(&self, keys: Unsealed) {
        self.attempt.clear();
        *self.uncleared.lock() = None;
        *self.hsm_trouble.lock() = None;
        *self.state.write() = State::Unsealed(Arc::new(keys));
    }

    /// Changes the reason of a sealed node.
    pub(crate) fn give_reason(&self, why: String) {
        if let State::Sealed { reason } = &mut *self.state.write() {
            *reason = why;
        }
    }

    pub(crate) fn close(&self, reason: String) {
        self.approvals.clear();
        self.for_hsm_keks.clear();
        self.attempt.clear();
        let before = mem::replace(&mut *self.state.write(), State::Sealed { reason });
        if let State::Unsealed(keys) = before {
            keys.end();
        }
    }
}
