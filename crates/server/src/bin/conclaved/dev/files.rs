//! The directory of `conclaved dev`: certificates, and the configurations of nodes and of the command line.

use super::DevArgs;
use super::ports::{Addresses, Ports};
use anyhow::{Context as _, Result, ensure};
use conclave_core::ClusterId;
use conclave_env::os::{OsClock, OsEntropy};
use conclave_env::{Clock as _, Entropy as _};
use conclave_server::Config;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SanType, date_time_ymd,
};
use rustix::fs::{FlockOperation, flock};
use rustix::process::geteuid;
use std::fmt::Write as _;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

pub(super) const CUSTODIANS: [&str; 3] = ["alice", "bob", "carol"];
/// The principals of the guides, as in `make up`. Only the first two have rules.
const USERS: [&str; 8] = [
    "admin", "app", "ciso", "clerk", "dpo", "lead", "migrator", "operator",
];
const PROFILES: &str = "profiles.toml";
/// Exists while the files of a new cluster are written.
const UNFINISHED: &str = "unfinished";
/// Written after the first rules and the first key.
const EXPORTS: &str = "env";
/// Browsers find all names below `localhost` on this machine.
const DOMAIN: &str = "conclave.localhost";
const DAY: Duration = Duration::from_hours(24);

pub(super) struct Files {
    dir: PathBuf,
    pub(super) configs: Vec<Config>,
    ports: Ports,
    _lock: File,
    _temporary: Option<TempDir>,
}

impl Files {
    pub(super) fn open(args: &DevArgs) -> Result<Self> {
        let (dir, temporary) = if let Some(dir) = &args.data {
            (dir.clone(), None)
        } else {
            let private = Permissions::from_mode(0o700);
            let dir = tempfile::Builder::new()
                .prefix("conclave-dev-")
                .permissions(private)
                .tempdir()?;
            (dir.path().to_owned(), Some(dir))
        };
        // The output is a shell script, whose comments name the directory.
        ensure!(
            !std::path::absolute(&dir)?
                .to_string_lossy()
                .contains(char::is_control),
            "the path of the directory has a line feed or another control character: choose another directory"
        );
        let shown = dir.display();
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        let lock = made.and_then(|()| File::open(&dir));
        let lock = lock.with_context(|| format!("cannot use the directory {shown}"))?;
        let found = lock.metadata()?;
        ensure!(
            found.uid() == geteuid().as_raw() && found.mode() & 0o002 == 0,
            "other users can change the files in {shown}: name a new directory"
        );
        ensure!(
            flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok(),
            "another `conclaved dev` uses {shown}: stop it, or name another directory"
        );
        let mut files = Self {
            dir: dir.canonicalize()?,
            configs: Vec::new(),
            ports: Ports::default(),
            _lock: lock,
            _temporary: temporary,
        };
        if files.path(UNFINISHED).exists() || fs::read_dir(&dir)?.next().is_none() {
            let nodes = files.ports.reserve(args)?;
            files.create(&nodes)?;
        }
        ensure!(
            files.path(PROFILES).exists(),
            "{shown} has files, but no complete development cluster: name an empty or a new directory"
        );
        let paths = (1..).map(|node| files.path(&format!("node{node}.toml")));
        let configs = paths
            .take_while(|it| it.exists())
            .map(|it| Config::load(&it));
        files.configs = configs.collect::<Result<_, _>>()?;
        files.check(args)?;
        Ok(files)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub(super) fn is_new(&self) -> bool {
        !self.path(EXPORTS).exists()
    }

    pub(super) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> Result<()> {
        let (path, mut options) = (self.path(name), File::options());
        let file = options
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path);
        let written = file.and_then(|mut it| it.write_all(bytes.as_ref()));
        written.with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the lines for a shell, which end with `more`, and the quoted name of their file.
    pub(super) fn write_exports(&self, more: &str) -> Result<(String, String)> {
        let path = |name| self.path(name).display().to_string();
        let list = |of: &dyn Fn(&Config) -> Option<String>| {
            self.configs
                .iter()
                .filter_map(of)
                .collect::<Vec<_>>()
                .join(",")
        };
        let variables = [
            ("ENDPOINTS", list(&|it| Some(it.this_member().api.clone()))),
            ("WEB", list(&|it| Some(it.web.as_ref()?.listen.clone()))),
            (
                "METRICS",
                list(&|it| Some(it.metrics.as_ref()?.listen.clone())),
            ),
            ("KMIP", list(&|it| Some(it.kmip.as_ref()?.listen.clone()))),
            (
                "CONSOLE",
                list(&|it| {
                    let console = it.console.as_ref()?;
                    Some(format!(
                        "https://{}:{}",
                        it.this_member().console_host(&console.domain),
                        console.port()
                    ))
                }),
            ),
            ("CA", path("ca.pem")),
            ("CERT", path("admin.pem")),
            ("CERT_KEY", path("admin.key")),
            ("CONFIG", path(PROFILES)),
        ];
        let mut lines = String::new();
        for (name, value) in variables {
            writeln!(lines, "export CONCLAVE_{name}={}", quoted(&value))?;
        }
        // After `make build`, the programs are not on the PATH.
        let own = std::env::current_exe()?;
        let on_path = std::env::var_os("PATH").unwrap_or_default();
        if let Some(dir) = own
            .parent()
            .filter(|dir| !std::env::split_paths(&on_path).any(|it| it == *dir))
        {
            writeln!(
                lines,
                "export PATH={}:\"$PATH\"",
                quoted(&dir.display().to_string())
            )?;
        }
        lines.push_str(more);
        self.write(EXPORTS, &lines)?;
        Ok((lines, quoted(&path(EXPORTS))))
    }

    /// Adds the profiles of a region, unless they are there.
    pub(super) fn add_profiles(&self, name: &str, region: &Self) -> Result<()> {
        let mut profiles = fs::read_to_string(self.path(PROFILES))?;
        if profiles.contains(&format!("[profiles.{name}]")) {
            return Ok(());
        }
        let api: Vec<_> = region
            .configs
            .iter()
            .map(|it| &it.this_member().api)
            .collect();
        let (common, cluster) = (
            format!("endpoints = {api:?}\nca = '{name}/ca.pem'\n"),
            region.configs[0].cluster,
        );
        write!(
            profiles,
            "\n[profiles.{name}]\n{common}cert = 'app.pem'\ncert_key = 'app.key'\nregion = '{cluster}'\n"
        )?;
        for own in ["admin"].iter().chain(&CUSTODIANS) {
            write!(
                profiles,
                "\n[profiles.{name}-{own}]\n{common}cert = '{name}/{own}.pem'\ncert_key = '{name}/{own}.key'\n"
            )?;
        }
        self.write(PROFILES, profiles)
    }

    /// The members and their addresses are replicated, so they cannot change with an option.
    fn check(&self, args: &DevArgs) -> Result<()> {
        let (dir, count) = (self.dir.display(), self.configs.len());
        let first = self
            .configs
            .first()
            .with_context(|| format!("{dir} has no node1.toml"))?;
        let api = &first.this_member().api;
        ensure!(
            args.nodes.is_none_or(|it| usize::from(it) == count)
                && args
                    .port
                    .is_none_or(|it| it == 0 || api.ends_with(&format!(":{it}"))),
            "the cluster in {dir} has {count} node(s), and the first one is at {api}: leave out --nodes and --port, or name another \
             directory"
        );
        Ok(())
    }

    fn create(&self, nodes: &[Addresses]) -> Result<()> {
        self.write(UNFINISHED, "")?;
        // An earlier attempt may have had more nodes.
        drop(fs::remove_file(
            self.path(&format!("node{}.toml", nodes.len() + 1)),
        ));
        let mut cluster = ClusterId::default();
        OsEntropy::new().fill(&mut cluster.0);
        self.certify(cluster, nodes.len())?;
        let mut members = String::new();
        for (id, [api, peer, ..]) in (1..).zip(nodes) {
            write!(
                members,
                "\n[[cluster.members]]\nid = {id}\nname = 'node{id}'\napi = '{api}'\npeer = '{peer}'\n"
            )?;
        }
        for (id, [.., web, metrics, kmip, console]) in (1..).zip(nodes) {
            let config = format!(
                "[cluster]\nid = '{cluster}'\nadmins = ['admin']\n{members}\n\
                 [node]\nid = {id}\ndata_dir = 'node{id}'\nreflection = true\n\n\
                 [tls]\nca = 'ca.pem'\ncert = 'node{id}.pem'\nkey = 'node{id}.key'\n\n\
                 [hsm]\nkind = 'software'\n\n[web]\nlisten = '{web}'\ndoors = ['aws', 'xks', 'azure', 'jwks', 'vault']\n\
                 certificates = [{{ principal = 'app', common_name = 'app', ca = 'ca.pem' }}]\n\n[metrics]\nlisten = '{metrics}'\n\n\
                 [kmip]\nlisten = '{kmip}'\nallow_tls_1_2 = true\n\n\
                 [console]\nlisten = '{console}'\ndomain = '{DOMAIN}'\ncert = 'console.pem'\nkey = 'console.key'\n"
            );
            self.write(&format!("node{id}.toml"), config)?;
        }
        let [api, web] = [0, 2].map(|kind| nodes.iter().map(|it| &it[kind]).collect::<Vec<_>>());
        let common = format!("endpoints = {api:?}\nca = 'ca.pem'\n");
        let mut profiles = format!(
            "# Has no certificate: `conclave login` gets one.\n[profiles.me]\n{common}web = {web:?}\n"
        );
        for name in USERS.iter().chain(&CUSTODIANS) {
            write!(
                profiles,
                "\n[profiles.{name}]\n{common}cert = '{name}.pem'\ncert_key = '{name}.key'\n"
            )?;
        }
        self.write(PROFILES, profiles)?;
        Ok(fs::remove_file(self.path(UNFINISHED))?)
    }

    fn certify(&self, cluster: ClusterId, nodes: usize) -> Result<()> {
        let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(OsClock.now().0);
        let named = |name: &str, hosts: &[String]| {
            let mut params = CertificateParams::new(hosts)?;
            params.distinguished_name.push(DnType::CommonName, name);
            (params.not_before, params.not_after) = (now - DAY, now + DAY * 3_650);
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            anyhow::Ok(params)
        };
        let mut authority = named("Conclave development CA", &[])?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let authority = CertifiedIssuer::self_signed(
            authority,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        )?;
        self.write("ca.pem", authority.pem())?;
        self.write("ca.key", authority.key().serialize_pem())?;
        // Signed by itself and no authority, so a browser that trusts it trusts nothing else.
        let (mut site, key) = (
            named("Conclave development console", &[format!("*.{DOMAIN}")])?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        );
        site.is_ca = IsCa::ExplicitNoCa;
        self.write("console.pem", site.self_signed(&key)?.pem())?;
        self.write("console.key", key.serialize_pem())?;

        let nodes = (1..=nodes).map(|id| (format!("node{id}"), format!("node/{id}"), true));
        let people = USERS
            .iter()
            .chain(&CUSTODIANS)
            .map(|it| ((*it).to_owned(), format!("principal/{it}"), false));
        let hosts = ["localhost", "127.0.0.1"].map(str::to_owned);
        for (name, place, serves) in nodes.chain(people) {
            let (mut params, key) = (
                named(&name, if serves { &hosts } else { &[] })?,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
            );
            params.subject_alt_names.push(SanType::URI(
                format!("conclave://{cluster}/{place}").try_into()?,
            ));
            params.use_authority_key_identifier_extension = true;
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            params
                .extended_key_usages
                .extend(serves.then_some(ExtendedKeyUsagePurpose::ServerAuth));
            self.write(
                &format!("{name}.pem"),
                params.signed_by(&key, &authority)?.pem(),
            )?;
            self.write(&format!("{name}.key"), key.serialize_pem())?;
        }
        Ok(())
    }
}

/// One word for a shell.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
