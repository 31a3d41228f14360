//! What happened in a run, line by line. The trace is printed if asked for, and hashed so that two runs can be
//! compared.

use conclave_core::AuditRecord;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

/// How many of the last lines a report of a failure contains.
const TAIL_LINES: usize = 60;

/// A trace. Clones write to the same trace.
#[derive(Clone)]
pub(crate) struct Trace(Arc<Mutex<Inner>>);

struct Inner {
    out: Option<Box<dyn Write + Send>>,
    hash: Sha256,
    tail: VecDeque<String>,
    lines: u64,
}

impl Trace {
    pub(crate) fn new(out: Option<Box<dyn Write + Send>>) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            out,
            hash: Sha256::new(),
            tail: VecDeque::new(),
            lines: 0,
        })))
    }

    pub(crate) fn line(&self, at: Duration, text: &str) {
        let line = format!("{:>8} {text}", at.as_millis());
        let mut inner = self.0.lock();
        inner.hash.update(line.as_bytes());
        inner.hash.update(b"\n");
        inner.lines += 1;
        if let Some(out) = &mut inner.out
            && writeln!(out, "{line}").is_err()
        {
            // The reader has closed the pipe.
            inner.out = None;
        }
        inner.tail.push_back(line);
        if inner.tail.len() > TAIL_LINES {
            inner.tail.pop_front();
        }
    }

    pub(crate) fn digest(&self) -> [u8; 32] {
        self.0.lock().hash.clone().finalize().into()
    }

    pub(crate) fn tail(&self) -> Vec<String> {
        self.0.lock().tail.iter().cloned().collect()
    }

    pub(crate) fn flush(&self) {
        if let Some(out) = &mut self.0.lock().out {
            let _ = out.flush();
        }
    }
}

pub(crate) fn describe(record: &AuditRecord) -> String {
    let outcome = if record.reason.is_empty() {
        "allowed"
    } else {
        &record.reason
    };
    format!(
        "record {} {} {} {} by {:?} at node {}, request {} attempt {}, {} times: {outcome} {}",
        record.sequence,
        record.operation,
        record.key,
        record.version,
        record.principal,
        record.node_id,
        hex::encode(&record.request_id),
        record.attempt,
        record.count,
        record.detail
    )
}
