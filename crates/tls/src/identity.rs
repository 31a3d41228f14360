//! Reads from a certificate whom it names and when it ends. Verifies nothing.

use conclave_env::network::LOGIN_AUTHORITY;
use conclave_env::{Remote, RemoteIdentity};
use conclave_types::{Authentication, ClusterId, NodeId, PrincipalName, TimeMs, sha256};
use der::Encode;
use der::Tag;
use der::asn1::AnyRef;
use der::asn1::ObjectIdentifier;
use der::asn1::Utf8StringRef;
use rustls_pki_types::ServerName;
use std::fmt;
use std::io;
use std::net::IpAddr;
use thiserror::Error;
use x509_parser::prelude::{ASN1Time, FromDer, GeneralName, X509Certificate};

const SCHEME: &str = "conclave://";
/// Begins the name in the certificate of an invitation.
const INVITATION: &str = "invitation.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// `None` in a certificate of the first release.
    pub cluster: Option<ClusterId>,
    pub identity: RemoteIdentity,
    pub until: TimeMs,
    pub authentication: Authentication,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cluster {
            Some(cluster) => write!(f, "{} of cluster {cluster}", self.identity),
            None => write!(f, "{} without a cluster", self.identity),
        }
    }
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum IdentityError {
    #[error("the certificate cannot be read")]
    Unreadable,
    #[error("the certificate has {0} URI names, exactly one is needed")]
    UriCount(usize),
    #[error(
        "the certificate's URI name is neither {SCHEME}CLUSTER/node/ID nor {SCHEME}CLUSTER/principal/NAME"
    )]
    Uri,
    #[error("the certificate comes from a login, but names a node")]
    LoginOfNode,
}

impl Subject {
    pub fn remote(&self, address: String) -> Remote {
        Remote {
            identity: self.identity.clone(),
            address,
            authentication: Some(self.authentication),
            certified_until: self.until,
            chain: conclave_env::Chain::default(),
        }
    }
}

/// Reads the only URI among the subject's alternative names. Ignores the common name.
pub fn subject_of(certificate: &[u8]) -> Result<Subject, IdentityError> {
    let certificate = read(certificate)?;
    let (cluster, identity) = parse(only_uri(&certificate)?).ok_or(IdentityError::Uri)?;
    let key = sha256(certificate.public_key().raw);
    let authentication = match (is_login_authority(certificate.issuer().as_raw()), &identity) {
        (false, _) => Authentication::Certificate(key),
        (true, RemoteIdentity::Principal(_)) => Authentication::Login(key),
        (true, _) => return Err(IdentityError::LoginOfNode),
    };
    Ok(Subject {
        cluster,
        identity,
        until: time_of(certificate.validity().not_after),
        authentication,
    })
}

/// The common name of a certificate with exactly one, and the SHA-256 of its public key. Nothing is verified yet.
pub fn common_name_of(certificate: &[u8]) -> Option<(String, [u8; 32])> {
    let certificate = read(certificate).ok()?;
    let mut names = certificate.subject().iter_common_name();
    let name = names.next().filter(|_| names.next().is_none())?;
    Some((
        name.as_str().ok()?.to_owned(),
        sha256(certificate.public_key().raw),
    ))
}

/// One of the hosts for which the certificate is valid.
pub(crate) fn host_of(certificate: &[u8]) -> Option<ServerName<'static>> {
    let certificate = read(certificate).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    names.value.general_names.iter().find_map(|name| {
        if let GeneralName::DNSName(host) = name {
            return host.replace('*', "any").try_into().ok();
        }
        let GeneralName::IPAddress(bytes) = name else {
            return None;
        };
        let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
        let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
        address.ok().map(ServerName::from)
    })
}

pub(crate) fn uri_of(certificate: &[u8]) -> Result<String, IdentityError> {
    only_uri(&read(certificate)?).map(str::to_owned)
}

pub(crate) fn is_of_login(certificate: &[u8]) -> bool {
    read(certificate).is_ok_and(|it| is_login_authority(it.issuer().as_raw()))
}

fn read(certificate: &[u8]) -> Result<X509Certificate<'_>, IdentityError> {
    match X509Certificate::from_der(certificate) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) | Err(_) => Err(IdentityError::Unreadable),
    }
}

fn only_uri<'a>(certificate: &X509Certificate<'a>) -> Result<&'a str, IdentityError> {
    let names = certificate
        .subject_alternative_name()
        .map_err(|_| IdentityError::Unreadable)?;
    let uris: Vec<&str> = names
        .iter()
        .flat_map(|extension| &extension.value.general_names)
        .filter_map(|name| {
            if let GeneralName::URI(uri) = name {
                Some(*uri)
            } else {
                None
            }
        })
        .collect();
    match uris[..] {
        [uri] => Ok(uri),
        _ => Err(IdentityError::UriCount(uris.len())),
    }
}

/// Times before 1970 become 1970.
pub(crate) fn time_of(time: ASN1Time) -> TimeMs {
    TimeMs(
        u64::try_from(time.timestamp())
            .unwrap_or(0)
            .saturating_mul(1_000),
    )
}

pub fn uri_of_node(cluster: ClusterId, node: NodeId) -> String {
    format!("{SCHEME}{cluster}/node/{node}")
}

pub fn uri_of_principal(cluster: ClusterId, principal: &PrincipalName) -> String {
    format!("{SCHEME}{cluster}/principal/{principal}")
}

pub fn principal_of_invitation(id: &[u8; 16]) -> PrincipalName {
    PrincipalName::new(&format!("{INVITATION}{}", hex::encode(id))).expect("this is a valid name")
}

/// The id of the invitation, if this is the identity of one.
pub fn invitation_of(identity: &RemoteIdentity) -> Option<&str> {
    let RemoteIdentity::Principal(name) = identity else {
        return None;
    };
    let id = name.as_str().strip_prefix(INVITATION)?;
    (id.len() == 32 && id.bytes().all(|it| it.is_ascii_hexdigit())).then_some(id)
}

/// Each identity has one spelling: no case folding, no escapes, no leading zeros.
fn parse(uri: &str) -> Option<(Option<ClusterId>, RemoteIdentity)> {
    let path = uri.strip_prefix(SCHEME)?;
    if let Some(identity) = parse_identity(path) {
        return Some((None, identity));
    }
    let (cluster, who) = path.split_once('/')?;
    Some((Some(parse_cluster(cluster)?), parse_identity(who)?))
}

fn parse_cluster(text: &str) -> Option<ClusterId> {
    let cluster = ClusterId::from_slice(&hex::decode(text).ok()?)?;
    (cluster.to_string() == text).then_some(cluster)
}

fn parse_identity(text: &str) -> Option<RemoteIdentity> {
    if let Some(name) = text.strip_prefix("principal/") {
        return PrincipalName::new(name).ok().map(RemoteIdentity::Principal);
    }
    let digits = text.strip_prefix("node/")?;
    let id: u64 = digits.parse().ok()?;
    (id > 0 && id.to_string() == digits).then_some(RemoteIdentity::Node(NodeId(id)))
}

/// The host in `host:port`. An IPv6 address may be in brackets.
pub fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let invalid = || {
        let text = format!("{address:?} is not an address of the form host:port");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    };
    let (host, _port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    ServerName::try_from(bare.to_owned()).map_err(|_| invalid())
}

/// The content of the name of the authority of logins.
pub(crate) fn login_authority_name() -> Vec<u8> {
    let text = Utf8StringRef::new(LOGIN_AUTHORITY).expect("it is short");
    let common_name = [
        encode(&ObjectIdentifier::new_unwrap("2.5.4.3")),
        encode(&text),
    ];
    around(Tag::Set, &around(Tag::Sequence, &common_name.concat()))
}

fn around(tag: Tag, content: &[u8]) -> Vec<u8> {
    encode(&AnyRef::new(tag, content).expect("it is short"))
}

pub(crate) fn encode(value: &impl Encode) -> Vec<u8> {
    value.to_der().expect("it is short")
}

pub(crate) fn is_login_authority(raw_name: &[u8]) -> bool {
    raw_name == around(Tag::Sequence, &login_authority_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn each_identity_has_one_spelling() {
        let cluster = ClusterId(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef_u128.to_be_bytes());
        let alice = PrincipalName::new("alice").unwrap();
        for (who, identity) in [
            ("node/7", RemoteIdentity::Node(NodeId(7))),
            ("principal/alice", RemoteIdentity::Principal(alice)),
        ] {
            let uri = format!("conclave://{CLUSTER}/{who}");
            assert_eq!(
                parse(&uri),
                Some((Some(cluster), identity.clone())),
                "{uri}"
            );
            assert_eq!(
                parse(&format!("conclave://{who}")),
                Some((None, identity)),
                "{who}"
            );
        }
        for who in [
            "",
            "node/",
            "node/0",
            "node/07",
            "node/+7",
            "node/-1",
            "node/7/",
            "node/7 ",
            "node/18446744073709551616",
            "node/٧",
            "Node/7",
            "/node/7",
            "node//7",
            "node/%37",
            "node/1/../7",
            "principal/",
            "principal/Alice",
            "principal/alice ",
            "principal/alice%20",
            "principal/*",
            "principal/../node/7",
            "principal/a/b",
            "principal/аlice",
        ] {
            let uri = format!("conclave://{CLUSTER}/{who}");
            assert_eq!(parse(&uri), None, "{uri:?}");
        }
    }

    #[test]
    fn each_cluster_has_one_spelling() {
        let capitals = CLUSTER.to_uppercase();
        for uri in [
            "",
            "conclave:///node/7",
            &format!("conclave://{capitals}/node/7"),
            &format!("conclave://{CLUSTER}0/node/7"),
            &format!("conclave://{}/node/7", &CLUSTER[..31]),
            &format!("conclave://{}/node/7", &CLUSTER[..30]),
            &format!("conclave://{CLUSTER}:1/node/7"),
            &format!("conclave://x@{CLUSTER}/node/7"),
            &format!("CONCLAVE://{CLUSTER}/node/7"),
            &format!("https://{CLUSTER}/node/7"),
        ] {
            assert_eq!(parse(uri), None, "{uri:?}");
        }
    }
}
