//! The operations. Each takes the payload of its request, and returns the fields of its answer.

mod attributes;
mod cipher;
mod life;
mod locate;
mod make;
mod rekey;
mod sign;
mod split;
mod transfer;
mod usage;
mod wrapping;

use crate::call::Call;
use crate::failure::{Reason, Result};
use crate::spec::{Enumeration as _, ObjectType, Operation, Question, Tag, VERSIONS};
use crate::ttlv::{Item, Ttlv};
use crate::version::Version;
use conclave_door_kit::WithoutWaiting;
use conclave_door_kit::attempt::{self, Attempt, Cause};
use conclave_door_kit::optimistic::OptimisticRead;
use std::pin::Pin;

type Fields = Result<Vec<Ttlv>>;

impl Operation {
    pub(crate) fn changes(self) -> bool {
        self.makes()
            || matches!(
                self,
                Self::AddAttribute
                    | Self::ModifyAttribute
                    | Self::SetAttribute
                    | Self::DeleteAttribute
                    | Self::Activate
                    | Self::Revoke
                    | Self::Destroy
            )
    }

    pub(crate) fn uses_object(self) -> bool {
        matches!(
            self,
            Self::Get
                | Self::Export
                | Self::Encrypt
                | Self::Decrypt
                | Self::Sign
                | Self::SignatureVerify
                | Self::Mac
                | Self::MacVerify
        )
    }

    fn makes(self) -> bool {
        matches!(
            self,
            Self::Create
                | Self::CreateKeyPair
                | Self::Register
                | Self::Import
                | Self::Rekey
                | Self::RekeyKeyPair
                | Self::DeriveKey
                | Self::CreateSplitKey
                | Self::JoinSplitKey
        )
    }
}

/// For the audit log. `None` if the request itself was wrong.
fn cause_of(reason: Reason) -> Option<Cause> {
    let causes = [
        (Reason::NotFound, Cause::NotFound),
        (Reason::WrongState, Cause::State),
        (Reason::UsageLimit, Cause::State),
        (Reason::WrongType, Cause::Purpose),
        (Reason::WrongUsage, Cause::Purpose),
        (Reason::NotExtractable, Cause::Purpose),
    ];
    causes
        .into_iter()
        .find_map(|(known, cause)| (known == reason).then_some(cause))
}

impl Call<'_> {
    pub(crate) async fn run(
        &mut self,
        attempt: Attempt,
        operation: Operation,
        payload: Item<'_>,
    ) -> Fields {
        let mut caller = self.caller.clone();
        caller.attach(attempt.clone());
        if operation.uses_object() || operation.makes() || operation == Operation::Locate {
            caller.attach(WithoutWaiting);
        }
        let mut call = Call {
            caller: &caller,
            ..self.clone()
        };
        let fields = call.run_optimistically(operation, payload).await;
        self.placeholder = call.placeholder;
        if let Err(failure) = &fields {
            attempt::amend(&caller, |coming| coming.cause = cause_of(failure.reason));
            self.node.end_failed_attempt(&attempt).await?;
        }
        fields
    }

    async fn run_optimistically(&mut self, operation: Operation, payload: Item<'_>) -> Fields {
        if operation.uses_object() {
            let mut caller = self.caller.clone();
            let read = OptimisticRead::begin(&mut caller);
            let mut call = Call {
                caller: &caller,
                ..self.clone()
            };
            let fields = call.attempt(operation, payload).await;
            if read.end() {
                return fields;
            }
        }
        self.attempt(operation, payload).await
    }

    async fn attempt(&mut self, operation: Operation, payload: Item<'_>) -> Fields {
        use Operation as It;
        // In boxes, so that a small operation does not need the memory of the largest one.
        let work: Pin<Box<dyn Future<Output = Fields> + Send>> = match operation {
            It::DiscoverVersions => return discover_versions(payload),
            It::Query => return Ok(query(payload, self.version)),
            It::Create => Box::pin(self.create(payload)),
            It::CreateKeyPair => Box::pin(self.create_key_pair(payload)),
            It::DeriveKey => Box::pin(self.derive_key(payload)),
            It::CreateSplitKey => Box::pin(self.create_split_key(payload)),
            It::JoinSplitKey => Box::pin(self.join_split_key(payload)),
            It::ObtainLease => Box::pin(self.obtain_lease(payload)),
            It::Rekey => Box::pin(self.rekey(payload)),
            It::RekeyKeyPair => Box::pin(self.rekey_key_pair(payload)),
            It::Register => Box::pin(self.register(payload)),
            It::Import => Box::pin(self.import(payload)),
            It::Get | It::Export => Box::pin(self.get(payload, operation == It::Export)),
            It::Locate => Box::pin(self.locate(payload)),
            It::GetAttributes => Box::pin(self.get_attributes(payload)),
            It::GetAttributeList => Box::pin(self.get_attribute_list(payload)),
            It::AddAttribute | It::ModifyAttribute | It::SetAttribute => {
                Box::pin(self.put_attribute(operation, payload))
            }
            It::DeleteAttribute => Box::pin(self.delete_attribute(payload)),
            It::Activate => Box::pin(self.activate(payload)),
            It::Revoke => Box::pin(self.revoke(payload)),
            It::Destroy => Box::pin(self.destroy(payload)),
            It::Check => Box::pin(self.check(payload)),
            It::Encrypt => Box::pin(self.encrypt(payload)),
            It::Decrypt => Box::pin(self.decrypt(payload)),
            It::Sign => Box::pin(self.sign(payload)),
            It::SignatureVerify => Box::pin(self.verify(payload)),
            It::Mac => Box::pin(self.mac(payload)),
            It::MacVerify => Box::pin(self.verify_mac(payload)),
            It::Hash => return sign::hash(payload),
            It::RngRetrieve => Box::pin(self.random(payload)),
        };
        let fields = work.await?;
        if operation.makes() || operation == It::Locate {
            let mut ids = fields.iter().map(Ttlv::item).filter(|it| {
                it.is(Tag::UniqueIdentifier) || it.is(Tag::PrivateKeyUniqueIdentifier)
            });
            self.placeholder = ids
                .next()
                .filter(|_| operation == It::CreateSplitKey || ids.next().is_none())
                .map(|it| it.text().to_owned());
        }
        Ok(fields)
    }
}

fn discover_versions(payload: Item<'_>) -> Fields {
    let theirs = payload
        .all(Tag::ProtocolVersion)
        .map(Version::read)
        .collect::<Result<Vec<_>>>()?;
    let both = VERSIONS
        .iter()
        .filter(|(it, _)| theirs.is_empty() || theirs.contains(it));
    Ok(both.map(|(it, _)| it.write()).collect())
}

/// The answer to any other question is empty.
fn query(payload: Item<'_>, version: Version) -> Vec<Ttlv> {
    let asks = |question: Question| {
        payload
            .all(Tag::QueryFunction)
            .any(|it| it.number() == i64::from(question))
    };
    let mut fields = Vec::new();
    if asks(Question::Operations) {
        let known = Operation::ALL
            .iter()
            .filter(|it| i64::from(**it) <= version.last().operation);
        fields.extend(known.map(|it| Tag::Operation.number(*it)));
    }
    if asks(Question::Objects) {
        fields.extend(ObjectType::ALL.iter().map(|it| Tag::ObjectType.number(*it)));
    }
    if asks(Question::ServerInformation) {
        fields.extend([
            Tag::VendorIdentification.text("Conclave"),
            Tag::ServerInformation.around([]),
        ]);
    }
    if asks(Question::Capabilities) && version.has(Tag::CapabilityInformation as u32) {
        let lacking = [
            Tag::StreamingCapability,
            Tag::AsynchronousCapability,
            Tag::AttestationCapability,
            Tag::BatchUndoCapability,
        ];
        let all = lacking
            .into_iter()
            .map(|it| it.number(false))
            .chain([Tag::BatchContinueCapability.number(true)]);
        fields
            .push(Tag::CapabilityInformation.around(all.filter(|it| version.has(it.item().tag()))));
    }
    fields
}
