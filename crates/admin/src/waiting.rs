//! For procedures that wait for other people: says what is missing whenever this changes.

use crate::dialog::Dialog;
use crate::error::Error;
use crate::limits::WAITING_LOOK_INTERVAL;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub struct Waiting<'a> {
    dialog: &'a dyn Dialog,
    end: Instant,
    said: String,
}

impl<'a> Waiting<'a> {
    /// Begins to wait for at most `time`.
    pub fn new(time: Duration, dialog: &'a dyn Dialog) -> Self {
        let (end, said) = (Instant::now() + time, String::new());
        Self { dialog, end, said }
    }

    /// Says "waiting for `missing`", and sleeps until the next look. Fails when the time is over.
    pub async fn pause(&mut self, missing: &str) -> Result<(), Error> {
        if Instant::now() >= self.end {
            return Err(Error::Waited(missing.to_owned()));
        }
        if self.said != missing {
            self.dialog.note(&format!("waiting for {missing}"));
            missing.clone_into(&mut self.said);
        }
        sleep(WAITING_LOOK_INTERVAL).await;
        Ok(())
    }
}

/// Ends a sentence about a quorum with those who have come.
pub fn so_far(names: &[String]) -> String {
    match names {
        [] => String::new(),
        _ => format!(". So far: {}", names.join(", ")),
    }
}
