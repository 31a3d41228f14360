//! The operation `keys/NAME/csr`: a certificate signing request (RFC 2986) for a version of a key.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_proto::v1::crypto_service_server::CryptoService;
use conclave_proto::v1::key_service_server::KeyService;
use conclave_proto::v1::sign_request::Input;
use conclave_proto::v1::{self, Algorithm, SignatureScheme};
use der::asn1::{AnyRef, BitStringRef};
use der::{Decode as _, Encode as _};
use serde_json::json;

const PEM_LINE_CHARS: usize = 64;
/// Version 1, no subject, a place for the public key, and no attributes.
const EMPTY_INFO: &[u8] = b"\x30\x09\x02\x01\x00\x30\x00\x30\x00\xa0\x00";
const RSA_SHA_256: &[u8] = b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0b\x05\x00";

/// The `AlgorithmIdentifier` of each key's signatures.
#[rustfmt::skip]
const IDENTIFIERS: [(Algorithm, &[u8]); 8] = [
    (Algorithm::Ed25519,   b"\x30\x05\x06\x03\x2b\x65\x70"),
    (Algorithm::EcdsaP256, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"),
    (Algorithm::EcdsaP384, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03"),
    (Algorithm::EcdsaP521, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04"),
    (Algorithm::MlDsa65,   b"\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x12"),
    (Algorithm::Rsa2048,   RSA_SHA_256),
    (Algorithm::Rsa3072,   RSA_SHA_256),
    (Algorithm::Rsa4096,   RSA_SHA_256),
];

impl<C: CryptoService, K: KeyService> Exchange<'_, C, K> {
    pub(crate) async fn csr(&mut self, name: &str) -> Result<Answer> {
        let invalid = || DoorError::invalid("csr", "give a certificate request in PEM");
        let template = self
            .params
            .text("csr")?
            .map(|it| from_pem(&it).ok_or_else(invalid))
            .transpose()?;
        let key = self.key(name).await?;
        let row = IDENTIFIERS.iter().find(|row| row.0 == key.algorithm());
        let (algorithm, identifier) =
            *row.ok_or_else(|| key_view::lacks(key.algorithm(), "signing"))?;
        let version = self.params.number("version")?.unwrap_or(0);
        let public = self.public_key(&key, version).await?;
        let info = info(template.as_deref(), &public.der).ok_or_else(invalid)?;
        let scheme = if identifier == RSA_SHA_256 {
            SignatureScheme::RsaPkcs1Sha256
        } else {
            SignatureScheme::Unspecified
        };
        let request = v1::SignRequest {
            request_id: self.next_request_id(),
            key: key.name,
            version: public.version,
            input: Some(Input::Message(info.clone())),
            scheme: scheme.into(),
        };
        let signed = self.crypto.sign(self.request(request)).await?.into_inner();
        let csr = to_pem(&info, identifier, &signed.signature).map_err(|_| DoorError::NoResult)?;
        Ok(self.answer(&json!({ "name": self.name_in_path, "type": key_view::type_name(algorithm), "csr": csr })))
    }
}

fn from_pem(text: &str) -> Option<Vec<u8>> {
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|it| !it.starts_with("-----"));
    STANDARD.decode(lines.collect::<String>()).ok()
}

/// The template's subject and attributes, with another public key.
fn info(template: Option<&[u8]>, public_key: &[u8]) -> Option<Vec<u8>> {
    let info = match template {
        Some(request) => <[AnyRef<'_>; 3]>::from_der(request).ok()?[0],
        None => AnyRef::from_der(EMPTY_INFO).ok()?,
    };
    let mut fields: [AnyRef<'_>; 4] = info.decode_as().ok()?;
    fields[2] = AnyRef::from_der(public_key).ok()?;
    fields.to_der().ok()
}

fn to_pem(info: &[u8], identifier: &[u8], signature: &[u8]) -> der::Result<String> {
    let signature = BitStringRef::from_bytes(signature)?.to_der()?;
    let request = [
        AnyRef::from_der(info)?,
        AnyRef::from_der(identifier)?,
        AnyRef::from_der(&signature)?,
    ]
    .to_der()?;
    let lines: Vec<_> = request
        .chunks(PEM_LINE_CHARS / 4 * 3)
        .map(|it| STANDARD.encode(it))
        .collect();
    Ok(format!(
        "-----BEGIN CERTIFICATE REQUEST-----\n{}\n-----END CERTIFICATE REQUEST-----\n",
        lines.join("\n")
    ))
}
