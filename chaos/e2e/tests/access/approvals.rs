//! A thief has the certificates of both administrators, and tries everything.

use crate::access::{add, reason};
use anyhow::{Context as _, Result, ensure};
use conclave_checker::approver::Token;
use conclave_client::{Client, ClientError, v1};
use conclave_harness::{Cluster, Options, requests};
use conclave_proto::store::v1::ApprovalSignature;

const REQUIRE: &str = "require 2 of ciso,dpo,lead for export,destroy,access on pay";

fn enrol(name: &str, token: &str, keyring: &str) -> [String; 2] {
    Token::of(token)
        .fingerprints()
        .map(|it| format!("enrol {name} {it} on {keyring}"))
}

fn export(under: &str) -> v1::ExportKeyRequest {
    v1::ExportKeyRequest {
        key: "pay/card".to_owned(),
        to: Some(v1::export_key_request::To::WrappingKey(under.to_owned())),
        ..Default::default()
    }
}

/// The proposal that a call has just become.
async fn proposed<T>(client: &Client, answer: Result<T, ClientError>) -> Result<v1::Proposal> {
    ensure!(reason(answer) == "APPROVAL_NEEDED");
    client
        .list_proposals(v1::ListProposalsRequest::default())
        .await?
        .proposals
        .pop()
        .context("no proposal")
}

async fn approve(
    cluster: &Cluster,
    by: &str,
    proposal: &v1::Proposal,
    signature: ApprovalSignature,
) -> Result<String> {
    let request = v1::ApproveRequest {
        request_id: Vec::new(),
        proposal_id: proposal.proposal_id,
        signature: Some(signature),
    };
    Ok(reason(cluster.client(by)?.approve(request).await))
}

async fn pass(cluster: &Cluster, proposal: &v1::Proposal, names: &[&str]) -> Result<()> {
    for name in names {
        ensure!(
            approve(
                cluster,
                name,
                proposal,
                Token::of(name).sign(&proposal.statement, true)
            )
            .await?
                == "done"
        );
    }
    Ok(())
}

/// `lead` is the admin of the keyring, and `admin` is the admin on `*`.
async fn prepared() -> Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options::default()).await?;
    let lead = cluster.client("lead")?;
    add(
        &cluster.client("admin")?,
        &["allow lead admin,encrypt on pay"],
    )
    .await?;
    for key in ["pay/card", "pay/wrap", "pay/old"] {
        lead.create_key(v1::CreateKeyRequest {
            exportable: true,
            pre_active: key == "pay/old",
            ..requests::create_key(key)
        })
        .await?;
    }
    for [ssh, passkey] in ["ciso", "dpo", "lead"].map(|it| enrol(it, it, "pay")) {
        add(&lead, &[&ssh, &passkey]).await?;
    }
    Ok((cluster, lead))
}

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::too_many_lines, reason = "one attack, step by step")]
async fn a_stolen_certificate_neither_exports_nor_destroys_nor_changes_rules() -> Result<()> {
    let (cluster, lead) = prepared().await?;
    ensure!(reason(lead.change_rules(requests::add_rule(REQUIRE)).await) == "KEYRING_OPEN");
    add(&lead, &["close pay"]).await?;
    let first = proposed(&lead, lead.change_rules(requests::add_rule(REQUIRE)).await).await?;
    pass(&cluster, &first, &["ciso", "dpo"]).await?;

    // The admin on `*` can change the rules there, but they do not reach the keyring.
    let admin = cluster.client("admin")?;
    add(
        &admin,
        &["allow admin all on *", &enrol("ciso", "thief", "*")[0]],
    )
    .await?;
    ensure!(reason(admin.export_key(export("pay/wrap")).await) == "PERMISSION_DENIED");
    ensure!(
        reason(admin.change_rules(requests::remove_rule(REQUIRE)).await) == "PERMISSION_DENIED"
    );

    let before = lead.list_rules(v1::ListRulesRequest::default()).await?;
    ensure!(reason(lead.change_rules(requests::remove_rule("close pay")).await) == "KEYRING_OPEN");
    for request in [
        requests::grant("lead", "pay", "decrypt"),
        requests::remove_rule(REQUIRE),
        requests::add_rule(&enrol("ciso", "thief", "pay")[0]),
    ] {
        proposed(&lead, lead.change_rules(request).await).await?;
    }
    let destroy = v1::ScheduleKeyDestructionRequest {
        name: "pay/old".to_owned(),
        force: true,
        ..Default::default()
    };
    let destruction = proposed(&lead, lead.schedule_key_destruction(destroy).await).await?;
    let wanted = proposed(&lead, lead.export_key(export("pay/wrap")).await).await?;

    // Now the thief has the approvers' certificates, too, and reads old signatures in the audit log.
    let (text, ciso) = (&wanted.statement, Token::of("ciso"));
    for (by, signature, expected) in [
        (
            "lead",
            Token::of("lead").sign(text, true),
            "APPROVAL_NOT_COUNTED",
        ),
        ("admin", ciso.sign(text, true), "PERMISSION_DENIED"),
        ("ciso", ApprovalSignature::default(), "APPROVAL_INVALID"),
        (
            "ciso",
            ciso.sign(&first.statement, true),
            "APPROVAL_INVALID",
        ),
        (
            "ciso",
            ciso.sign_on_page(text, "evil.example"),
            "APPROVAL_INVALID",
        ),
        (
            "ciso",
            Token::of("thief").sign(text, true),
            "KEY_NOT_ENROLLED",
        ),
        ("ciso", ciso.sign(text, false), "TOUCH_MISSING"),
        ("ciso", ciso.sign(text, true), "done"),
        ("ciso", ciso.sign(text, true), "APPROVAL_NOT_COUNTED"),
        ("dpo", ciso.sign(text, true), "KEY_NOT_ENROLLED"),
    ] {
        ensure!(approve(&cluster, by, &wanted, signature).await? == expected);
        ensure!(reason(lead.export_key(export("pay/wrap")).await) == "APPROVAL_NEEDED");
    }
    ensure!(lead.list_rules(v1::ListRulesRequest::default()).await? == before);
    ensure!(lead.get_key(requests::get_key("pay/old")).await?.state() == v1::KeyState::PreActive);

    // Approvals allow exactly what was signed.
    pass(&cluster, &destruction, &["ciso", "dpo"]).await?;
    ensure!(
        lead.get_key(requests::get_key("pay/old")).await?.state() == v1::KeyState::DestroyScheduled
    );
    pass(&cluster, &wanted, &["dpo"]).await?;
    cluster
        .client_at("lead", 3)?
        .export_key(export("pay/wrap"))
        .await?;
    lead.rotate_key(requests::rotate_key("pay/wrap")).await?;
    ensure!(reason(lead.export_key(export("pay/wrap")).await) == "APPROVAL_NEEDED");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn touch_needs_the_requesters_own_token() -> Result<()> {
    let (cluster, lead) = prepared().await?;
    let line = "require touch for export on pay";
    pass(
        &cluster,
        &proposed(&lead, lead.change_rules(requests::add_rule(line)).await).await?,
        &["lead"],
    )
    .await?;
    for request in [
        requests::remove_rule(line),
        requests::add_rule(&enrol("lead", "thief", "pay")[0]),
    ] {
        proposed(&lead, lead.change_rules(request).await).await?;
    }
    let wanted = proposed(&lead, lead.export_key(export("pay/wrap")).await).await?;
    let (text, token, host) = (
        &wanted.statement,
        Token::of("lead"),
        cluster
            .layout()
            .api(1)
            .split(':')
            .next()
            .unwrap_or_default(),
    );
    ensure!(
        approve(
            &cluster,
            "ciso",
            &wanted,
            Token::of("ciso").sign(text, true)
        )
        .await?
            == "PERMISSION_DENIED"
    );
    for signature in [token.sign(text, false), token.sign_on_page(text, host)] {
        ensure!(approve(&cluster, "lead", &wanted, signature).await? == "TOUCH_MISSING");
    }
    pass(&cluster, &wanted, &["lead"]).await?;
    lead.export_key(export("pay/wrap")).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_members_waits_and_finishes_when_it_is_repeated() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client("admin")?;
    for [ssh, _] in ["ciso", "dpo"].map(|it| enrol(it, it, "*")) {
        add(&admin, &[&ssh]).await?;
    }
    let rule = requests::add_rule("require 2 of ciso,dpo,lead for members on *");
    let proposal = proposed(&admin, admin.change_rules(rule).await).await?;
    pass(&cluster, &proposal, &["ciso", "dpo"]).await?;

    let learner = v1::AddMemberRequest {
        name: "new".to_owned(),
        api_address: "localhost:1".to_owned(),
        peer_address: "localhost:2".to_owned(),
        learner: true,
        ..Default::default()
    };
    let proposal = proposed(&admin, admin.add_member(learner.clone()).await).await?;
    pass(&cluster, &proposal, &["ciso", "dpo"]).await?;
    let added = admin.add_member(learner.clone()).await?;
    ensure!(!added.join_file.is_empty() && admin.add_member(learner).await? == added);

    // Not even the first step of a move happens without approvals.
    let first_step = v1::MoveMembersRequest {
        members: vec![v1::MemberAddresses {
            node_id: added.node_id,
            api_address: "localhost:3".to_owned(),
            peer_address: "localhost:4".to_owned(),
        }],
        prepare_only: true,
        ..Default::default()
    };
    let proposal = proposed(&admin, admin.move_members(first_step.clone()).await).await?;
    ensure!(proposal.statement.contains("is new at localhost:1"));
    pass(&cluster, &proposal, &["ciso", "dpo"]).await?;
    admin.move_members(first_step).await?;
    cluster.finish()
}
