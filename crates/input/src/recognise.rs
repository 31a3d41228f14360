//! Tells objects in DER or BER apart by their outer structure.

use crate::der::{
    BITS, FIELD_0, FIELD_1, INTEGER, OCTETS, OID, RSA, SEQUENCE, SIGNED, Value, from_sec1,
    private_key, public_key, tags_in, values, without_pss,
};
use crate::object::Object;
use crate::{Problem, ber, encrypted_key, pfx};
use pkcs8::ObjectIdentifier;
use pkcs8::der::Decode as _;
use x509_parser::prelude::{
    CertificateRevocationList, FromDer as _, X509Certificate, X509CertificationRequest,
};

pub(crate) const UNKNOWN: Problem =
    Problem::Damaged("this block is damaged, or is no certificate, key or revocation list");

/// `serverAuth`, `clientAuth` and `anyExtendedKeyUsage`.
const USES_OF_TLS: [ObjectIdentifier; 3] = [
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1"),
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2"),
    ObjectIdentifier::new_unwrap("2.5.29.37.0"),
];

/// `None` unless all of `der` is objects that we know. Text tools append line ends to binary files.
pub(crate) fn objects(file: &[u8]) -> Result<Option<Vec<Object>>, Problem> {
    if !file.starts_with(&[SEQUENCE]) {
        return Ok(None);
    }
    let ends = [&b""[..], b"\n", b"\r\n"].into_iter();
    let mut trimmed = ends.filter_map(|end| file.strip_suffix(end));
    // DER comes first, because a conversion could change bytes that are signed.
    if let Some(all) = trimmed.clone().find_map(values)
        && let Some(objects) = in_values(all)?
    {
        return Ok(Some(objects));
    }
    let converted = trimmed.find_map(ber::to_der);
    let all = converted.as_ref().and_then(|der| values(der));
    all.map_or(Ok(None), in_values)
}

/// The objects in a file of PEM to which binary files were joined. Text never has the byte 0x80 or 0x82 after a `0`.
pub(crate) fn among_text(mut file: &[u8]) -> Result<Vec<Object>, Problem> {
    let mut found = Vec::new();
    let is_start = |it: &[u8]| {
        matches!(
            it,
            [SEQUENCE, 0x82, _, _, SEQUENCE | INTEGER | OID]
                | [SEQUENCE, 0x80, INTEGER, 1, 3]
                | [SEQUENCE, 0x80, OID, 9, _]
        )
    };
    while let Some(at) = file.windows(5).position(is_start) {
        let (value, rest) = ber::split_first(&file[at..]).ok_or(UNKNOWN)?;
        found.extend(objects(value)?.ok_or(UNKNOWN)?);
        file = rest;
    }
    Ok(found)
}

fn in_values(all: Vec<Value<'_>>) -> Result<Option<Vec<Object>>, Problem> {
    let objects: Result<Option<Vec<_>>, _> = all.into_iter().map(in_value).collect();
    Ok(objects?.map(|it| it.into_iter().flatten().collect()))
}

fn in_value(value: Value<'_>) -> Result<Option<Vec<Object>>, Problem> {
    let Some(parts) = values(value.content).filter(|_| value.tag == SEQUENCE) else {
        return Ok(None);
    };
    let der = value.whole;
    let tags: Vec<_> = parts.iter().map(|it| it.tag).collect();
    let key = |key: Result<_, _>| key.map_or_else(Object::UnreadableKey, Object::PrivateKey);
    let object = match tags[..] {
        [SEQUENCE, SEQUENCE, BITS] => return Ok(signed(der).map(|it| vec![it])),
        [OID, FIELD_0] => return pkcs7(parts[1]).map(Some),
        [INTEGER, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE] => {
            return pfx::objects(der).map(Some);
        }
        [SEQUENCE, BITS] => Object::PublicKey(der.to_vec()),
        [INTEGER, INTEGER] => Object::PublicKey(public_key(RSA, None, der)?),
        [INTEGER, SEQUENCE, OCTETS, ..] => key(without_pss(der)),
        [SEQUENCE, OCTETS] => key(encrypted_key::decrypt(der).and_then(|it| without_pss(&it))),
        [INTEGER, OCTETS, ..] => key(from_sec1(der, &parts)),
        [INTEGER, INTEGER, ..] if tags.len() >= 9 => key(private_key(RSA, None, der)),
        [INTEGER, INTEGER, ..] => Object::Other("a DSA key or parameters"),
        _ => return Ok(None),
    };
    Ok(Some(vec![object]))
}

fn signed(der: &[u8]) -> Option<Object> {
    if tags_in(der) != SIGNED {
        None
    } else if X509Certificate::from_der(der).is_ok() {
        Some(Object::Certificate(der.to_vec()))
    } else if CertificateRevocationList::from_der(der).is_ok() {
        Some(Object::RevocationList(der.to_vec()))
    } else {
        let request = X509CertificationRequest::from_der(der).ok();
        request.map(|_| Object::CertificateRequest(der.to_vec()))
    }
}

/// The certificates and revocation lists of a `SignedData` (RFC 5652, 5.1). Their bytes and their order stay as they are.
fn pkcs7(content: Value<'_>) -> Result<Vec<Object>, Problem> {
    let read = |der: &[u8]| {
        let fields = values(values(der)?.first()?.content)?;
        let mut objects = Vec::new();
        for set in fields
            .iter()
            .filter(|it| [FIELD_0, FIELD_1].contains(&it.tag))
        {
            for it in values(set.content)? {
                objects.push(signed(it.whole)?);
            }
        }
        Some(objects)
    };
    let objects = read(content.content).or_else(|| read(&ber::to_der(content.content)?));
    objects.ok_or(Problem::Damaged("the PKCS#7 bundle is damaged"))
}

/// A certificate, followed by OpenSSL's notes on the uses for which it is trusted or rejected.
pub(crate) fn trusted_certificate(der: &[u8]) -> Result<Object, Problem> {
    let all = values(der).ok_or(UNKNOWN)?;
    let notes = all.get(1).and_then(|it| values(it.content));
    for uses in notes.iter().flatten() {
        let oids = values(uses.content).unwrap_or_default();
        let mut oids = oids
            .iter()
            .filter_map(|it| ObjectIdentifier::from_der(it.whole).ok());
        let has_tls = oids.any(|it| USES_OF_TLS.contains(&it));
        if (uses.tag == SEQUENCE && !has_tls) || (uses.tag == FIELD_0 && has_tls) {
            return Ok(Object::Other(
                "a TRUSTED CERTIFICATE that is marked as not trusted for TLS",
            ));
        }
    }
    all.first().and_then(|it| signed(it.whole)).ok_or(UNKNOWN)
}
