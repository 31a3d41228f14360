//! One audit record, with its proof.

use super::audit::outcome_of;
use crate::call::{Call, LOCAL, ask};
use crate::error::PageError;
use crate::limits::KEY_ROWS_MAX;
use crate::{frame, reply};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_evidence::words::{self, count, number};
use conclave_proto::store::v1::AuditRecord;
use conclave_proto::v1::{self, RecordProofs};
use maud::html;

impl Call<'_> {
    pub(crate) async fn record_page(&self, record: u64) -> Result<Answer, PageError> {
        let request = v1::ListAuditRequest {
            start: record.min(u64::MAX / 2),
            page_size: 1,
            consistency: LOCAL,
            ..Default::default()
        };
        let entry = ask!(self.audit.list(request))?
            .entries
            .pop()
            .ok_or(PageError::Missing("the log has no record with this number"))?;
        let (it, personal) = (
            entry.record.unwrap_or_default(),
            entry.personal_data.unwrap_or_default(),
        );
        let context = personal
            .context
            .iter()
            .map(|(name, value)| ("Context", format!("{name} = {value}")));
        let facts = facts(&it)
            .into_iter()
            .chain([("Address", personal.source_address.clone())])
            .chain(context.take(KEY_ROWS_MAX));
        let title = format!("Record {}", number(record));
        let main = html! {
            h1 { (title) ". " em { (it.operation) " by " @if it.principal.is_empty() { "the cluster" } @else { (it.principal) } "." } }
            dl {
                dt { "Outcome" } dd { (outcome_of(&it)) }
                @for (name, value) in facts.filter(|(_, it)| !it.is_empty()) { dt { (name) } dd { (frame::foreign(&value)) } }
            }
            p { "For all fields in full: " code { "conclave audit list --start " (record) " --limit 1 --output json" } }
            section {
                h2 { "Proof" }
                @match self.prove(record).await {
                    Err(error) => p { (error.sentence()) },
                    Ok(proofs) => {
                        p { "A path of hashes leads from this record to the signed root of " (count(proofs.size, "record")) ":" }
                        (frame::command(&proofs.checkpoint))
                        p {
                            "This page is only the word of one node. "
                            a href={ "/audit/" (record) "/proof" } download={ (record) ".tlog-proof" } { "Download the proof" }
                            ", and check it with a verifier key or a succession that you got elsewhere:"
                        }
                        (frame::command(&format!("conclave audit verify {record}.tlog-proof --verifier-key KEY")))
                    }
                }
            }
        };
        self.page(&title, "/audit", &main)
    }

    /// C2SP tlog-proof, without the personal data.
    pub(crate) async fn proof_file(&self, record: u64) -> Result<Answer, PageError> {
        let RecordProofs {
            mut records,
            checkpoint,
            ..
        } = self.prove(record).await?;
        let proof = records.pop().unwrap_or_default();
        let leaf = STANDARD.encode(proof.entry.unwrap_or_default().leaf);
        let path: String = proof
            .path
            .iter()
            .map(|it| STANDARD.encode(it) + "\n")
            .collect();
        Ok(reply::text(format!(
            "c2sp.org/tlog-proof@v1\nextra {leaf}\nindex {record}\n{path}\n{checkpoint}"
        )))
    }

    async fn prove(&self, record: u64) -> Result<RecordProofs, PageError> {
        Ok(ask!(self.audit.prove_records(v1::ProveRecordsRequest {
            sequences: vec![record],
            consistency: LOCAL
        }))?)
    }
}

fn facts(it: &AuditRecord) -> Vec<(&'static str, String)> {
    let unless = |is_none: bool, number: u64| {
        if is_none {
            String::new()
        } else {
            number.to_string()
        }
    };
    let created = it
        .created_key
        .as_ref()
        .map(|it| format!("{}, protection {}", it.algorithm, it.protection));
    let mut facts = vec![
        ("Time (UTC)", words::moment(it.time_ms)),
        ("Node", it.node_id.to_string()),
        ("Authentication", it.authentication.clone()),
        ("Key", words::key(&it.into())),
        ("Alias", it.alias.clone()),
        ("Second key", it.destination_key.clone()),
        ("Data key", hex::encode(&it.data_key_id)),
        ("Count", unless(it.count < 2, it.count.into())),
        ("New key", created.unwrap_or_default()),
        ("Exported to", hex::encode(&it.exported_to)),
        ("Proposal", unless(it.proposal_id == 0, it.proposal_id)),
        ("Detail", it.detail.clone()),
    ];
    for (name, rules) in [
        ("Added rule", &it.added_rules),
        ("Removed rule", &it.removed_rules),
    ] {
        facts.extend(rules.iter().take(KEY_ROWS_MAX).map(|it| (name, it.clone())));
    }
    facts
}
