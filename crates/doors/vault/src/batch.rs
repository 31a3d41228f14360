//! Vault's `batch_input` and `batch_results`. A request without `batch_input` is a batch of one. Items with the same context
//! and version form a group, and one call of the node takes all groups.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use crate::limits::BATCH_ITEMS_MAX;
use crate::output::Output;
use crate::params::{Bytes, Params};
use crate::reply;
use conclave_door_kit::Answer;
use conclave_door_kit::json::{Text, Writer};
use conclave_proto::Reason;
use http::StatusCode;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Encrypt,
    Decrypt,
    Rewrap,
    /// Makes signatures or HMACs.
    Sign,
    Verify,
}

/// Items with the same terms share an audit record. Items with a new version sort after the others, and those in Vault's own format last.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Terms<'b> {
    /// The input is a ciphertext in Vault's own format.
    pub(crate) is_foreign: bool,
    /// For `rewrap`: the version that encrypts again. 0 is the primary version.
    pub(crate) new_version: u32,
    /// 0 is the primary version.
    pub(crate) version: u32,
    /// Vault's `context`, as the caller has sent it.
    pub(crate) context: &'b [u8],
}

/// A valid item.
pub(crate) struct Item<'b, T> {
    pub(crate) terms: Terms<'b>,
    pub(crate) input: T,
    /// In the request.
    index: usize,
}

pub(crate) type Outcomes = Result<Vec<Result<Output>>>;

pub(crate) struct Batch<'a> {
    operation: Operation,
    is_single: bool,
    /// The status if some items fail and others do not.
    partial_status: Option<StatusCode>,
    slots: Vec<Slot<'a>>,
}

struct Slot<'a> {
    reference: Option<Text<'a>>,
    version: u32,
    outcome: Result<Output>,
}

impl<'a> Batch<'a> {
    /// Returns the valid items, sorted by their terms. An item that `read` refuses fails alone.
    pub(crate) fn read<'b, T>(
        params: &mut Params<'a>,
        operation: Operation,
        mut read: impl FnMut(&mut Params<'a>) -> Result<(Terms<'b>, T)>,
    ) -> Result<(Self, Vec<Item<'b, T>>)> {
        let (input, mut items) = (params.take("batch_input"), Vec::new());
        let mut batch = Self {
            operation,
            is_single: input.is_none(),
            partial_status: None,
            slots: Vec::new(),
        };
        if operation.fails_with_items() {
            let name = "partial_failure_response_code";
            let chosen = params.number(name)?.filter(|it| *it != 0);
            let chosen = chosen.map(|it| reply::chosen_status(name, it));
            batch.partial_status = chosen.transpose()?;
        }
        let Some(input) = input else {
            items.extend(batch.add(None, Ok(read(params)?)));
            return Ok((batch, items));
        };
        for name in ["context", "associated_data", "nonce"] {
            if params.has(name) {
                return Err(DoorError::invalid(name, "set it in each item of the batch"));
            }
        }
        let malformed = || DoorError::invalid("batch_input", "give a list of objects");
        let mut own = Params::default();
        for element in input.elements().ok_or_else(malformed)? {
            if batch.slots.len() == BATCH_ITEMS_MAX {
                let (what, max) = ("items in batch_input", BATCH_ITEMS_MAX);
                return Err(DoorError::TooMany { what, max });
            }
            let _ = element.members().ok_or_else(malformed)?;
            own.refill(element)?;
            let reference = own.borrowed("reference")?;
            let item = read(&mut own);
            if item.is_ok() {
                params.adopt(&own);
            }
            items.extend(batch.add(reference, item));
        }
        if batch.slots.is_empty() {
            return Err(DoorError::Missing("batch input to process"));
        }
        let unbound = items
            .iter()
            .filter(|it| it.terms.context.is_empty())
            .count();
        if unbound != 0 && unbound != items.len() {
            return Err(DoorError::MixedContexts);
        }
        items.sort_by_key(|it| it.terms);
        Ok((batch, items))
    }

    /// A refused call fails the request, unless the cause can be a version.
    pub(crate) fn record<T>(&mut self, items: &[Item<'_, T>], outcomes: Outcomes) -> Result<()> {
        let outcomes = match outcomes {
            Err(it)
                if it.has_reason(Reason::KeyState) || it.has_reason(Reason::VersionNotFound) =>
            {
                items.iter().map(|_| Err(it.clone())).collect()
            }
            other => other?,
        };
        // Clients repeat a request only if it fails as a whole.
        let mut rest = outcomes.as_slice();
        for group in items.chunk_by(|one, next| one.terms == next.terms) {
            let own = rest.split_off(..group.len()).unwrap_or_default();
            let mut errors = own.iter().filter_map(|it| it.as_ref().err());
            if own.iter().all(Result::is_err)
                && let Some(error) = errors.find(|it| it.is_transient())
            {
                return Err(error.clone());
            }
        }
        for (item, outcome) in items.iter().zip(outcomes) {
            self.slots[item.index].outcome = match outcome {
                Err(it)
                    if it.has_reason(Reason::SignatureInvalid)
                        || it.has_reason(Reason::MacInvalid) =>
                {
                    Ok(Output::Validity(false))
                }
                other => other,
            };
        }
        Ok(())
    }

    fn add<'b, T>(
        &mut self,
        reference: Option<Text<'a>>,
        item: Result<(Terms<'b>, T)>,
    ) -> Option<Item<'b, T>> {
        let index = self.slots.len();
        self.slots.push(Slot {
            reference,
            version: item.as_ref().map_or(0, |(terms, _)| terms.version),
            outcome: Err(item.as_ref().err().cloned().unwrap_or(DoorError::NoResult)),
        });
        let (mut terms, input) = item.ok()?;
        // Our ciphertexts name their versions, so one group takes all versions.
        if !terms.is_foreign && matches!(self.operation, Operation::Decrypt | Operation::Rewrap) {
            terms.version = 0;
        }
        Some(Item {
            terms,
            input,
            index,
        })
    }

    pub(crate) fn lacks_key<T>(&self, item: &Item<'_, T>) -> bool {
        matches!(self.slots[item.index].outcome, Err(DoorError::KeyNotFound))
    }

    pub(crate) fn has_message(&self) -> bool {
        (self.slots.iter()).any(|it| it.outcome.as_ref().is_ok_and(Output::is_message))
    }

    fn write(&self, out: &mut Writer) {
        if self.is_single
            && let Ok(output) = &self.slots[0].outcome
        {
            out.raw("{");
            output.write(out);
            return out.raw("}");
        }
        out.raw(r#"{"batch_results":["#);
        let blank = self.operation.blank();
        for (index, slot) in self.slots.iter().enumerate() {
            out.raw(if index == 0 { "{" } else { ",{" });
            if let Some(output) = slot.outcome.as_ref().ok().or(blank.as_ref()) {
                output.write(out);
                out.raw(",");
            }
            if let Err(error) = &slot.outcome {
                out.raw(r#""error":"#);
                out.value(&format_args!("{error}"));
                out.raw(",");
            }
            out.raw(r#""reference":"#);
            out.value(&slot.reference.as_deref().unwrap_or_default());
            out.raw("}");
        }
        out.raw("]}");
    }

    fn errors(&self) -> impl Iterator<Item = &DoorError> {
        self.slots.iter().filter_map(|it| it.outcome.as_ref().err())
    }

    fn status(&self) -> Result<StatusCode> {
        let Some(worst) = self.errors().max_by_key(|it| it.status()) else {
            return Ok(StatusCode::OK);
        };
        let all_failed = self.errors().count() == self.slots.len();
        if self.is_single || (all_failed && worst.status() != StatusCode::BAD_REQUEST) {
            return Err(worst.clone());
        }
        if !self.operation.fails_with_items() {
            return Ok(StatusCode::OK);
        }
        let chosen = self.partial_status.filter(|_| !all_failed);
        Ok(chosen.unwrap_or(worst.status()))
    }
}

impl Operation {
    /// In Vault, the other operations answer 200, whatever happens to their items.
    fn fails_with_items(self) -> bool {
        matches!(self, Self::Encrypt | Self::Decrypt)
    }

    /// What Vault writes beside the error of an item.
    fn blank(self) -> Option<Output> {
        match self {
            Self::Decrypt => Some(Output::Plaintext(Bytes::default())),
            Self::Verify => Some(Output::Validity(false)),
            Self::Encrypt | Self::Rewrap | Self::Sign => None,
        }
    }
}

impl Exchange<'_> {
    pub(crate) async fn finish(&mut self, name: &str, mut batch: Batch<'_>) -> Result<Answer> {
        if batch.errors().any(|it| it.has_reason(Reason::KeyState)) {
            self.explain_states(name, &mut batch).await?;
        }
        let status = batch.status()?;
        let mut answer = self.answer_with(&|out| batch.write(out));
        *answer.status_mut() = status;
        Ok(answer)
    }

    /// Says in Vault's words why the state refused an item. Only the key shows whether the cause is the key or the version.
    async fn explain_states(&mut self, name: &str, batch: &mut Batch<'_>) -> Result<()> {
        let key = match self.key(name).await {
            Ok(key) => key,
            Err(absent @ DoorError::KeyNotFound) => return Err(absent),
            Err(_) => return Ok(()),
        };
        let too_old = 1..key_view::min_decryption_version(&key);
        let suspended = 1..key_view::min_encryption_version(&key);
        let protects = matches!(batch.operation, Operation::Encrypt | Operation::Sign);
        for slot in &mut batch.slots {
            if let Err(error) = &mut slot.outcome
                && error.has_reason(Reason::KeyState)
            {
                if protects && suspended.contains(&slot.version) {
                    *error = DoorError::BelowMinEncryption;
                } else if too_old.contains(&slot.version) {
                    *error = DoorError::BelowMinDecryption;
                }
            }
        }
        Ok(())
    }
}
