//! The subject and the names of a certificate request for a key that is in the cluster.

use crate::PkiError;
use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

/// A request in DER under a throwaway key. `subject` has pairs such as `("CN", "shop")`, and `names` has DNS names and IP addresses.
/// Panics for an attribute that is not in [`ATTRIBUTES`].
pub fn request_template(
    subject: &[(String, String)],
    names: Vec<String>,
) -> Result<Vec<u8>, PkiError> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    for (name, value) in subject {
        let (_, kind) = ATTRIBUTES
            .into_iter()
            .find(|row| row.0 == name)
            .expect("the caller has checked the name");
        let value = if kind == DnType::CountryName {
            DnValue::PrintableString(value.as_str().try_into()?)
        } else {
            value.into()
        };
        params.distinguished_name.push(kind, value);
    }
    Ok(params
        .serialize_request(&KeyPair::generate()?)?
        .der()
        .to_vec())
}

pub const ATTRIBUTES: [(&str, DnType); 6] = [
    ("C", DnType::CountryName),
    ("ST", DnType::StateOrProvinceName),
    ("L", DnType::LocalityName),
    ("O", DnType::OrganizationName),
    ("OU", DnType::OrganizationalUnitName),
    ("CN", DnType::CommonName),
];
