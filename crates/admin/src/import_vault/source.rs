//! Asks a running Vault or OpenBao, as its own command line would.

use crate::error::Error;
use crate::https::{causes, client_builder, read_body};
use crate::limits::{VAULT_ANSWER_BYTES_MAX, VAULT_DEADLINE};
use conclave_input::{Input, Kind};
use reqwest::header::HeaderValue;
use reqwest::{Certificate, Client, Method, StatusCode, Url};
use serde::Deserialize;
use std::net::IpAddr;
use std::path::Path;
use zeroize::Zeroizing;

/// How to reach Vault: the settings of its own command line.
pub struct Access {
    pub address: Option<Zeroizing<String>>,
    pub token: Option<Zeroizing<String>>,
    /// The file with the authorities to trust.
    pub ca: Option<Zeroizing<String>>,
    pub namespace: Option<Zeroizing<String>>,
}

pub(super) struct Source {
    client: Client,
    /// Ends with the mount.
    base: String,
    token: HeaderValue,
    namespace: Option<String>,
}

#[derive(Default, Deserialize)]
struct Refusal {
    errors: Vec<String>,
}

fn unset(problem: impl Into<String>) -> Error {
    Error::Settings {
        problem: problem.into(),
        remedy: "set VAULT_ADDR, VAULT_TOKEN and perhaps VAULT_CACERT, as for Vault's own command line",
    }
}

impl Source {
    pub(super) fn new(mount: &str, access: Access) -> Result<Self, Error> {
        let address = access
            .address
            .and_then(|address| Url::parse(&address).ok())
            .ok_or_else(|| unset("VAULT_ADDR has no URL"))?;
        let is_local = address.host_str().is_some_and(|host| {
            host == "localhost"
                || host
                    .trim_matches(['[', ']'])
                    .parse()
                    .is_ok_and(|ip: IpAddr| ip.is_loopback())
        });
        if address.scheme() != "https" && !is_local {
            return Err(unset(
                "VAULT_ADDR must begin with https://, because keys travel in clear inside the connection",
            ));
        }
        let token = access
            .token
            .and_then(|token| HeaderValue::from_str(&token).ok());
        let mut token = token.ok_or_else(|| unset("VAULT_TOKEN has no token"))?;
        token.set_sensitive(true);
        let mut builder = client_builder(VAULT_DEADLINE);
        if address.scheme() != "https" {
            // Otherwise the client needs the system's authorities, which a small container lacks.
            builder = builder.no_proxy().tls_certs_only([]);
        }
        if let Some(path) = access.ca {
            let authorities = Input::read(Path::new(&*path), Kind::CERTIFICATES)?.certificates()?;
            builder = builder.tls_certs_only(
                authorities
                    .iter()
                    .filter_map(|der| Certificate::from_der(der).ok()),
            );
        }
        Ok(Self {
            client: builder.build().map_err(|error| unset(causes(error)))?,
            base: format!("{}/v1/{mount}", address.as_str().trim_end_matches('/')),
            token,
            namespace: access.namespace.map(|namespace| namespace.to_string()),
        })
    }

    /// Reads a path of the mount, or writes `body` to it. The error is for a person.
    pub(super) async fn ask(
        &self,
        path: &str,
        body: Option<&'static str>,
    ) -> Result<Zeroizing<Vec<u8>>, String> {
        let method = if body.is_some() {
            Method::POST
        } else {
            Method::GET
        };
        let mut request = self
            .client
            .request(method, format!("{}/{path}", self.base))
            .header("x-vault-token", self.token.clone());
        if let Some(namespace) = &self.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        let broken = |error| format!("cannot reach Vault: {}", causes(error));
        let mut answer = request
            .body(body.unwrap_or_default())
            .send()
            .await
            .map_err(broken)?;
        let whole = read_body(&mut answer, VAULT_ANSWER_BYTES_MAX)
            .await
            .map_err(broken)?;
        let whole = whole.ok_or("Vault's answer has more than 64 MiB")?;
        match answer.status() {
            status if status.is_success() => Ok(whole),
            StatusCode::TEMPORARY_REDIRECT => Err(
                "Vault sends the request to its active node: give this node's address".to_owned(),
            ),
            status => {
                let refusal: Refusal = serde_json::from_slice(&whole).unwrap_or_default();
                let words: Vec<_> = refusal
                    .errors
                    .iter()
                    .flat_map(|error| error.split_whitespace())
                    .collect();
                Err(
                    format!("Vault answers {status} for {path}. {}", words.join(" "))
                        .trim_end()
                        .to_owned(),
                )
            }
        }
    }
}
