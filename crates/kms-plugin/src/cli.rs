//! The arguments of `conclave-kms-plugin`.

use clap::Parser;
use std::path::PathBuf;

const ABOUT: &str = "Encrypts the Secrets of a Kubernetes cluster with a key in Conclave (KMS v2)";

const EXAMPLES: &str = "\
Examples:
  conclave-kms-plugin --key platform/etcd --check
  conclave-kms-plugin --key platform/etcd --socket /run/conclave/kms.sock

Connection: from the environment, as for `conclave`: CONCLAVE_ENDPOINTS with commas between the
nodes, CONCLAVE_CA, CONCLAVE_CERT and CONCLAVE_CERT_KEY. Its principal needs the role user on the
keyring of the key. To fail over to a second site, also set CONCLAVE_ENDPOINTS_2, CONCLAVE_CA_2, and
the id of its cluster in CONCLAVE_REGION_2.";

/// The command line.
#[derive(Debug, Parser)]
#[command(name = "conclave-kms-plugin", version = conclave_client::version(), about = ABOUT, after_help = EXAMPLES)]
#[command(max_term_width = 100)]
pub(crate) struct Cli {
    /// Name or alias of the key, such as platform/etcd
    #[arg(long, value_name = "NAME")]
    pub(crate) key: String,
    /// Where to listen. The `endpoint` of the provider in Kubernetes is unix:// and this path
    #[arg(long, value_name = "FILE", default_value = "/run/conclave/kms.sock")]
    pub(crate) socket: PathBuf,
    /// A pair of the encryption context; repeat it for several. Never change it: what was encrypted with another context
    /// cannot be decrypted
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    #[arg(default_value = "purpose=kubernetes-secrets")]
    pub(crate) context: Vec<(String, String)>,
    /// Only prove that the key can be used in each site, and print the key id that Kubernetes will see
    #[arg(long)]
    pub(crate) check: bool,
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("write NAME=VALUE".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_context_replaces_the_default() {
        let parse = |line: &str| Cli::try_parse_from(line.split(' ')).map(|cli| cli.context);
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let default = parse("p --key a/b").unwrap();
        assert_eq!(default, [pair("purpose", "kubernetes-secrets")]);
        let given = parse("p --key a/b --context cluster=prod --context x=").unwrap();
        assert_eq!(given, [pair("cluster", "prod"), pair("x", "")]);
        assert!(parse("p --key a/b --context prod").is_err());
    }
}
