//! Asks witnesses to sign a checkpoint (C2SP tlog-witness).

use super::quorum::parse_witness_key;
use crate::error::Error;
use crate::https::{causes, client_builder, read_body};
use crate::limits::{WITNESS_ANSWER_BYTES_MAX, WITNESS_DEADLINE, WITNESSES_MAX};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_backup::Archive;
use conclave_crypto::audit::cosigned_at;
use futures::future::join_all;
use reqwest::{Client, Url};
use std::collections::BTreeSet;
use std::fmt::Display;

const RETRY: &str = "check the witness's URL, and ask its owner whether it runs and knows this cluster's verifier key";
const NEW_KEY: &str =
    "give the witness's owner what `conclave audit succession` prints, for the option --log";
const ALARM: &str = "somebody has shown this witness another log of this cluster: keep the archive, and call the security officer. \
                     A restore that lost records looks the same (manual: Audit log)";

#[derive(Clone, Debug)]
pub struct Witness {
    key: String,
    url: String,
}

pub(super) struct Witnesses(Vec<(Client, Witness)>);

impl Witness {
    /// Reads `KEY@URL`.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let form = "write KEY@URL, with the key that the witness printed and a URL like http://witness.example:7380";
        let (public, url) = text.rsplit_once('@').ok_or(form)?;
        let is_plain =
            |parsed: Url| matches!(parsed.scheme(), "http" | "https") && !url.contains(['?', '#']);
        Ok(Self {
            key: parse_witness_key(public)?,
            url: Url::parse(url)
                .is_ok_and(is_plain)
                .then(|| url.trim_end_matches('/').to_owned())
                .ok_or(form)?,
        })
    }
}

/// Returns the one line of `lines` that is this witness's valid signature of `checkpoint`. Any other line could spoil the checkpoint.
fn line_of(witness: &Witness, checkpoint: &str, lines: &str) -> Option<String> {
    let mut lines = lines.split_inclusive('\n');
    lines
        .find(|line| cosigned_at(&witness.key, &format!("{checkpoint}{line}")).is_ok())
        .map(str::to_owned)
}

impl Witnesses {
    pub(super) fn new(all: &[Witness]) -> Result<Self, Error> {
        if all.len() > WITNESSES_MAX {
            return Err(Error::Usage {
                problem: format!(
                    "a checkpoint can have {WITNESSES_MAX} witnesses, and {} were given",
                    all.len()
                ),
                remedy: "leave some of them out",
            });
        }
        let connect = |witness: &Witness| {
            let url = &witness.url;
            let mut client = client_builder(WITNESS_DEADLINE);
            if url.starts_with("http:") {
                client = client.tls_certs_only([]);
            }
            Ok((
                client
                    .build()
                    .map_err(|error| failed(url, causes(error), RETRY))?,
                witness.clone(),
            ))
        };
        all.iter().map(connect).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the signature lines for the new checkpoint, and why some witnesses did not sign. If the log has not grown, such a witness
    /// keeps its earlier signature.
    pub(super) async fn ask(&self, old: &Archive, new: &Archive) -> (String, Vec<Error>) {
        let answers = join_all(
            self.0
                .iter()
                .map(|(client, witness)| ask(client, witness, new, old.size())),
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
) -> Result<String, Error> {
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
) -> Result<(u16, String), Error> {
    let proof = archive
        .consistency(old)?
        .into_iter()
        .map(|hash| STANDARD.encode(hash) + "\n");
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
) -> Result<(u16, String), Error> {
    let broken = |error| failed(url, causes(error), RETRY);
    let sent = client.post(format!("{url}/{path}")).body(body).send();
    let mut answer = sent.await.map_err(broken)?;
    let bytes = read_body(&mut answer, WITNESS_ANSWER_BYTES_MAX)
        .await
        .map_err(broken)?;
    let bytes = bytes.ok_or_else(|| failed(url, "its answer is too long", RETRY))?;
    Ok((
        answer.status().as_u16(),
        String::from_utf8_lossy(&bytes).into_owned(),
    ))
}

fn failed(url: &str, why: impl Display, remedy: &'static str) -> Error {
    let problem = format!("the witness {url} did not sign: {why}");
    Error::Witness { problem, remedy }
}
