//! The subject and the alternative names of a certificate signing request: from the user's words to DER (RFC 2986, RFC 5280).
//! `rcgen` cannot write them, because it keeps only one attribute of each type.

use std::net::IpAddr;

const OID: u8 = 0x06;
const OCTET_STRING: u8 = 0x04;
const UTF8: u8 = 0x0c;
const PRINTABLE: u8 = 0x13;
const IA5: u8 = 0x16;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const REQUEST_ATTRIBUTES: u8 = 0xa0;
// The choices of `GeneralName`.
const MAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const URI: u8 = 0x86;
const IP: u8 = 0x87;

const VERSION_1: &[u8] = b"\x02\x01\x00";
const CRITICAL: &[u8] = b"\x01\x01\xff";
/// 1.2.840.113549.1.9.14
const EXTENSION_REQUEST: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x0e";
/// 2.5.29.17
const SUBJECT_ALT_NAME: &[u8] = b"\x55\x1d\x11";

/// OpenSSL's name, the OID, the type of string, and the most characters.
#[rustfmt::skip]
const ATTRIBUTES: [(&str, &[u8], u8, usize); 21] = [
    ("C",                      b"\x55\x04\x06", PRINTABLE, 2),
    ("ST",                     b"\x55\x04\x08", UTF8,      128),
    ("L",                      b"\x55\x04\x07", UTF8,      128),
    ("street",                 b"\x55\x04\x09", UTF8,      128),
    ("postalCode",             b"\x55\x04\x11", UTF8,      40),
    ("O",                      b"\x55\x04\x0a", UTF8,      64),
    ("OU",                     b"\x55\x04\x0b", UTF8,      64),
    ("CN",                     b"\x55\x04\x03", UTF8,      64),
    ("serialNumber",           b"\x55\x04\x05", PRINTABLE, 64),
    ("title",                  b"\x55\x04\x0c", UTF8,      64),
    ("GN",                     b"\x55\x04\x2a", UTF8,      64),
    ("SN",                     b"\x55\x04\x04", UTF8,      64),
    ("initials",               b"\x55\x04\x2b", UTF8,      64),
    ("pseudonym",              b"\x55\x04\x41", UTF8,      128),
    ("description",            b"\x55\x04\x0d", UTF8,      1024),
    ("businessCategory",       b"\x55\x04\x0f", UTF8,      128),
    ("organizationIdentifier", b"\x55\x04\x61", UTF8,      64),
    ("dnQualifier",            b"\x55\x04\x2e", PRINTABLE, 64),
    ("DC",                     b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x19", IA5,  63),
    ("UID",                    b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x01", UTF8, 256),
    ("emailAddress",           b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01",     IA5,  255),
];

/// A `RelativeDistinguishedName` in DER.
#[derive(Clone, Debug)]
pub struct Attribute(Vec<u8>);

/// A `GeneralName` in DER.
#[derive(Clone, Debug)]
pub struct AlternativeName(Vec<u8>);

/// Returns the `CertificationRequestInfo`, which the key signs.
pub(super) fn request_info(
    subject: &[Attribute],
    names: &[AlternativeName],
    spki: &[u8],
) -> Vec<u8> {
    let subject: Vec<&[u8]> = subject
        .iter()
        .map(|attribute| attribute.0.as_slice())
        .collect();
    let names: Vec<&[u8]> = names.iter().map(|name| name.0.as_slice()).collect();
    let mut attributes = Vec::new();
    if !names.is_empty() {
        // RFC 5280, 4.1.2.6.
        let critical = if subject.is_empty() { CRITICAL } else { &[] };
        let value = der(OCTET_STRING, &[&der(SEQUENCE, &names)]);
        let id = der(OID, &[SUBJECT_ALT_NAME]);
        let extensions = der(SEQUENCE, &[&der(SEQUENCE, &[&id, critical, &value])]);
        let id = der(OID, &[EXTENSION_REQUEST]);
        attributes = der(SEQUENCE, &[&id, &der(SET, &[&extensions])]);
    }
    let subject = der(SEQUENCE, &subject);
    let attributes = der(REQUEST_ATTRIBUTES, &[&attributes]);
    der(SEQUENCE, &[VERSION_1, &subject, spki, &attributes])
}

impl Attribute {
    pub fn parse(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').unwrap_or_default();
        let (name, value) = (name.trim(), value.trim());
        let has_more = value
            .split([',', '/'])
            .skip(1)
            .any(|part| part.contains('='));
        if has_more || name.starts_with('/') || value.is_empty() {
            let form = "give one part in each option, as in --subject O=Acme --subject CN=shop";
            return Err(form.to_owned());
        }
        let mut rows = ATTRIBUTES.into_iter();
        let Some((name, oid, tag, chars_max)) = rows.find(|row| row.0.eq_ignore_ascii_case(name))
        else {
            let names = ATTRIBUTES.map(|row| row.0).join(", ");
            return Err(format!("a subject has no such part. The names are {names}"));
        };
        check_value(name, tag, value).map_err(|rule| format!("{name} {rule}"))?;
        if value.chars().count() > chars_max {
            return Err(format!(
                "{name} has at most {chars_max} characters: shorten it. Only --san takes a longer DNS name"
            ));
        }
        let pair = der(
            SEQUENCE,
            &[&der(OID, &[oid]), &der(tag, &[value.as_bytes()])],
        );
        Ok(Self(der(SET, &[&pair])))
    }
}

fn check_value(name: &str, tag: u8, value: &str) -> Result<(), &'static str> {
    let is_printable = |byte: u8| byte.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&byte);
    match name {
        "C" if value.len() != 2 || !value.bytes().all(|byte| byte.is_ascii_uppercase()) => {
            Err("is a country in two capital letters, as in C=CH")
        }
        "DC" if !is_label(value) => {
            Err("is one label of a DNS name, as in --subject DC=com --subject DC=example")
        }
        "emailAddress" if !is_mail(value) => Err("is a mail address in ASCII"),
        _ if tag == PRINTABLE && !value.bytes().all(is_printable) => {
            Err("has only ASCII letters, digits, spaces and '()+,-./:=?")
        }
        _ => Ok(()),
    }
}

impl AlternativeName {
    /// Reads a name. The form shows the kind of a name, unless the name has one of OpenSSL's prefixes.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        let (prefix, rest) = text.split_once(':').unwrap_or_default();
        let (tag, name) = match prefix.to_ascii_lowercase().as_str() {
            _ if text.parse::<IpAddr>().is_ok() => (IP, text),
            _ if rest.starts_with("//") => (URI, text),
            "urn" => (URI, text),
            "dns" => (DNS, rest),
            "ip" => (IP, rest),
            "email" => (MAIL, rest),
            "uri" => (URI, rest),
            _ if text.contains('@') => (MAIL, text),
            _ => (DNS, text),
        };
        let content = match (tag, name.parse::<IpAddr>()) {
            (IP, Ok(IpAddr::V4(ip))) => ip.octets().to_vec(),
            (IP, Ok(IpAddr::V6(ip))) => ip.octets().to_vec(),
            (DNS, _) if is_host(name.strip_prefix("*.").unwrap_or(name)) => name.into(),
            (MAIL, _) if is_mail(name) => name.into(),
            (URI, _) if is_uri(name) => name.into(),
            _ => {
                return Err(
                    "give a name in ASCII, such as shop.example.com, 192.0.2.1, ann@example.com or spiffe://example.com/shop. \
                     A URI without // begins with urn: or URI:",
                );
            }
        };
        Ok(Self(der(tag, &[&content])))
    }
}

fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    !text.is_empty() && text.trim_matches('-') == text && text.bytes().all(is_allowed)
}

fn is_host(text: &str) -> bool {
    text.split('.').all(is_label) && text.contains(|letter: char| letter.is_ascii_alphabetic())
}

fn is_mail(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_alphanumeric() || b".!#$%&'*+-/=?^_`{|}~".contains(&byte);
    text.split_once('@').is_some_and(|(user, host)| {
        !user.is_empty() && user.bytes().all(is_allowed) && is_host(host)
    })
}

fn is_uri(text: &str) -> bool {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    let is_in_scheme = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    scheme.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && scheme.bytes().all(is_in_scheme)
        && !rest.trim_start_matches('/').is_empty()
        && rest.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Encodes one value: the tag, the length in its shortest form, and the parts.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits = content.len().to_be_bytes().into_iter();
    let digits: Vec<u8> = digits.skip_while(|digit| *digit == 0).collect();
    let length = match digits[..] {
        [] => vec![0],
        [short @ 0..=0x7f] => vec![short],
        _ => {
            let count = u8::try_from(digits.len()).expect("a length has at most eight bytes");
            [vec![0x80 | count], digits].concat()
        }
    };
    [vec![tag], length, content].concat()
}
