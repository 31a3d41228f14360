//! Chooses the ports of a new development cluster, before any file names them.

use super::DevArgs;
use anyhow::{Context as _, Result};
use std::io;
use std::net::Ipv4Addr;
use tokio::net::TcpSocket;

pub(super) const PORT_DEFAULT: u16 = 7101;

/// The addresses of one node: API, peer, web, metrics, KMIP and console.
pub(super) type Addresses = [String; 6];

/// Sockets that are bound, but do not listen. Linux gives their ports to nobody who asks for a free one, but lets the nodes listen there,
/// because both sides set `SO_REUSEADDR`.
#[derive(Default)]
pub(super) struct Ports(Vec<TcpSocket>);

impl Ports {
    pub(super) fn reserve(&mut self, args: &DevArgs) -> Result<Vec<Addresses>> {
        let first = args.port.unwrap_or(PORT_DEFAULT);
        let mut nodes = vec![Addresses::default(); args.nodes.unwrap_or(1).into()];
        for (node, addresses) in (0..).zip(&mut nodes) {
            for (offset, address) in (node..).step_by(100).zip(addresses) {
                let port = if first == 0 { 0 } else { first + offset };
                *address = self.bind(port).with_context(|| {
                    format!("cannot use port {port}: stop the program that has it, or add --port 0 for free ports")
                })?;
            }
        }
        Ok(nodes)
    }

    fn bind(&mut self, port: u16) -> io::Result<String> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        let address = socket.local_addr()?.to_string();
        self.0.push(socket);
        Ok(address)
    }
}
