//! What a client needs to log in.

use conclave_crypto::credential::credential_id;
use conclave_input::has_private_key;
use futures::future::BoxFuture;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// How a client logs in. docs/security/authentication.md explains what the cluster needs for this.
#[derive(Clone)]
pub struct Login {
    /// The web ports of nodes, `host:port` each.
    pub endpoints: Vec<String>,
    /// What the client shows.
    pub proof: Proof,
    /// Only needed if the proof matches the bindings of several principals.
    pub principal: Option<String>,
}

/// What a client shows to log in. Files are read again for each login, so their owner can replace them.
#[derive(Clone)]
pub enum Proof {
    /// A file with an OIDC token or a JWT-SVID, such as the token of a Kubernetes service account.
    TokenFile(PathBuf),
    /// A function that returns a token. It is called for each login.
    Token(Arc<dyn Fn() -> BoxFuture<'static, io::Result<String>> + Send + Sync>),
    /// The X.509-SVID of a SPIFFE workload, in files.
    Svid {
        /// The certificate, followed by intermediate ones if there are any.
        cert: PathBuf,
        /// Its private key.
        key: PathBuf,
    },
}

/// Whether a text contains a private key, a JSON Web Token or a credential. Errors repeat the names of files, so programs should refuse such a name.
pub fn contains_secret(text: &str) -> bool {
    let mut words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it));
    has_private_key(text) || words.any(|word| {
        let parts: Vec<_> = word.split('.').collect();
        let is_token = matches!(parts[..], [header, claims, _, ..] if header.starts_with("eyJ") && claims.starts_with("eyJ"));
        is_token || credential_id(word).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_told_from_names() {
        let credential = &*format!("cvc1.{}.{}.pay.api", "09".repeat(16), "78".repeat(32));
        let id = credential_id(credential).map(|it| it.to_string());
        assert_eq!(id.as_deref(), Some("06232b08dabb5a4fdb466598179349c8"));
        for secret in [credential, "eyJh.eyJp.c2ln"] {
            for form in [
                "$",
                "--token-file=$",
                "Bearer $",
                "@$",
                "\"$\"",
                "$==",
                "$\r",
            ] {
                assert!(contains_secret(&form.replace('$', secret)), "{form}");
            }
        }
        assert!(
            !["cvc1.secret.txt", "eyJ.tar.gz"]
                .into_iter()
                .any(contains_secret)
        );
    }
}
