//! The settings that a restore carries over from the old nodes.

use anyhow::{Context as _, Result};
use std::net::IpAddr;
use toml::{Table, Value};

const NEEDS_FILES: &str = "# The old nodes also had these settings. Bring their files, take the # away, and run `conclave cluster reload`.";

/// The sections for a node that listens at `host`. Those that name files of the old machine become comments.
pub(super) fn sections(settings: &str, host: &str) -> Result<String> {
    let mut all: Table = toml::from_str(settings).context("the invitation has wrong settings")?;
    all.remove("hsm");
    for (_, section) in &mut all {
        if let Some(Value::String(listen)) = section.get_mut("listen") {
            *listen = listening_at(listen, host);
        }
    }
    let mut later = Table::from_iter(all.remove("console").map(|it| ("console".to_owned(), it)));
    if let Some(Value::Table(web)) = all.get_mut("web")
        && let Some(certificates) = web.remove("certificates")
    {
        // This door admits only callers with such a certificate.
        if let Some(Value::Array(doors)) = web.get_mut("doors") {
            doors.retain(|it| it.as_str() != Some("azure"));
        }
        let web = Table::from_iter([("certificates".to_owned(), certificates)]);
        later.insert("web".to_owned(), web.into());
    }
    let mut text = toml::to_string(&all)?;
    if !later.is_empty() {
        let later = toml::to_string(&later)?;
        let lines = later.lines().flat_map(|it| ["# ", it, "\n"]);
        text.extend(["\n", NEEDS_FILES, "\n"].into_iter().chain(lines));
    }
    Ok(text)
}

/// A port that only the old machine itself could reach stays so. Any other address of that machine may be gone.
fn listening_at(old: &str, host: &str) -> String {
    let is_loopback = |host: &str| {
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || ip.is_ok_and(|it| it.is_loopback())
    };
    match old.rsplit_once(':') {
        Some((old_host, port)) if is_loopback(host) || !is_loopback(old_host) => {
            format!("{host}:{port}")
        }
        Some(_) | None => old.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_move_to_the_new_machine_unless_they_need_its_files() {
        let old = "hsm.kind = 'software'\nkmip.listen = '127.0.0.1:5696'\nconsole = { listen = '10.0.0.1:443', cert = 'c.pem' }\n\
            web = { listen = '10.0.0.1:8200', doors = ['vault', 'azure'], certificates = [{ ca = 'ca.pem' }] }";
        let text = sections(old, "[::]").unwrap();
        let expected =
            "kmip.listen = '127.0.0.1:5696'\nweb = { listen = '[::]:8200', doors = ['vault'] }";
        assert_eq!(text.parse::<Table>(), expected.parse());
        assert!(text.contains("# [console]\n") && text.contains("# ca = \"ca.pem\"\n"));
    }
}
