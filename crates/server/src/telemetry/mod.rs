//! What a node counts, times and traces for its operators (docs/operate/monitoring.md). No decision depends on any of it.

mod counters;
mod names;
mod pulse;
mod recent;
mod trace;

pub(crate) use counters::Stage;
pub use recent::RecentWarnings;

use crate::callers::Caller;
use crate::config::Config;
use crate::error::ServiceError;
use conclave_core::{Operation, UseRecord};
use conclave_env::Env;
use counters::Counters;
use std::sync::Arc;
use tokio::time::Instant;
use trace::{Trace, Tracer};

pub struct Telemetry {
    pub(crate) counters: Counters,
    pub(crate) pulse: pulse::Pulse,
    pub traces: Option<Tracer>,
}

/// Times the uses of one call, or one write.
pub(crate) struct Stopwatch<'a> {
    telemetry: &'a Telemetry,
    stage_began: Instant,
    trace: Option<Box<Trace>>,
}

impl Telemetry {
    pub(crate) fn new(env: &Env, config: &Config) -> Self {
        Self {
            counters: Counters::new(),
            pulse: pulse::Pulse::default(),
            traces: Tracer::new(env, config),
        }
    }

    pub(crate) fn begin(&self, caller: &Caller) -> Stopwatch<'_> {
        Stopwatch {
            telemetry: self,
            trace: self.traces.as_ref().and_then(|it| it.begin(caller)),
            stage_began: Instant::now(),
        }
    }

    /// `items` has the error of each item of a use, or `None` for an item that was done.
    pub(crate) fn count_items<'e>(
        &self,
        caller: &Caller,
        operation: Operation,
        keyring: Option<&Arc<str>>,
        items: impl Iterator<Item = Option<&'e ServiceError>> + Clone,
    ) {
        let done = items.clone().filter(Option::is_none).count();
        (self.counters).done(operation, keyring, &caller.principal, done);
        for error in items.flatten() {
            self.counters.not_done(operation, keyring, error);
        }
    }
}

impl Stopwatch<'_> {
    /// Ends this stage, and begins the next one.
    pub(crate) fn lap(&mut self, stage: Stage) {
        let (began, now) = (self.stage_began, Instant::now());
        self.stage_began = now;
        self.telemetry.counters.time(stage, now - began);
        if let Some(trace) = &mut self.trace {
            trace.stages.push((stage, began..now));
        }
    }

    /// Returns the name under which metrics count the use. Only a key that exists has one, so that callers cannot invent names.
    pub(crate) fn note_key(&mut self, record: &UseRecord) -> Option<Arc<str>> {
        let key = record.key.as_ref().filter(|it| it.id.is_some());
        if let Some(trace) = &mut self.trace {
            trace.key = key.map(|it| it.name.clone());
        }
        let keyrings = &self.telemetry.counters.keyrings;
        key.map(|it| keyrings.label(it.name.keyring_str()))
    }

    pub(crate) fn end(self, operation: &'static str, error: Option<&ServiceError>) {
        if let (Some(tracer), Some(trace)) = (&self.telemetry.traces, self.trace) {
            tracer.end(
                &trace,
                operation,
                error.map(|error| error.reason().as_str()),
            );
        }
    }
}
