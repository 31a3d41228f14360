use super::*;

fn text() -> String {
    let member = |n: u64| {
        format!(
            "[[cluster.members]]\nid = {n}\nname = \"node{n}\"\napi = \"127.0.0.1:710{n}\"\n\
                 peer = \"127.0.0.1:720{n}\"\n"
        )
    };
    format!(
        "[cluster]\nid = \"{}\"\nadmins = [\"admin\"]\n{}{}{}[node]\nid = 2\n\
             data_dir = \"data\"\n[tls]\nca = \"ca.pem\"\ncert = \"c.pem\"\nkey = \"k.pem\"\n\
             crl = [\"revoked.pem\"]\n\
             [hsm]\nkind = \"software\"\n",
        "ab".repeat(16),
        member(1),
        member(2),
        member(3)
    )
}

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::parse(text, Path::new("/etc/conclave/node.toml"))
}

#[test]
fn a_good_file_is_accepted_and_paths_are_relative_to_it() {
    let config = parse(&text()).unwrap();
    assert_eq!(config.this_member().api, "127.0.0.1:7102");
    assert_eq!(config.data_dir, Path::new("/etc/conclave/data"));
    assert_eq!(config.tls.crl, [Path::new("/etc/conclave/revoked.pem")]);
    assert_eq!(config.raft.heartbeat_ms, 100);
    let key = Path::new("/etc/conclave/k.pem");
    assert_eq!(config.tls.key, TlsKey::File(key.to_owned()));
}

#[test]
fn the_level_rises_by_itself_only_on_request() {
    assert_eq!(parse(&text()).unwrap().raise_level_after, None);
    let text = text().replace("admins", "raise_level_after_hours = 2\nadmins");
    assert_eq!(
        parse(&text).unwrap().raise_level_after,
        Some(Duration::from_secs(7_200))
    );
}

#[test]
fn the_private_key_may_be_in_the_hsm() {
    let pkcs11 = "kind = \"pkcs11\"\nmodule = \"m.so\"\ntoken = \"t\"\npin_file = \"pin\"";
    let text = text().replace("kind = \"software\"", pkcs11);
    let config = parse(&text.replace("k.pem", "hsm:node2")).unwrap();
    assert_eq!(config.tls.key, TlsKey::Hsm("node2".to_owned()));
}

#[test]
fn each_rule_is_enforced_and_named() {
    let cases = [
        ("id = 2\ndata_dir", "id = 7\ndata_dir", "node.id"),
        ("abab", "zz", "cluster.id"),
        ("[\"admin\"]", "[]", "cluster.admins"),
        ("[\"admin\"]", "[\"Admin\"]", "cluster.admins"),
        ("127.0.0.1:7103", "127.0.0.1:7102", "cluster.members"),
        ("127.0.0.1:7103", "127.0.0.1", "cluster.members"),
        ("[hsm]", "[web]\nlisten = \"7301\"\n[hsm]", "web.listen"),
        (
            "[hsm]",
            "[metrics]\nlisten = '7401'\n[hsm]",
            "metrics.listen",
        ),
        ("[hsm]", "[traces]\none_in = 5\n[hsm]", "traces.endpoint"),
        (
            "[hsm]",
            "[traces]\nendpoint = 'https://a:secret@b'\n[hsm]",
            "traces.endpoint",
        ),
        (
            "[hsm]",
            "[archive]\nplace = 's3:/a'\nkeep_personal_data_days = 1\n[hsm]",
            "archive.place",
        ),
        ("id = 3", "id = 2", "cluster.members"),
        ("data_dir", "data_dirr", "data_dirr"),
        ("kind = \"software\"", "kind = \"paper\"", "paper"),
        ("\"k.pem\"", "\"hsm:\"", "tls.key"),
        ("\"k.pem\"", "\"hsm:node2\"", "tls.key"),
    ];
    for (from, to, named) in cases {
        let error = parse(&text().replacen(from, to, 1))
            .unwrap_err()
            .to_string();
        assert!(error.contains(named), "{from} -> {to}: {error}");
    }
}

#[test]
fn an_even_number_of_members_is_refused() {
    let text = text();
    let cut = text.find("[[cluster.members]]\nid = 3").unwrap();
    let end = text.find("[node]").unwrap();
    let two = format!("{}{}", &text[..cut], &text[end..]);
    assert!(parse(&two).unwrap_err().to_string().contains("odd"));
}

#[test]
fn a_console_needs_a_host_on_which_passkeys_work() {
    let console = |domain: &str, api: &str| {
        let section = format!(
            "[console]\nlisten = '0.0.0.0:7602'\ndomain = '{domain}'\ncert = 'c.pem'\nkey = 'c.key'\n[hsm]"
        );
        parse(
            &text()
                .replace("[hsm]", &section)
                .replace("127.0.0.1:7102", api),
        )
        .map(|it| it.console.unwrap().port())
    };
    assert_eq!(console("kms.example", "127.0.0.1:7102").unwrap(), 7602);
    assert_eq!(console("kms.example", "b.kms.example:7102").unwrap(), 7602);
    for (domain, api) in [
        ("127.0.0.1", "127.0.0.1:7102"),
        ("KMS.example", "127.0.0.1:7102"),
        ("kms.example", "bkms.example:7102"),
    ] {
        assert!(
            console(domain, api)
                .unwrap_err()
                .to_string()
                .contains("console.domain"),
            "{domain}"
        );
    }
}
