//! An open TLS connection. It ends when a new connection of the other end would be refused.

use super::credentials::Credentials;
use super::identity::{Subject, subject_of};
use super::tls::{Proof, Side, Tls};
use crate::distrust::Distrust;
use crate::home::Home;
use crate::limits::{CERTIFICATE_GRACE, CERTIFICATE_LOOK_INTERVAL};
use conclave_env::os::OsClock;
use conclave_env::{Clock as _, Io, Remote, RemoteIdentity};
use conclave_types::{Authentication, TimeMs};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use rustls::AlertDescription;
use rustls_pki_types::CertificateDer;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;

/// The other end of a connection.
pub(crate) struct Peer {
    subject: Subject,
    proof: Arc<Proof>,
    /// The credentials of the last check.
    judged_by: Arc<Tls>,
    /// For a principal of home: the trust that has let it in.
    home: Option<Arc<Home>>,
}

impl Peer {
    /// `chain` must have been verified by a handshake. Fails if it names nobody in our cluster.
    pub(crate) fn new(
        chain: Option<&[CertificateDer<'_>]>,
        side: Side,
        (judged_by, credentials): (Arc<Tls>, &Credentials),
        homes: &[Arc<Home>],
    ) -> Result<Self, String> {
        let chain = chain.unwrap_or_default();
        let certificate = chain.first().ok_or("no certificate")?;
        let mut subject = subject_of(certificate).map_err(|error| error.to_string())?;
        let own = &judged_by.own.subject;
        // The handshake has verified such a certificate with home's authorities alone.
        let is_client = matches!(
            (&side, &subject.identity),
            (Side::Client, RemoteIdentity::Principal(_))
        );
        let is_its = |it: &&Arc<Home>| is_client && it.is_named_in(certificate);
        let home = homes.iter().find(is_its).cloned();
        if let (Some(_), Authentication::Certificate(key)) = (&home, subject.authentication) {
            subject.authentication = Authentication::HomeCertificate(key);
        } else if !credentials.is_same_cluster(own, &subject) {
            let ours = credentials.cluster_of(own).unwrap_or_default();
            let hint = if matches!(own.identity, RemoteIdentity::Principal(_)) {
                " (to call a region of it, set CONCLAVE_REGION to the region's id)"
            } else {
                ""
            };
            return Err(format!("{subject}, but our cluster is {ours}{hint}"));
        }
        let chain = chain.iter().cloned().map(CertificateDer::into_owned);
        let proof = Arc::new(Proof {
            chain: chain.collect(),
            side,
        });
        if matches!(subject.authentication, Authentication::Certificate(_)) {
            credentials.connected.add(subject.identity.clone(), &proof);
        }
        Ok(Self {
            subject,
            proof,
            judged_by,
            home,
        })
    }

    pub(crate) fn identity(&self) -> &RemoteIdentity {
        &self.subject.identity
    }

    pub(crate) fn authentication(&self) -> Authentication {
        self.subject.authentication
    }

    /// Whether the credentials that this peer was made with would let it in.
    pub(crate) fn judge(&self) -> Result<(), rustls::Error> {
        self.judged_by.judge(&self.proof)
    }

    pub(crate) fn remote(&self, address: String) -> Remote {
        Remote {
            chain: self.proof.chain.iter().map(|it| it.to_vec()).collect(),
            ..self.subject.remote(address)
        }
    }

    /// Waits until the connection must end, and says why.
    pub(crate) async fn until_refused(mut self, credentials: Arc<Credentials>) -> io::Error {
        let mut changes = credentials.subscribe();
        // The files say nothing about logins, and nothing about home.
        let is_of_files = matches!(self.subject.authentication, Authentication::Certificate(_));
        // The owner of a certificate that has ended gets the same grace, to fetch the renewed one.
        let until = self.subject.until.max(OsClock.now());
        loop {
            if has_ended(until) {
                return denied(format!("the certificate of {} has ended", self.subject));
            }
            let current = changes.borrow_and_update().clone();
            let is_trusted =
                |home| (credentials.homes.lock().iter()).any(|it| Arc::ptr_eq(it, home));
            if !self.home.as_ref().is_none_or(is_trusted) {
                let text = "home's authorities or revocation lists have changed: connect again";
                return io::Error::new(io::ErrorKind::ConnectionAborted, text);
            }
            if is_of_files && !Arc::ptr_eq(&current, &self.judged_by) {
                let is_ours_new = current.own.chain != self.judged_by.own.chain;
                // Otherwise a node would go on seeing our old certificate, and would hold on to its authority.
                let is_node = matches!(self.subject.identity, RemoteIdentity::Node(_));
                if is_ours_new && is_node {
                    let text = "our certificate was renewed: connect again, with the new one";
                    return io::Error::new(io::ErrorKind::ConnectionAborted, text);
                }
                if let Err(error) = credentials.judge(&current, &self.proof).await {
                    return denied(format!("{} is refused now: {error}", self.subject));
                }
                self.judged_by = current;
            }
            // Ends after a change of the files or after the pause. Both need another check.
            let _ = timeout(CERTIFICATE_LOOK_INTERVAL, changes.changed()).await;
        }
    }
}

fn has_ended(until: TimeMs) -> bool {
    let grace_ms = u64::try_from(CERTIFICATE_GRACE.as_millis()).unwrap_or(u64::MAX);
    OsClock.now().0 > until.0.saturating_add(grace_ms)
}

/// The same connection, but it ends when `end` says why.
pub fn ending_with(io: Io, end: impl Future<Output = io::Error> + Send + 'static) -> Io {
    let remote = io.remote().clone();
    Io::new(Connection::new(io, end), remote)
}

/// A stream that can be ended early.
pub(crate) struct Connection<S> {
    stream: S,
    /// Empty after this has ended the connection. In this set, the future is polled only after it was woken, not at each read.
    end: FuturesUnordered<BoxFuture<'static, io::Error>>,
}

impl<S> Connection<S> {
    pub(crate) fn new(stream: S, end: impl Future<Output = io::Error> + Send + 'static) -> Self {
        Self {
            stream,
            end: FuturesUnordered::from_iter([end.boxed()]),
        }
    }

    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.end.poll_next_unpin(cx) {
            Poll::Pending => Ok(()),
            Poll::Ready(why) => Err(why.unwrap_or_else(|| io::ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        // In TLS 1.3 a client learns only by reading that its certificate was refused.
        let poll = Pin::new(&mut self.stream).poll_read(cx, buf);
        poll.map_err(|error| explain("the other end", error))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Also checked here, so that a peer that reads nothing cannot keep its connection.
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

pub(crate) fn denied(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}

/// Explains a TLS error: says who refused the certificate, or what failed.
pub(crate) fn explain(address: &str, error: io::Error) -> io::Error {
    let Some(tls) = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    else {
        return error;
    };
    if let rustls::Error::AlertReceived(alert) = tls
        && is_refusal(*alert)
    {
        let why = if *alert == AlertDescription::CertificateExpired {
            ": by its clock, ours has expired or has not begun"
        } else {
            ""
        };
        return denied(format!(
            "{address} refused our certificate ({alert:?}){why}"
        ));
    }
    if let rustls::Error::InvalidCertificate(reason) = tls {
        let (address, why) = (address.to_owned(), reason.into());
        return io::Error::new(io::ErrorKind::PermissionDenied, Distrust { address, why });
    }
    io::Error::new(error.kind(), format!("TLS with {address} failed: {tls}"))
}

fn is_refusal(alert: AlertDescription) -> bool {
    use AlertDescription as A;
    [
        A::AccessDenied,
        A::BadCertificate,
        A::CertificateExpired,
        A::CertificateRequired,
        A::CertificateRevoked,
        A::CertificateUnknown,
        A::DecryptError,
        A::UnknownCA,
        A::UnsupportedCertificate,
    ]
    .contains(&alert)
}
