//! [`Module`]: everything between `C_Initialize` and `C_Finalize`.

use crate::cluster::Cluster;
use crate::error::{Error, Result, ensure};
use crate::fork::Mutex;
use crate::limits::SESSIONS_MAX;
use crate::mechanism::OFFERS_RAW_RSA;
use crate::objects::Objects;
use crate::session::Session;
use crate::settings;
use crate::slots::{Slots, slot_info, token_info};
use arc_swap::ArcSwapOption;
use cryptoki_sys::{self as ck, CK_FLAGS, CK_SESSION_HANDLE, CK_SLOT_ID, CK_ULONG};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Not a lock, because another thread could hold a lock at the moment of a fork.
static CURRENT: ArcSwapOption<Module> = ArcSwapOption::const_empty();

pub struct Module {
    /// After a fork, the child has a copy of the module, but not its thread.
    process: u32,
    slots: Slots,
    objects: Arc<Objects>,
    sessions: Mutex<Sessions>,
}

#[derive(Default)]
struct Sessions {
    open: BTreeMap<CK_SESSION_HANDLE, Arc<Session>>,
    logged_in: BTreeSet<CK_SLOT_ID>,
}

impl Module {
    /// `on_thread_start` runs first on each thread that the module starts.
    pub fn initialize(on_thread_start: fn()) -> Result<()> {
        let before = CURRENT.load_full();
        let is_ours = before.as_ref().is_some_and(|it| it.is_of_this_process());
        ensure(!is_ours, ck::CKR_CRYPTOKI_ALREADY_INITIALIZED)?;
        let protection = settings::protection()?;
        OFFERS_RAW_RSA.store(settings::offers_raw_rsa()?, Ordering::Relaxed);
        let module = Self {
            process: std::process::id(),
            slots: Slots::from_environment()?,
            objects: Arc::new(Objects::new(Cluster::connect(on_thread_start)?, protection)),
            sessions: Mutex::default(),
        };
        let replaced = CURRENT.compare_and_swap(&before, Some(Arc::new(module)));
        let has_won = replaced.as_ref().map(Arc::as_ptr) == before.as_ref().map(Arc::as_ptr);
        // A drop of the parent's module would wait for a thread that is not here, and would disturb the parent's connections.
        std::mem::forget(before);
        ensure(has_won, ck::CKR_CRYPTOKI_ALREADY_INITIALIZED)
    }

    /// Calls that are under way finish, and the last one ends the module's thread.
    pub fn finalize() -> Result<()> {
        let module = Self::current()?;
        CURRENT.store(None);
        module.objects.discard(|_, _| true)
    }

    pub fn current() -> Result<Arc<Self>> {
        let current = CURRENT.load_full().filter(|it| it.is_of_this_process());
        current.ok_or(Error::Code(ck::CKR_CRYPTOKI_NOT_INITIALIZED))
    }

    fn is_of_this_process(&self) -> bool {
        self.process == std::process::id()
    }

    /// With `is_fresh`, looks for new keyrings first.
    pub fn slots(&self, is_fresh: bool) -> Result<Vec<CK_SLOT_ID>> {
        self.slots.ids(self.objects.cluster(), is_fresh)
    }

    pub fn keyring(&self, slot: CK_SLOT_ID) -> Result<String> {
        self.slots.keyring(self.objects.cluster(), slot)
    }

    pub fn slot_info(&self, slot: CK_SLOT_ID) -> Result<ck::CK_SLOT_INFO> {
        Ok(slot_info(&self.keyring(slot)?))
    }

    pub fn token_info(&self, slot: CK_SLOT_ID) -> Result<ck::CK_TOKEN_INFO> {
        Ok(token_info(&self.keyring(slot)?))
    }

    pub fn open_session(&self, slot: CK_SLOT_ID, flags: CK_FLAGS) -> Result<CK_SESSION_HANDLE> {
        let is_serial = flags & ck::CKF_SERIAL_SESSION != 0;
        ensure(is_serial, ck::CKR_SESSION_PARALLEL_NOT_SUPPORTED)?;
        let may_write = flags & ck::CKF_RW_SESSION != 0;
        let session = Session::new(self.objects.clone(), slot, self.keyring(slot)?, may_write);
        let mut sessions = self.sessions.lock();
        ensure(sessions.open.len() < SESSIONS_MAX, ck::CKR_SESSION_COUNT)?;
        let handle = session.handle;
        sessions.open.insert(handle, Arc::new(session));
        Ok(handle)
    }

    pub fn session(&self, handle: CK_SESSION_HANDLE) -> Result<Arc<Session>> {
        let session = self.sessions.lock().open.get(&handle).cloned();
        session.ok_or(Error::Code(ck::CKR_SESSION_HANDLE_INVALID))
    }

    pub fn close_session(&self, handle: CK_SESSION_HANDLE) -> Result<()> {
        let mut sessions = self.sessions.lock();
        let closed = sessions.open.remove(&handle);
        let closed = closed.ok_or(Error::Code(ck::CKR_SESSION_HANDLE_INVALID))?;
        if sessions.open.values().all(|it| it.slot != closed.slot) {
            sessions.logged_in.remove(&closed.slot);
        }
        drop(sessions);
        closed.end()
    }

    pub fn close_all_sessions(&self, slot: CK_SLOT_ID) -> Result<()> {
        let prefix = self.keyring(slot)? + "/";
        let mut sessions = self.sessions.lock();
        sessions.open.retain(|_, it| it.slot != slot);
        sessions.logged_in.remove(&slot);
        drop(sessions);
        self.objects.discard(|key, _| key.starts_with(&prefix))
    }

    pub fn session_info(&self, handle: CK_SESSION_HANDLE) -> Result<ck::CK_SESSION_INFO> {
        let session = self.session(handle)?;
        let is_logged_in = self.sessions.lock().logged_in.contains(&session.slot);
        let (state, writes) = match (session.may_write, is_logged_in) {
            (false, false) => (ck::CKS_RO_PUBLIC_SESSION, 0),
            (false, true) => (ck::CKS_RO_USER_FUNCTIONS, 0),
            (true, false) => (ck::CKS_RW_PUBLIC_SESSION, ck::CKF_RW_SESSION),
            (true, true) => (ck::CKS_RW_USER_FUNCTIONS, ck::CKF_RW_SESSION),
        };
        Ok(ck::CK_SESSION_INFO {
            slotID: session.slot,
            state,
            flags: ck::CKF_SERIAL_SESSION | writes,
            ulDeviceError: 0,
        })
    }

    /// A login allows nothing: the cluster knows the caller by its certificate. But many programs insist on a login.
    pub fn login(&self, handle: CK_SESSION_HANDLE, user: CK_ULONG) -> Result<()> {
        let slot = self.session(handle)?.slot;
        ensure(user == ck::CKU_USER, ck::CKR_USER_TYPE_INVALID)?;
        let is_new = self.sessions.lock().logged_in.insert(slot);
        ensure(is_new, ck::CKR_USER_ALREADY_LOGGED_IN)
    }

    pub fn logout(&self, handle: CK_SESSION_HANDLE) -> Result<()> {
        let slot = self.session(handle)?.slot;
        let was_logged_in = self.sessions.lock().logged_in.remove(&slot);
        ensure(was_logged_in, ck::CKR_USER_NOT_LOGGED_IN)
    }
}
