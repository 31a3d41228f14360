//! Asks witnesses to sign a checkpoint (C2SP tlog-witness), and counts their signatures.

use crate::error::CliError;
use crate::https::causes;
use crate::limits::{WITNESS_ANSWER_BYTES_MAX, WITNESS_DEADLINE, WITNESSES_MAX};
use crate::show;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use conclave_backup::Archive;
use conclave_crypto::audit::{cosigned_at, witness_identity};
use conclave_env::os::share_tls_provider;
use futures::future::join_all;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

const RETRY: &str = "check the witness's URL, and ask its owner whether it runs and knows this cluster's verifier key";
const ALARM: &str = "somebody has shown this witness another log of this cluster: keep the archive, and call the security officer. \
                     A restore that lost records looks the same (docs/audit.md)";

pub(super) struct Witnesses(Vec<(Client, String)>);

/// The name of each witness that has signed, and when it signed.
pub(super) type Witnessed<'a> = BTreeSet<(&'a str, String)>;

/// The witnesses whose signatures a checkpoint must have.
#[derive(Debug, Args)]
pub(crate) struct QuorumArgs {
    /// The key of a witness that you trust; repeat the option for several
    #[arg(long = "witness-key", value_name = "KEY", value_parser = key)]
    witness_keys: Vec<String>,
    /// How many of these witnesses must have signed [default: all]
    #[arg(long, value_name = "COUNT", requires = "witness_keys")]
    witnesses: Option<usize>,
}

pub(super) fn url(text: &str) -> Result<String, &'static str> {
    let is_plain =
        |it: Url| matches!(it.scheme(), "http" | "https") && !text.contains(['@', '?', '#']);
    let url = Url::parse(text)
        .is_ok_and(is_plain)
        .then(|| text.trim_end_matches('/').to_owned());
    url.ok_or("write a URL like https://witness.example")
}

fn key(text: &str) -> Result<String, &'static str> {
    witness_identity(text)
        .map(|_| text.to_owned())
        .ok_or("give the whole key, as `conclave audit witness` prints it")
}

impl Witnesses {
    pub(super) fn new(urls: &[String]) -> Result<Self, CliError> {
        if urls.len() > WITNESSES_MAX {
            return Err(CliError::Usage {
                problem: format!(
                    "a checkpoint can have {WITNESSES_MAX} witnesses, and {} were given",
                    urls.len()
                ),
                remedy: "leave some of them out",
            });
        }
        share_tls_provider();
        let witness = |url: &String| {
            let mut client = Client::builder()
                .redirect(Policy::none())
                .timeout(WITNESS_DEADLINE);
            if url.starts_with("http:") {
                client = client.tls_certs_only([]);
            }
            Ok((
                client
                    .build()
                    .map_err(|it| failed(url, causes(it), RETRY))?,
                url.clone(),
            ))
        };
        urls.iter().map(witness).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// The signature lines of each witness. `known` is the size that they have probably seen last.
    pub(super) async fn ask(&self, archive: &Archive, known: u64) -> Vec<Result<String, CliError>> {
        join_all(
            self.0
                .iter()
                .map(|(client, url)| ask(client, url, archive, known)),
        )
        .await
    }
}

async fn ask(
    client: &Client,
    url: &str,
    archive: &Archive,
    known: u64,
) -> Result<String, CliError> {
    let mut answer = post(client, url, archive, known).await?;
    if let (409, size) = &answer
        && let Ok(size) = size.trim().parse::<u64>()
    {
        if size > archive.size() {
            let why = format!(
                "it has seen {size} records, and the archive has {}",
                archive.size()
            );
            return Err(failed(
                url,
                why,
                "if another archive uses this witness, try again; otherwise call the security officer",
            ));
        }
        answer = post(client, url, archive, size).await?;
    }
    // The lines of one witness must not spoil the checkpoint.
    let origin = archive.checkpoint().lines().next();
    let is_signature = |line: &str| {
        let parts = line
            .strip_prefix("\u{2014} ")
            .and_then(|it| it.split_once(' '));
        parts.is_some_and(|(name, it)| {
            let is_name =
                !name.is_empty() && name.chars().all(|it| it.is_ascii_graphic() && it != '+');
            is_name && Some(name) != origin && STANDARD.decode(it).is_ok_and(|it| it.len() > 4)
        })
    };
    match answer {
        (200, lines) if lines.ends_with('\n') && lines.split_terminator('\n').all(is_signature) => {
            Ok(lines)
        }
        (200, _) => Err(failed(url, "its answer is no signature", RETRY)),
        (422, _) => Err(failed(
            url,
            "the log does not begin with the log that the witness has seen",
            ALARM,
        )),
        (status, text) => Err(failed(
            url,
            format!("it answers {status} {:.200}", text.trim()),
            RETRY,
        )),
    }
}

async fn post(
    client: &Client,
    url: &str,
    archive: &Archive,
    old: u64,
) -> Result<(u16, String), CliError> {
    let proof = archive
        .consistency(old)?
        .into_iter()
        .map(|it| STANDARD.encode(it) + "\n");
    let body = format!(
        "old {old}\n{}\n{}",
        proof.collect::<String>(),
        archive.checkpoint()
    );
    let broken = |error| failed(url, causes(error), RETRY);
    let sent = client
        .post(format!("{url}/add-checkpoint"))
        .body(body)
        .send();
    let (mut answer, mut bytes) = (sent.await.map_err(broken)?, Vec::new());
    while let Some(chunk) = answer.chunk().await.map_err(broken)? {
        bytes.extend(chunk);
        if bytes.len() > WITNESS_ANSWER_BYTES_MAX {
            return Err(failed(url, "its answer is too long", RETRY));
        }
    }
    Ok((
        answer.status().as_u16(),
        String::from_utf8_lossy(&bytes).into_owned(),
    ))
}

fn failed(url: &str, why: impl Display, remedy: &'static str) -> CliError {
    let problem = format!("the witness {url} did not sign: {why}");
    CliError::Witness { problem, remedy }
}

impl QuorumArgs {
    /// One key under two names counts once.
    pub(super) fn check(&self, checkpoint: &str) -> Result<Witnessed<'_>, CliError> {
        let keys = || {
            self.witness_keys
                .iter()
                .map(|it| (witness_identity(it), it))
        };
        let given = keys().collect::<BTreeMap<_, _>>().len();
        let needed = self.witnesses.unwrap_or(given);
        if needed > given {
            return Err(CliError::Usage {
                problem: format!(
                    "--witnesses is {needed}, and only {given} different key(s) were given"
                ),
                remedy: "add a --witness-key for each witness that you trust",
            });
        }
        let signed = keys().filter_map(|(identity, key)| {
            let at = show::time_ms(cosigned_at(key, checkpoint).ok()?.saturating_mul(1_000));
            Some((identity, (key.split('+').next()?, at)))
        });
        let signed: Witnessed<'_> = signed.collect::<BTreeMap<_, _>>().into_values().collect();
        if signed.len() < needed {
            return Err(CliError::Witness {
                problem: format!(
                    "{} of your witnesses signed this checkpoint, and you need {needed}",
                    signed.len()
                ),
                remedy: "do not trust this log yet: others may see another one. Only an archive has signatures of witnesses, and so \
                         do proofs from `conclave audit prove --archive`",
            });
        }
        Ok(signed)
    }
}
