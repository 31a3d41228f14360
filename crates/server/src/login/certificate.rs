//! Makes the certificate of a login. The caller chooses nothing in it but the public key.

use crate::error::ServiceError;
use crate::limits::CERTIFICATE_BACKDATED;
use conclave_core::limits::LOGIN_LIFE_MS;
use conclave_core::{ClusterId, PrincipalName, TimeMs, sha256};
use conclave_crypto::{CryptoError, PublicKey, PublicKind};
use conclave_env::network::LOGIN_AUTHORITY;
use conclave_keystore::{KeystoreError, Unsealed};
use conclave_tls::uri_of_principal;
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, Issuer, KeyUsagePurpose,
    PublicKeyData, SanType, SerialNumber, SignatureAlgorithm, SigningKey, date_time_ymd,
};
use std::time::Duration;

/// A public key that can have a certificate.
pub(crate) struct Applicant {
    key: PublicKey,
    algorithm: &'static SignatureAlgorithm,
}

struct Authority<'a> {
    unsealed: &'a Unsealed,
    public: [u8; 32],
}

impl Applicant {
    pub(crate) fn new(spki: &[u8]) -> Option<Self> {
        let key = PublicKey::from_spki(spki).ok()?;
        let kinds = [
            (PublicKind::P256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (PublicKind::P384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (PublicKind::Ed25519, &rcgen::PKCS_ED25519),
        ];
        let (_, algorithm) = kinds.into_iter().find(|(kind, _)| *kind == key.kind())?;
        Some(Self { key, algorithm })
    }

    /// The SHA-256 of the key, as the certificate will have it.
    pub(crate) fn key(&self) -> [u8; 32] {
        sha256(&self.subject_public_key_info())
    }

    pub(super) fn certify(
        &self,
        unsealed: &Unsealed,
        (cluster, principal): (ClusterId, &PrincipalName),
        now: TimeMs,
    ) -> Result<Vec<u8>, ServiceError> {
        let failed = |_| {
            let operation = "sign a certificate";
            ServiceError::from(KeystoreError::KeyNotMade(CryptoError::Library {
                operation,
            }))
        };
        let uri = uri_of_principal(cluster, principal);
        let serial = sha256(&[&self.key()[..], &now.0.to_be_bytes(), uri.as_bytes()].concat());
        let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(now.0);
        let mut params = named(principal.as_str());
        params.serial_number = Some(SerialNumber::from_slice(&serial[..16]));
        params.not_before = now - CERTIFICATE_BACKDATED;
        params.not_after = now + Duration::from_millis(LOGIN_LIFE_MS);
        params.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(failed)?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let public = unsealed.login_authority();
        let issuer = Issuer::new(named(LOGIN_AUTHORITY), Authority { unsealed, public });
        Ok(params
            .signed_by(self, &issuer)
            .map_err(failed)?
            .der()
            .to_vec())
    }
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl PublicKeyData for Applicant {
    fn der_bytes(&self) -> &[u8] {
        self.key.raw()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl PublicKeyData for Authority<'_> {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

impl SigningKey for Authority<'_> {
    fn sign(&self, certificate: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signed = self.unsealed.sign_login(certificate);
        signed.map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
