//! Private and public keys, from PEM, DER, PKCS#12, JSON Web Keys and OpenSSH.

use crate::der::{BAD_KEY, BITS, SEQUENCE, tags_in};
use crate::object::Object;
use crate::{Bytes, Input, InputError};
use x509_parser::prelude::{FromDer as _, X509Certificate};

impl Input {
    /// All private keys, as PKCS#8 in DER. There is at least one.
    pub fn private_keys(&self) -> Result<Vec<Bytes>, InputError> {
        self.pick("a private key", |object| {
            if let Object::UnreadableKey(problem) = object {
                return Err(problem.clone());
            }
            let Object::PrivateKey(key) = object else {
                return Ok(None);
            };
            Ok(Some(key.clone()))
        })
    }

    /// The only private key, as PKCS#8 in DER.
    pub fn private_key(&self) -> Result<Bytes, InputError> {
        self.only("one private key", self.private_keys()?)
    }

    /// The only public key, as `SubjectPublicKeyInfo` in DER. A certificate stands for its key, unless it is an authority's. Nothing
    /// here verifies the certificate.
    pub fn public_key(&self) -> Result<Vec<u8>, InputError> {
        let all = self.pick("a public key", |object| {
            if let Object::Certificate(der) = object {
                let parsed = X509Certificate::from_der(der).ok();
                let own = parsed.filter(|(_, it)| !it.is_ca() || self.is_single());
                return match own.map(|(_, it)| it.public_key().raw.to_vec()) {
                    Some(key) if tags_in(&key) != [SEQUENCE, BITS] => Err(BAD_KEY),
                    key => Ok(key),
                };
            }
            let Object::PublicKey(key) = object else {
                return Ok(None);
            };
            Ok(Some(key.clone()))
        })?;
        self.only("one public key", all)
    }

    /// `openssl req -x509` marks a self-signed certificate as an authority.
    fn is_single(&self) -> bool {
        self.objects().is_ok_and(|it| it.len() == 1)
    }
}
