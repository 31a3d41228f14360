//! A prefix in a store that speaks S3. The usual `AWS_…` variables name the endpoint and the credentials.

mod connector;
mod hidden;

pub use connector::{Connector, NO_SYSTEM_AUTHORITIES};

use super::{CHANGED_MEANWHILE, File, Hidden, Lock, Put, Site, Storage, unnamed_draft};
use crate::limits::{Patience, S3_MESSAGE_CHARS_MAX, S3_PART_BYTES, S3_WAIT_MIN, S3_WAIT_PER_MIB};
use crate::names::BACKUP;
use bytes::{Buf as _, Bytes};
use conclave_core::TimeMs;
use conclave_input::{Input, Kind};
use conclave_tls::share_tls_provider;
use futures::TryStreamExt as _;
use futures::future::{join_all, try_join_all};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::HttpClient;
use object_store::path::Path;
use object_store::{
    ClientOptions, GetOptions, ObjectStore as _, ObjectStoreExt as _, PutMode, PutPayload,
    RetryConfig, UpdateVersion,
};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tempfile::NamedTempFile;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

const SETTINGS: &str = "Check the bucket, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT. An endpoint \
    without TLS needs AWS_ALLOW_HTTP=true.";

const ARCHIVED: &str = "The file is in a storage class such as Glacier. Restore it, and exempt this prefix from the lifecycle rule.";

const ODD_NAME: &str =
    "Rename or delete this object. Its name has a control character, or an empty part.";

/// Its calls block, and need a runtime with several threads.
#[derive(Clone)]
pub(crate) struct Bucket(Arc<Store>);

struct Store {
    whole: AmazonS3,
    /// The prefix as the operator has typed it.
    named: String,
    prefix: OnceLock<Path>,
    options: ClientOptions,
    /// For the calls that `object_store` lacks.
    client: OnceLock<HttpClient>,
    /// Empty for AWS.
    endpoint: String,
}

impl Bucket {
    /// `path` is `BUCKET/PREFIX`.
    pub(crate) fn open(path: &str, (seconds, max_retries): Patience) -> io::Result<Self> {
        share_tls_provider();
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty()
            || !bucket
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it))
        {
            return Err(io::Error::other("write s3://BUCKET/PREFIX"));
        }
        let text = |(name, value): (OsString, OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        let variables = std::env::vars_os().filter_map(text).collect();
        let options = client_options(&variables).with_timeout(Duration::from_secs(seconds));
        let builder = builder(&variables)?;
        let endpoint = builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint);
        let endpoint = endpoint.or(builder.get_config_value(&AmazonS3ConfigKey::Endpoint));
        let whole = builder
            .with_bucket_name(bucket)
            .with_retry(RetryConfig {
                max_retries,
                ..RetryConfig::default()
            })
            .with_client_options(options.clone())
            .with_http_connector(Connector)
            .build()?;
        Ok(Self(Arc::new(Store {
            whole,
            named: prefix.to_owned(),
            prefix: OnceLock::new(),
            options,
            client: OnceLock::new(),
            endpoint: endpoint.unwrap_or_default(),
        })))
    }

    /// Stops reading a file soon after `max` bytes.
    pub(crate) fn get_all(
        &self,
        names: &[String],
        max: u64,
    ) -> io::Result<Vec<io::Result<Vec<u8>>>> {
        let get = async |path: Path| {
            let mut parts = self.0.whole.get(&path).await?.into_stream();
            let mut bytes = Vec::new();
            while (bytes.len() as u64) < max
                && let Some(part) = parts.try_next().await?
            {
                bytes.extend_from_slice(&part);
            }
            Ok(bytes)
        };
        let paths = names.iter().map(|name| self.path(name));
        let paths = paths.collect::<io::Result<Vec<_>>>()?.into_iter();
        let all = block_in_place(|| Handle::current().block_on(join_all(paths.map(get))));
        let all = all.into_iter();
        Ok(all.map(|file| file.map_err(|why| failed(&why))).collect())
    }

    pub(crate) fn put_all(&self, files: Vec<(String, Vec<u8>)>) -> io::Result<()> {
        let mut puts = Vec::new();
        for (name, bytes) in files {
            let path = self.path(&name)?;
            puts.push(async move { self.0.whole.put(&path, bytes.into()).await });
        }
        wait(try_join_all(puts)).map(drop)
    }

    pub(crate) fn delete_folder(&self, name: &str) -> io::Result<()> {
        let found = wait(self.0.whole.list_with_delimiter(Some(&self.path(name)?)))?.objects;
        (found.iter()).try_for_each(|file| wait(self.0.whole.delete(&file.location)))
    }

    /// Releases until 0.3.0 wrote a prefix such as `kms~prod` with percent signs. Their files stay where they are.
    fn path(&self, name: &str) -> io::Result<Path> {
        let store = &self.0;
        if store.prefix.get().is_none() {
            let [typed, encoded] = self.prefixes();
            let is_old = typed != encoded
                && self.names_in(&typed)?.is_empty()
                && !self.names_in(&encoded)?.is_empty();
            let prefix = if is_old { encoded } else { typed };
            store.prefix.get_or_init(|| prefix);
        }
        let (prefix, name) = (
            store.prefix.get().into_iter().flat_map(Path::parts),
            // A copy may have a name such as `NAME.backup~`, which `from` would encode.
            Path::parse(name).unwrap_or_else(|_| Path::from(name)),
        );
        Ok(prefix.chain(name.parts()).collect())
    }

    /// Returns the prefix as it was typed, and as earlier releases wrote it.
    fn prefixes(&self) -> [Path; 2] {
        let encoded = Path::from(self.0.named.as_str());
        [
            Path::parse(&self.0.named).unwrap_or_else(|_| encoded.clone()),
            encoded,
        ]
    }

    fn names_in(&self, prefix: &Path) -> io::Result<Vec<String>> {
        let found = wait(self.0.whole.list_with_delimiter(Some(prefix)))?.objects;
        Ok(found
            .iter()
            .map(|object| object.location.to_string())
            .collect())
    }

    /// Fails if the other spelling of the prefix has backups too. The cluster knows both as one repository.
    fn check_one_prefix(&self) -> io::Result<()> {
        let own = self.path("")?;
        for other in self.prefixes().iter().filter(|other| **other != own) {
            if self
                .names_in(other)?
                .iter()
                .any(|name| name.ends_with(BACKUP))
            {
                let problem = format!(
                    "another release has written backups under {other}: upgrade its job, and delete these files"
                );
                return Err(io::Error::other(problem));
            }
        }
        Ok(())
    }

    fn check_unchanged(&self, path: &Path, mode: Put<'_>) -> io::Result<()> {
        match mode {
            Put::Replace(etag)
                if bare(wait_for(0, self.0.whole.head(path))?.e_tag.as_deref()) != etag =>
            {
                Err(io::Error::other(CHANGED_MEANWHILE))
            }
            Put::New | Put::Replace(_) => Ok(()),
        }
    }

    fn put_whole(&self, path: &Path, bytes: PutPayload, mode: Put<'_>) -> io::Result<()> {
        let size = bytes.content_length() as u64;
        if let Put::Replace(etag) = mode {
            // MinIO ignores the condition if the file was deleted.
            self.check_unchanged(path, mode)?;
            let condition = PutMode::Update(UpdateVersion {
                e_tag: Some(format!("\"{etag}\"")),
                version: None,
            });
            let put = self.0.whole.put_opts(path, bytes.clone(), condition.into());
            match within(size, put)? {
                Ok(_) => return Ok(()),
                // Some stores refuse every condition. Then only a last look is left.
                Err(object_store::Error::Precondition { .. }) => {}
                Err(why) if explained(&why.to_string()).starts_with("NotImplemented") => {}
                Err(why) => return Err(failed(&why)),
            }
        }
        self.check_unchanged(path, mode)?;
        wait_for(size, self.0.whole.put(path, bytes)).map(drop)
    }
}

impl Storage for Bucket {
    fn create(&self) -> io::Result<()> {
        Ok(())
    }

    fn site(&self) -> io::Result<Site> {
        let endpoint = self.0.endpoint.trim_end_matches('/').to_owned();
        Ok(Site::Bucket { endpoint })
    }

    fn list(&self) -> io::Result<Vec<File>> {
        let found = wait(self.0.whole.list_with_delimiter(Some(&self.path("")?)))?.objects;
        let files = found.iter().filter_map(|object| {
            Some(File {
                name: object.location.filename()?.to_owned(),
                etag: bare(object.e_tag.as_deref()).to_owned(),
                bytes: object.size,
                modified: TimeMs(
                    object
                        .last_modified
                        .timestamp_millis()
                        .try_into()
                        .unwrap_or(0),
                ),
            })
        });
        Ok(files.collect())
    }

    fn list_again(&self) -> io::Result<Vec<File>> {
        self.current_files()
    }

    fn list_hidden(&self, prefix: &str) -> io::Result<Vec<Hidden>> {
        self.check_one_prefix()?;
        // An upload that is completed between the two lists is then in one of them.
        let uploads = self.unfinished_uploads(prefix)?;
        Ok([uploads, self.hidden_versions(prefix)?].concat())
    }

    fn list_versions(&self, prefix: &str) -> io::Result<Vec<Hidden>> {
        self.hidden_versions(prefix)
    }

    fn get(&self, name: &str, version: Option<&str>) -> io::Result<(Box<dyn Read>, String)> {
        let (path, options) = (self.path(name)?, GetOptions::new().with_version(version));
        let found = wait_for(
            0,
            self.0
                .whole
                .get_opts(&path, options.clone().with_head(true)),
        )?
        .meta;
        let etag = bare(found.e_tag.as_deref()).to_owned();
        // A version cannot change, and SeaweedFS refuses a condition for it.
        let options = options.with_if_match(found.e_tag.filter(|_| version.is_none()));
        let download = Download {
            bucket: self.clone(),
            path,
            options,
            rest: 0..found.size,
            part: Bytes::new(),
        };
        Ok((Box::new(download), etag))
    }

    /// No erasure would find a draft on this machine later.
    fn draft(&self, _: &str) -> io::Result<NamedTempFile> {
        let folder = std::env::temp_dir();
        unnamed_draft().map_err(|why| io::Error::other(format!("{}: {why}", folder.display())))
    }

    fn put(&self, name: &str, draft: NamedTempFile, mode: Put<'_>) -> io::Result<()> {
        let (path, file) = (self.path(name)?, draft.reopen()?);
        let parts = file.metadata()?.len().div_ceil(S3_PART_BYTES);
        let next = || {
            let mut part = Vec::new();
            let read = (&file).take(S3_PART_BYTES).read_to_end(&mut part);
            read.map(|_| PutPayload::from(part))
        };
        if parts <= 1 {
            return self.put_whole(&path, next()?, mode);
        }
        // `object_store` completes an upload on no condition. But the next job that erases aborts it, so it cannot come late.
        let mut upload = wait(self.0.whole.put_multipart(&path))?;
        let sent = (0..parts)
            .try_for_each(|_| wait(upload.put_part(next()?)))
            .and_then(|()| self.check_unchanged(&path, mode))
            .and_then(|()| wait(upload.complete()));
        sent.map(drop).inspect_err(|_| drop(wait(upload.abort())))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        match wait_for(0, self.0.whole.delete(&self.path(name)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            deleted => deleted,
        }
    }

    fn delete_hidden(&self, hidden: &Hidden) -> io::Result<Option<Lock>> {
        self.remove(hidden)
    }
}

/// Stores differ in where they put quotes around an etag.
fn bare(etag: Option<&str>) -> &str {
    etag.unwrap_or_default().trim_matches('"')
}

/// The settings from these environment variables, with our defaults.
fn builder(variables: &BTreeMap<String, String>) -> io::Result<AmazonS3Builder> {
    // Not every store has `DeleteObjects`.
    let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
    // A bucket with Object Lock refuses an upload without a checksum.
    let checksums = variables.get("AWS_REQUEST_CHECKSUM_CALCULATION");
    if !checksums.is_some_and(|it| it.eq_ignore_ascii_case("when_required")) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let given = variables
        .iter()
        .filter(|(name, _)| name.starts_with("AWS_"));
    let given = given.map(|(name, value)| (name.to_ascii_lowercase(), value.clone()));
    for (name, value) in profile(variables)?.into_iter().chain(given) {
        if let Ok(key) = name.parse() {
            builder = builder.with_config(key, value);
        }
    }
    Ok(builder)
}

/// Those of the settings that are about connections, such as `AWS_ALLOW_HTTP`.
fn client_options(variables: &BTreeMap<String, String>) -> ClientOptions {
    let given = variables.iter().filter(|(it, _)| it.starts_with("AWS_"));
    given.fold(ClientOptions::new(), |options, (name, value)| {
        match name.to_ascii_lowercase().parse() {
            Ok(AmazonS3ConfigKey::Client(key)) => options.with_config(key, value),
            _ => options,
        }
    })
}

/// The keys of `AWS_PROFILE`, from the shared credentials file. As in AWS's tools, keys in the environment come first.
fn profile(variables: &BTreeMap<String, String>) -> io::Result<Vec<(String, String)>> {
    let get = |name| variables.get(name).filter(|it| !it.is_empty());
    let Some(name) = get("AWS_PROFILE").filter(|_| get("AWS_ACCESS_KEY_ID").is_none()) else {
        return Ok(Vec::new());
    };
    let in_home = || {
        format!(
            "{}/.aws/credentials",
            get("HOME").map_or("", String::as_str)
        )
    };
    let path = get("AWS_SHARED_CREDENTIALS_FILE")
        .cloned()
        .unwrap_or_else(in_home);
    let text = Input::read(path.as_ref(), Kind::SETTINGS).and_then(|it| it.lines());
    let text = text.map_err(|why| io::Error::other(format!("AWS_PROFILE is set: {why}")))?;
    let lines = text.lines();
    let section = lines
        .skip_while(|line| *line != format!("[{name}]"))
        .skip(1);
    let pairs = section
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split_once('='));
    let keys: Vec<_> = pairs
        .map(|(key, value)| (key.trim().to_ascii_lowercase(), value.trim().to_owned()))
        .collect();
    if !keys.iter().any(|(key, _)| key == "aws_access_key_id") {
        return Err(io::Error::other(format!(
            "{path} has no keys for the profile {name:?}: for other kinds of profiles, set the variables that `aws configure \
             export-credentials --format env` prints"
        )));
    }
    Ok(keys)
}

/// Asks for one part at a time, so that no request waits for a slow reader.
struct Download {
    bucket: Bucket,
    path: Path,
    options: GetOptions,
    rest: Range<u64>,
    part: Bytes,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() && !self.rest.is_empty() {
            let end = self.rest.end.min(self.rest.start + S3_PART_BYTES);
            let options = self.options.clone().with_range(Some(self.rest.start..end));
            let part = wait_for(0, self.bucket.0.whole.get_opts(&self.path, options))?;
            self.part = wait_for(end - self.rest.start, part.bytes())?;
            self.rest.start = end;
        }
        (&mut self.part).reader().read(buffer)
    }
}

fn wait<T>(call: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
    block_in_place(|| Handle::current().block_on(call)).map_err(|why| failed(&why))
}

/// Like [`wait`], for a call about one file with so many bytes. So one file that hangs does not hold the job for long.
fn wait_for<T>(bytes: u64, call: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
    within(bytes, call)?.map_err(|why| failed(&why))
}

fn within<T>(bytes: u64, call: impl Future<Output = T>) -> io::Result<T> {
    let time = S3_WAIT_MIN + S3_WAIT_PER_MIB * u32::try_from(bytes >> 20).unwrap_or(u32::MAX);
    let answer = block_in_place(|| {
        Handle::current().block_on(async { tokio::time::timeout(time, call).await })
    });
    answer.map_err(|_| {
        io::Error::other(format!(
            "the store has not answered for this file in {} s",
            time.as_secs()
        ))
    })
}

fn failed(why: &object_store::Error) -> io::Error {
    let kind = if matches!(why, object_store::Error::NotFound { .. }) {
        io::ErrorKind::NotFound
    } else {
        io::ErrorKind::Other
    };
    let text = why.to_string();
    let (request, said) = (text.split('<').next().unwrap_or_default(), explained(&text));
    let remedy = if said.starts_with("InvalidObjectState") {
        ARCHIVED
    } else if matches!(why, object_store::Error::InvalidPath { .. }) {
        ODD_NAME
    } else {
        SETTINGS
    };
    io::Error::new(kind, format!("{request}{said}\n{remedy}"))
}

/// The store's answer is XML. Its other elements can repeat a session token.
fn explained(text: &str) -> String {
    let element = |name| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        let value = rest
            .split('<')
            .next()?
            .chars()
            .filter(|it| !it.is_control());
        Some(value.take(S3_MESSAGE_CHARS_MAX).collect::<String>())
    };
    let said: Vec<_> = ["Code", "Message"]
        .into_iter()
        .filter_map(element)
        .collect();
    said.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_only_the_code_and_the_message_of_the_store() {
        let source = "400 Bad Request: <Error><Code>InvalidToken</Code><Message>It is malformed</Message><Token-0>secret</Token-0></Error>".into();
        let text = failed(&object_store::Error::Generic {
            store: "S3",
            source,
        })
        .to_string();
        assert!(
            text.contains("400 Bad Request: InvalidToken: It is malformed")
                && !text.contains("secret"),
            "{text}"
        );
    }

    #[test]
    fn a_profile_gives_its_keys_or_an_error() {
        let file = NamedTempFile::new().unwrap();
        let text = "\u{feff}[default]\r\naws_access_key_id=other\r\n[kms]\r\naws_access_key_id = ours\r\n[sso]\r\nregion = x\r\n";
        std::fs::write(&file, text).unwrap();
        let id = |pairs: &[(&str, &str)]| {
            let path = ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap());
            let variables = pairs
                .iter()
                .chain([&path])
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            builder(&variables.collect())
                .map(|it| it.get_config_value(&AmazonS3ConfigKey::AccessKeyId))
        };
        assert_eq!(id(&[("AWS_PROFILE", "kms")]).unwrap().unwrap(), "ours");
        assert_eq!(
            id(&[("AWS_PROFILE", "sso"), ("AWS_ACCESS_KEY_ID", "given")])
                .unwrap()
                .unwrap(),
            "given"
        );
        assert!(
            id(&[("AWS_PROFILE", "sso")])
                .unwrap_err()
                .to_string()
                .contains("export-credentials")
        );
        assert_eq!(id(&[]).unwrap(), None);
    }
}
