//! The versions and the unfinished uploads of a bucket. `object_store` has no calls for them, but signs their addresses.

use super::{Bucket, Connector, bare, explained, wait};
use crate::names::BACKUP;
use crate::storage::{File, Hidden, Lock};
use conclave_core::TimeMs;
use http::{Method, Response, StatusCode};
use object_store::client::{HttpConnector as _, HttpRequestBody};
use object_store::path::Path;
use object_store::signer::{SignedUrlOptions, Signer as _};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, UNIX_EPOCH};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

const SIGNATURE_LIFE: Duration = Duration::from_mins(15);
const PERMISSIONS: &str = "To erase backups, the job needs s3:ListBucketVersions, s3:ListBucketMultipartUploads, \
    s3:AbortMultipartUpload, s3:GetObjectVersion, s3:GetObjectRetention, s3:GetObjectLegalHold and s3:DeleteObjectVersion.";

type Query = Vec<(&'static str, String)>;

/// Of `ListObjectVersions`, or of `ListMultipartUploads`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default)]
    version: Vec<Version>,
    #[serde(default)]
    delete_marker: Vec<Version>,
    #[serde(default)]
    upload: Vec<Upload>,
    #[serde(default)]
    is_truncated: bool,
    next_key_marker: Option<String>,
    next_version_id_marker: Option<String>,
    next_upload_id_marker: Option<String>,
    encoding_type: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    key: String,
    #[serde(rename = "VersionId")]
    id: String,
    is_latest: bool,
    // A delete marker lacks the first two.
    #[serde(rename = "ETag")]
    etag: Option<String>,
    size: Option<u64>,
    last_modified: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Upload {
    key: String,
    #[serde(rename = "UploadId")]
    id: String,
    initiated: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Versioning {
    status: Option<String>,
}

impl Bucket {
    pub(super) fn hidden_versions(&self, start: &str) -> io::Result<Vec<Hidden>> {
        let Some(versions) = self.versions(start)? else {
            return self.check_never_versioned().map(|()| Vec::new());
        };
        let hidden = versions
            .into_iter()
            .filter(|(_, version)| !version.is_latest);
        Ok(hidden
            .map(|(name, Version { id, .. })| Hidden::Version { name, id })
            .collect())
    }

    /// `SeaweedFS` ends an ordinary list at a page that has only delete markers. Its list of versions goes on.
    pub(super) fn current_files(&self) -> io::Result<Vec<File>> {
        let versions = self.versions("")?;
        let versions = versions.ok_or_else(|| io::Error::other("the store lists no versions"))?;
        let current = versions
            .into_iter()
            .filter(|(_, version)| version.is_latest);
        let file = |(name, version): (String, Version)| File {
            name,
            etag: bare(version.etag.as_deref()).to_owned(),
            bytes: version.size.unwrap_or(0),
            modified: version
                .last_modified
                .as_deref()
                .and_then(date)
                .unwrap_or_default(),
        };
        Ok(current.map(file).collect())
    }

    /// Returns each version that has bytes, with the name of its file. `None` if the store does not know the call.
    fn versions(&self, start: &str) -> io::Result<Option<Vec<(String, Version)>>> {
        let prefix = self.key_of(start)?;
        let Some(pages) = self.pages_of_versions(&prefix)? else {
            return Ok(None);
        };
        // The versions of each file, and how many of them and of its delete markers claim to be the latest.
        let mut files = BTreeMap::<String, (Vec<Version>, usize)>::new();
        let mut seen = BTreeSet::new();
        for page in pages {
            let markers = page.delete_marker.into_iter().map(|marker| (marker, false));
            let versions = page.version.into_iter().map(|version| (version, true));
            for (version, has_bytes) in markers.chain(versions) {
                if let Some(name) = name_in(&version.key, &prefix, start)
                    && seen.insert((name.clone(), version.id.clone(), has_bytes))
                {
                    let (all, latest) = files.entry(name).or_default();
                    *latest += usize::from(version.is_latest);
                    all.extend(has_bytes.then_some(version));
                }
            }
        }
        let mut all = Vec::new();
        for (name, (mut versions, latest)) in files {
            if latest != 1 && !versions.is_empty() {
                // SeaweedFS lists two as the latest if versioning was turned on between them.
                let current = self.current_version(&name)?;
                for version in &mut versions {
                    version.is_latest = Some(&version.id) == current.as_ref();
                }
            }
            all.extend(versions.into_iter().map(|version| (name.clone(), version)));
        }
        Ok(Some(all))
    }

    /// `SeaweedFS` lists the versions of `NAME` where `NAME.versions` would be, and so after a backup's records. If a page ends among
    /// these, the next one skips the backup. The prefix `NAME.` finds it. So a version can be in two pages.
    fn pages_of_versions(&self, prefix: &str) -> io::Result<Option<Vec<Page>>> {
        let list = |prefix| {
            self.pages(
                &vec![("versions", String::new()), ("prefix", prefix)],
                "ListVersionsResult",
            )
        };
        let Some(mut pages) = list(prefix.to_owned())? else {
            return Ok(None);
        };
        let backup_of = |page: &Page| {
            let (start, rest) = page.next_key_marker.as_ref()?.rsplit_once(BACKUP)?;
            (!rest.contains('/')).then(|| format!("{start}{BACKUP}."))
        };
        for backup in pages.iter().filter_map(backup_of).collect::<BTreeSet<_>>() {
            pages.extend(list(backup)?.into_iter().flatten());
        }
        Ok(Some(pages))
    }

    pub(super) fn unfinished_uploads(&self, start: &str) -> io::Result<Vec<Hidden>> {
        // MinIO takes a prefix only if it is a whole name.
        let pages = self.pages(
            &vec![("uploads", String::new())],
            "ListMultipartUploadsResult",
        )?;
        let pages = pages
            .ok_or_else(|| io::Error::other("the store does not list its unfinished uploads"))?;
        let prefix = self.key_of(start)?;
        let uploads = pages.into_iter().flat_map(|page| page.upload);
        let own = uploads.filter_map(|upload| {
            Some(Hidden::Upload {
                name: name_in(&upload.key, &prefix, start)?,
                id: upload.id,
                begun: upload
                    .initiated
                    .as_deref()
                    .and_then(date)
                    .unwrap_or(TimeMs(u64::MAX)),
            })
        });
        Ok(own.collect())
    }

    pub(super) fn remove(&self, hidden: &Hidden) -> io::Result<Option<Lock>> {
        let (path, id) = match hidden {
            Hidden::Version { name, id } => (self.path(name)?, ("versionId", id.clone())),
            Hidden::Upload { name, id, .. } => (self.path(name)?, ("uploadId", id.clone())),
        };
        let call = |method| self.call(method, &path, vec![id.clone()]);
        let answer = call(Method::DELETE)?;
        if answer.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let Err(refusal) = accepted(answer) else {
            return Ok(None);
        };
        let head = call(Method::HEAD)?;
        let header = |name| head.headers().get(name)?.to_str().ok();
        if header("x-amz-object-lock-legal-hold") == Some("ON") {
            return Ok(Some(Lock::LegalHold));
        }
        let until = header("x-amz-object-lock-retain-until-date").and_then(date);
        // A lock that has ended explains nothing.
        let until = until.filter(|until| {
            (UNIX_EPOCH + Duration::from_millis(until.0))
                .elapsed()
                .is_err()
        });
        let until = until.map(|until| TimeMs((until.0 / 1_000 + 1) * 1_000));
        until.map(|until| Some(Lock::Until(until))).ok_or(refusal)
    }

    /// Returns how the keys of the files begin whose names begin with `start`.
    fn key_of(&self, start: &str) -> io::Result<String> {
        let key = self.path(start)?.to_string();
        let is_folder = start.is_empty() && !key.is_empty();
        Ok(if is_folder { key + "/" } else { key })
    }

    /// Returns the version that a reader gets. `None` if the file is deleted.
    fn current_version(&self, name: &str) -> io::Result<Option<String>> {
        let head = self.call(Method::HEAD, &self.path(name)?, Vec::new())?;
        if head.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let head = accepted(head)?;
        let id = head.headers().get("x-amz-version-id");
        let id = id.and_then(|id| id.to_str().ok()).unwrap_or("null");
        Ok(Some(id.to_owned()))
    }

    /// A store that lists no versions must at least say that the bucket has never had versioning.
    fn check_never_versioned(&self) -> io::Result<()> {
        let query = vec![("versioning", String::new())];
        let found = self.ask::<Versioning>(query, "VersioningConfiguration")?;
        let is_off = found.is_some_and(|found| found.status.unwrap_or_default().is_empty());
        let unclear = "the store neither lists old versions, nor says that it keeps none";
        is_off
            .then_some(())
            .ok_or_else(|| io::Error::other(unclear))
    }

    /// `None` if the store does not know the call.
    fn pages(&self, query: &Query, root: &str) -> io::Result<Option<Vec<Page>>> {
        let (mut pages, mut after) = (Vec::new(), Query::new());
        loop {
            let Some(mut page) = self.ask::<Page>([&query[..], &after].concat(), root)? else {
                return Ok(None);
            };
            if page
                .encoding_type
                .take()
                .is_some_and(|encoding| !encoding.is_empty())
            {
                return Err(io::Error::other(
                    "the store has encoded the names in its list, unasked",
                ));
            }
            let next = [
                ("key-marker", page.next_key_marker.clone()),
                ("version-id-marker", page.next_version_id_marker.take()),
                ("upload-id-marker", page.next_upload_id_marker.take()),
            ];
            let next =
                next.map(|(name, marker)| Some((name, marker.filter(|text| !text.is_empty())?)));
            let (next, is_last) = (
                next.into_iter().flatten().collect::<Vec<_>>(),
                !page.is_truncated,
            );
            pages.push(page);
            if is_last {
                return Ok(Some(pages));
            }
            if next.is_empty() || std::mem::replace(&mut after, next) == after {
                return Err(io::Error::other("the store's list does not end"));
            }
        }
    }

    /// `None` if the store does not know the call. Some then ignore the query, and answer with another `root` element.
    fn ask<T: DeserializeOwned>(&self, query: Query, root: &str) -> io::Result<Option<T>> {
        let answer = self.call(Method::GET, &Path::default(), query)?;
        if answer.status() == StatusCode::NOT_IMPLEMENTED {
            return Ok(None);
        }
        let body = accepted(answer)?.into_body();
        let read = body
            .contains(&format!("<{root}"))
            .then(|| quick_xml::de::from_str(&body));
        (read.transpose()).map_err(|_| io::Error::other(format!("the store's {root} is malformed")))
    }

    /// The signed address is a secret, and is in no error.
    fn call(&self, method: Method, path: &Path, query: Query) -> io::Result<Response<String>> {
        let mut options = SignedUrlOptions::default();
        let query = query.into_iter();
        options.extra_query = query.map(|(name, value)| (name.into(), value)).collect();
        let store = &self.0.whole;
        let url = wait(store.signed_url_opts(method.clone(), path, SIGNATURE_LIFE, &options))?;
        let request = http::Request::builder().method(method).uri(url.as_str());
        let request = request.body(HttpRequestBody::empty());
        let request = request.map_err(|_| io::Error::other("the store's address is malformed"))?;
        let client = self.0.client.get().cloned();
        let client = client.map_or_else(|| Connector.connect(&self.0.options), Ok)?;
        self.0.client.get_or_init(|| client.clone());
        let answer = async {
            let (head, body) = client.execute(request).await?.into_parts();
            let body = String::from_utf8_lossy(&body.bytes().await?).into_owned();
            Ok::<_, object_store::client::HttpError>(Response::from_parts(head, body))
        };
        block_in_place(|| Handle::current().block_on(answer))
            .map_err(|why| io::Error::other(format!("the store did not answer: {:?}", why.kind())))
    }
}

/// Returns the file's name, if the key is of a file in the repository. `prefix` is the key of the name `start`.
fn name_in(key: &str, prefix: &str, start: &str) -> Option<String> {
    let rest = key.strip_prefix(prefix)?;
    (!rest.contains('/')).then(|| format!("{start}{rest}"))
}

fn date(text: &str) -> Option<TimeMs> {
    let seconds = text.parse::<prost_types::Timestamp>().ok()?.seconds;
    u64::try_from(seconds).ok()?.checked_mul(1_000).map(TimeMs)
}

fn accepted(answer: Response<String>) -> io::Result<Response<String>> {
    if answer.status().is_success() {
        return Ok(answer);
    }
    let (status, said) = (answer.status(), explained(answer.body()));
    Err(io::Error::other(format!("{status}: {said}. {PERMISSIONS}")))
}
