//! What the method, the path and the headers of a request ask for.

use crate::error::{DoorError, Result};
use crate::limits::{
    INPUTS_BODY_BYTES_MAX, KEY_NAME_BYTES_MAX, LOGIN_BODY_BYTES_MAX, PATH_BYTES_MAX,
    SETTINGS_BODY_BYTES_MAX, SINGLE_BODY_BYTES_MAX,
};
use crate::params;
use conclave_proto::vault::OPERATIONS;
use http::header::{AUTHORIZATION, HeaderName};
use http::request::Parts;
use percent_encoding::percent_decode_str;
use std::borrow::Cow;

pub(crate) const PREFIX: &str = "/v1/";

static NAMESPACE: HeaderName = HeaderName::from_static("x-vault-namespace");
static TOKEN: HeaderName = HeaderName::from_static("x-vault-token");
static WRAP_TTL: HeaderName = HeaderName::from_static("x-vault-wrap-ttl");

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Route<'a> {
    Public(Public),
    LogIn,
    Token(TokenAction),
    ListMounts,
    Mount {
        mount: String,
        action: MountAction,
    },
    Secret {
        /// With its keyring.
        name: String,
    },
    ListKeys {
        mount: String,
    },
    WrappingKey {
        mount: String,
    },
    Random {
        mount: String,
        /// The source, the length, both or none.
        rest: Vec<&'a str>,
    },
    Hash {
        mount: String,
        hash: Option<&'a str>,
    },
    Key {
        mount: String,
        key: &'a str,
        action: Action<'a>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenAction {
    LookUp,
    Renew,
    Revoke,
    Create,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MountAction {
    Read,
    /// Clients of the key-value engine ask for its version.
    ReadAsSecrets,
    Enable,
    Tune,
    Disable,
}

/// What strangers may ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Public {
    Health,
    SealStatus,
    Init,
    Leader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action<'a> {
    Create,
    Read,
    Delete,
    Rotate,
    Configure,
    Trim,
    Csr,
    Import,
    ImportVersion,
    ExportPublic { version: Option<&'a str> },
    Encrypt,
    Decrypt,
    Rewrap,
    DataKey { with_plaintext: bool },
    Hmac { hash: Option<&'a str> },
    Sign { hash: Option<&'a str> },
    Verify { hash: Option<&'a str> },
}

impl Route<'_> {
    /// Whether the answer is no acknowledgement that a key is stopped or gone.
    pub(crate) fn uses_or_creates(&self) -> bool {
        let Self::Key { action, .. } = self else {
            return matches!(self, Self::Secret { .. });
        };
        action.reads_before_use()
            || matches!(
                action,
                Action::Encrypt
                    | Action::Decrypt
                    | Action::Csr
                    | Action::Create
                    | Action::Rotate
                    | Action::Import
                    | Action::ImportVersion
            )
    }
}

impl Action<'_> {
    pub(crate) fn reads_before_use(self) -> bool {
        matches!(
            self,
            Self::Rewrap
                | Self::DataKey { .. }
                | Self::Hmac { .. }
                | Self::Sign { .. }
                | Self::Verify { .. }
        )
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Read,
    List,
    Write,
    Delete,
}

impl<'a> Route<'a> {
    pub(crate) fn parse(head: &'a Parts) -> Result<Self> {
        let segments = admit(head)?;
        let verb = Verb::of(head)?;
        let public = |it| verb.only(Verb::Read, Self::Public(it));
        let token = |it| verb.only(Verb::Write, Self::Token(it));
        match segments[..] {
            ["sys", "health"] => public(Public::Health),
            ["sys", "seal-status"] => public(Public::SealStatus),
            ["sys", "init"] => public(Public::Init),
            ["sys", "leader"] => public(Public::Leader),
            ["auth", "token", "lookup-self"] if verb == Verb::Read => {
                Ok(Self::Token(TokenAction::LookUp))
            }
            ["auth", "token", "lookup-self"] => token(TokenAction::LookUp),
            ["auth", "token", "renew-self"] => token(TokenAction::Renew),
            ["auth", "token", "revoke-self"] => token(TokenAction::Revoke),
            ["auth", "token", "create"] => token(TokenAction::Create),
            ["auth", "token", _, ..] => Err(DoorError::NotOffered(
                "calls about another token: end it with `conclave access revoke ACCESSOR`",
            )),
            ["auth", _, .., "login"] | ["auth", _, .., "login", _] => {
                verb.only(Verb::Write, Self::LogIn)
            }
            ["sys", "mounts"] => verb.only(Verb::Read, Self::ListMounts),
            ["sys", "mounts", ref path @ ..] => Self::of_mount(verb, path),
            ["sys", "internal", "ui", "mounts", mount, ref rest @ ..] => {
                // Vault's agent asks before each template. It would put `data` into the path of a key-value engine.
                let operation = rest.iter().find(|it| OPERATIONS.contains(it));
                let is_transit = operation.is_some_and(|it| !["data", "metadata"].contains(it));
                let action = if is_transit {
                    MountAction::Read
                } else {
                    MountAction::ReadAsSecrets
                };
                verb.only(
                    Verb::Read,
                    Self::Mount {
                        mount: mount.to_owned(),
                        action,
                    },
                )
            }
            [] | ["sys" | "auth", ..] => Err(DoorError::NoRoute),
            [_, ref rest @ ..] => {
                let more = rest
                    .iter()
                    .position(|it| OPERATIONS.contains(it))
                    .ok_or_else(|| unknown_path(verb, rest))?;
                Self::in_mount(verb, segments[..=more].join("/"), &rest[more..])
            }
        }
    }

    fn of_mount(verb: Verb, path: &[&str]) -> Result<Self> {
        let (mount, action) = match (path, verb) {
            ([mount @ .., "tune"], Verb::Read) if !mount.is_empty() => {
                (mount, MountAction::ReadAsSecrets)
            }
            ([mount @ .., "tune"], Verb::Write) if !mount.is_empty() => (mount, MountAction::Tune),
            (_, Verb::Read) => (path, MountAction::Read),
            (_, Verb::Write) => (path, MountAction::Enable),
            (_, Verb::Delete) => (path, MountAction::Disable),
            (_, Verb::List) => return Err(DoorError::Method),
        };
        Ok(Self::Mount {
            mount: mount.join("/"),
            action,
        })
    }

    fn in_mount(verb: Verb, mount: String, segments: &[&'a str]) -> Result<Self> {
        match *segments {
            ["data", ref path @ ..] if verb == Verb::Read && !path.is_empty() => Ok(Self::Secret {
                name: format!("{mount}/{}", path.join("/")),
            }),
            ["keys"] => verb.only(Verb::List, Self::ListKeys { mount }),
            ["wrapping_key"] => verb.only(Verb::Read, Self::WrappingKey { mount }),
            ["random", ref rest @ ..] if rest.len() <= 2 => verb.only(
                Verb::Write,
                Self::Random {
                    mount,
                    rest: rest.to_vec(),
                },
            ),
            ["hash", ref rest @ ..] if rest.len() <= 1 => verb.only(
                Verb::Write,
                Self::Hash {
                    mount,
                    hash: rest.first().copied(),
                },
            ),
            _ => match Action::parse(verb, segments)? {
                (key, _) if key.len() > KEY_NAME_BYTES_MAX => Err(DoorError::TooMany {
                    what: "bytes in a key's name",
                    max: KEY_NAME_BYTES_MAX,
                }),
                (key, action) => Ok(Self::Key { mount, key, action }),
            },
        }
    }

    pub(crate) fn body_bytes_max(&self) -> usize {
        match self {
            Self::Public(_) => 0,
            Self::LogIn => LOGIN_BODY_BYTES_MAX,
            Self::Token(_)
            | Self::ListMounts
            | Self::WrappingKey { .. }
            | Self::Mount { .. }
            | Self::Secret { .. }
            | Self::ListKeys { .. }
            | Self::Random { .. } => SETTINGS_BODY_BYTES_MAX,
            Self::Hash { .. } => INPUTS_BODY_BYTES_MAX,
            Self::Key { action, .. } => action.body_bytes_max(),
        }
    }
}

impl<'a> Action<'a> {
    /// Also returns the key's name within the mount.
    fn parse(verb: Verb, segments: &[&'a str]) -> Result<(&'a str, Self)> {
        let hash = segments.get(2).copied();
        let written = match *segments {
            ["keys", key] if verb == Verb::Read => return Ok((key, Self::Read)),
            ["keys", key] if verb == Verb::Delete => return Ok((key, Self::Delete)),
            ["keys", key] => (key, Self::Create),
            ["keys", key, "rotate"] => (key, Self::Rotate),
            ["keys", key, "config"] => (key, Self::Configure),
            ["keys", key, "trim"] => (key, Self::Trim),
            ["keys", key, "csr"] => (key, Self::Csr),
            ["keys", key, "import"] => (key, Self::Import),
            ["keys", key, "import_version"] => (key, Self::ImportVersion),
            ["export", "public-key", key] | ["export", "public-key", key, _] => {
                let version = segments.get(3).copied();
                return verb.only(Verb::Read, (key, Self::ExportPublic { version }));
            }
            ["encrypt", key] => (key, Self::Encrypt),
            ["decrypt", key] => (key, Self::Decrypt),
            ["rewrap", key] => (key, Self::Rewrap),
            ["datakey", form @ ("plaintext" | "wrapped"), key] => {
                let with_plaintext = form == "plaintext";
                (key, Self::DataKey { with_plaintext })
            }
            ["datakey", _, _] => {
                let why = "must be 'plaintext' or 'wrapped'";
                return Err(DoorError::invalid("path", why));
            }
            ["hmac", key] | ["hmac", key, _] => (key, Self::Hmac { hash }),
            ["sign", key] | ["sign", key, _] => (key, Self::Sign { hash }),
            ["verify", key] | ["verify", key, _] => (key, Self::Verify { hash }),
            ["data" | "metadata" | "delete" | "undelete" | "destroy", ..] => {
                return Err(DoorError::ReadOnly);
            }
            _ => {
                return Err(not_offered(segments).map_or(DoorError::NoRoute, DoorError::NotOffered));
            }
        };
        verb.only(Verb::Write, written)
    }

    fn body_bytes_max(self) -> usize {
        match self {
            Self::Create
            | Self::Read
            | Self::Delete
            | Self::Rotate
            | Self::Configure
            | Self::Trim
            | Self::ExportPublic { .. } => SETTINGS_BODY_BYTES_MAX,
            Self::DataKey { .. } | Self::Csr | Self::Import | Self::ImportVersion => {
                SINGLE_BODY_BYTES_MAX
            }
            Self::Encrypt
            | Self::Decrypt
            | Self::Rewrap
            | Self::Hmac { .. }
            | Self::Sign { .. }
            | Self::Verify { .. } => INPUTS_BODY_BYTES_MAX,
        }
    }
}

impl Verb {
    fn of(head: &Parts) -> Result<Self> {
        let lists = || query(head, "list").map_or(Ok(false), |it| params::flag("list", &it));
        match head.method.as_str() {
            "GET" if lists()? => Ok(Self::List),
            "GET" => Ok(Self::Read),
            "HEAD" if head.uri.path() == "/v1/sys/health" => Ok(Self::Read),
            "LIST" => Ok(Self::List),
            "POST" | "PUT" => Ok(Self::Write),
            "DELETE" => Ok(Self::Delete),
            _ => Err(DoorError::Method),
        }
    }

    fn only<T>(self, wanted: Self, route: T) -> Result<T> {
        (self == wanted).then_some(route).ok_or(DoorError::Method)
    }
}

/// Checks what holds for every request, and returns the segments of the path. Nothing is decoded or normalised, so each key has one
/// path.
pub(crate) fn admit(head: &Parts) -> Result<Vec<&str>> {
    let asks = |header: &HeaderName, harmless: &[&str]| {
        let mut values = head.headers.get_all(header).iter();
        values.any(|value| !harmless.iter().any(|it| value == it))
    };
    if asks(&NAMESPACE, &["", "/", "root", "root/"]) {
        return Err(DoorError::NotOffered("namespaces: use one mount for each"));
    }
    if asks(&WRAP_TTL, &["", "0", "0s"]) {
        return Err(DoorError::NotOffered("response wrapping"));
    }
    let path = head.uri.path().strip_prefix(PREFIX);
    let mut path = path.ok_or(DoorError::Path)?;
    // Vault's clients end the path of a list, and of a mount, with a slash.
    if matches!(Verb::of(head), Ok(Verb::List)) || path.starts_with("sys/mounts/") {
        path = path.strip_suffix('/').unwrap_or(path);
    }
    let segments = (path.len() <= PATH_BYTES_MAX).then(|| path.split('/').collect::<Vec<_>>());
    segments
        .filter(|all| all.iter().all(|it| is_segment(it.as_bytes())))
        .ok_or(DoorError::Path)
}

/// As in Vault, `X-Vault-Token` counts before `Authorization`.
pub(crate) fn token(head: &Parts) -> Option<&str> {
    let own = head.headers.get(&TOKEN);
    if let Some(token) = own.filter(|it| !it.is_empty()) {
        return token.to_str().ok();
    }
    let authorization = head.headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// `None` if the parameter is absent or empty.
pub(crate) fn query<'a>(head: &'a Parts, name: &str) -> Option<Cow<'a, str>> {
    let mut pairs = head.uri.query()?.split('&');
    let value = pairs.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))?;
    (!value.is_empty()).then(|| percent_decode_str(value).decode_utf8_lossy())
}

fn is_segment(text: &[u8]) -> bool {
    let is_allowed = |it: &u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'_' | b'.');
    !matches!(text, [] | [b'-' | b'.', ..]) && text.iter().all(is_allowed)
}

/// With version 1 of the key-value engine, castellan stores a secret under a UUID without dashes. It would take 404 for success.
fn unknown_path(verb: Verb, segments: &[&str]) -> DoorError {
    let is_id = |it: &&str| it.len() == 32 && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    if verb == Verb::Write && segments.last().is_some_and(is_id) {
        DoorError::ReadOnly
    } else {
        DoorError::NoRoute
    }
}

fn not_offered(segments: &[&str]) -> Option<&'static str> {
    Some(match segments {
        ["export" | "byok-export", ..] => "this export: private key material is not exportable",
        ["backup" | "restore", ..] => "plaintext backups of keys: back up the cluster",
        ["keys", _, "soft-delete" | "soft-delete-restore"] => "soft deletion: disable the key",
        ["keys", _, "set-certificate"] => "certificates of keys",
        ["cache-config"] | ["config", "keys"] => "settings of a mount",
        ["derive-key", ..] => "key agreement through Vault's API",
        _ => return None,
    })
}
