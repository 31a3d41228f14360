//! X25519MLKEM768 (draft-ietf-tls-ecdhe-mlkem): puts the shares and secrets of two libraries' key exchanges side by side.
//!
//! rustls has this group only in its second provider. With both providers, `ClientConfig::builder()` panics in each program that links our
//! client (docs/adr/0059).

use aws_lc_rs::kem::{DecapsulationKey, EncapsulationKey, ML_KEM_768};
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::ffdhe_groups::FfdheGroup;
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

const INVALID: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);
const X25519_BYTES: usize = 32;

#[derive(Debug)]
pub(crate) struct Hybrid;

struct Offer {
    kem: DecapsulationKey,
    classical: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

/// The part of ML-KEM, and that of X25519.
fn split(share: &[u8]) -> Result<(&[u8], &[u8; X25519_BYTES]), Error> {
    share.split_last_chunk().ok_or(INVALID)
}

fn joined(kem: &[u8], classical: &SharedSecret) -> SharedSecret {
    [kem, classical.secret_bytes()].concat().into()
}

impl SupportedKxGroup for Hybrid {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let kem =
            DecapsulationKey::generate(&ML_KEM_768).map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = kem.encapsulation_key().and_then(|it| it.key_bytes());
        let classical = X25519.start()?;
        let share = [
            public.map_err(|_| Error::FailedToGetRandomBytes)?.as_ref(),
            classical.pub_key(),
        ]
        .concat();
        Ok(Box::new(Offer {
            kem,
            classical,
            share,
        }))
    }

    fn start_and_complete(&self, share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (public, point) = split(share)?;
        let public = EncapsulationKey::new(&ML_KEM_768, public).map_err(|_| INVALID)?;
        let (ciphertext, secret) = public.encapsulate().map_err(|_| INVALID)?;
        let classical = X25519.start_and_complete(point)?;
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [ciphertext.as_ref(), &classical.pub_key].concat(),
            secret: joined(secret.as_ref(), &classical.secret),
        })
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

impl ActiveKeyExchange for Offer {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, point) = split(share)?;
        let secret = self
            .kem
            .decapsulate(ciphertext.into())
            .map_err(|_| INVALID)?;
        Ok(joined(secret.as_ref(), &self.classical.complete(point)?))
    }

    /// Offers X25519 alone too, so an older server costs no second round trip.
    fn hybrid_component(&self) -> Option<(NamedGroup, &[u8])> {
        Some((self.classical.group(), self.classical.pub_key()))
    }

    fn complete_hybrid_component(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        self.classical.complete(share)
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn group(&self) -> NamedGroup {
        Hybrid.name()
    }
}
