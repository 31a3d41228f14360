//! Certificates beside keys. The certificate of a version, and that of each authority in its chain, is a label of the key. So it is
//! replicated and audited like any label.

use crate::error::{Error, Result};
use crate::value::{flag, number};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_client::v1;
use cryptoki_sys::{self as ck, CK_ATTRIBUTE_TYPE};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

const INTEGER: u8 = 2;
const ANY: &str = "certificate.";
const AUTHORITY: &str = "certificate.ca.";

pub(crate) type Labels = BTreeMap<String, String>;

pub(crate) fn of(key: &v1::Key, version: u32) -> Option<Arc<[u8]>> {
    read(key.labels.get(&label(version))?)
}

pub(crate) fn authorities_of(key: &v1::Key) -> impl Iterator<Item = Arc<[u8]>> {
    stored(&key.labels).filter_map(|(label, der)| (label == authority_label(&der)).then_some(der))
}

/// Whether a certificate in these labels names `authority` as its issuer, and is not self-issued.
pub(crate) fn has_issuer(labels: &Labels, authority: &[u8]) -> bool {
    stored(labels).any(|(_, der)| is_issued_by(&der, authority))
}

/// The labels of authorities to which no chain leads.
pub(crate) fn unused_authorities(labels: &Labels) -> Vec<String> {
    let (mut unused, mut reached): (Vec<_>, Vec<_>) =
        stored(labels).partition(|it| is_authority_label(it.0));
    while let Some((_, issued)) = reached.pop() {
        reached.extend(unused.extract_if(.., |(_, authority)| is_issued_by(&issued, authority)));
    }
    unused
        .into_iter()
        .map(|(label, _)| label.to_owned())
        .collect()
}

pub(crate) fn label(version: u32) -> String {
    format!("{ANY}{version}")
}

pub(crate) fn authority_label(der: &[u8]) -> String {
    let hash = u64::from_be_bytes(*fingerprint(der).first_chunk().expect("it has 32 bytes"));
    format!("{AUTHORITY}{hash:016x}")
}

pub(crate) fn is_authority_label(label: &str) -> bool {
    label.starts_with(AUTHORITY)
}

pub(crate) fn fingerprint(der: &[u8]) -> Vec<u8> {
    Sha256::digest(der).to_vec()
}

pub(crate) fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub(crate) fn decode(value: &str) -> Option<Vec<u8>> {
    STANDARD.decode(value).ok()
}

/// The certificate's `SubjectPublicKeyInfo`.
pub(crate) fn public_key(der: &[u8]) -> Result<&[u8]> {
    let problem = "CKA_VALUE is not one X.509 certificate in DER";
    let parsed =
        parse(der).ok_or_else(|| Error::explained(ck::CKR_ATTRIBUTE_VALUE_INVALID, problem))?;
    Ok(parsed.tbs_certificate.subject_pki.raw)
}

pub(crate) fn attribute(der: &[u8], name: CK_ATTRIBUTE_TYPE) -> Option<Vec<u8>> {
    let parsed = parse(der)?;
    Some(match name {
        ck::CKA_VALUE => der.to_vec(),
        ck::CKA_CERTIFICATE_TYPE => number(ck::CKC_X_509),
        ck::CKA_CERTIFICATE_CATEGORY => number(ck::CK_CERTIFICATE_CATEGORY_TOKEN_USER),
        ck::CKA_TRUSTED => flag(false),
        ck::CKA_SUBJECT => parsed.subject().as_raw().to_vec(),
        ck::CKA_ISSUER => parsed.issuer().as_raw().to_vec(),
        ck::CKA_PUBLIC_KEY_INFO => parsed.public_key().raw.to_vec(),
        ck::CKA_SERIAL_NUMBER => {
            let serial = parsed.raw_serial();
            // RFC 5280 allows 20 bytes.
            let length = i8::try_from(serial.len()).ok()?;
            [&[INTEGER, length.unsigned_abs()], serial].concat()
        }
        _ => return None,
    })
}

fn stored(labels: &Labels) -> impl Iterator<Item = (&str, Arc<[u8]>)> {
    let ours = labels.iter().filter(|(label, _)| label.starts_with(ANY));
    ours.filter_map(|(label, value)| Some((label.as_str(), read(value)?)))
}

/// `None` if somebody has put something else into the label.
fn read(value: &str) -> Option<Arc<[u8]>> {
    let der = decode(value)?;
    parse(&der).is_some().then(|| der.into())
}

/// Compares only names. Programs verify chains themselves.
fn is_issued_by(der: &[u8], authority: &[u8]) -> bool {
    parse(der)
        .zip(parse(authority))
        .is_some_and(|(issued, authority)| {
            let issuer = issued.issuer().as_raw();
            issuer != issued.subject().as_raw() && issuer == authority.subject().as_raw()
        })
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, parsed) = X509Certificate::from_der(der).ok()?;
    rest.is_empty().then_some(parsed)
}
