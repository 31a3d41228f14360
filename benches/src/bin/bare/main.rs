//! `bare` is the limit for HTTP: hyper over the product's own TLS, which answers each request at once. It prints its address,
//! and serves until it is stopped. See docs/start/performance.md.

use anyhow::Result;
use conclave_env::{Audience, Network as _};
use conclave_harness::Pki;
use conclave_tls::TlsNetwork;
use futures::StreamExt as _;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::io::{Write as _, stdout};
use std::net::{Ipv4Addr, TcpListener};

/// About the length of Vault's answer to an encryption.
const ANSWER_BYTES: usize = 360;

async fn answer(request: Request<Incoming>) -> hyper::Result<Response<String>> {
    request.collect().await?;
    Ok(Response::new(" ".repeat(ANSWER_BYTES)))
}

#[tokio::main]
async fn main() -> Result<()> {
    let network = {
        let dir = tempfile::tempdir()?;
        let pki = Pki::create(dir.path(), [7; 16])?;
        let node = pki.node(1, Ipv4Addr::LOCALHOST)?;
        TlsNetwork::from_files(&pki.ca(), &node.cert, &node.key)?
    };
    let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?
        .local_addr()?
        .to_string();
    let mut incoming = network.listen(&address, Audience::Strangers).await?;
    writeln!(stdout(), "{address}")?;
    while let Some(io) = incoming.next().await {
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(io?), service_fn(answer)));
    }
    Ok(())
}
