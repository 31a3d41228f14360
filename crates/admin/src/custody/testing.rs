//! What the unit tests of custody share.

use crate::dialog::{Dialog, Question};
use crate::error::Error;
use async_trait::async_trait;
use conclave_core::{ClusterId, Generation, PrincipalName, SetId};
use conclave_crypto::{Share, ShareFile, ShareSet};
use parking_lot::Mutex;
use zeroize::Zeroizing;

/// A script: it answers nothing, and hears the warnings.
#[derive(Default)]
pub(super) struct Script {
    pub(super) warnings: Mutex<Vec<String>>,
}

#[async_trait]
impl Dialog for Script {
    fn note(&self, _: &str) {}

    fn warn(&self, text: &str) {
        self.warnings.lock().push(text.to_owned());
    }

    fn explain(&self, _: &str) {}

    fn report_failure(&self, error: &Error) {
        panic!("{error}");
    }

    fn can_ask(&self) -> bool {
        false
    }

    async fn ask(&self, question: Question<'_>) -> Result<String, Error> {
        panic!("a script was asked: {}", question.text)
    }

    async fn ask_secret(&self, text: &str) -> Result<Zeroizing<String>, Error> {
        panic!("a script was asked: {text}")
    }
}

/// Returns the share of alice, in cluster `[1; 16]` and set `[2; 16]`.
pub(super) fn share() -> ShareFile {
    ShareFile {
        cluster: ClusterId([1; 16]),
        set: ShareSet {
            set_id: SetId([2; 16]),
            generation: Generation(3),
            threshold: 2,
            count: 3,
        },
        custodian: PrincipalName::new("alice").unwrap(),
        share: Share::from_bytes(&[1; 113]).unwrap(),
    }
}
