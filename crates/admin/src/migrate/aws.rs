//! Calls `Decrypt` of AWS KMS. `object_store` finds the credentials and signs, as it does for backups in S3.

use crate::error::Error;
use crate::https::{causes, client_builder, read_body};
use crate::limits::{AWS_ANSWER_BYTES_MAX, AWS_DEADLINE, AWS_PAUSES};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_backup::Connector;
use conclave_input::{Input, Kind};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use reqwest::{Certificate, Client, StatusCode, Url};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::time::sleep;
use zeroize::Zeroizing;

const CREDENTIAL_VARIABLES: [&str; 13] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_DEFAULT_REGION",
    "AWS_REGION",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_ENDPOINT_URL_STS",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_METADATA_ENDPOINT",
];

const CHECK_CREDENTIALS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a profile, run this with AWS CLI 2: \
    eval \"$(aws configure export-credentials --format env)\"";
const CHECK_ENDPOINT: &str = "check AWS_REGION, AWS_ENDPOINT_URL_KMS and AWS_CA_BUNDLE";
const CHECK_LINE: &str =
    "check the ciphertext and its context. Correct or remove this line, and run the command again";
const CHECK_KEY: &str = "check --from. If it is right, another key has made this ciphertext: find out why before you move it";
const CHECK_ACCESS: &str = "check that your AWS credentials are valid, that they allow kms:Decrypt, and that the key is enabled in this region";

/// Looks up one of the settings that AWS's own tools take from the environment.
pub type Variables = fn(&str) -> Option<String>;

pub(super) struct AwsKms {
    http: Client,
    url: Url,
    region: String,
    credentials: AwsCredentialProvider,
    key: Option<String>,
    successes: AtomicU64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AwsResponse {
    #[serde(rename = "Plaintext")]
    plaintext: Option<String>,
    #[serde(rename = "__type")]
    exception: String,
    #[serde(alias = "Message")]
    message: Option<String>,
}

enum Failure {
    Passing(Error),
    Lasting(Error),
}

impl AwsKms {
    /// Finds the region and the credentials. With `key`, AWS refuses the ciphertexts of all other keys.
    pub(super) async fn new(key: Option<String>, variable: Variables) -> Result<Self, Error> {
        let is_region = |text: &String| {
            text.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.filter(is_region).ok_or_else(|| Error::Settings {
            problem: "AWS_REGION is not set, or is not the name of a region".to_owned(),
            remedy: "set AWS_REGION to the region of the old keys, for example eu-west-1",
        })?;
        let kms = Self {
            http: http(variable)?,
            url: endpoint(&region, variable)?,
            region,
            credentials: credentials(variable)?,
            key,
            successes: AtomicU64::new(0),
        };
        kms.credential().await?;
        Ok(kms)
    }

    /// Decrypts a `ciphertext` in base64. Tries again while AWS is busy or cannot be reached. Under a quota, other calls may win each
    /// time. So after the success of another call, this call has all its retries again.
    pub(super) async fn decrypt(
        &self,
        ciphertext: &str,
        context: &BTreeMap<String, String>,
    ) -> Result<Zeroizing<Vec<u8>>, Error> {
        let mut body = json!({ "CiphertextBlob": ciphertext, "EncryptionContext": context });
        if let Some(key) = &self.key {
            body["KeyId"] = json!(key);
        }
        let (mut pauses, mut successes) = (AWS_PAUSES.into_iter(), self.successes.load(Relaxed));
        loop {
            let error = match self.ask(self.signed(body.to_string()).await?).await {
                Ok(plaintext) => {
                    self.successes.fetch_add(1, Relaxed);
                    return Ok(plaintext);
                }
                Err(Failure::Lasting(error)) => return Err(error),
                Err(Failure::Passing(error)) => error,
            };
            let now = self.successes.load(Relaxed);
            if std::mem::replace(&mut successes, now) < now {
                pauses = AWS_PAUSES.into_iter();
            }
            sleep(pauses.next().ok_or(error)?).await;
        }
    }

    async fn credential(&self) -> Result<Arc<AwsCredential>, Error> {
        let found = self.credentials.get_credential().await;
        // The library's text can quote the answer of a server that gives out credentials.
        let found = found.map_err(|_| {
            no_credentials("the AWS_ variables have none, and no IAM role gave any")
        })?;
        // The signer panics at other characters.
        let is_graphic = |text: &String| text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_graphic(&found.key_id) || !found.token.iter().all(is_graphic) {
            return Err(no_credentials(
                "the access key or the session token has a character that is not allowed",
            ));
        }
        Ok(found)
    }

    async fn signed(&self, body: String) -> Result<reqwest::Request, Error> {
        let request = http::Request::post(self.url.as_str())
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", "TrentService.Decrypt")
            .body(body.clone().into());
        let mut request = request.map_err(bad_endpoint)?;
        AwsAuthorizer::new(&*self.credential().await?, "kms", &self.region)
            .try_authorize(&mut request, None)
            .map_err(no_credentials)?;
        request.map(|_| body).try_into().map_err(bad_endpoint)
    }

    async fn ask(&self, request: reqwest::Request) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let broken = |error| {
            let problem = format!("cannot reach {}: {}", self.url, causes(error));
            Failure::Passing(aws_error(problem, CHECK_ENDPOINT))
        };
        let mut response = self.http.execute(request).await.map_err(broken)?;
        let body = read_body(&mut response, AWS_ANSWER_BYTES_MAX)
            .await
            .map_err(broken)?;
        judge(response.status(), &body.unwrap_or_default())
    }
}

fn judge(status: StatusCode, body: &[u8]) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let answer: AwsResponse = serde_json::from_slice(body).unwrap_or_default();
    if let Some(text) = answer.plaintext.map(Zeroizing::new)
        && let Ok(plaintext) = STANDARD.decode(&*text).map(Zeroizing::new)
        && status.is_success()
        && !plaintext.is_empty()
    {
        return Ok(plaintext);
    }
    // `__type` can have the form `namespace#Exception`.
    let exception = answer.exception.rsplit('#').next().unwrap_or_default();
    let is_busy = exception == "ThrottlingException" || status == StatusCode::TOO_MANY_REQUESTS;
    // At a wrong signature, the message can quote the request, with the session token.
    let message = answer.message.filter(|_| !exception.contains("Signature"));
    let problem = match (
        exception,
        message
            .as_deref()
            .and_then(|message| message.lines().next()),
    ) {
        ("", _) => format!("AWS KMS answers {status}, without a plaintext"),
        (_, None) => format!("AWS KMS answers {exception}"),
        (_, Some(message)) => format!("AWS KMS answers {exception}: {message}"),
    };
    if is_busy || status.is_server_error() {
        return Err(Failure::Passing(aws_error(
            problem,
            "run the command again later",
        )));
    }
    let remedy = match exception {
        "" => CHECK_ENDPOINT,
        "IncorrectKeyException" => CHECK_KEY,
        "InvalidCiphertextException" | "InvalidKeyUsageException" | "ValidationException" => {
            CHECK_LINE
        }
        _ => CHECK_ACCESS,
    };
    Err(Failure::Lasting(aws_error(problem, remedy)))
}

/// Makes the source of credentials. `object_store` provides it only through an S3 store, so we build one. We send no request to its bucket.
fn credentials(variable: Variables) -> Result<AwsCredentialProvider, Error> {
    let mut store = AmazonS3Builder::new().with_bucket_name("none");
    for name in CREDENTIAL_VARIABLES {
        let Some(value) = variable(name) else {
            continue;
        };
        // The library panics at a malformed address.
        let is_address = name.contains("_URI") || name.contains("_ENDPOINT");
        if is_address && value.parse::<http::Uri>().is_err() {
            return Err(no_credentials(format!("{name} is not an address")));
        }
        let setting = name.to_ascii_lowercase().parse();
        store = store.with_config(setting.map_err(no_credentials)?, value);
    }
    let retry = RetryConfig {
        max_retries: 1,
        ..RetryConfig::default()
    };
    let store = store.with_retry(retry).with_http_connector(Connector);
    Ok(store.build().map_err(no_credentials)?.credentials().clone())
}

fn endpoint(region: &str, variable: Variables) -> Result<Url, Error> {
    let named = variable("AWS_ENDPOINT_URL_KMS").or_else(|| variable("AWS_ENDPOINT_URL"));
    let china = if region.starts_with("cn-") { ".cn" } else { "" };
    let url = named.unwrap_or_else(|| format!("https://kms.{region}.amazonaws.com{china}"));
    let url = Url::parse(&url).map_err(bad_endpoint)?;
    if url.scheme() != "https" || url.password().is_some() {
        return Err(bad_endpoint(
            "it must begin with https://, and have no password",
        ));
    }
    Ok(url)
}

fn http(variable: Variables) -> Result<Client, Error> {
    let unusable = |why: String| Error::Settings {
        problem: format!("cannot set up TLS for AWS KMS: {why}"),
        remedy: "check that AWS_CA_BUNDLE names a file with certificates",
    };
    let mut client = client_builder(AWS_DEADLINE);
    if let Some(path) = variable("AWS_CA_BUNDLE") {
        let bundle = Input::read(Path::new(&path), Kind::CERTIFICATES)?.certificates();
        let bundle = bundle.map_err(Error::input("BAD_SETTINGS"))?;
        let authorities: Result<Vec<_>, _> = bundle
            .iter()
            .map(|der| Certificate::from_der(der))
            .collect();
        client = client.tls_certs_only(authorities.map_err(|error| unusable(causes(error)))?);
    }
    client.build().map_err(|error| unusable(causes(error)))
}

fn aws_error(problem: String, remedy: &'static str) -> Error {
    Error::Aws { problem, remedy }
}

fn bad_endpoint(why: impl Display) -> Error {
    Error::Settings {
        problem: format!("the endpoint of AWS KMS is not valid: {why}"),
        remedy: CHECK_ENDPOINT,
    }
}

fn no_credentials(why: impl Display) -> Error {
    Error::Settings {
        problem: format!("there are no usable credentials for AWS: {why}"),
        remedy: CHECK_CREDENTIALS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_passing_failures_are_tried_again_and_no_error_has_a_secret() {
        for (status, body, is_passing) in [
            (400, r#"{"__type":"com.amazon#ThrottlingException"}"#, true),
            (503, "<html>hidden", true),
            (500, r#"{"Plaintext":"hidden00"}"#, true),
            (200, r#"{"Plaintext":"hidden!"}"#, false),
            (200, r#"{"Plaintext":""}"#, false),
            (
                400,
                r#"{"__type":"InvalidSignatureException","message":"token:hidden"}"#,
                false,
            ),
            (
                400,
                r#"{"__type":"Other","Message":"no\ntoken:hidden"}"#,
                false,
            ),
        ] {
            let failure =
                judge(StatusCode::from_u16(status).unwrap(), body.as_bytes()).unwrap_err();
            assert_eq!(matches!(failure, Failure::Passing(_)), is_passing, "{body}");
            let (Failure::Passing(error) | Failure::Lasting(error)) = failure;
            assert!(!error.to_string().contains("hidden"), "{error}");
        }
    }
}
