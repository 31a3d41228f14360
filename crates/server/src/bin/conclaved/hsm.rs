//! Opens the HSM that the configuration names. In a node, only the keystore gets it.

use anyhow::Context as _;
use conclave_env::os::OsEntropy;
use conclave_env::{Hsm, HsmControl, HsmError};
use conclave_hsm::{Import, Owner, Pin, Pkcs11Config, Pkcs11Hsm, Residency, SoftwareHsm};
use conclave_keystore::Keystore;
use conclave_server::config::{self, Config, TlsKey};
use conclave_server::limits::{HSM_CHECK_INTERVAL, HSM_QUEUE_MAX, HSM_START_MAX};
use std::sync::Arc;
use tokio::time::{sleep, timeout};

/// Files in the data directory.
const REFUSED_PIN: &str = "refused-pin";
pub(crate) const SEALED_KEK: &str = "sealed-kek";

/// Whether starting again is useless until somebody has seen to the PIN.
pub(crate) fn is_of_pin(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(HsmError::WrongPin { .. } | HsmError::PinLocked { .. })
    )
}

/// Fails if the HSM is away.
pub(crate) async fn open(config: &Config) -> anyhow::Result<HsmControl> {
    let hsm = load(config)?;
    reach(&*hsm, config).await?;
    Ok(hsm.into())
}

/// A node starts without its HSM, so that it can vote. If the key of its certificate is there, it must wait.
pub(crate) async fn open_for_node(config: &Config) -> anyhow::Result<Keystore> {
    let hsm = load(config)?;
    let mut said = String::new();
    loop {
        let why = match timeout(HSM_START_MAX, reach(&*hsm, config)).await {
            Ok(Ok(())) => return Ok(keystore(hsm)),
            Ok(Err(error))
                if is_of_pin(&error)
                    || matches!(error.downcast_ref(), Some(HsmError::Unsupported { .. })) =>
            {
                return Err(error);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it is slow to answer".to_owned(),
        };
        if let TlsKey::File(_) = config.tls.key {
            tracing::warn!(
                why,
                "this node starts without its HSM, and is sealed until the HSM answers"
            );
            return Ok(keystore(hsm));
        }
        if why != said {
            tracing::warn!(
                why,
                "this node waits for its HSM, which has the key of its certificate"
            );
            said = why;
        }
        sleep(HSM_CHECK_INTERVAL).await;
    }
}

pub(crate) async fn reach(hsm: &dyn Hsm, config: &Config) -> anyhow::Result<()> {
    let refusal = config.data_dir.join(REFUSED_PIN);
    match hsm.ping().await {
        Err(error @ HsmError::WrongPin { .. }) if refusal.exists() => {
            tracing::warn!(
                "a refused PIN is not tried again: correct hsm.pin_file, or delete {} if the token has this PIN now",
                refusal.display()
            );
            Err(error.into())
        }
        answer => Ok(answer?),
    }
}

pub(crate) fn keystore(hsm: Arc<dyn Hsm>) -> Keystore {
    Keystore::new(hsm, Arc::new(OsEntropy::new()))
}

pub(crate) fn in_process() -> Arc<dyn Hsm> {
    Arc::new(SoftwareHsm::new(Arc::new(OsEntropy::new())))
}

pub(crate) fn load(config: &Config) -> anyhow::Result<Arc<dyn Hsm>> {
    if let Some(config) = pkcs11_config(config)? {
        return Ok(Arc::new(Pkcs11Hsm::load(config)?));
    }
    // A tiebreaker is never unsealed, so its HSM stays empty.
    if matches!(config.hsm, config::Hsm::Software) {
        tracing::warn!(
            "hsm.kind is software: every key is in this process's memory, and no hardware protects it"
        );
    }
    Ok(in_process())
}

/// `None` for the HSM in the process.
pub(crate) fn pkcs11_config(config: &Config) -> anyhow::Result<Option<Pkcs11Config>> {
    let config::Hsm::Pkcs11(hsm) = &config.hsm else {
        return Ok(None);
    };
    let pin = Pin::from_file(&hsm.pin_file, config.data_dir.join(REFUSED_PIN));
    Ok(Some(Pkcs11Config {
        module: hsm.module.clone(),
        token: hsm.token.clone(),
        pin: pin.context("hsm.pin_file")?,
        owner: Owner::new(&config.cluster.to_string(), &config.node.to_string()),
        residency: match hsm.residency {
            config::Residency::Session => Residency::Session,
            config::Residency::Token => Residency::Token,
        },
        import: match hsm.import {
            config::Import::Auto => Import::Auto,
            config::Import::CreateObject => Import::CreateObject,
            config::Import::UnwrapRsa => Import::UnwrapRsa,
        },
        sealed_kek: config.data_dir.join(SEALED_KEK),
        threads: hsm.sessions,
        queue_max: HSM_QUEUE_MAX,
        keys_max: hsm.keys_max,
    }))
}
