//! Certificate requests (PKCS #10) of nodes that have their private key in the HSM.

use crate::error::PkiError;
use crate::key::Signer;
use crate::params;
use conclave_env::RemoteIdentity;
use conclave_types::{ClusterId, NodeId};
use rcgen::IsCa;
use std::time::Duration;

/// In PEM. `hosts` are DNS names or IP addresses.
pub fn certificate_request(
    key: &Signer,
    cluster: ClusterId,
    node: NodeId,
    hosts: &[String],
) -> Result<String, PkiError> {
    let mut params = params::of(
        (cluster, &RemoteIdentity::Node(node)),
        hosts,
        Duration::ZERO,
    )?;
    // These are the authority's to choose.
    (params.serial_number, params.is_ca) = (None, IsCa::NoCa);
    (
        params.key_usages,
        params.use_authority_key_identifier_extension,
    ) = (Vec::new(), false);
    Ok(params
        .serialize_request(key)
        .map_err(|it| key.explain(it))?
        .pem()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use x509_parser::certification_request::X509CertificationRequest;
    use x509_parser::extensions::{GeneralName, ParsedExtension};
    use x509_parser::prelude::{FromDer, parse_x509_pem};

    #[test]
    fn another_parser_reads_a_request() {
        let key = Signer::generate().unwrap();
        let public = key.public_key();
        let hosts = ["kms1.example.net", "::1", "10.0.0.1", "10.0.0.1"].map(str::to_owned);
        let pem = certificate_request(&key, ClusterId([0xab; 16]), NodeId(7), &hosts).unwrap();
        let (_, pem) = parse_x509_pem(pem.as_bytes()).unwrap();
        let (rest, request) = X509CertificationRequest::from_der(&pem.contents).unwrap();
        assert!(rest.is_empty());
        let info = &request.certification_request_info;
        assert_eq!(info.subject_pki.raw, public);
        assert_eq!(info.subject.to_string(), "CN=conclave node 7");
        let extensions: Vec<_> = request.requested_extensions().unwrap().collect();
        let [
            ParsedExtension::SubjectAlternativeName(names),
            ParsedExtension::ExtendedKeyUsage(usage),
        ] = extensions[..]
        else {
            panic!("{extensions:?}");
        };
        assert_eq!(
            names.general_names,
            [
                GeneralName::URI(&format!("conclave://{}/node/7", "ab".repeat(16))),
                GeneralName::DNSName("kms1.example.net"),
                GeneralName::IPAddress(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
                GeneralName::IPAddress(&[10, 0, 0, 1]),
            ]
        );
        assert!(usage.server_auth && usage.client_auth);
    }
}
