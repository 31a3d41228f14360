//! The witness: signs a checkpoint only if it extends the log that the witness signed last (C2SP tlog-witness).

use crate::dialog::Dialog;
use crate::error::Error;
use crate::files;
use crate::limits::{WITNESS_PROOF_HASHES_MAX, WITNESS_REPORTS_MAX, WITNESS_STATE_BYTES_MAX};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_core::audit::{Hash, is_consistent};
use conclave_core::{AuditTree, sha256};
use conclave_crypto::audit::{cosign, witness_key};
use conclave_crypto::succession::AuditKeys;
use conclave_crypto::succession::verify_checkpoint;
use conclave_crypto::{AuditSigningSeed, CryptoError};
use conclave_env::{Clock, Entropy};
use conclave_input::{Input, Kind};
use conclave_tls::{HttpAnswer, HttpRequest, serve_http};
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::File;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpListener;

const STATE: Kind = Kind::new("the files of a witness", WITNESS_STATE_BYTES_MAX);

pub struct Witness {
    name: String,
    dir: PathBuf,
    logs: Vec<String>,
    seed: AuditSigningSeed,
    clock: Arc<dyn Clock>,
    dialog: Arc<dyn Dialog>,
    /// Refused checkpoints that are reported already. Each entry has the hash of the checkpoint, and `true` if the checkpoint
    /// proved two histories.
    reported: BTreeSet<(Hash, bool)>,
    _lock: File,
}

/// A request to sign a checkpoint.
struct Request<'a> {
    /// The size that the witness has seen, as the caller believes.
    old: u64,
    proof: Vec<Hash>,
    checkpoint: &'a str,
}

pub fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_good = (1..=200).contains(&text.len())
        && text
            .chars()
            .all(|letter| letter.is_ascii_graphic() && letter != '+');
    is_good
        .then(|| text.to_owned())
        .ok_or("write at most 200 ASCII characters, without spaces and without +")
}

impl Witness {
    /// Locks the directory, and makes the private key at the first start. The directory also has the last checkpoint of each log.
    ///
    /// [`parse_name`] has checked `name`. `logs` has the verifier key or the succession of each log that the witness signs.
    pub fn open(
        name: String,
        dir: PathBuf,
        mut logs: Vec<String>,
        entropy: &dyn Entropy,
        clock: Arc<dyn Clock>,
        dialog: Arc<dyn Dialog>,
    ) -> Result<Self, Error> {
        files::create_dir(&dir)?;
        let lock = File::open(&dir).map_err(Error::file("open", &dir))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|_| Error::Usage {
            problem: format!("another witness uses {}", dir.display()),
            remedy: "stop it, or name another directory",
        })?;
        let path = dir.join("private-key");
        if !path.exists() {
            files::replace(
                &path,
                AuditSigningSeed::from_fn(|bytes| entropy.fill(bytes)).expose(),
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
            seed: seed.map_err(|_| Error::NoKey { path, expected })?,
            name,
            dir,
            logs,
            clock,
            dialog,
            reported: BTreeSet::new(),
            _lock: lock,
        })
    }

    /// Returns the public key with which others verify the witness's signatures.
    pub fn key(&self) -> String {
        witness_key(&self.seed, &self.name).expect("the parser has checked the name")
    }

    /// Answers requests until the future is dropped.
    pub async fn serve(self, listener: TcpListener) -> Infallible {
        // One request at a time. Otherwise an older checkpoint could replace a newer one.
        let witness = Arc::new(Mutex::new(self));
        serve_http(listener, move |request| {
            ready(witness.lock().answer(&request))
        })
        .await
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
            self.dialog.report_failure(&error);
            HttpAnswer::line(500, "the witness cannot use its files: tell its owner")
        })
    }

    fn show(&self, path: &str) -> Result<HttpAnswer, Error> {
        let key = self
            .logs
            .iter()
            .find(|key| path == format!("/{}/checkpoint", file_name(key)));
        let last = key
            .map(|key| read(&self.dir.join(file_name(key))))
            .transpose()?
            .flatten();
        Ok(last.map_or_else(
            || HttpAnswer::line(404, "no such checkpoint"),
            |checkpoint| HttpAnswer::line(200, checkpoint.trim_end()),
        ))
    }

    /// Takes a later succession of a log. Anybody may send a succession, because custodians have signed it.
    fn follow(&mut self, offered: &str) -> Result<HttpAnswer, Error> {
        let Some(log) = self
            .logs
            .iter_mut()
            .find(|log| origin(log) == origin(offered))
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

    fn add(
        &mut self,
        Request {
            old,
            proof,
            checkpoint,
        }: Request<'_>,
    ) -> Result<HttpAnswer, Error> {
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
            .map(|checkpoint| verify_checkpoint(key, &checkpoint))
            .transpose();
        let last = last.map_err(|_| Error::NoKey {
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
            .map(|line| format!("{text}\n\n{line}"));
        let checkpoint = notes
            .find(|note| by_newest_key(key, note).is_some())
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
        let line = cosign(
            &self.seed,
            &self.name,
            &checkpoint,
            self.clock.now().0 / 1_000,
        )
        .expect("the checkpoint was verified");
        files::replace(&path, [checkpoint.as_str(), &line].concat().as_bytes())?;
        Ok(HttpAnswer::line(200, line.trim_end()))
    }

    /// Reports a refused checkpoint, which is evidence. Only the first one of each kind gets a file, so that nobody can overwrite it or fill the
    /// disk. An attacker can fill the file first, with a wrong proof. So the message has both checkpoints.
    fn report(&self, last: &Path, checkpoint: &str, is_proved: bool) -> Result<(), Error> {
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
        self.dialog.report_failure(&Error::Witness {
            problem: format!(
                "{what}: {checkpoint:?}. The witness has signed {signed:?}. The first such checkpoint is in {}",
                path.display()
            ),
            remedy: "tell the log's auditors, and see \"Two histories\" in the manual (Audit log)",
        });
        Ok(())
    }
}

/// Verifies a checkpoint with the newest key alone. The thief of a retired key could sign another history below its last record, and lead the witness astray.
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

/// Returns the name of a verifier key, or of the first key of a succession.
fn origin(keys: &str) -> &str {
    let before = keys.split('+').next().unwrap_or_default();
    before.rsplit(' ').next().unwrap_or_default()
}

fn file_name(verifier_key: &str) -> String {
    hex::encode(sha256(origin(verifier_key).as_bytes()))
}

/// Reads a file of the witness. Returns `None` only if there is no such file.
fn read(path: &Path) -> Result<Option<String>, Error> {
    if !path.try_exists().map_err(Error::file("read", path))? {
        return Ok(None);
    }
    Ok(Some(
        String::from_utf8_lossy(Input::read(path, STATE)?.raw()).into_owned(),
    ))
}

fn parse(body: &str) -> Option<Request<'_>> {
    let (head, checkpoint) = body.split_once("\n\n")?;
    let mut lines = head.split('\n');
    let old = lines.next()?.strip_prefix("old ")?;
    let old = old
        .parse()
        .ok()
        .filter(|size: &u64| size.to_string() == old)?;
    let proof = lines.map(|line| STANDARD.decode(line).ok()?.try_into().ok());
    let proof: Vec<Hash> = proof.collect::<Option<_>>()?;
    (proof.len() <= WITNESS_PROOF_HASHES_MAX).then_some(Request {
        old,
        proof,
        checkpoint,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialog::Question;
    use conclave_core::audit::leaf_hash;
    use conclave_crypto::audit::{checkpoint, cosigned_at, verifier_key};
    use conclave_env::os::{OsClock, OsEntropy};
    use zeroize::Zeroizing;

    /// The owner of a witness who never looks at it.
    struct Absent;

    #[async_trait::async_trait]
    impl Dialog for Absent {
        fn note(&self, _: &str) {}
        fn warn(&self, _: &str) {}
        fn explain(&self, _: &str) {}
        fn report_failure(&self, _: &Error) {}

        fn can_ask(&self) -> bool {
            false
        }

        async fn ask(&self, _: Question<'_>) -> Result<String, Error> {
            Err(Error::Interrupted)
        }

        async fn ask_secret(&self, _: &str) -> Result<Zeroizing<String>, Error> {
            Err(Error::Interrupted)
        }
    }

    fn seed(byte: u8) -> AuditSigningSeed {
        AuditSigningSeed::from_fn(|bytes| bytes.fill(byte))
    }

    /// Each letter is a leaf.
    fn signed(signer: u8, origin: &str, leaves: &str) -> String {
        let mut log = AuditTree::default();
        leaves.bytes().for_each(|leaf| drop(log.append(&[leaf])));
        checkpoint(&seed(signer), origin, log.size(), &log.root()).unwrap()
    }

    fn open(dir: &Path) -> Result<Witness, Error> {
        Witness::open(
            "w".to_owned(),
            dir.to_owned(),
            vec![verifier_key(&seed(1), "log").unwrap()],
            &OsEntropy::new(),
            Arc::new(OsClock),
            Arc::new(Absent),
        )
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
