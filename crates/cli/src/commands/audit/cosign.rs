//! Asks witnesses to sign a checkpoint (C2SP tlog-witness), and counts their signatures.

use crate::error::CliError;
use crate::https::causes;
use crate::limits::{WITNESS_ANSWER_BYTES_MAX, WITNESS_DEADLINE, WITNESSES_MAX};
use crate::output::Output;
use crate::show;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use conclave_backup::Archive;
use conclave_crypto::audit::{cosigned_at, witness_identity};
use conclave_tls::share_tls_provider;
use futures::future::join_all;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

const RETRY: &str = "check the witness's URL, and ask its owner whether it runs and knows this cluster's verifier key";
const NEW_KEY: &str =
    "give the witness's owner what `conclave audit succession` prints, for the option --log";
const ALARM: &str = "somebody has shown this witness another log of this cluster: keep the archive, and call the security officer. \
                     A restore that lost records looks the same (manual: Audit log)";

#[derive(Clone, Debug)]
pub(super) struct Witness {
    key: String,
    url: String,
}

pub(super) struct Witnesses(Vec<(Client, Witness)>);

/// The name of each witness that has signed, and when it signed.
pub(crate) type Witnessed<'a> = BTreeSet<(&'a str, String)>;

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

/// Reads `KEY@URL`.
pub(super) fn witness(text: &str) -> Result<Witness, &'static str> {
    let form = "write KEY@URL, with the key that the witness printed and a URL like http://witness.example:7380";
    let (public, url) = text.rsplit_once('@').ok_or(form)?;
    let is_plain = |it: Url| matches!(it.scheme(), "http" | "https") && !url.contains(['?', '#']);
    Ok(Witness {
        key: key(public)?,
        url: Url::parse(url)
            .is_ok_and(is_plain)
            .then(|| url.trim_end_matches('/').to_owned())
            .ok_or(form)?,
    })
}

/// The one line of `lines` that is this witness's valid signature of `checkpoint`. Any other line could spoil the checkpoint.
fn line_of(witness: &Witness, checkpoint: &str, lines: &str) -> Option<String> {
    let mut lines = lines.split_inclusive('\n');
    lines
        .find(|it| cosigned_at(&witness.key, &format!("{checkpoint}{it}")).is_ok())
        .map(str::to_owned)
}

fn key(text: &str) -> Result<String, &'static str> {
    witness_identity(text)
        .map(|_| text.to_owned())
        .ok_or("give the whole key, as `conclave audit witness` prints it")
}

impl Witnesses {
    pub(super) fn new(all: &[Witness]) -> Result<Self, CliError> {
        if all.len() > WITNESSES_MAX {
            return Err(CliError::Usage {
                problem: format!(
                    "a checkpoint can have {WITNESSES_MAX} witnesses, and {} were given",
                    all.len()
                ),
                remedy: "leave some of them out",
            });
        }
        share_tls_provider();
        let connect = |witness: &Witness| {
            let url = &witness.url;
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
                witness.clone(),
            ))
        };
        all.iter().map(connect).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the signature lines for the new checkpoint, and why some witnesses did not sign. If the log has not grown, such a witness
    /// keeps its earlier signature.
    pub(super) async fn ask(&self, old: &Archive, new: &Archive) -> (String, Vec<CliError>) {
        let answers = join_all(
            self.0
                .iter()
                .map(|(client, it)| ask(client, it, new, old.size())),
        )
        .await;
        let (mut lines, mut failures) = (BTreeSet::new(), Vec::new());
        for ((_, witness), answer) in self.0.iter().zip(answers) {
            let line = answer.map_err(|error| failures.push(error)).ok();
            lines.extend(line.or_else(|| line_of(witness, new.checkpoint(), old.checkpoint())));
        }
        (lines.into_iter().collect(), failures)
    }
}

async fn ask(
    client: &Client,
    witness: &Witness,
    archive: &Archive,
    known: u64,
) -> Result<String, CliError> {
    let url = &witness.url;
    let mut answer = post(client, url, archive, known).await?;
    let succession = archive.succession();
    if answer.0 == 403 && !succession.is_empty() {
        let (status, text) = send(client, url, "add-succession", succession).await?;
        if status != 200 {
            let why = format!(
                "it does not take the new audit key: {status} {:.300}",
                text.trim()
            );
            return Err(failed(url, why, NEW_KEY));
        }
        answer = post(client, url, archive, known).await?;
    }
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
    match answer {
        (200, lines) => line_of(witness, archive.checkpoint(), &lines)
            .ok_or_else(|| failed(url, "its answer has no valid signature by its key", RETRY)),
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
    send(client, url, "add-checkpoint", body).await
}

async fn send(
    client: &Client,
    url: &str,
    path: &str,
    body: String,
) -> Result<(u16, String), CliError> {
    let broken = |error| failed(url, causes(error), RETRY);
    let sent = client.post(format!("{url}/{path}")).body(body).send();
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
    pub(crate) fn check(&self, checkpoint: &str) -> Result<Witnessed<'_>, CliError> {
        let (keys, needed) = self.quorum();
        if needed > keys.len() {
            return Err(CliError::Usage {
                problem: format!(
                    "--witnesses is {needed}, and only {} different key(s) were given",
                    keys.len()
                ),
                remedy: "add a --witness-key for each witness that you trust",
            });
        }
        let (mut signed, mut missing) = (Vec::new(), Vec::new());
        for key in keys {
            let name = key.split('+').next().unwrap_or_default();
            match cosigned_at(key, checkpoint) {
                Ok(at) => signed.push((name, show::time_ms(at.saturating_mul(1_000)))),
                Err(_) => missing.push(name),
            }
        }
        if signed.len() < needed {
            return Err(CliError::Witness {
                problem: format!(
                    "{} of your witnesses signed this checkpoint, and you need {needed}; missing: {}",
                    signed.len(),
                    missing.join(", ")
                ),
                remedy: "do not trust this log yet, because others may see another one. Ask the operators for an archive with these \
                         signatures, or for a proof from such an archive",
            });
        }
        Ok(signed.into_iter().collect())
    }

    pub(crate) fn warn_if_weak(&self, output: Output) {
        let (keys, needed) = self.quorum();
        if !keys.is_empty() && needed <= keys.len() / 2 {
            output.note("warning: demand more than half of your witnesses, or two histories can each have their own witnesses");
        }
    }

    fn quorum(&self) -> (Vec<&str>, usize) {
        let keys = self
            .witness_keys
            .iter()
            .map(|it| (witness_identity(it), it.as_str()));
        let keys: Vec<_> = keys.collect::<BTreeMap<_, _>>().into_values().collect();
        let needed = self.witnesses.unwrap_or(keys.len());
        (keys, needed)
    }
}
