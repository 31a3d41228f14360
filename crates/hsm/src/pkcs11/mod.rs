//! A hardware module through PKCS#11 (v2.40, cryptoki).
//!
//! Calls into a module block, so each session has its own OS thread and a bounded queue. One session, the owner, makes all keys,
//! because keys end with their session. Nobody ever logs out, because that would destroy the keys of all sessions. Signatures for
//! TLS handshakes have their own session, so that strangers who connect again and again do not delay the use of keys.

mod certificate;
mod config;
mod device;
mod dialect;
mod error;
mod escape;
mod files;
mod import;
mod kek;
mod labels;
mod link;
mod module;
mod objects;
mod offers;
mod pin;
mod point;
mod pool;
mod private;
mod probe;
mod queue;
mod raw;
mod report;
mod seal;
mod spki;
mod table;
mod transport;
mod trial_pair;

use crate::limits::{
    CALLS_TOGETHER_MAX, CERTIFICATE_SIGNATURES_MAX, HMAC_MESSAGE_BYTES_MAX, IMPORTED_BYTES_MAX,
    RANDOM_BYTES_MAX, WRAPPED_BYTES_MAX,
};
use async_trait::async_trait;
use conclave_env::hsm::{Hash, HsmUsage, Imported, RsaSize, SignatureScheme, WrappedPair};
use conclave_env::limits::{KEK_BYTES, KEY_BYTES};
use conclave_env::os::lower_priority;
use conclave_env::{Hsm, HsmError, HsmKey, HsmKeyKind};
pub use config::{Import, Owner, Pkcs11Config, Residency};
use device::Device;
use dialect::Session;
use error::Fault;
pub use escape::Escape;
use link::Link;
use offers::Offers;
pub use pin::Pin;
use pool::Pool;
use queue::Threads;
pub use report::{Model, Report};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use zeroize::Zeroizing;

/// A token. Dropping this waits for the calls in progress, and closes the sessions.
pub struct Pkcs11Hsm {
    device: Arc<Device>,
    owner: Threads,
    quick: Pool,
    long: Pool,
    handshakes: Pool,
    signer: Arc<certificate::Signer>,
}

impl Pkcs11Hsm {
    /// Loads the module, finds the token, logs in, and tests what the device can do. Blocks until this is done. A refused PIN is
    /// never tried again, not even by [`Hsm::ping`].
    pub fn open(config: Pkcs11Config) -> Result<Self, HsmError> {
        let hsm = Self::load(config)?;
        hsm.device.connect()?;
        Ok(hsm)
    }

    /// Only loads the module, so the device may be away. [`Hsm::ping`] does the rest of [`Self::open`]. Until then it offers nothing.
    pub fn load(config: Pkcs11Config) -> Result<Self, HsmError> {
        let (threads, queue_max) = (config.threads.max(1), config.queue_max.max(1));
        // The owner has the first seat.
        let (quick, long, handshakes) = (1, 1 + threads, 1 + 2 * threads);
        let link = Arc::new(Link::new(config, handshakes + 1)?);
        let failed = |error: std::io::Error| HsmError::Failed {
            operation: "start a thread",
            detail: error.to_string(),
        };
        let owner =
            Threads::start("hsm-owner", 1, queue_max, CALLS_TOGETHER_MAX, || {}).map_err(failed)?;
        let pool = |name, threads, queue_max, together, begin: fn(), seat| {
            let threads = Threads::start(name, threads, queue_max, together, begin);
            let threads = threads.map_err(failed)?;
            let link = Arc::clone(&link);
            Ok(Pool {
                link,
                threads,
                seat,
            })
        };
        Ok(Self {
            quick: pool("hsm", threads, queue_max, CALLS_TOGETHER_MAX, || {}, quick)?,
            // Some modules compute on the threads that call them, so these threads stand back. One call can take seconds, so each
            // answer is handed over at once.
            long: pool("hsm-long", threads, queue_max, 1, lower_priority, long)?,
            handshakes: pool(
                "hsm-tls",
                1,
                CERTIFICATE_SIGNATURES_MAX,
                1,
                || {},
                handshakes,
            )?,
            device: Arc::new(Device {
                link,
                tested: OnceLock::new(),
            }),
            owner,
            signer: Arc::default(),
        })
    }

    pub async fn report(&self) -> Result<Report, HsmError> {
        self.on_owner(|device| Report::of(&device.link, device.connect()?))
            .await
    }

    /// Tests whether the device can hold the key of a node's certificate. Returns the time that it needs for a handshake's signature.
    /// Leaves nothing on the token.
    pub async fn rehearse_certificate_key(&self) -> Result<Duration, HsmError> {
        let label = self.device.link.config.owner.label("tls");
        self.for_certificate(private::SIGN, move |session| {
            certificate::rehearse(session, &label)
        })
        .await
    }

    fn offered(&self) -> Result<&Offers, HsmError> {
        let offers = self.device.tested.get().map(|it| &it.offers);
        offers.ok_or_else(|| HsmError::Lost {
            detail: "it has not answered yet".to_owned(),
        })
    }

    /// Runs a call on the thread and session that makes keys.
    async fn on_owner<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Device) -> Result<T, HsmError> + Send + 'static,
    ) -> Result<T, HsmError> {
        let device = Arc::clone(&self.device);
        self.owner.run(move |_| call(&device)).await
    }

    /// Runs a call for the node's certificate, unless the caller goes away first. Its key belongs to no session.
    async fn for_certificate<T: Send + 'static>(
        &self,
        operation: &'static str,
        call: impl Fn(&Session) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, HsmError> {
        let (link, seat) = (Arc::clone(&self.device.link), self.handshakes.seat);
        let run = move |_| link.call_keyless(seat, operation, call);
        self.handshakes.threads.run_for_answer(run).await
    }
}

fn check_wrapped(wrapped: &[u8], max: usize, operation: &'static str) -> Result<Vec<u8>, HsmError> {
    // RFC 5649: whole blocks of eight bytes, at least two. Other lengths are refused here.
    let fits = (16..=max).contains(&wrapped.len()) && wrapped.len().is_multiple_of(8);
    if fits {
        Ok(wrapped.to_vec())
    } else {
        Err(HsmError::Refused { operation })
    }
}

fn check_bound(length: usize, max: usize, operation: &'static str) -> Result<(), HsmError> {
    if length <= max {
        return Ok(());
    }
    Err(HsmError::Failed {
        operation,
        detail: format!("{length} bytes, at most {max} are taken"),
    })
}

#[async_trait]
impl Hsm for Pkcs11Hsm {
    fn description(&self) -> String {
        let Pkcs11Config { token, module, .. } = &self.device.link.config;
        let limit = match self.offered() {
            Ok(offers) if !offers.keeps_keys() => ", which can hold no keys of protection HSM",
            Ok(_) | Err(_) => "",
        };
        format!("PKCS#11 token {token} of {}{limit}", module.display())
    }

    fn usage(&self) -> HsmUsage {
        let pools = [&self.quick, &self.long, &self.handshakes].into_iter();
        let owner = self.owner.add_usage(HsmUsage::default());
        pools.fold(owner, |sum, it| it.threads.add_usage(sum))
    }

    fn keeps_keys(&self) -> bool {
        self.offered().is_ok_and(Offers::keeps_keys)
    }

    fn offers(&self, kind: HsmKeyKind) -> bool {
        self.offered().is_ok_and(|it| it.lacking(kind).is_none())
    }

    async fn random(&self, out: &mut [u8]) -> Result<(), HsmError> {
        let (length, operation) = (out.len(), "draw random bytes");
        check_bound(length, RANDOM_BYTES_MAX, operation)?;
        let bytes = self
            .quick
            .call(operation, [], move |session, []| {
                objects::random(session, length)
            })
            .await?;
        out.copy_from_slice(&bytes);
        Ok(())
    }

    async fn import_secrets_kek(
        &self,
        label: &str,
        kek: &[u8; KEY_BYTES],
    ) -> Result<HsmKey, HsmError> {
        let (label, kek) = (label.to_owned(), Zeroizing::new(*kek));
        self.on_owner(move |device| device.import_secrets_kek(&label, &kek))
            .await
    }

    async fn import_kek(&self, label: &str, kek: &[u8; KEK_BYTES]) -> Result<HsmKey, HsmError> {
        let (label, kek) = (label.to_owned(), Zeroizing::new(*kek));
        self.on_owner(move |device| device.import_kek(&label, &kek))
            .await
    }

    async fn find_secrets_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError> {
        let label = label.to_owned();
        self.on_owner(move |device| device.find_secrets_kek(&label))
            .await
    }

    async fn find_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError> {
        let label = label.to_owned();
        self.on_owner(move |device| device.find_kek(&label)).await
    }

    async fn generate_wrapped(&self, under: HsmKey, kind: HsmKeyKind) -> Result<Vec<u8>, HsmError> {
        self.offered()?.check(&[kind])?;
        let operation = objects::GENERATE;
        self.quick
            .call(operation, [under], move |session, [under]| {
                objects::generate_wrapped(session, under.kek(kind, operation)?, kind)
            })
            .await
    }

    async fn generate_pair_wrapped(
        &self,
        under: HsmKey,
        kind: HsmKeyKind,
    ) -> Result<WrappedPair, HsmError> {
        self.offered()?.check(&[kind])?;
        self.long
            .call(private::GENERATE, [under], move |session, [under]| {
                private::generate_wrapped(session, under.kek(kind, private::GENERATE)?, kind)
            })
            .await
    }

    async fn unwrap(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<HsmKey, HsmError> {
        self.offered()?.check(&[kind])?;
        let max = private::wrapped_bytes_max(kind).unwrap_or(WRAPPED_BYTES_MAX);
        let wrapped = check_wrapped(wrapped, max, "unwrap a key");
        self.on_owner(move |device| device.unwrap(under, &wrapped, kind))
            .await
    }

    fn imports(&self, kind: HsmKeyKind) -> bool {
        self.offered().is_ok_and(|it| it.imports(kind))
    }

    async fn import_wrapped(
        &self,
        transport: HsmKey,
        under: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<Imported, HsmError> {
        let operation = import::IMPORT;
        self.offered()?.check_import(kind)?;
        if wrapped.len() > IMPORTED_BYTES_MAX {
            return Err(HsmError::Refused { operation });
        }
        let wrapped = wrapped.to_vec();
        let keys = [transport, under];
        self.long
            .call(operation, keys, move |session, [transport, under]| {
                let keys = (transport.key(operation)?, under.kek(kind, operation)?);
                import::import(session, keys, &wrapped, kind)
            })
            .await
    }

    async fn unwrap_secret(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        out: &mut [u8; KEY_BYTES],
    ) -> Result<(), HsmError> {
        let operation = "unwrap a secret";
        let wrapped = check_wrapped(wrapped, WRAPPED_BYTES_MAX, operation);
        let secret = self
            .quick
            .call(operation, [under], move |session, [under]| {
                under
                    .secrets_kek(operation)?
                    .unwrap(session, &wrapped.clone()?)
            })
            .await?;
        out.copy_from_slice(&secret);
        Ok(())
    }

    async fn rewrap_secret(
        &self,
        from: HsmKey,
        wrapped: &[u8],
        under: HsmKey,
    ) -> Result<Vec<u8>, HsmError> {
        let operation = "wrap a secret again";
        let wrapped = check_wrapped(wrapped, WRAPPED_BYTES_MAX, operation);
        self.quick
            .call(operation, [from, under], move |session, [from, under]| {
                let (from, under) = (from.secrets_kek(operation)?, under.halves(operation)?);
                from.rewrap(session, &wrapped.clone()?, under)
            })
            .await
    }

    async fn hmac(
        &self,
        key: HsmKey,
        hash: Hash,
        message: &[u8],
        out: &mut [u8],
    ) -> Result<(), HsmError> {
        self.hmac_each(key, hash, &[message], out).await
    }

    /// Each session gets one share of the messages. So all sessions work, and each thread is woken once.
    async fn hmac_each(
        &self,
        key: HsmKey,
        hash: Hash,
        messages: &[&[u8]],
        out: &mut [u8],
    ) -> Result<(), HsmError> {
        self.offered()?.check(&[HsmKeyKind::of_mac(hash)])?;
        self.quick.hmac_each(key, hash, messages, out).await
    }

    async fn sign(
        &self,
        key: HsmKey,
        scheme: SignatureScheme,
        input: &[u8],
    ) -> Result<Vec<u8>, HsmError> {
        self.offered()?.check(scheme.kinds())?;
        // The same limit as for HMAC.
        check_bound(input.len(), HMAC_MESSAGE_BYTES_MAX, private::SIGN)?;
        let input = input.to_vec();
        self.long
            .call(private::SIGN, [key], move |session, [key]| {
                private::sign(session, key.key(private::SIGN)?, scheme, &input)
            })
            .await
    }

    fn takes_labels(&self) -> bool {
        self.offered().is_ok_and(Offers::takes_labels)
    }

    async fn decrypt_oaep(
        &self,
        key: HsmKey,
        label: &[u8],
        ciphertext: &[u8],
        out: &mut [u8],
    ) -> Result<usize, HsmError> {
        let operation = private::DECRYPT;
        self.offered()?.check(&HsmKeyKind::RSA_DECRYPT)?;
        self.offered()?.check_label(label)?;
        if ciphertext.len() > RsaSize::Bits4096.bytes() {
            return Err(HsmError::Refused { operation });
        }
        let (label, ciphertext) = (label.to_vec(), ciphertext.to_vec());
        let plaintext = self
            .long
            .call(operation, [key], move |session, [key]| {
                private::decrypt(session, key.key(operation)?, &label, &ciphertext)
            })
            .await?;
        let beginning = out.get_mut(..plaintext.len());
        beginning
            .ok_or(HsmError::Refused { operation })?
            .copy_from_slice(&plaintext);
        Ok(plaintext.len())
    }

    async fn derive_ecdh(&self, key: HsmKey, peer: &[u8], out: &mut [u8]) -> Result<(), HsmError> {
        self.offered()?.check(&HsmKeyKind::ECDH)?;
        let peer = peer.to_vec();
        let shared = self
            .long
            .call(private::DERIVE, [key], move |session, [key]| {
                private::derive(session, key.key(private::DERIVE)?, &peer)
            })
            .await?;
        conclave_env::hsm::check_length(private::DERIVE, out.len(), shared.len())?;
        out.copy_from_slice(&shared);
        Ok(())
    }

    async fn destroy(&self, key: HsmKey) -> Result<(), HsmError> {
        self.on_owner(move |device| device.destroy(key)).await
    }

    async fn find_certificate_key(&self, label: &str) -> Result<Option<Vec<u8>>, HsmError> {
        let label = label.to_owned();
        self.for_certificate("find a key", move |session| {
            certificate::find(session, &label)
        })
        .await
    }

    async fn make_certificate_key(&self, label: &str) -> Result<Vec<u8>, HsmError> {
        let label = label.to_owned();
        self.for_certificate(private::GENERATE, move |session| {
            certificate::make(session, &label)
        })
        .await
    }

    async fn sign_by_certificate_key(
        &self,
        label: &str,
        digest: &[u8; 32],
    ) -> Result<Vec<u8>, HsmError> {
        let (signer, label, digest) = (Arc::clone(&self.signer), label.to_owned(), *digest);
        self.for_certificate(private::SIGN, move |session| {
            signer.sign(session, &label, &digest)
        })
        .await
    }

    async fn clear(&self) -> Result<(), HsmError> {
        // Takes effect at once, before all waiting calls: a sealed node must not use a key any more.
        self.device.link.table().retain(|_| false);
        self.on_owner(Device::clear).await
    }

    async fn check(&self, key: HsmKey) -> Result<(), HsmError> {
        self.on_owner(move |device| device.check(key)).await
    }

    async fn ping(&self) -> Result<(), HsmError> {
        self.on_owner(Device::ping).await
    }
}
