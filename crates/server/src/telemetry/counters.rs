//! The metrics that a node counts while it works. `services/status/metrics.rs` adds those that it reads at a scrape.

use super::names::Names;
use crate::error::ServiceError;
use crate::limits::{KEYRING_LABELS_MAX, METHOD_LABELS_MAX, PRINCIPAL_LABELS_MAX};
use conclave_core::{Operation, Permission, PrincipalName};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// The steps of a use, and the one step of a write.
#[derive(Clone, Copy)]
pub(crate) enum Stage {
    Decide,
    Compute,
    Commit,
    Answer,
    Write,
}

impl Stage {
    const NAMES: [&str; 5] = ["decide", "compute", "commit", "answer", "write"];

    pub(super) fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Use {
    operation: &'static str,
    keyring: Option<Arc<str>>,
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Call {
    method: Arc<str>,
    code: i32,
}

type By<Value, Metric> = Family<[(&'static str, Value); 1], Metric>;

pub(crate) struct Counters {
    pub(super) keyrings: Names,
    principals: Names,
    methods: Names,
    uses: Family<Use, Counter>,
    errors: By<&'static str, Counter>,
    decrypted: By<Arc<str>, Counter>,
    calls: Family<Call, Counter>,
    stages: By<&'static str, Histogram>,
    /// The same histograms, so that a use needs no lookup.
    by_stage: [Histogram; Stage::NAMES.len()],
}

impl Counters {
    pub(super) fn new() -> Self {
        // From 10 µs to 10 s.
        let stages = By::<_, Histogram>::new_with_constructor(|| {
            Histogram::new(exponential_buckets(1e-5, 2.0, 21))
        });
        Self {
            keyrings: Names::new(KEYRING_LABELS_MAX),
            principals: Names::new(PRINCIPAL_LABELS_MAX),
            methods: Names::new(METHOD_LABELS_MAX),
            uses: Family::default(),
            errors: Family::default(),
            decrypted: Family::default(),
            calls: Family::default(),
            by_stage: Stage::NAMES.map(|it| stages.get_or_create_owned(&[("stage", it)])),
            stages,
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register(
            "uses",
            "Uses of keys. Each item of a batch counts once",
            self.uses.clone(),
        );
        registry.register(
            "use_errors",
            "Items that were not done, by the reason in the error",
            self.errors.clone(),
        );
        registry.register(
            "decrypted",
            "Items that a principal has decrypted",
            self.decrypted.clone(),
        );
        registry.register(
            "calls",
            "Calls by their gRPC code. A session is one call",
            self.calls.clone(),
        );
        registry.register(
            "stage_seconds",
            "Time of each stage of a use, and of a write",
            self.stages.clone(),
        );
    }

    pub(crate) fn time(&self, stage: Stage, took: Duration) {
        self.by_stage[stage as usize].observe(took.as_secs_f64());
    }

    pub(crate) fn call(&self, method: &str, code: Code) {
        // Callers can invent methods.
        if code != Code::Unimplemented {
            let (method, code) = (self.methods.label(method), code.into());
            self.calls.get_or_create(&Call { method, code }).inc();
        }
    }

    pub(super) fn done(
        &self,
        operation: Operation,
        keyring: Option<&Arc<str>>,
        by: &PrincipalName,
        items: usize,
    ) {
        if items == 0 {
            return;
        }
        self.count(operation, keyring, "done", items);
        if operation.act() == Permission::Decrypt {
            let labels = [("principal", self.principals.label(by.as_str()))];
            self.decrypted.get_or_create(&labels).inc_by(items as u64);
        }
    }

    pub(super) fn not_done(
        &self,
        operation: Operation,
        keyring: Option<&Arc<str>>,
        error: &ServiceError,
    ) {
        let is_ours = matches!(
            error.code(),
            Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::DataLoss
        ) || error.is_overload();
        self.count(
            operation,
            keyring,
            if is_ours { "failed" } else { "refused" },
            1,
        );
        self.errors
            .get_or_create(&[("reason", error.reason().as_str())])
            .inc();
    }

    fn count(
        &self,
        operation: Operation,
        keyring: Option<&Arc<str>>,
        outcome: &'static str,
        items: usize,
    ) {
        let labels = Use {
            operation: operation.as_str(),
            keyring: keyring.cloned(),
            outcome,
        };
        self.uses.get_or_create(&labels).inc_by(items as u64);
    }
}
