//! `NAME=HOST:API_PORT:PEER_PORT`: how people say where a node is.

use conclave_core::members::{Addresses, Member};
use conclave_tls::server_name;

pub const FORM: &str = "[NAME=]HOST[:PORT[:PEER_PORT]]";
const API_PORT: u16 = 7101;
const PEER_ABOVE_API: u16 = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub name: Option<String>,
    /// An IPv6 address is in brackets.
    host: String,
    ports: Option<(u16, u16)>,
}

impl Place {
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "write {FORM}, such as kms1.example.net or kms1=10.0.0.1:7101, with an IPv6 address in brackets"
            )
        };
        let text = text.trim().to_ascii_lowercase();
        let (name, rest) = text
            .split_once('=')
            .map_or((None, text.as_str()), |(name, rest)| {
                (Some(name.to_owned()), rest)
            });
        let end = rest
            .find(']')
            .map_or_else(|| rest.find(':').unwrap_or(rest.len()), |at| at + 1);
        let (host, ports) = rest.split_at(end);
        let numbers = ports
            .split(':')
            .skip(1)
            .map(|port| port.parse().ok().filter(|port: &u16| *port != 0));
        let ports = match numbers.collect::<Option<Vec<_>>>().as_deref() {
            Some([]) if ports.is_empty() => None,
            Some([api]) => Some((*api, api.checked_add(PEER_ABOVE_API).ok_or_else(wrong)?)),
            Some([api, peer]) => Some((*api, *peer)),
            _ => return Err(wrong()),
        };
        let place = Self {
            name,
            host: host.trim_end_matches('.').to_owned(),
            ports,
        };
        let addresses = place.addresses(None);
        (addresses.is_well_formed() && server_name(&addresses.api).is_ok())
            .then_some(place)
            .ok_or_else(wrong)
    }

    /// Without ports of its own, the node keeps those of `before`, or gets the usual ones.
    pub fn addresses(&self, before: Option<&Addresses>) -> Addresses {
        let port = |address: &str| address.rsplit(':').next()?.parse().ok();
        let kept = before.and_then(|old| port(&old.api).zip(port(&old.peer)));
        let (api, peer) = self
            .ports
            .or(kept)
            .unwrap_or((API_PORT, API_PORT + PEER_ABOVE_API));
        Addresses {
            api: format!("{}:{api}", self.host),
            peer: format!("{}:{peer}", self.host),
        }
    }

    /// A node without a name is called like the first label of its host, or else after its number.
    pub fn member(&self, number: u64) -> Member {
        self.member_or(format!("node{number}"))
    }

    /// The same for a node that has no number yet. It is called after its IP address, so a repeated command finds the same node.
    pub fn new_member(&self) -> Member {
        let parts = self.host.split(['.', ':', '[', ']']);
        let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
        self.member_or(format!("node-{}", parts.join("-")))
    }

    fn member_or(&self, fallback: String) -> Member {
        let member = Member::default().at(&self.addresses(None));
        let label = member
            .host()
            .and_then(|host| host.split('.').next())
            .map(str::to_owned);
        Member {
            name: self.name.clone().or(label).unwrap_or(fallback),
            ..member
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_nodes_at_different_ip_addresses_get_different_names() {
        let name = |text| Place::parse(text).unwrap().new_member().name;
        assert_eq!(name("10.0.0.4"), "node-10-0-0-4");
        assert_eq!(name("[fd00::5]:8000"), "node-fd00-5");
        assert_eq!(name("kms4.example.net"), "kms4");
    }

    #[test]
    fn names_and_ports_have_defaults() {
        for (text, name, addresses) in [
            (
                "KMS1.example.net.",
                "kms1",
                "kms1.example.net:7101 and kms1.example.net:7201",
            ),
            ("a=10.0.0.1:8000", "a", "10.0.0.1:8000 and 10.0.0.1:8100"),
            (
                "[2001:db8::1]:1:2",
                "node3",
                "[2001:db8::1]:1 and [2001:db8::1]:2",
            ),
        ] {
            let member = Place::parse(text).unwrap().member(3);
            assert_eq!(
                (
                    member.name.as_str(),
                    member.addresses().to_string().as_str()
                ),
                (name, addresses)
            );
        }
        for text in [
            "",
            "a=",
            "2001:db8::1",
            "a:0",
            "a:1:1",
            "a:65535",
            "a:1:2:3",
            "https://a",
            "a b",
            "[::1]x",
        ] {
            assert!(Place::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_node_that_moves_keeps_its_ports() {
        let before = Place::parse("old:1:2").unwrap().addresses(None);
        assert_eq!(
            Place::parse("new")
                .unwrap()
                .addresses(Some(&before))
                .to_string(),
            "new:1 and new:2"
        );
    }
}
