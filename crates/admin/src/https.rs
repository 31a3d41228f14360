//! Calls servers other than nodes, and asks issuers of tokens for JSON. Trusts the system's authorities, or those in the file that `SSL_CERT_FILE` names.

use crate::error::Error;
use crate::limits::{ISSUER_ANSWER_BYTES_MAX, ISSUER_DEADLINE};
use conclave_backup::NO_SYSTEM_AUTHORITIES;
use conclave_tls::share_tls_provider;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use std::fmt::Display;
use std::iter::successors;
use std::time::Duration;
use zeroize::Zeroizing;

/// A client for issuers of tokens.
pub struct Https(Client);

impl Https {
    pub fn new() -> Result<Self, Error> {
        client_builder(ISSUER_DEADLINE)
            .https_only(true)
            .build()
            .map(Self)
            .map_err(|error| failed("an issuer", causes(error)))
    }

    /// Fetches the issuer's description of itself (OIDC Discovery 1.0).
    pub async fn discover(&self, issuer: &str) -> Result<Value, Error> {
        self.discover_with(issuer, None).await
    }

    pub async fn discover_with(&self, issuer: &str, token: Option<&str>) -> Result<Value, Error> {
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let found = self.get_published(&url, token).await?;
        if found["issuer"] != issuer {
            return Err(failed(
                &url,
                format!("it describes the issuer {}", found["issuer"]),
            ));
        }
        Ok(found)
    }

    pub async fn get(&self, url: &str, bearer: Option<&str>) -> Result<Value, Error> {
        let request = bearer
            .iter()
            .fold(self.0.get(url), RequestBuilder::bearer_auth);
        successful(url, ask(url, request).await?)
    }

    /// Fetches a public document. Sends the token only to a server that refuses without it, because an issuer may keep its keys at a stranger's host.
    pub async fn get_published(&self, url: &str, token: Option<&str>) -> Result<Value, Error> {
        match ask(url, self.0.get(url)).await? {
            (status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN), _) if token.is_none() => {
                Err(failed(
                    url,
                    format!(
                        "it answers {status} to a caller without a token (`conclave access issuer refresh` sends one with --token-file)"
                    ),
                ))
            }
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => self.get(url, token).await,
            answer => successful(url, answer),
        }
    }

    /// Sends a form. Also returns the JSON of a refusal, which names the error (RFC 6749, section 5.2).
    pub async fn post(&self, url: &str, form: &[(&str, &str)]) -> Result<Value, Error> {
        let encoded = Url::parse_with_params("form:", form).expect("the base is valid");
        let request = self
            .0
            .post(url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        match ask(
            url,
            request.body(encoded.query().unwrap_or_default().to_owned()),
        )
        .await?
        {
            (status, Value::Null) => Err(failed(url, format!("it answers {status}, without JSON"))),
            (_, json) => Ok(json),
        }
    }
}

/// Returns a member of an answer that must be there.
pub fn text<'a>(answer: &'a Value, name: &str, url: &str) -> Result<&'a str, Error> {
    answer[name]
        .as_str()
        .ok_or_else(|| match answer["error"].as_str() {
            Some(error) => failed(
                url,
                format!(
                    "it says {error} {}",
                    answer["error_description"].as_str().unwrap_or_default()
                ),
            ),
            None => failed(url, format!("its answer has no `{name}`")),
        })
}

fn successful(url: &str, answer: (StatusCode, Value)) -> Result<Value, Error> {
    match answer {
        (status, _) if !status.is_success() => Err(failed(url, format!("it answers {status}"))),
        (_, Value::Null) => Err(failed(url, "the answer is not JSON")),
        (_, json) => Ok(json),
    }
}

async fn ask(url: &str, request: RequestBuilder) -> Result<(StatusCode, Value), Error> {
    let broken = |error| failed(url, causes(error));
    let mut answer = request
        // Kubernetes serves its keys only as the second type (RFC 7517, section 8.5).
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .send()
        .await
        .map_err(broken)?;
    let body = read_body(&mut answer, ISSUER_ANSWER_BYTES_MAX)
        .await
        .map_err(broken)?;
    let body = body.ok_or_else(|| failed(url, "the answer is too long"))?;
    Ok((
        answer.status(),
        serde_json::from_slice(&body).unwrap_or_default(),
    ))
}

/// Begins a client that follows no redirect, because a redirect could lead a secret to another host.
pub(crate) fn client_builder(deadline: Duration) -> ClientBuilder {
    share_tls_provider();
    Client::builder().redirect(Policy::none()).timeout(deadline)
}

/// Reads a whole body. Returns `None` if it has more than `bytes_max`.
pub(crate) async fn read_body(
    answer: &mut Response,
    bytes_max: usize,
) -> reqwest::Result<Option<Zeroizing<Vec<u8>>>> {
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    while let Some(chunk) = answer.chunk().await? {
        bytes += chunk.len();
        if bytes > bytes_max {
            return Ok(None);
        }
        chunks.push(chunk);
    }
    // Joined at once: a buffer that grows would leave parts of a secret behind.
    Ok(Some(Zeroizing::new(chunks.concat())))
}

/// Describes an error with all its causes, but without the URL.
pub(crate) fn causes(error: reqwest::Error) -> String {
    let error = error.without_url();
    // A client without settings fails for only one reason.
    if error.is_builder() && Client::builder().build().is_err() {
        return NO_SYSTEM_AUTHORITIES.to_owned();
    }
    let all = successors(Some(&error as &dyn std::error::Error), |cause| {
        (*cause).source()
    });
    all.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn failed(url: &str, why: impl Display) -> Error {
    let place = url.split('?').next().unwrap_or_default();
    Error::Issuer(format!("cannot use {place}: {why}").trim_end().to_owned())
}
