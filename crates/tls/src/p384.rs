//! The key exchange on P-384, by AWS-LC. That of `ring` has no assembly, and would hold up a node's worker for milliseconds. Clients
//! that follow CNSA choose this group.

use aws_lc_rs::agreement::{ECDH_P384, PrivateKey, UnparsedPublicKey, agree};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::ffdhe_groups::FfdheGroup;
use rustls::{Error, NamedGroup, PeerMisbehaved};

const INVALID: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);
/// The first byte of a point. TLS allows no other form (RFC 8446, section 4.2.8.2), but the library does.
const UNCOMPRESSED: u8 = 4;

#[derive(Debug)]
pub(crate) struct P384;

struct Offer {
    private: PrivateKey,
    share: Vec<u8>,
}

impl SupportedKxGroup for P384 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let failed = |_| Error::FailedToGetRandomBytes;
        let private = PrivateKey::generate(&ECDH_P384).map_err(failed)?;
        let share = private.compute_public_key().map_err(failed)?;
        Ok(Box::new(Offer {
            share: share.as_ref().to_vec(),
            private,
        }))
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp384r1
    }
}

impl ActiveKeyExchange for Offer {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        if share.first() != Some(&UNCOMPRESSED) {
            return Err(INVALID);
        }
        let theirs = UnparsedPublicKey::new(&ECDH_P384, share);
        agree(&self.private, theirs, INVALID, |secret| Ok(secret.into()))
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn group(&self) -> NamedGroup {
        P384.name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::crypto::ring::kx_group::SECP384R1;

    #[test]
    fn it_agrees_with_ring_and_refuses_other_points() {
        let ours = P384.start().unwrap();
        let theirs = SECP384R1.start_and_complete(ours.pub_key()).unwrap();
        let (point, mut off_curve) = (&theirs.pub_key, theirs.pub_key.clone());
        let secret = ours.complete(point).unwrap();
        assert_eq!(secret.secret_bytes(), theirs.secret.secret_bytes());
        off_curve[96] ^= 1;
        let compressed = [&[2 + (point[96] & 1)], &point[1..49]].concat();
        for share in [&off_curve[..], &compressed, &point[..96], &[]] {
            assert!(P384.start_and_complete(share).is_err());
        }
    }
}
