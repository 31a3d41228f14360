//! After a binding, a credential or a certificate is revoked, nothing that begins later succeeds on any node.

use crate::access::logins::{DEADLINE, World, binding};
use crate::access::{add, reason};
use anyhow::{Result, ensure};
use conclave_checker::issuer;
use conclave_client::{Client, ClientConfig};
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
use conclave_harness::every_call::{call_until_settled, prepare};
use conclave_harness::{channel, requests};
use conclave_proto::v1::crypto_service_client::CryptoServiceClient;
use conclave_tls::subject_of;
use futures::future::try_join_all;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tonic_types::StatusExt as _;

const ENDED: &str = "AUTHENTICATION_ENDED";
const TRACKS: u64 = 50;
const ROUNDS: usize = 20;

/// Runs 1,000 races. `enter` makes a caller, and returns its revocation and a way to call. One node acknowledges the revocation,
/// and the caller calls another one at once.
async fn race<C: AsyncFn() -> String>(
    world: &World,
    enter: impl AsyncFn(&str, u64) -> Result<(conclave_client::v1::ChangeRulesRequest, C)>,
) -> Result<()> {
    add(&world.admin, &["allow * encrypt on demo"]).await?;
    let admins = [1, 2, 3].map(|node| world.cluster.client_at("admin", node));
    let admins = admins.into_iter().collect::<Result<Vec<_>>>()?;
    for _ in 0..ROUNDS {
        let entered =
            (0..TRACKS).map(async |track| enter(&format!("r{track}"), 1 + (track + 1) % 3).await);
        let racers = try_join_all(entered).await?;
        try_join_all(racers.iter().map(async |(_, calls)| {
            let said = calls().await;
            ensure!(said == "done", "before the revocation: {said}");
            Ok(())
        }))
        .await?;
        try_join_all(racers.into_iter().zip(admins.iter().cycle()).map(
            async |((revocation, calls), admin)| {
                admin.change_rules(revocation).await?;
                let said = calls().await;
                ensure!(said == ENDED, "after the revocation: {said}");
                Ok(())
            },
        ))
        .await?;
    }
    Ok(())
}

/// A session is already past the node's first check, and a single call is not.
fn caller(mut config: ClientConfig, name: &str) -> Result<impl AsyncFn() -> String + use<>> {
    config.shares_stream = name.ends_with(['0', '2', '4', '6', '8']);
    let client = Client::connect(config.with_deadline(DEADLINE))?;
    Ok(async move || reason(client.encrypt(requests::encrypt("demo/k", b"x")).await))
}

fn revocation(cert: &std::path::Path) -> Result<String> {
    let subject = subject_of(&CertificateDer::from_pem_file(cert)?)?;
    Ok(format!(
        "revoke certificate {}",
        hex::encode(subject.authentication.id())
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_use_begins_after_its_binding_is_removed_in_1000_races() -> Result<()> {
    let world = World::start().await?;
    race(&world, async |name, node| {
        add(&world.admin, &[&binding(name, name)]).await?;
        let done = world
            .once(world.login(world.token(name), 1 + node % 3))
            .await?;
        Ok((
            requests::remove_rule(&binding(name, name)),
            caller(world.config(&done, node)?, name)?,
        ))
    })
    .await?;
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_use_begins_after_its_credential_is_revoked_in_1000_races() -> Result<()> {
    let world = World::start().await?;
    race(&world, async |name, node| {
        let drawn = world
            .admin
            .draw_credential(issuer::draw(name, "demo", OsClock.now().0 + 600_000))
            .await?;
        add(&world.admin, &[&drawn.rule]).await?;
        let web = channel(world.stranger.clone(), world.cluster.layout().web(node))?;
        let revocation = requests::remove_rule(&drawn.rule);
        let calls = async move || match issuer::encrypt_with(
            &drawn.credential,
            web.clone(),
            "demo/k",
            DEADLINE,
        )
        .await
        {
            Ok(()) => "done".to_owned(),
            Err(status) => status
                .get_details_error_info()
                .map_or(status.to_string(), |it| it.reason),
        };
        Ok((revocation, calls))
    })
    .await?;
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_use_begins_after_its_certificate_is_revoked_in_1000_races() -> Result<()> {
    let world = World::start().await?;
    let layout = world.cluster.layout();
    race(&world, async |name, node| {
        let files = layout.pki().principal(name)?;
        let config = ClientConfig::from_files(
            vec![layout.api(node).to_owned()],
            &layout.pki().ca(),
            &files.cert,
            &files.key,
        )?;
        // The next round replaces the files, but the client connects before that.
        Ok((
            requests::add_rule(&revocation(&files.cert)?),
            caller(config, name)?,
        ))
    })
    .await?;
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_makes_no_call_and_a_credential_only_its_own() -> Result<()> {
    let world = World::start().await?;
    let (cluster, admin) = (&world.cluster, &world.admin);
    let examples = prepare(cluster, "demo/k").await?;
    // `alice` is a custodian, too.
    add(
        admin,
        &[
            "allow alice all on *",
            &revocation(&cluster.layout().principal("alice")?.cert)?,
        ],
    )
    .await?;
    cluster.catches_up(2).await?;
    let stolen = cluster.channel("alice", 2)?;
    let web = channel(world.stranger.clone(), cluster.layout().web(3))?;
    try_join_all(conclave_examples::calls().into_iter().map(async |call| {
        let said = call_until_settled(&stolen, &call, examples.request(&call))
            .await
            .err();
        ensure!(
            said.as_ref().is_some_and(|it| it.reason == ENDED),
            "{}: {said:?}",
            call.name()
        );
        let said = call_until_settled(&web, &call, examples.request(&call))
            .await
            .err();
        let is_refused = said.as_ref().is_some_and(|it| {
            it.reason == "CREDENTIAL_INVALID" || it.code == tonic::Code::Unimplemented
        });
        ensure!(is_refused, "{} on the web port: {said:?}", call.name());
        Ok(())
    }))
    .await?;

    admin.create_key(requests::create_key("demo/other")).await?;
    let drawn = admin
        .draw_credential(issuer::draw("app", "demo/k", OsClock.now().0 + 600_000))
        .await?;
    let encrypts = async |credential: &str, key| {
        let refused = issuer::encrypt_with(credential, web.clone(), key, DEADLINE)
            .await
            .err();
        refused
            .and_then(|it| it.get_details_error_info())
            .map_or("done".to_owned(), |it| it.reason)
    };
    ensure!(encrypts(&drawn.credential, "demo/k").await == ENDED);
    add(admin, &[&drawn.rule]).await?;
    ensure!(encrypts(&drawn.credential, "demo/k").await == "done");
    ensure!(encrypts(&drawn.credential, "demo/other").await == "PERMISSION_DENIED");
    ensure!(
        encrypts(&drawn.credential.replace(".app", ".alice"), "demo/k").await
            == "CREDENTIAL_INVALID"
    );
    world.cluster.finish()
}

/// Otherwise a thief could keep all places of the rightful owner.
#[tokio::test(flavor = "multi_thread")]
async fn idle_sessions_end_after_a_revocation() -> Result<()> {
    let world = World::start().await?;
    let (cluster, admin) = (&world.cluster, &world.admin);
    let until = OsClock.now().0 + 600_000;
    let drawn = admin
        .draw_credential(issuer::draw("app", "demo", until))
        .await?;
    add(admin, &[&drawn.rule]).await?;
    let web = channel(world.stranger.clone(), cluster.layout().web(3))?;
    let mut sessions = Vec::new();
    for channel in [web, cluster.channel("app", 2)?] {
        let mut request = tonic::Request::new(futures::stream::pending());
        let header = format!("Bearer {}", drawn.credential).parse()?;
        request.metadata_mut().insert("authorization", header);
        sessions.push(CryptoServiceClient::new(channel).session(request).await?);
    }
    admin
        .change_rules(requests::remove_rule(&drawn.rule))
        .await?;
    add(
        admin,
        &[&revocation(&cluster.layout().principal("app")?.cert)?],
    )
    .await?;
    for mut session in sessions {
        let end = tokio::time::timeout(DEADLINE * 2, session.get_mut().message()).await?;
        ensure!(end.is_err(), "{end:?}");
    }
    world.cluster.finish()
}
