//! Single requests to the ports for KMIP and metrics. Both the good client and the attacks send them.

use anyhow::{Result, ensure};
use conclave_door_kmip::ttlv::{HEAD_BYTES, read_head};
use conclave_env::{Expect, Io, Network as _};
use conclave_harness::{BareTls, Credentials};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long one step, such as a handshake, may take.
pub(crate) const STEP_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn dial_kmip(ca: &Path, who: &Credentials, address: &str) -> Result<Io> {
    let network = BareTls::new(ca, Some(who))?.without_protocol();
    Ok(timeout(STEP_MAX, network.connect(address, Expect::AnyNode)).await??)
}

/// The head of a request message with a body of this length.
pub(crate) fn kmip_head(bytes: usize) -> Result<Vec<u8>> {
    Ok([[0x42, 0, 0x78, 1], u32::try_from(bytes)?.to_be_bytes()].concat())
}

/// Sends an empty request. Only a node that reads and answers KMIP refuses it in TTLV.
pub(crate) async fn knock_kmip(ca: &Path, who: &Credentials, address: &str) -> Result<()> {
    let (mut io, mut head) = (dial_kmip(ca, who, address).await?, [0; HEAD_BYTES]);
    io.write_all(&kmip_head(0)?).await?;
    io.flush().await?;
    io.read_exact(&mut head).await?;
    ensure!(
        read_head(head).0 == 0x42_007B,
        "KMIP: {head:?} is no response message"
    );
    Ok(())
}

pub(crate) async fn scrape(address: &str) -> Result<()> {
    #[expect(clippy::disallowed_methods, reason = "this port has no TLS")]
    let (mut stream, mut answer) = (TcpStream::connect(address).await?, Vec::new());
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n")
        .await?;
    stream.read_to_end(&mut answer).await?;
    ensure!(
        answer.starts_with(b"HTTP/1.1 200"),
        "the port for metrics gives none"
    );
    Ok(())
}
