//! Turns the uses of a step into records, as a node would make them.

use crate::model::steps::{NAMES, UseStep, key_name, principal};
use conclave_core::{
    Authentication, Call, DataKeyId, DataKeyUse, Direction, EncryptionContext, Later, NewDataKey,
    Operation, RequestId, State, UseRecord, UseRefusal, UsedKey, VersionNumber,
};

impl UseStep {
    fn direction(&self) -> Direction {
        if self.process {
            Direction::Process
        } else {
            Direction::Protect
        }
    }

    fn operation(&self) -> Operation {
        if self.data_key.is_some() {
            return if self.process {
                Operation::DecryptDataKey
            } else {
                Operation::GenerateDataKey
            };
        }
        match (self.of_macs, self.process) {
            (false, true) => Operation::Decrypt,
            (false, false) => Operation::Encrypt,
            (true, true) => Operation::VerifyMac,
            (true, false) => Operation::GenerateMac,
        }
    }

    fn version(&self) -> Option<VersionNumber> {
        self.version.map(|n| VersionNumber(n.into()))
    }

    fn decide(&self, state: &State, key: u8) -> Result<UsedKey, (UseRefusal, UsedKey)> {
        let (principal, name) = (principal(self.principal), key_name(key));
        match state.decide_use(
            &Call::of(&principal),
            self.operation(),
            self.direction(),
            &name,
            self.version(),
        ) {
            Ok(permit) => Ok(permit.used_key()),
            Err(denial) => Err((denial.refusal(), state.refused_key(&name, self.version()))),
        }
    }

    /// The record that a node would hand in if it decided on `state`.
    pub(crate) fn record(&self, state: &State) -> UseRecord {
        let Some(id) = self.data_key else {
            return self.record_of_key(state);
        };
        let id = DataKeyId([id; 16]);
        let plain = Self {
            destination: None,
            version: None,
            ..self.clone()
        };
        if !self.process {
            let new = NewDataKey {
                id,
                wrapped: vec![self.key; 100].into(),
                labels: EncryptionContext::default(),
                later: Later::default(),
            };
            let data_key = Some(Box::new(DataKeyUse::Register(new)));
            return UseRecord {
                data_key,
                ..plain.record_of_key(state)
            };
        }
        let Some(found) = state.keys().data_key(id) else {
            let data_key = None;
            return Self { data_key, ..plain }.record_of_key(state);
        };
        let key = state.keys().by_id(found.key).expect("it stays");
        let place = NAMES.iter().position(|it| *it == key.info.name.as_str());
        let step = Self {
            key: u8::try_from(place.expect("one of ours")).expect("few"),
            version: Some(u8::try_from(found.version.0).expect("few")),
            ..plain
        };
        let revision = found.revision;
        UseRecord {
            data_key: Some(Box::new(DataKeyUse::Of { id, revision })),
            ..step.record_of_key(state)
        }
    }

    fn record_of_key(&self, state: &State) -> UseRecord {
        let (key, mut refusal) = match self.decide(state, self.key) {
            Ok(used) => (used, None),
            Err((refusal, used)) => (used, Some(refusal)),
        };
        let destination = self.destination.map(|key| match self.decide(state, key) {
            Ok(used) => used,
            Err((why, used)) => {
                refusal = refusal.or(Some(why));
                used
            }
        });
        let mut record = UseRecord {
            request: RequestId([3; 16]),
            attempt: 0,
            principal: principal(self.principal),
            source: "127.0.0.1".to_owned(),
            operation: self.operation(),
            key: Some(key),
            destination,
            data_key: None,
            context: EncryptionContext::default(),
            destination_context: EncryptionContext::default(),
            aad_replaced: false,
            count: 1,
            refusal,
            later: Later::default(),
            authentication: Authentication::Certificate([1; 32]),
            exported_to: None,
            holds: None,
        };
        // These revisions never existed, so the record must not count.
        if let Some(key) = &mut record.key {
            match self.lie {
                1 => key.access_revision.0 += 1_000_000,
                2 => key.revision.0 += 1_000_000,
                _ => {}
            }
        }
        record
    }
}
