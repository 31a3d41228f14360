//! Tokens and SVIDs become certificates, and bad ones do not.

use crate::access::{add, reason};
use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_checker::issuer;
use conclave_checker::issuer::{Signer, encode};
use conclave_client::{Client, ClientConfig, ClientError, LoggedIn, Login, Proof, v1};
use conclave_env::os::{OsClock, OsEntropy};
use conclave_env::{Clock as _, Network};
use conclave_harness::{Cluster, Credentials, NODES, Options, Pki, requests};
use conclave_tls::TlsDialer;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const ISSUER: &str = "https://issuer.example";
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// A cluster with the key `demo/k`, and an issuer whose subject `pod` is `app`.
pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) admin: Client,
    pub(crate) stranger: Arc<dyn Network>,
}

pub(crate) fn binding(principal: &str, subject: &str) -> String {
    format!("bind {principal} to {ISSUER} when sub = {subject}")
}

impl World {
    pub(crate) async fn start() -> Result<Self> {
        let options = Options {
            log_level: "conclave=trace,info",
            ..Options::default()
        };
        let cluster = Cluster::start(options).await?;
        let admin = cluster.client("admin")?;
        admin.create_key(requests::create_key("demo/k")).await?;
        add(
            &admin,
            &[
                "allow timer refresh on *",
                &format!("issuer {ISSUER}"),
                &binding("app", "pod"),
            ],
        )
        .await?;
        let keys = issuer::refresh(ISSUER, &[Signer::of("k1").jwk()]);
        cluster.client("timer")?.refresh_issuer(keys).await?;
        let stranger = Arc::new(TlsDialer::new(&cluster.layout().pki().ca())?);
        Ok(Self {
            cluster,
            admin,
            stranger,
        })
    }

    pub(crate) fn claims(&self, subject: &str) -> Value {
        issuer::claims(
            ISSUER,
            &hex::encode(self.cluster.layout().cluster_id()),
            subject,
            OsClock.now().0,
        )
    }

    pub(crate) fn token(&self, subject: &str) -> String {
        Signer::of("k1").token(&self.claims(subject))
    }

    pub(crate) fn login(&self, token: String, node: u64) -> Login {
        issuer::login(
            vec![self.cluster.layout().web(node).to_owned()],
            move || token.clone(),
        )
    }

    pub(crate) async fn once(&self, login: Login) -> Result<LoggedIn, ClientError> {
        login
            .once(self.stranger.clone(), Arc::new(OsEntropy::new()), DEADLINE)
            .await
    }

    /// A client that never renews its certificate.
    pub(crate) fn config(&self, done: &LoggedIn, node: u64) -> Result<ClientConfig> {
        let (api, network) = (
            self.cluster.layout().api(node).to_owned(),
            done.network(&*self.stranger)?,
        );
        Ok(
            ClientConfig::new(vec![api], network, Arc::new(OsEntropy::new()))
                .with_deadline(DEADLINE),
        )
    }

    pub(crate) async fn client(&self, subject: &str, node: u64) -> Result<Client> {
        let done = self.once(self.login(self.token(subject), 1)).await?;
        Ok(Client::connect(self.config(&done, node)?)?)
    }
}

/// `null` removes a member.
pub(crate) fn with(value: &Value, changes: Value) -> Value {
    let mut members = value.as_object().cloned().unwrap_or_default();
    members.extend(serde_json::from_value::<serde_json::Map<_, _>>(changes).expect("an object"));
    members.retain(|_, it| !it.is_null());
    members.into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_binding_needs_all_its_claims() -> Result<()> {
    let world = World::start().await?;
    let strict = format!(
        "{} and repository_id = 7 and ref = refs/heads/main",
        binding("deploy", "repo")
    );
    add(&world.admin, &[&strict, &binding("other", "pod")]).await?;
    let as_who = async |claims: Value, principal: Option<&str>| {
        let (token, principal) = (
            Signer::of("k1").token(&claims),
            principal.map(str::to_owned),
        );
        let done = world
            .once(Login {
                principal,
                ..world.login(token, 2)
            })
            .await;
        done.map_or_else(|it| it.reason().to_owned(), |it| it.principal)
    };
    let repo = with(
        &world.claims("repo"),
        json!({ "repository_id": 7, "ref": "refs/heads/main" }),
    );
    let none = "BINDING_NOT_FOUND";
    for (claims, wanted, expected) in [
        (repo.clone(), None, "deploy"),
        (repo.clone(), Some("admin"), none),
        (
            with(&repo, json!({ "ref": "refs/heads/main2" })),
            None,
            none,
        ),
        (
            with(&repo, json!({ "ref": ["refs/heads/main"] })),
            None,
            none,
        ),
        (with(&repo, json!({ "repository_id": null })), None, none),
        (world.claims("pod"), None, none),
        (world.claims("pod"), Some("other"), "other"),
    ] {
        ensure!(as_who(claims.clone(), wanted).await == expected, "{claims}");
    }
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_key_sets_are_refused_and_an_old_key_stops_working() -> Result<()> {
    let world = World::start().await?;
    let timer = world.cluster.client("timer")?;
    let (k2, rsa) = (
        Signer::of("k2").jwk(),
        json!({ "kid": "r", "kty": "RSA", "n": encode([255; 128]), "e": "AQAB" }),
    );
    for (keys, words) in [
        (vec![with(&k2, json!({ "d": "secret" }))], "private key"),
        (
            vec![json!({ "kid": "h", "kty": "oct", "k": "secret" })],
            "shared secret",
        ),
        (
            vec![
                k2.clone(),
                with(&Signer::of("k3").jwk(), json!({ "kid": "k2" })),
            ],
            "same `kid`",
        ),
        (
            vec![
                rsa,
                with(&k2, json!({ "use": "enc" })),
                with(&k2, json!({ "alg": "HS256" })),
            ],
            "no usable key",
        ),
    ] {
        let refused = timer
            .refresh_issuer(issuer::refresh(ISSUER, &keys))
            .await
            .err();
        ensure!(
            refused.is_some_and(|it| it.to_string().contains(words)),
            "{words}"
        );
    }
    ensure!(
        timer
            .refresh_issuer(issuer::refresh(ISSUER, &[k2]))
            .await?
            .key_ids
            == ["k2"]
    );
    let old = world.login(world.token("pod"), 2);
    ensure!(reason(world.once(old).await) == "TOKEN_INVALID");
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::too_many_lines, reason = "one row for each proof")]
async fn only_its_own_trust_domain_vouches_for_a_workload() -> Result<()> {
    let world = World::start().await?;
    let (layout, id) = (world.cluster.layout(), "spiffe://ours.example/api");
    let mut domains = Vec::new();
    for name in ["ours", "theirs"] {
        let (pki, url) = (
            Pki::create(&layout.dir().join(name), [0; 16])?,
            format!("spiffe://{name}.example"),
        );
        let authority = STANDARD.encode(CertificateDer::from_pem_file(pki.ca())?);
        let keys = [
            json!({ "use": "x509-svid", "kty": "EC", "x5c": [authority] }),
            with(&Signer::of(name).jwk(), json!({ "use": "jwt-svid" })),
        ];
        add(&world.admin, &[&format!("issuer {url}")]).await?;
        world
            .cluster
            .client("timer")?
            .refresh_issuer(issuer::refresh(&url, &keys))
            .await?;
        domains.push(pki);
    }
    add(
        &world.admin,
        &[&format!(
            "bind app to spiffe://ours.example when sub = {id}"
        )],
    )
    .await?;
    let svid = |Credentials { cert, key }| Login {
        proof: Proof::Svid { cert, key },
        ..world.login(String::new(), 3)
    };
    let jwt = |signer| {
        world.login(
            Signer::of(signer).token(&with(&world.claims(id), json!({ "iss": null }))),
            3,
        )
    };
    let good = domains[0].with_uri(id, "good")?;
    for (number, (login, expected)) in [
        (svid(good.clone()), "done"),
        (svid(domains[1].with_uri(id, "foreign")?), "TOKEN_INVALID"),
        (
            svid(layout.pki().with_uri(id, "of-the-cluster")?),
            "TOKEN_INVALID",
        ),
        (
            svid(domains[0].with_uri("spiffe://ours.example/api2", "unbound")?),
            "BINDING_NOT_FOUND",
        ),
        (
            svid(domains[0].with_uri(&layout.pki().uri("principal/admin"), "named")?),
            "TOKEN_INVALID",
        ),
        (
            svid(domains[0].expired_with_uri(id, "expired")?),
            "TOKEN_INVALID",
        ),
        (world.login(String::new(), 3), "TOKEN_INVALID"),
        (jwt("ours"), "done"),
        (jwt("theirs"), "TOKEN_INVALID"),
        (world.login(world.token(id), 3), "TOKEN_INVALID"),
    ]
    .into_iter()
    .enumerate()
    {
        let answer = reason(world.once(login).await);
        ensure!(answer == expected, "case {number}: {answer}");
    }
    let config = ClientConfig::logging_in(
        vec![layout.api(1).to_owned()],
        &layout.pki().ca(),
        svid(good),
    )?;
    Client::connect(config)?
        .encrypt(requests::encrypt("demo/k", b"x"))
        .await?;
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_logs_in_again_and_a_sealed_node_knows_logins() -> Result<()> {
    let mut world = World::start().await?;
    let layout = world.cluster.layout();
    let (file, endpoints) = (
        layout.dir().join("token"),
        NODES.map(|it| layout.api(it).to_owned()).collect(),
    );
    std::fs::write(&file, world.token("pod") + "\n")?;
    let login = Login {
        proof: Proof::TokenFile(file.clone()),
        ..world.login(String::new(), 1)
    };
    let client = Client::connect(ClientConfig::logging_in(
        endpoints,
        &layout.pki().ca(),
        login,
    )?)?;
    let encrypts = async || reason(client.encrypt(requests::encrypt("demo/k", b"x")).await);
    ensure!(encrypts().await == "done");
    world
        .admin
        .change_rules(requests::remove_rule(&binding("app", "pod")))
        .await?;
    ensure!(encrypts().await == "BINDING_NOT_FOUND");
    add(&world.admin, &[&binding("app", "new-pod")]).await?;
    std::fs::write(&file, world.token("new-pod"))?;
    ensure!(encrypts().await == "done");

    let person = world.client("new-pod", 3).await?;
    world.cluster.catches_up(3).await?;
    world.cluster.node(3).kill()?;
    world.cluster.boot(3).await?;
    world.cluster.catches_up(3).await?;
    ensure!(
        person
            .cluster_status(v1::ClusterStatusRequest::default())
            .await?
            .seal()
            == v1::SealState::Sealed
    );
    ensure!(reason(world.once(world.login(world.token("new-pod"), 3)).await) == "NODE_SEALED");
    world.cluster.finish()
}

/// An admin on `*` can bind any name to himself.
#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_admin_certificate_makes_no_custodian_and_no_admin_of_a_closed_keyring()
-> Result<()> {
    let world = World::start().await?;
    let (admin, lead) = (&world.admin, world.cluster.client("lead")?);
    add(
        admin,
        &[
            "allow lead admin,user on pay",
            &binding("lead", "l"),
            &binding("alice", "a"),
        ],
    )
    .await?;
    lead.create_key(requests::create_key("pay/k")).await?;
    add(&lead, &["close pay"]).await?;
    let denied = "PERMISSION_DENIED";
    ensure!(
        reason(
            admin
                .refresh_issuer(issuer::refresh(ISSUER, &[Signer::of("thief").jwk()]))
                .await
        ) == denied
    );
    ensure!(
        reason(
            lead.change_rules(requests::add_rule(&binding("admin", "l")))
                .await
        ) == denied
    );
    ensure!(
        reason(
            lead.draw_credential(issuer::draw("admin", "pay", OsClock.now().0 + 60_000))
                .await
        ) == denied
    );

    let twin = world.client("l", 2).await?;
    ensure!(reason(twin.encrypt(requests::encrypt("pay/k", b"x")).await) == denied);
    ensure!(
        reason(
            twin.change_rules(requests::add_rule("admit lead on pay"))
                .await
        ) == denied
    );
    ensure!(
        twin.list_keys(v1::ListKeysRequest::default())
            .await?
            .keys
            .is_empty()
    );
    add(&lead, &["admit lead on pay"]).await?;
    twin.encrypt(requests::encrypt("pay/k", b"x")).await?;

    let alice = world.client("a", 2).await?;
    let hand = world
        .cluster
        .ceremony()
        .hands
        .first()
        .context("a custodian")?;
    ensure!(reason(alice.seal(v1::SealRequest::default()).await) == denied);
    world
        .cluster
        .client_at("alice", 2)?
        .seal(v1::SealRequest::default())
        .await?;
    ensure!(reason(alice.submit_share(hand.request.clone()).await) == denied);
    world.cluster.finish()
}
