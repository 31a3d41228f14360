//! The requests that a browser sends to one node's console.

use super::doors::WebConnection;
use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_checker::approver::Token;

pub struct Browser {
    pub host: String,
    /// That of the passkeys.
    pub domain: String,
}

impl Browser {
    /// Adds the token as a passkey. `secret` is that of the principal's invitation.
    pub fn enrolling(&self, name: &str, secret: &str, token: &Token) -> String {
        let key = token.sign_on_page("", "").passkey;
        self.post(
            "/enrol",
            &format!("step=passkey&code={name}:{secret}"),
            &[("id", b"1"), ("key", &key)],
        )
    }

    /// Returns the cookie of a session.
    pub async fn sign_in(
        &self,
        node: &mut WebConnection,
        name: &str,
        token: &Token,
    ) -> Result<String> {
        let challenge = node.ask(&self.get("/challenge", "")).await?.body;
        let (time, bytes) = challenge.split_once(' ').context("a challenge")?;
        let answer = node
            .ask(&self.signing_in(name, token, time, &STANDARD.decode(bytes)?))
            .await?;
        answer
            .cookie
            .with_context(|| format!("no session: {}", answer.body))
    }

    pub fn signing_in(&self, name: &str, token: &Token, time: &str, challenge: &[u8]) -> String {
        let it = token.answer(challenge, &self.host, &self.domain);
        let fields: [(_, &[u8]); 5] = [
            ("id", b"1"),
            ("principal", name.as_bytes()),
            ("client_data", &it.client_data),
            ("authenticator_data", &it.authenticator_data),
            ("assertion", &it.assertion),
        ];
        self.post("/session", &format!("challenge={time}"), &fields)
    }

    pub fn get(&self, path: &str, cookie: &str) -> String {
        format!(
            "GET {path} HTTP/1.1\r\nhost: {}\r\ncookie: {cookie}\r\n\r\n",
            self.host
        )
    }

    pub fn post(&self, path: &str, plain: &str, fields: &[(&str, &[u8])]) -> String {
        let fields = fields
            .iter()
            .map(|(name, bytes)| format!("&{name}={}", STANDARD.encode(bytes).replace('+', "%2B")));
        let body = plain.to_owned() + &fields.collect::<Vec<_>>().concat();
        format!(
            "POST {path} HTTP/1.1\r\nhost: {}\r\nsec-fetch-site: same-origin\r\ncontent-length: {}\r\n\r\n{body}",
            self.host,
            body.len()
        )
    }
}
