//! Gets a token for a login from an issuer: by the device flow, or from GitHub Actions.

use crate::dialog::Dialog;
use crate::error::Error;
use crate::https::{Https, text};
use crate::limits::{DEVICE_POLL_PAUSE, DEVICE_WAIT_MAX};
use conclave_client::ClientError;
use reqwest::Url;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Asks GitHub Actions for a token. `variable` looks up the settings of the job.
pub async fn from_github(
    audience: &str,
    variable: fn(&str) -> Option<String>,
) -> Result<String, Error> {
    let variable = |name| variable(&format!("ACTIONS_ID_TOKEN_REQUEST_{name}"));
    let url =
        variable("URL").and_then(|url| Url::parse_with_params(&url, [("audience", audience)]).ok());
    let (url, bearer) = url.zip(variable("TOKEN")).ok_or_else(|| Error::Settings {
        problem: "GitHub Actions has not set ACTIONS_ID_TOKEN_REQUEST_URL and ACTIONS_ID_TOKEN_REQUEST_TOKEN".to_owned(),
        remedy: "give the job `permissions: id-token: write`",
    })?;
    let answer = Https::new()?.get(url.as_str(), Some(&bearer)).await?;
    text(&answer, "value", url.as_str()).map(str::to_owned)
}

/// Has a person confirm the login in a browser: the device flow of RFC 8628.
pub async fn from_browser(
    issuer: &str,
    client_id: &str,
    secret: Option<&str>,
    dialog: &dyn Dialog,
) -> Result<String, Error> {
    let https = Https::new()?;
    let found = https.discover(issuer).await?;
    let (begin, poll) = (
        text(&found, "device_authorization_endpoint", issuer)?,
        text(&found, "token_endpoint", issuer)?,
    );
    let mut client = vec![("client_id", client_id)];
    client.extend(secret.map(|secret| ("client_secret", secret)));

    let device = https
        .post(begin, &[&client[..], &[("scope", "openid")]].concat())
        .await?;
    let code = text(&device, "user_code", begin)?;
    // Google uses the second name.
    let page = text(&device, "verification_uri", begin)
        .or_else(|_| text(&device, "verification_url", begin))?;
    dialog.explain(&format!("Open {page} and enter the code {code}"));

    let seconds = |name: &str| {
        device[name]
            .as_u64()
            .map(|seconds| Duration::from_secs(seconds).min(DEVICE_WAIT_MAX))
    };
    let end = Instant::now() + seconds("expires_in").unwrap_or(DEVICE_WAIT_MAX);
    let mut pause = seconds("interval")
        .unwrap_or(DEVICE_POLL_PAUSE)
        .max(Duration::from_secs(1));
    client.push(("grant_type", "urn:ietf:params:oauth:grant-type:device_code"));
    client.push(("device_code", text(&device, "device_code", begin)?));
    while Instant::now() < end {
        sleep(pause).await;
        let answer = https.post(poll, &client).await?;
        match answer["error"].as_str() {
            Some("authorization_pending") => {}
            Some("slow_down") => pause += DEVICE_POLL_PAUSE,
            Some(_) | None => return text(&answer, "id_token", poll).map(str::to_owned),
        }
    }
    let problem = "nobody has entered the code in time".to_owned();
    Err(ClientError::Proof { problem }.into())
}
