//! Sends prepared HTTP/1.1 requests in an open loop, which `wrk` cannot do. The server may be Conclave or another one.

use super::pacer::Pacer;
use super::report::Latency;
use super::tally::Tally;
use super::window::Window;
use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;

const WARMUP: Duration = Duration::from_secs(1);
const HEADERS_MAX: usize = 32;

/// Sends the requests of a file again and again at a fixed rate, and prints their latency as JSON.
#[derive(Debug, Parser)]
#[command(name = "replay", version)]
pub struct Replay {
    /// The server, IP:PORT
    address: SocketAddr,
    /// Whole HTTP/1.1 requests, with a zero byte between them
    requests: PathBuf,
    /// The authority of the server's certificate, a PEM file
    #[arg(long)]
    ca: PathBuf,
    /// Requests that fall due each second
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    #[arg(long, default_value_t = 64)]
    connections: usize,
}

impl Replay {
    /// Fails at the first answer whose status is not 200.
    pub async fn run(&self) -> Result<Latency> {
        let file = std::fs::read(&self.requests).context("read the requests")?;
        let requests: Arc<[Vec<u8>]> = file.split(|byte| *byte == 0).map(Vec::from).collect();
        let (connector, mut streams) = (self.connector()?, Vec::new());
        for _ in 0..self.connections {
            #[expect(clippy::disallowed_methods, reason = "the server need not be ours")]
            let socket = TcpStream::connect(self.address).await?;
            socket.set_nodelay(true)?;
            streams.push(
                connector
                    .connect(ServerName::from(self.address.ip()), socket)
                    .await?,
            );
        }
        let (window, mut callers) = (Arc::new(Window::default()), JoinSet::new());
        let (pacer, _) = Pacer::start(self.rate.into(), window.clone())?;
        for (place, mut stream) in streams.into_iter().enumerate() {
            let (requests, window, pacer, step) = (
                requests.clone(),
                window.clone(),
                pacer.clone(),
                self.connections,
            );
            callers.spawn(async move {
                let mut tally = Tally::default();
                for request in requests.iter().cycle().skip(place).step_by(step) {
                    let Some(due) = pacer.next().await else { break };
                    stream.write_all(request).await?;
                    stream.flush().await?;
                    read_answer(&mut stream).await?;
                    tally.note(&window, due, Ok(1));
                }
                anyhow::Ok(tally)
            });
        }
        sleep(WARMUP).await;
        window.open();
        sleep(Duration::from_secs(self.seconds)).await;
        window.close();
        let mut sum = Tally::default();
        for tally in callers.join_all().await {
            sum.add(&tally?);
        }
        Latency::of(&sum.latency).context("no request was answered")
    }

    fn connector(&self) -> Result<TlsConnector> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&self.ca).context("read --ca")?)?;
        let builder =
            ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config = builder
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        Ok(Arc::new(config.with_no_client_auth()).into())
    }
}

async fn read_answer(stream: &mut (impl AsyncRead + Unpin)) -> Result<()> {
    let mut bytes = Vec::with_capacity(2_048);
    loop {
        ensure!(
            stream.read_buf(&mut bytes).await? > 0,
            "the server closed the connection"
        );
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut answer = httparse::Response::new(&mut headers);
        if let httparse::Status::Complete(head) = answer.parse(&bytes)? {
            ensure!(
                answer.code == Some(200),
                "the server answers {}",
                String::from_utf8_lossy(&bytes)
            );
            let length = answer
                .headers
                .iter()
                .find(|it| it.name.eq_ignore_ascii_case("content-length"));
            let length: usize =
                str::from_utf8(length.context("an answer has no length")?.value)?.parse()?;
            if bytes.len() >= head + length {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_whole_answer_with_status_200_counts() {
        let read = async |mut bytes: &[u8]| read_answer(&mut bytes).await.is_ok();
        assert!(read(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").await);
        assert!(!read(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}").await);
        assert!(!read(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\n{}").await);
    }
}
