//! The requests of a protected cluster to its custodians: somebody asks, and a threshold of custodians signs (docs/adr/0091).

use super::share::ShareOptions;
use crate::context::Context;
use crate::dialog::Topic;
use crate::error::Error;
use crate::{table, text};
use conclave_client::{Client, ClientError, v1};
use conclave_core::custody::custodian_statement;
use conclave_core::protection::{Decision, EndingKind};
use conclave_core::{KeyName, KeyringName, is_person_key};
use conclave_crypto::ShareFile;
use conclave_crypto::custodian::CustodianKey;
use std::collections::BTreeSet;

pub(super) const QUESTION: &str = "Do you sign this?";

/// How a custodian who asks also signs.
#[derive(Clone, Debug, Default)]
pub struct SignOptions {
    pub share: ShareOptions,
    /// The custodian is not asked.
    pub has_agreed: bool,
}

/// Asks the custodians to set the period of a keyring, or of the cluster. Without a period, the keyring follows the cluster again.
pub async fn set_period(
    context: Context<'_>,
    keyring: Option<KeyringName>,
    period_ms: Option<u64>,
    options: &SignOptions,
) -> Result<v1::CustodianRequest, Error> {
    let request = v1::SetProtectionPeriodRequest {
        request_id: Vec::new(),
        keyring: keyring.as_ref().map_or_default(ToString::to_string),
        period_ms,
    };
    let request = context.client()?.set_protection_period(request).await?;
    let wanted = Decision::SetPeriod { keyring, period_ms }.to_string();
    sign_if_custodian(context, request, |words| words == wanted, options).await
}

/// Asks the custodians to bring back what is not final yet.
pub async fn recover(
    context: Context<'_>,
    selection: v1::RecoverKeysRequest,
    options: &SignOptions,
) -> Result<v1::CustodianRequest, Error> {
    let request = context.client()?.recover_keys(selection).await?;
    sign_if_custodian(
        context,
        request,
        |words| words.starts_with("bring back "),
        options,
    )
    .await
}

/// Fails if the custodians have decided on a recovery too late for some of its endings.
pub fn check_in_time(request: &v1::CustodianRequest) -> Result<(), Error> {
    match (request.approvals_missing, request.missed_count) {
        (0, missed @ 1..) => Err(Error::RecoveryTooLate(missed)),
        _ => Ok(()),
    }
}

/// What custodians compare, and name in `attend --approve`.
pub fn fingerprint(request: &v1::CustodianRequest) -> String {
    conclave_pki::fingerprint(request.decision.as_bytes())
}

/// What a custodian reads before signing.
pub fn terms(request: &v1::CustodianRequest) -> String {
    let mut lines = vec![
        format!(
            "{} asks the custodians to sign this:",
            text::one_line(&request.asked_by)
        ),
        format!("  {}", text::one_line(&request.decision)),
        format!("Its fingerprint is {}.", fingerprint(request)),
    ];
    if request.ending_count > 0 {
        lines.push(format!(
            "It brings back {} ending(s):",
            request.ending_count
        ));
        lines.push(endings_table(&request.endings, request.ending_count));
    }
    if request.missed_count > 0 {
        lines.push(format!(
            "It comes too late for {} ending(s), which have become final since it was made.",
            request.missed_count
        ));
    }
    if request.endings.iter().any(is_erasure) {
        lines.push("It undoes the erasure of people, whose data can then be read again.".into());
    }
    let nameless = request.endings.iter().filter(|it| it.name_is_taken);
    for name in nameless
        .map(|it| text::one_line(&it.key))
        .collect::<BTreeSet<_>>()
    {
        lines.push(format!(
            "Another key has the name {name} now. The old one stays KEYRING/released/ID, and Vault's API reaches it only by a new alias."
        ));
    }
    lines.join("\n")
}

fn is_erasure(ending: &v1::Ending) -> bool {
    (ending.kind.as_str(), ending.version) == (EndingKind::Destruction.as_str(), 0)
        && KeyName::new(&ending.key).is_ok_and(|name| is_person_key(&name))
}

/// `count` includes the endings that are not listed.
pub fn endings_table(endings: &[v1::Ending], count: u64) -> String {
    let row = |ending: &v1::Ending| {
        let what = match (ending.key.as_str(), ending.data_key_id.as_slice()) {
            ("", _) => "personal data in the audit log".to_owned(),
            (key, []) => text::key_and_version(key, ending.version),
            (key, id) => format!("data key {} of {key}", hex::encode(id)),
        };
        let earlier = if ending.name_is_taken {
            ", an earlier key of this name"
        } else {
            ""
        };
        let by = if ending.principal.is_empty() {
            "-"
        } else {
            &ending.principal
        };
        let second = |at: Option<prost_types::Timestamp>| {
            text::time(
                at.map(|at| prost_types::Timestamp { nanos: 0, ..at })
                    .as_ref(),
            )
        };
        let (ended, last) = (second(ending.ended_at), second(ending.final_at));
        vec![
            ending.kind.clone(),
            by.to_owned(),
            ending.record.to_string(),
            ended,
            last,
            what + earlier,
        ]
    };
    let rows: Vec<_> = endings.iter().map(row).collect();
    let shown = table::render(
        &["ENDING", "BY", "RECORD", "SINCE", "FINAL AT", "WHAT"],
        &rows,
    );
    match count.saturating_sub(rows.len() as u64) {
        0 => shown,
        more => format!("{shown}\nand {more} more"),
    }
}

/// Signs the request, and sends the signature. The share stays here.
pub(super) async fn sign(
    context: Context<'_>,
    client: &Client,
    share: &ShareFile,
    request: &v1::CustodianRequest,
) -> Result<v1::CustodianRequest, Error> {
    words_of(request)?;
    let now = context.clock.now();
    let statement = custodian_statement((share.cluster, share.set.set_id), now, &request.decision);
    let approval = v1::ApproveDecisionRequest {
        request_id: Vec::new(),
        id: request.id,
        set_id: share.set.set_id.as_bytes().to_vec(),
        signature: CustodianKey::of(&share.share).sign(&statement),
        signed_at_ms: now.0,
    };
    Ok(client.approve_decision(approval).await?)
}

/// `is_wanted` checks the node's words, because nobody may read them.
async fn sign_if_custodian(
    context: Context<'_>,
    request: v1::CustodianRequest,
    is_wanted: impl Fn(&str) -> bool,
    options: &SignOptions,
) -> Result<v1::CustodianRequest, Error> {
    if request.approvals_missing == 0 {
        return Ok(request);
    }
    if !is_wanted(words_of(&request)?) {
        return Err(NOT_THE_REQUEST.into());
    }
    let Some(custodian) = options.share.open_if_any(context).await?.1 else {
        context.dialog.note(&terms(&request));
        return Ok(request);
    };
    if options.has_agreed {
        context.dialog.note(&terms(&request));
    } else {
        context.dialog.explain(&terms(&request));
    }
    context
        .dialog
        .confirm(Topic::Proceed, QUESTION, options.has_agreed)
        .await?;
    sign(context, &context.client()?, custodian.share(), &request).await
}

const NOT_THE_REQUEST: ClientError = ClientError::BadAnswer {
    what: "the node has put another decision into the request",
};

/// The decision without its number. A node must not get a signature for another kind of decision, such as the link of a region.
fn words_of(request: &v1::CustodianRequest) -> Result<&str, ClientError> {
    let words = request
        .decision
        .strip_prefix(&format!("request {}: ", request.id));
    let is_plain = |words: &&str| words.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    words.filter(is_plain).ok_or(NOT_THE_REQUEST)
}
