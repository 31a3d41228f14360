//! The APIs that the planned nodes serve besides gRPC. They become sections of each node's configuration.

use super::{twice, wrong};
use crate::Error;
use conclave_core::members::Member;
use conclave_pki::Node;
use toml::{Table, Value};

const KMIP: &str = "kmip";
/// Each node puts its own host in front of the port.
const PORTS: [(&str, u16); 3] = [("web", 7301), (KMIP, 5696), ("console", 7601)];

#[derive(Default)]
pub struct Apis {
    /// Some of [`Self::DOORS`].
    pub doors: Vec<String>,
    /// The domain of the console's passkeys.
    pub console: Option<String>,
}

impl Apis {
    pub const DOORS: [&str; 5] = ["vault", "aws", "xks", "jwks", KMIP];

    /// Returns the sections in TOML. Empty if the nodes serve only gRPC.
    pub(super) fn settings(&self, nodes: &[Node]) -> Result<String, Error> {
        let (kmip, doors): (Vec<_>, _) = self.doors.iter().cloned().partition(|door| door == KMIP);
        let one = |name: &str, value: Value| Table::from_iter([(name.to_owned(), value)]);
        let sections = [
            (!doors.is_empty()).then(|| one("doors", doors.into())),
            (!kmip.is_empty()).then(Table::new),
            (self.console.clone()).map(|domain| one("domain", domain.into())),
        ];
        let mut all = Table::new();
        for ((name, port), section) in PORTS.into_iter().zip(sections) {
            let Some(mut section) = section else { continue };
            section.insert("listen".to_owned(), format!("[::]:{port}").into());
            all.insert(name.to_owned(), section.into());
        }
        if !all.is_empty() {
            self.check(nodes)?;
        }
        Ok(toml::to_string(&all).expect("TOML has texts and lists"))
    }

    fn check(&self, nodes: &[Node]) -> Result<(), Error> {
        let hosts = (nodes.iter()).filter_map(|node| Some(node.addresses.api.rsplit_once(':')?.0));
        if let Some(host) = twice(hosts) {
            return wrong(
                &format!("two nodes on {host} cannot both have the ports of --doors and --console"),
                "give each node its own host, or set these ports in each node.toml later",
            );
        }
        let member = |node: &Node| Member {
            name: node.name.clone(),
            ..Member::default().at(&node.addresses)
        };
        let fits = |domain: &str| {
            domain.parse::<std::net::IpAddr>().is_err()
                && nodes.iter().all(|node| member(node).is_in_domain(domain))
        };
        match self.console.as_ref().filter(|domain| !fits(domain)) {
            None => Ok(()),
            Some(domain) => wrong(
                &format!("passkeys of {domain} would not work at all nodes"),
                "give --console a name in the DNS with which the hosts of all nodes end, such as kms.example.net for a.kms.example.net",
            ),
        }
    }
}

/// Lists the APIs in the `settings` of a plan, with their ports.
pub(super) fn describe(settings: &str) -> String {
    let all: Table = settings.parse().unwrap_or_default();
    let shown = PORTS.iter().filter_map(|(name, port)| {
        let doors = all.get(*name)?.get("doors").and_then(Value::as_array);
        let doors = doors.map(|doors| doors.iter().filter_map(Value::as_str));
        let names = doors.map_or(vec![*name], Iterator::collect).join(" and ");
        Some(format!(", {names} at port {port}"))
    });
    match shown.collect::<String>().as_str() {
        "" => {
            "gRPC. For others, plan again with --doors or --console, or add them later".to_owned()
        }
        shown => format!("gRPC{shown}"),
    }
}
