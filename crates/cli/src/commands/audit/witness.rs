//! `conclave audit witness`: signs a checkpoint only if it extends the log that the witness signed last (C2SP tlog-witness).

use crate::error::CliError;
use crate::files;
use crate::limits::{WITNESS_PROOF_HASHES_MAX, WITNESS_REPORTS_MAX, WITNESS_STATE_BYTES_MAX};
use crate::output::Output;
use crate::session::Session;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use conclave_core::audit::{Hash, is_consistent};
use conclave_core::{AuditTree, sha256};
use conclave_crypto::audit::{cosign, witness_key};
use conclave_crypto::succession::AuditKeys;
use conclave_crypto::succession::verify_checkpoint;
use conclave_crypto::{AuditSigningSeed, CryptoError};
use conclave_env::os::{OsClock, OsEntropy};
use conclave_env::{Clock as _, Entropy as _};
use conclave_input::{Input, Kind};
use conclave_tls::{HttpAnswer, HttpRequest, serve_http};
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use serde_json::json;
use std::collections::BTreeSet;
use std::fs::File;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpListener;

pub(super) const HELP: &str = "\
Example:
  conclave audit witness --name witness.example/kms --dir /var/lib/witness --listen 0.0.0.0:7380 --log 'conclave.example/…+c74f20a3+ARpc…'

Run this on a machine that the cluster's operators do not control. It needs no certificate, and sees only sizes and hashes. It prints
its key: give this key to everybody who verifies the log. The witness speaks plain HTTP, because both sides sign what they send.";

const STATE: Kind = Kind::new("the files of a witness", WITNESS_STATE_BYTES_MAX);

#[derive(Debug, Args)]
pub(crate) struct WitnessArgs {
    /// The name in the witness's signatures, such as a URL without https://
    #[arg(long, value_parser = name)]
    name: String,
    /// Where the witness keeps its private key, and the last checkpoint of each log
    #[arg(long)]
    dir: PathBuf,
    /// Where the witness listens
    #[arg(long, value_name = "HOST:PORT")]
    listen: String,
    /// The verifier key of a cluster, or its succession; repeat the option for several
    #[arg(long = "log", value_name = "KEY", required = true, value_parser = crate::parse::verifier_key)]
    logs: Vec<String>,
}

fn name(text: &str) -> Result<String, &'static str> {
    let is_good = (1..=200).contains(&text.len())
        && text.chars().all(|it| it.is_ascii_graphic() && it != '+');
    is_good
        .then(|| text.to_owned())
        .ok_or("write at most 200 ASCII characters, without spaces and without +")
}

struct Witness {
    name: String,
    dir: PathBuf,
    logs: Vec<String>,
    seed: AuditSigningSeed,
    output: Output,
    /// Refused checkpoints that are reported already. Each entry has the hash of the checkpoint, and `true` if the checkpoint
    /// proved two histories.
    reported: BTreeSet<(Hash, bool)>,
    _lock: File,
}

/// A request to sign: the size that the witness has seen, the proof, and the checkpoint.
type Asked<'a> = (u64, Vec<Hash>, &'a str);

pub(super) async fn run(args: WitnessArgs, session: &Session) -> Result<(), CliError> {
    let listen = args.listen.clone();
    let witness = Witness::open(args, session.output)?;
    let listener = TcpListener::bind(&listen)
        .await
        .and_then(|it| Ok((it.local_addr()?, it)));
    let (address, listener) = listener.map_err(|error| CliError::Usage {
        problem: format!("cannot listen on {listen}: {error}"),
        remedy: "give a free address of this machine, as HOST:PORT",
    })?;
    let key = witness_key(&witness.seed, &witness.name).expect("the parser has checked the name");
    session.output.print(
        || format!("listening: http://{address}\nkey:       {key}"),
        || json!({ "url": format!("http://{address}"), "key": key }),
    )?;
    // One request at a time. Otherwise an older checkpoint could replace a newer one.
    let witness = Arc::new(Mutex::new(witness));
    match serve_http(listener, move |request| {
        ready(witness.lock().answer(&request))
    })
    .await {}
}

impl Witness {
    fn open(
        WitnessArgs {
            name,
            dir,
            mut logs,
            ..
        }: WitnessArgs,
        output: Output,
    ) -> Result<Self, CliError> {
        files::create_dir(&dir)?;
        let lock = File::open(&dir).map_err(CliError::file("open", &dir))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|_| CliError::Usage {
            problem: format!("another witness uses {}", dir.display()),
            remedy: "stop it, or name another directory",
        })?;
        let path = dir.join("private-key");
        if !path.exists() {
            files::replace(
                &path,
                AuditSigningSeed::from_fn(|it| OsEntropy::new().fill(it)).expose(),
            )?;
        }
        for log in &mut logs {
            // If they differ, the owner's succession counts.
            let stored = read(&succession_file(&dir, log))?.unwrap_or_default();
            if let Ok(later) = followed(log, &stored) {
                *log = later;
            }
        }
        let seed = AuditSigningSeed::from_slice(Input::read(&path, STATE)?.raw());
        let expected = "the private key of a witness";
        Ok(Self {
            seed: seed.map_err(|_| CliError::NoKey { path, expected })?,
            name,
            dir,
            logs,
            output,
            reported: BTreeSet::new(),
            _lock: lock,
        })
    }

    fn answer(&mut self, request: &HttpRequest) -> HttpAnswer {
        let asked = std::str::from_utf8(request.body()).ok().and_then(parse);
        let answer = match (request.method().as_str(), request.uri().path(), asked) {
            ("POST", "/add-checkpoint", Some(asked)) => self.add(asked),
            ("POST", "/add-checkpoint", None) => {
                Ok(HttpAnswer::line(400, "send a request of C2SP tlog-witness"))
            }
            ("POST", "/add-succession", _) => self.follow(&String::from_utf8_lossy(request.body())),
            ("GET", path, _) => self.show(path),
            _ => Ok(HttpAnswer::line(
                404,
                "this is a witness of C2SP tlog-witness",
            )),
        };
        answer.unwrap_or_else(|error| {
            self.output.error(&error);
            HttpAnswer::line(500, "the witness cannot use its files: tell its owner")
        })
    }

    fn show(&self, path: &str) -> Result<HttpAnswer, CliError> {
        let key = self
            .logs
            .iter()
            .find(|key| path == format!("/{}/checkpoint", file_name(key)));
        let last = key
            .map(|it| read(&self.dir.join(file_name(it))))
            .transpose()?
            .flatten();
        Ok(last.map_or_else(
            || HttpAnswer::line(404, "no such checkpoint"),
            |it| HttpAnswer::line(200, it.trim_end()),
        ))
    }

    /// Anybody may send a succession, because custodians have signed it.
    fn follow(&mut self, offered: &str) -> Result<HttpAnswer, CliError> {
        let Some(log) = self
            .logs
            .iter_mut()
            .find(|it| origin(it) == origin(offered))
        else {
            return Ok(HttpAnswer::line(404, "this witness does not know the log"));
        };
        match followed(log, offered) {
            Err(why) => return Ok(HttpAnswer::line(403, why)),
            Ok(later) if later == *log => {}
            Ok(later) => {
                files::replace(&succession_file(&self.dir, log), later.as_bytes())?;
                *log = later;
            }
        }
        Ok(HttpAnswer::line(200, "this witness has the succession"))
    }

    fn add(&mut self, (old, proof, checkpoint): Asked<'_>) -> Result<HttpAnswer, CliError> {
        let Some(key) = self
            .logs
            .iter()
            .find(|key| checkpoint.lines().next() == Some(origin(key)))
        else {
            return Ok(HttpAnswer::line(404, "this witness does not know the log"));
        };
        let Some(new) = by_newest_key(key, checkpoint) else {
            return Ok(HttpAnswer::line(
                403,
                "the log has not signed this checkpoint",
            ));
        };
        if old > new.0 {
            return Ok(HttpAnswer::line(
                400,
                "the old size is greater than the checkpoint's size",
            ));
        }
        let path = self.dir.join(file_name(key));
        let last = read(&path)?
            .map(|it| verify_checkpoint(key, &it))
            .transpose();
        let last = last.map_err(|_| CliError::NoKey {
            path: path.clone(),
            expected: "a checkpoint of this log",
        })?;
        let last = last.unwrap_or((0, AuditTree::default().root()));
        if old != last.0 {
            let content_type = "text/x.tlog.size";
            return Ok(HttpAnswer {
                content_type,
                ..HttpAnswer::line(409, last.0)
            });
        }
        // Only the line that verifies: with other lines, a stranger could make the stored file too long.
        let (text, signatures) = checkpoint.rsplit_once("\n\n").unwrap_or_default();
        let mut notes = signatures
            .split_inclusive('\n')
            .map(|it| format!("{text}\n\n{it}"));
        let checkpoint = notes
            .find(|it| by_newest_key(key, it).is_some())
            .expect("one line has verified");
        if !is_consistent(last, new, &proof) {
            let is_proved = last.0 == new.0;
            let refusal = (sha256(text.as_bytes()), is_proved);
            if new != last && !self.reported.contains(&refusal) {
                self.report(&path, &checkpoint, is_proved)?;
                if self.reported.len() == WITNESS_REPORTS_MAX {
                    self.reported.clear();
                }
                self.reported.insert(refusal);
            }
            return Ok(HttpAnswer::line(
                422,
                "this log does not begin with the log that the witness has seen",
            ));
        }
        let line = cosign(&self.seed, &self.name, &checkpoint, OsClock.now().0 / 1_000)
            .expect("the checkpoint was verified");
        files::replace(&path, [checkpoint.as_str(), &line].concat().as_bytes())?;
        Ok(HttpAnswer::line(200, line.trim_end()))
    }

    /// The signed checkpoint is evidence. Only the first one of each kind gets a file, so that nobody can overwrite it or fill the
    /// disk. An attacker can fill the file first, with a wrong proof. So the message has both checkpoints.
    fn report(&self, last: &Path, checkpoint: &str, is_proved: bool) -> Result<(), CliError> {
        let (extension, what) = if is_proved {
            (
                "two-histories",
                "the log has signed two roots for the same size",
            )
        } else {
            ("refused", "a checkpoint came without a valid proof")
        };
        let path = last.with_extension(extension);
        let signed = read(last)?.unwrap_or_default();
        if !path.exists() {
            files::replace(
                &path.with_extension(format!("{extension}-signed")),
                signed.as_bytes(),
            )?;
            files::replace(&path, checkpoint.as_bytes())?;
        }
        self.output.error(&CliError::Witness {
            problem: format!(
                "{what}: {checkpoint:?}. The witness has signed {signed:?}. The first such checkpoint is in {}",
                path.display()
            ),
            remedy: "tell the log's auditors, and see \"Two histories\" in the manual (Audit log)",
        });
        Ok(())
    }
}

/// The thief of a retired key could sign another history below its last record, and lead the witness astray.
fn by_newest_key(keys: &str, checkpoint: &str) -> Option<(u64, Hash)> {
    verify_checkpoint(AuditKeys::parse(keys).ok()?.newest(), checkpoint).ok()
}

fn followed(known: &str, offered: &str) -> Result<String, CryptoError> {
    let mut keys = AuditKeys::parse(known)?;
    keys.follow(offered)?;
    Ok(keys.to_string())
}

fn succession_file(dir: &Path, keys: &str) -> PathBuf {
    dir.join(file_name(keys)).with_extension("succession")
}

/// The name of a verifier key, or of the first key of a succession.
fn origin(keys: &str) -> &str {
    let before = keys.split('+').next().unwrap_or_default();
    before.rsplit(' ').next().unwrap_or_default()
}

fn file_name(verifier_key: &str) -> String {
    hex::encode(sha256(origin(verifier_key).as_bytes()))
}

/// `None` only if there is no such file.
fn read(path: &Path) -> Result<Option<String>, CliError> {
    if !path.try_exists().map_err(CliError::file("read", path))? {
        return Ok(None);
    }
    Ok(Some(
        String::from_utf8_lossy(Input::read(path, STATE)?.raw()).into_owned(),
    ))
}

fn parse(body: &str) -> Option<Asked<'_>> {
    let (head, checkpoint) = body.split_once("\n\n")?;
    let mut lines = head.split('\n');
    let old = lines.next()?.strip_prefix("old ")?;
    let old = old.parse().ok().filter(|it: &u64| it.to_string() == old)?;
    let proof = lines.map(|it| STANDARD.decode(it).ok()?.try_into().ok());
    let proof: Vec<Hash> = proof.collect::<Option<_>>()?;
    (proof.len() <= WITNESS_PROOF_HASHES_MAX).then_some((old, proof, checkpoint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;
    use conclave_core::audit::leaf_hash;
    use conclave_crypto::audit::{checkpoint, cosigned_at, verifier_key};

    fn seed(byte: u8) -> AuditSigningSeed {
        AuditSigningSeed::from_fn(|it| it.fill(byte))
    }

    /// Each letter is a leaf.
    fn signed(signer: u8, origin: &str, leaves: &str) -> String {
        let mut log = AuditTree::default();
        leaves.bytes().for_each(|it| drop(log.append(&[it])));
        checkpoint(&seed(signer), origin, log.size(), &log.root()).unwrap()
    }

    fn open(dir: &Path) -> Result<Witness, CliError> {
        let args = WitnessArgs {
            name: "w".to_owned(),
            dir: dir.to_owned(),
            listen: String::new(),
            logs: vec![verifier_key(&seed(1), "log").unwrap()],
        };
        Witness::open(args, Output::new(Format::Json))
    }

    #[test]
    fn one_log_cannot_hide_the_fork_of_another() {
        let dir = tempfile::tempdir().unwrap();
        let mut witness = open(dir.path()).unwrap();
        witness.logs.push(verifier_key(&seed(2), "other").unwrap());
        for (signer, log) in [(2, "other"), (1, "log")] {
            for (old, leaves) in [(0, "a"), (1, "x")] {
                let body = format!("old {old}\n\n{}", signed(signer, log, leaves));
                let request = http::Request::post("/add-checkpoint").body(body.into());
                witness.answer(&request.unwrap());
            }
            let kept = dir.path().join(file_name(log));
            assert!(kept.with_extension("two-histories").exists(), "{log}");
        }
    }

    #[test]
    fn an_early_report_does_not_hide_a_later_proof() {
        let dir = tempfile::tempdir().unwrap();
        let mut witness = open(dir.path()).unwrap();
        let proof = format!("1\n{}", STANDARD.encode(leaf_hash(b"b")));
        for (old, leaves, status) in [
            ("0", "a", 200),
            ("1", "ax", 422),
            (&proof, "ab", 200),
            ("2", "ax", 422),
        ] {
            let body = format!("old {old}\n\n{}", signed(1, "log", leaves));
            let request = http::Request::post("/add-checkpoint").body(body.into());
            assert_eq!(witness.answer(&request.unwrap()).status, status);
        }
        let kept = dir
            .path()
            .join(file_name("log"))
            .with_extension("two-histories");
        assert_eq!(read(&kept).unwrap(), Some(signed(1, "log", "ax")));
    }

    #[test]
    fn a_witness_signs_one_history_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let open = || open(dir.path());
        let first = open().unwrap();
        assert!(open().is_err());
        let key = witness_key(&first.seed, "w").unwrap();
        drop(first);
        let after = |leaf: u8| format!("\n{}", STANDARD.encode(leaf_hash(&[leaf])));
        // With this line, and the witness's own, the checkpoint would be too long to be read again.
        let padding = format!("\u{2014} log {}\n", "A".repeat(65_360));
        for (old, checkpoint, status) in [
            ("0".to_owned(), signed(1, "other", "ab"), 404),
            ("0".to_owned(), signed(2, "log", "ab"), 403),
            ("00".to_owned(), signed(1, "log", "ab"), 400),
            ("3".to_owned(), signed(1, "log", "ab"), 400),
            ("0".to_owned(), signed(1, "log", "ab") + &padding, 200),
            ("0".to_owned(), signed(1, "log", "xyz"), 409),
            (format!("2{}", after(b'c')), signed(1, "log", "ab"), 422),
            ("2".to_owned(), signed(1, "log", "abz"), 422),
            ("2".to_owned(), signed(1, "log", "ax"), 422),
            (format!("2{}", after(b'c')), signed(1, "log", "axc"), 422),
            ("2".to_owned(), signed(1, "log", "abc"), 422),
            (format!("2{}", after(b'c')), signed(1, "log", "abc"), 200),
            ("2".to_owned(), signed(1, "log", "ab"), 409),
            ("3".to_owned(), signed(1, "log", "abc"), 200),
        ] {
            let request = http::Request::post("/add-checkpoint")
                .body(format!("old {old}\n\n{checkpoint}").into());
            let answer = open().unwrap().answer(&request.unwrap());
            assert_eq!(answer.status, status, "old {old}: {checkpoint}");
            let cosigned = checkpoint + std::str::from_utf8(&answer.body).unwrap();
            assert_eq!(cosigned_at(&key, &cosigned).is_ok(), status == 200);
        }
        for (kind, leaves) in [("refused", "abz"), ("two-histories", "ax")] {
            let kept = dir.path().join(file_name("log")).with_extension(kind);
            assert_eq!(read(&kept).unwrap(), Some(signed(1, "log", leaves)));
        }
    }
}
