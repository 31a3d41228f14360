//! Whom we trust: everybody with a certificate that one of our authorities signed and did not revoke.

use super::identity::time_of;
use super::tls_error::TlsError;
use crate::files::{TlsFiles, broken, check_valid, read_authorities, validity};
use crate::provider::provider;
use conclave_env::os::OsClock;
use conclave_env::{Clock as _, Credential, CredentialKind};
use conclave_input::{Input, Kind};
use conclave_types::TimeMs;
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

/// Authorities and revocation lists, and the verifiers made of them.
pub(crate) struct Trust {
    authorities: Authorities,
    /// One entry for each file.
    lists: Vec<Lists>,
    pub(crate) clients: Arc<dyn ClientCertVerifier>,
    pub(crate) servers: Arc<WebPkiServerVerifier>,
}

#[derive(Clone)]
struct Authorities {
    /// All authorities in the file, and when each of them is valid.
    all: Vec<(CertificateDer<'static>, RangeInclusive<TimeMs>)>,
    /// The authorities that were valid at `chosen_at`. An old authority that has ended may stay in the file.
    roots: Arc<RootCertStore>,
    credentials: Vec<Credential>,
    chosen_at: TimeMs,
}

#[derive(Clone, PartialEq, Eq)]
struct Lists {
    lists: Vec<CertificateRevocationListDer<'static>>,
    credentials: Vec<Credential>,
}

impl Trust {
    pub(crate) fn load(files: &TlsFiles, provider: &Arc<CryptoProvider>) -> Result<Self, TlsError> {
        let authorities = Authorities::read(&files.ca)?;
        let lists = files.crl.iter().map(|path| Lists::read(path));
        Self::new(authorities, lists.collect::<Result<_, _>>()?, provider)
    }

    /// Returns a copy without the authorities that have ended, and with the current revocation lists. If a file cannot be used, the
    /// copy has its earlier lists. `None` if nothing is new.
    pub(crate) fn with_new_lists(
        &self,
        files: &TlsFiles,
        provider: &Arc<CryptoProvider>,
    ) -> Option<Self> {
        let files = files.crl.iter().zip(&self.lists);
        let lists =
            files.map(|(path, before)| Lists::read(path).unwrap_or_else(|_| before.clone()));
        let lists: Vec<_> = lists.collect();
        if lists == self.lists && !self.is_outdated() {
            return None;
        }
        let mut authorities = self.authorities.clone();
        // If all authorities have ended, the last ones stay. Without any, nobody could connect to repair this.
        drop(authorities.choose(OsClock.now()));
        Self::new(authorities, lists, provider).ok()
    }

    fn new(
        authorities: Authorities,
        lists: Vec<Lists>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let unusable = |error: VerifierBuilderError| TlsError::Lists {
            detail: error.to_string(),
        };
        let roots = &authorities.roots;
        let all: Vec<_> = lists.iter().flat_map(|it| it.lists.clone()).collect();
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .with_crls(all.clone())
            .build()
            .map_err(unusable)?;
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .with_crls(all)
            .build()
            .map_err(unusable)?;
        Ok(Self {
            authorities,
            lists,
            clients,
            servers,
        })
    }

    /// Whether the set of valid authorities has changed since it was chosen.
    pub(crate) fn is_outdated(&self) -> bool {
        let (now, before) = (OsClock.now(), self.authorities.chosen_at);
        let mut all = self.authorities.all.iter();
        all.any(|(_, valid)| valid.contains(&now) != valid.contains(&before))
    }

    /// Whether `self` lacks an authority that `before` had.
    pub(crate) fn is_narrower_than(&self, before: &Self) -> bool {
        let now = &self.authorities.all;
        before.authorities.all.iter().any(|it| !now.contains(it))
    }

    pub(crate) fn valid_authorities(&self) -> Vec<Vec<u8>> {
        let Authorities { all, chosen_at, .. } = &self.authorities;
        let valid = all.iter().filter(|(_, valid)| valid.contains(chosen_at));
        valid.map(|(it, _)| it.to_vec()).collect()
    }

    pub(crate) fn authorities(&self) -> Vec<Vec<u8>> {
        self.authorities
            .all
            .iter()
            .map(|(it, _)| it.to_vec())
            .collect()
    }

    pub(crate) fn revocation_lists(&self) -> Vec<Vec<u8>> {
        let all = self.lists.iter().flat_map(|it| &it.lists);
        all.map(|it| it.to_vec()).collect()
    }

    pub(crate) fn credentials(&self) -> impl Iterator<Item = &Credential> {
        let lists = self.lists.iter().flat_map(|it| &it.credentials);
        self.authorities.credentials.iter().chain(lists)
    }
}

/// Verifies nodes, without revocation lists.
pub(crate) fn servers_of(ca: &Path) -> Result<Arc<WebPkiServerVerifier>, TlsError> {
    let roots = Authorities::read(ca)?.roots;
    let servers = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    servers.map_err(|_| broken(ca, "certificate of an authority"))
}

impl Authorities {
    /// Fails if one authority is unreadable. Skipping it silently would lock its clients out.
    fn read(path: &Path) -> Result<Self, TlsError> {
        let now = OsClock.now();
        let (mut credentials, mut all) = (Vec::new(), Vec::new());
        let mut invalid = None;
        for authority in read_authorities(path)? {
            let validity = validity(path, &authority)?;
            credentials.push(Credential {
                kind: CredentialKind::Authority,
                path: path.display().to_string(),
                ends: time_of(validity.not_after),
            });
            invalid = check_valid(path, &validity, now).err().or(invalid);
            let valid = time_of(validity.not_before)..=time_of(validity.not_after);
            all.push((authority, valid));
        }
        let mut authorities = Self {
            all,
            roots: Arc::new(RootCertStore::empty()),
            credentials,
            chosen_at: now,
        };
        let chosen = authorities.choose(now);
        chosen.map_err(|_| broken(path, "certificate of an authority"))?;
        match invalid.filter(|_| authorities.roots.is_empty()) {
            Some(error) => Err(error),
            None => Ok(authorities),
        }
    }

    /// Trusts the authorities that are valid at this time. If there are none, the earlier ones stay.
    fn choose(&mut self, now: TimeMs) -> Result<(), rustls::Error> {
        self.chosen_at = now;
        let mut roots = RootCertStore::empty();
        for (authority, _) in self.all.iter().filter(|(_, valid)| valid.contains(&now)) {
            roots.add(authority.clone())?;
        }
        if !roots.is_empty() {
            self.roots = Arc::new(roots);
        }
        Ok(())
    }
}

impl Lists {
    fn read(path: &Path) -> Result<Self, TlsError> {
        let expected = "certificate revocation list";
        let lists = Input::read(path, Kind::REVOCATION_LISTS)?.revocation_lists()?;
        let lists: Vec<CertificateRevocationListDer<'_>> =
            lists.into_iter().map(From::from).collect();
        let mut credentials = Vec::new();
        for list in &lists {
            let (_, parsed) =
                CertificateRevocationList::from_der(list).map_err(|_| broken(path, expected))?;
            credentials.extend(parsed.next_update().map(|next| Credential {
                kind: CredentialKind::RevocationList,
                path: path.display().to_string(),
                ends: time_of(next),
            }));
        }
        Ok(Self { lists, credentials })
    }
}
