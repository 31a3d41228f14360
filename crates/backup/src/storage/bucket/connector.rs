//! HTTP clients for `object_store` that also work on a system without certificate authorities, such as a small container.

use futures::future::BoxFuture;
use http::uri::Scheme;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

pub const NO_SYSTEM_AUTHORITIES: &str = "https needs certificate authorities, and this system has none: install the package \
    ca-certificates, or name a file with the server's authority in SSL_CERT_FILE. A node that runs needs a restart then";

/// Without the system's authorities, `object_store`'s own connector makes no client at all. With this one, only requests over TLS fail.
#[derive(Debug)]
pub struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let usual = ReqwestConnector::default();
        usual.connect(options).or_else(|_| {
            // Any other cause makes this fail too.
            let client = usual.connect(&options.clone().with_no_system_certificates(true))?;
            Ok(HttpClient::new(WithoutTls(client)))
        })
    }
}

#[derive(Debug)]
struct WithoutTls(HttpClient);

impl HttpService for WithoutTls {
    fn call<'client: 'call, 'call>(
        &'client self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        Self: 'call,
    {
        Box::pin(async move {
            if request.uri().scheme() == Some(&Scheme::HTTPS) {
                // `object_store` does not retry this kind.
                let kind = HttpErrorKind::Unknown;
                return Err(HttpError::new_boxed(kind, NO_SYSTEM_AUTHORITIES.into()));
            }
            self.0.execute(request).await
        })
    }
}
