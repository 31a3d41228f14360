//! Writes a history while a run goes on. The simulated workload and the one of real processes both use it.

use super::{
    Answer, Asked, Call, CallId, DataKey, DataKeyPlace, History, Message, MessageId, Proof, ProofId,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Is called with a line of text when a call begins or ends.
pub type Listener = Arc<dyn Fn(Duration, &str) + Send + Sync>;

/// A history that is being written. Clones write to the same history.
#[derive(Clone, Default)]
pub struct Recorder {
    history: Arc<Mutex<History>>,
    listener: Option<Listener>,
}

impl Recorder {
    pub fn told_to(listener: Listener) -> Self {
        Self {
            history: Arc::default(),
            listener: Some(listener),
        }
    }

    fn tell(&self, at: Duration, text: impl FnOnce() -> String) {
        if let Some(listener) = &self.listener {
            listener(at, &text());
        }
    }

    pub fn begin(&self, at: Duration, principal: &str, request: &[u8], asked: Asked) -> CallId {
        let mut history = self.history.lock();
        let begun = history.moment(at);
        let id = CallId(history.calls.len());
        self.tell(at, || {
            format!(
                "call {} by {principal}, request {}: {}",
                id.0,
                hex::encode(request),
                asked.brief()
            )
        });
        // A repeated call has the request id of the first one, which counts.
        if !request.is_empty() {
            history.by_request.entry(request.to_vec()).or_insert(id);
        }
        history.calls.push(Call {
            principal: principal.to_owned(),
            request: request.to_vec(),
            asked,
            begun,
            ended: None,
        });
        id
    }

    /// The first definite answer to a call stays. Later answers are those of repeats.
    pub fn end(&self, at: Duration, call: CallId, answer: Answer) {
        let mut history = self.history.lock();
        if history.calls[call.0].is_settled() {
            history.repeats.push((call, answer));
            return;
        }
        let moment = history.moment(at);
        self.tell(at, || format!("call {} ends: {}", call.0, answer.brief()));
        history.calls[call.0].ended = Some((moment, answer));
    }

    pub fn end_encrypted(&self, at: Duration, call: CallId, given: Vec<Encrypted>) {
        let mut history = self.history.lock();
        let moment = history.moment(at);
        let first = history.messages.len();
        let messages = given.into_iter().map(|encrypted| Message {
            key: encrypted.key,
            version: encrypted.version,
            plaintext: encrypted.plaintext,
            ciphertext: encrypted.ciphertext,
            given: moment,
        });
        history.messages.extend(messages);
        let ids = (first..history.messages.len()).map(MessageId).collect();
        let answer = Answer::Encrypted(ids);
        self.tell(at, || format!("call {} ends: {}", call.0, answer.brief()));
        history.calls[call.0].ended = Some((moment, answer));
    }

    pub fn end_proved(&self, at: Duration, call: CallId, given: Proof) {
        let mut history = self.history.lock();
        let moment = history.moment(at);
        let answer = Answer::Proved(ProofId(history.proofs.len()));
        history.proofs.push(given);
        self.tell(at, || format!("call {} ends: {}", call.0, answer.brief()));
        history.calls[call.0].ended = Some((moment, answer));
    }

    pub fn end_registered(&self, at: Duration, call: CallId, given: DataKey) {
        let mut history = self.history.lock();
        let moment = history.moment(at);
        let answer = Answer::Registered(DataKeyPlace(history.data_keys.len()));
        history.data_keys.push(given);
        self.tell(at, || format!("call {} ends: {}", call.0, answer.brief()));
        history.calls[call.0].ended = Some((moment, answer));
    }

    pub fn look<R>(&self, look: impl FnOnce(&History) -> R) -> R {
        look(&self.history.lock())
    }

    pub fn history(&self) -> History {
        self.history.lock().clone()
    }
}

pub struct Encrypted {
    pub key: String,
    pub version: u32,
    pub plaintext: Vec<u8>,
    pub ciphertext: Vec<u8>,
}
