//! Traces of uses and writes, as spans in the JSON of OTLP. `conclaved` sends them to a collector (docs/adr/0033).

use super::Stage;
use crate::callers::Caller;
use crate::config::{Config, Traces};
use conclave_core::{KeyName, TimeMs};
use conclave_env::Env;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Numbers of OTLP's enums.
const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

pub struct Tracer {
    env: Env,
    settings: Traces,
    resource: Value,
    /// Calls that came without a trace.
    untraced: AtomicU64,
    /// Traces that began since the last export.
    begun: AtomicU64,
    skipped: AtomicU64,
    spans: Mutex<Vec<Value>>,
}

pub(super) struct Trace {
    id: [u8; 16],
    parent: Option<[u8; 8]>,
    span: u64,
    began: (Instant, TimeMs),
    attributes: Vec<Value>,
    pub(super) key: Option<KeyName>,
    pub(super) stages: Vec<(Stage, Range<Instant>)>,
}

impl Tracer {
    pub(super) fn new(env: &Env, config: &Config) -> Option<Self> {
        Some(Self {
            settings: config.traces.clone()?,
            env: env.clone(),
            resource: json!({ "attributes": [
                attribute("service.name", "conclaved"),
                attribute("service.version", conclave_crypto::version()),
                attribute("service.instance.id", format!("{}/{}", config.cluster, config.node)),
            ]}),
            untraced: AtomicU64::default(),
            begun: AtomicU64::default(),
            skipped: AtomicU64::default(),
            spans: Mutex::default(),
        })
    }

    /// The body of a request to a collector, if there are new spans. Call this once a second: it also renews the budget.
    pub fn export(&self) -> Option<String> {
        self.begun.store(0, Ordering::Relaxed);
        let spans = std::mem::take(&mut *self.spans.lock());
        (!spans.is_empty()).then(|| {
            let scope = json!({ "scope": { "name": "conclave" }, "spans": spans });
            json!({ "resourceSpans": [{ "resource": self.resource, "scopeSpans": [scope] }] })
                .to_string()
        })
    }

    /// Calls that were sampled, but not traced, because the budget was used up.
    pub(crate) fn skipped(&self) -> u64 {
        self.skipped.load(Ordering::Relaxed)
    }

    pub(super) fn begin(&self, caller: &Caller) -> Option<Box<Trace>> {
        let is_drawn = || {
            let number = self.untraced.fetch_add(1, Ordering::Relaxed);
            number.checked_rem(self.settings.one_in) == Some(0)
        };
        if !caller.traceparent.map_or_else(is_drawn, |it| it.is_sampled) {
            return None;
        }
        if self.begun.fetch_add(1, Ordering::Relaxed) >= self.settings.per_second_max.into() {
            self.skipped.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let (mut id, mut span) = ([0; 16], [0; 8]);
        self.env.entropy.fill(&mut id);
        self.env.entropy.fill(&mut span);
        let mut attributes = vec![
            attribute(
                "conclave.request_id",
                hex::encode(caller.request.as_bytes()),
            ),
            attribute("conclave.attempt", caller.attempt),
        ];
        if self.settings.names {
            attributes.push(attribute("conclave.principal", &caller.principal));
        }
        Some(Box::new(Trace {
            id: caller.traceparent.map_or(id, |it| it.trace),
            parent: caller.traceparent.map(|it| it.span),
            span: u64::from_be_bytes(span),
            began: (Instant::now(), self.env.clock.now()),
            attributes,
            key: None,
            stages: Vec::new(),
        }))
    }

    /// A span has only the reason of an error, because the text may name a key.
    pub(super) fn end(&self, trace: &Trace, operation: &str, reason: Option<&str>) {
        let mut whole = trace.span(0, operation, &(trace.began.0..Instant::now()));
        let key = trace.key.iter().filter(|_| self.settings.names);
        let attributes = key.map(|it| attribute("conclave.key", it));
        whole["attributes"] = attributes.chain(trace.attributes.iter().cloned()).collect();
        whole["kind"] = KIND_SERVER.into();
        whole["parentSpanId"] = trace.parent.map_or_default(hex::encode).into();
        if let Some(reason) = reason {
            whole["status"] = json!({ "code": STATUS_ERROR, "message": reason });
        }
        let stages = (1..).zip(&trace.stages);
        let stages =
            stages.map(|(number, (stage, during))| trace.span(number, stage.name(), during));
        self.spans.lock().extend(stages.chain([whole]));
    }
}

impl Trace {
    fn span(&self, number: u64, name: &str, during: &Range<Instant>) -> Value {
        let (began, time) = self.began;
        let nanos = |at: Instant| {
            (Duration::from_millis(time.0) + (at - began))
                .as_nanos()
                .to_string()
        };
        json!({
            "traceId": hex::encode(self.id),
            "spanId": format!("{:016x}", self.span.wrapping_add(number)),
            "parentSpanId": format!("{:016x}", self.span),
            "name": name,
            "kind": KIND_INTERNAL,
            "startTimeUnixNano": nanos(during.start),
            "endTimeUnixNano": nanos(during.end),
        })
    }
}

fn attribute(key: &str, value: impl std::fmt::Display) -> Value {
    json!({ "key": key, "value": { "stringValue": value.to_string() } })
}
