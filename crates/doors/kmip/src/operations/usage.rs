//! What the attributes of an object allow: its type, usage mask, dates and usage limits. The cluster judges its state and the caller.

use super::Fields;
use crate::attribute::Attribute;
use crate::call::{Call, Secret};
use crate::failure::{Reason, Result};
use crate::label;
use crate::limits::LEASE_SECONDS;
use crate::object::Object;
use crate::spec::{ObjectType, State, Tag, Usage, UsageUnit};
use crate::ttlv::Item;
use conclave_proto::AuditOperation;
use conclave_proto::v1::DataKeyIntent;

impl Usage {
    fn intent(self) -> DataKeyIntent {
        match self {
            Self::Sign
            | Self::Encrypt
            | Self::WrapKey
            | Self::MacGenerate
            | Self::DeriveKey
            | Self::Unrestricted => DataKeyIntent::Protect,
            Self::Verify | Self::Decrypt | Self::UnwrapKey | Self::MacVerify => {
                DataKeyIntent::Process
            }
        }
    }

    /// The node's operation, if the object is a key.
    fn operation(self) -> AuditOperation {
        match self {
            Self::Sign => AuditOperation::Sign,
            Self::Verify => AuditOperation::Verify,
            Self::Encrypt | Self::WrapKey => AuditOperation::Encrypt,
            Self::Decrypt | Self::UnwrapKey => AuditOperation::Decrypt,
            Self::MacGenerate => AuditOperation::GenerateMac,
            Self::MacVerify => AuditOperation::VerifyMac,
            // The door would need the material.
            Self::DeriveKey | Self::Unrestricted => AuditOperation::ExportKey,
        }
    }

    fn takes(self, object: &Object) -> bool {
        use ObjectType::{PrivateKey, PublicKey, SecretData, SymmetricKey};
        // A key has both halves.
        let is_public = object.kind == PublicKey || (object.kind == PrivateKey && object.is_key());
        match self {
            Self::Sign => object.kind == PrivateKey,
            Self::Verify => is_public,
            Self::Encrypt | Self::WrapKey => is_public || object.kind == SymmetricKey,
            Self::Decrypt | Self::UnwrapKey => matches!(object.kind, PrivateKey | SymmetricKey),
            Self::MacGenerate | Self::MacVerify | Self::DeriveKey | Self::Unrestricted => {
                matches!(object.kind, SymmetricKey | SecretData)
            }
        }
    }
}

pub(super) fn check_whole(payload: Item<'_>) -> Result<()> {
    if payload.get(Tag::CorrelationValue).is_some()
        || payload.says(Tag::InitIndicator) != payload.says(Tag::FinalIndicator)
    {
        return Err(Reason::FeatureNotSupported
            .because("Conclave takes no data in parts: send all of it in one request"));
    }
    Ok(())
}

/// An object without a mask allows everything.
fn check_mask(object: &Object, bits: i64) -> Result<()> {
    match object.attributes.number(Tag::CryptographicUsageMask) {
        Some(mask) if mask & bits != bits && mask & Usage::Unrestricted as i64 == 0 => {
            Err(Reason::WrongUsage.because(format!(
                "the object's Cryptographic Usage Mask lacks the bits {:#X}: choose another object",
                bits & !mask
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// What would be left of `Usage Limits` after so many units.
fn left_after(limits: Item<'_>, units: i64) -> Result<i64> {
    let left = limits
        .get(Tag::UsageLimitsCount)
        .or(limits.get(Tag::UsageLimitsTotal))
        .map_or(0, Item::number);
    let left = left.checked_sub(units).filter(|it| *it >= 0);
    left.ok_or_else(|| {
        Reason::UsageLimit.because("the Usage Limits of the object do not allow so much: Rekey it")
    })
}

/// What would be left of `Usage Limits` after one use for so many bytes.
fn left_after_bytes(limits: Item<'_>, bytes: usize) -> Result<i64> {
    let unit: UsageUnit = limits.need(Tag::UsageLimitsUnit)?.choice()?;
    let units = if unit == UsageUnit::Byte {
        bytes.try_into().unwrap_or(i64::MAX)
    } else {
        1
    };
    left_after(limits, units)
}

impl Call<'_> {
    pub(super) async fn usable_in(&self, payload: Item<'_>, usage: Usage) -> Result<Object> {
        check_whole(payload)?;
        let object = self
            .object_to_use(
                &self.id_in(payload, Tag::UniqueIdentifier)?,
                usage.operation(),
            )
            .await?;
        if !usage.takes(&object) {
            return Err(Reason::WrongType.because(format!(
                "the type {:?} does not allow {usage:?}: choose another object",
                object.kind
            )));
        }
        object.check_not_wrapped()?;
        check_mask(&object, usage.into())?;
        let (now, date) = (self.node.now(), |tag| object.attributes.number(tag));
        if usage.intent() == DataKeyIntent::Protect
            && date(Tag::ProtectStopDate).is_some_and(|it| it <= now)
        {
            return Err(Reason::WrongState
                .because("the Protect Stop Date of the object has passed: Rekey it"));
        }
        if usage.intent() == DataKeyIntent::Process
            && date(Tag::ProcessStartDate).is_some_and(|it| it > now)
        {
            return Err(
                Reason::WrongState.because("the Process Start Date of the object has not come yet")
            );
        }
        Ok(object)
    }

    /// Opens the object to work on so many bytes, and counts them against its limits.
    pub(super) async fn open_for(
        &self,
        object: &Object,
        usage: Usage,
        bytes: usize,
    ) -> Result<Secret> {
        let limits = object.attributes.get(Tag::UsageLimits);
        let limits = limits.filter(|_| usage.intent() == DataKeyIntent::Protect);
        // Before the use, so that the audit log has the refusal.
        limits.map(|it| left_after_bytes(it, bytes)).transpose()?;
        let material = self.open(object, usage.intent()).await?;
        if limits.is_some() {
            self.change(&object.id, |object| async move {
                self.charge(&object, bytes).await
            })
            .await?;
        }
        Ok(material)
    }

    async fn charge(&self, object: &Object, bytes: usize) -> Result<()> {
        let Some(limits) = object.attributes.get(Tag::UsageLimits) else {
            return Ok(());
        };
        let unit: UsageUnit = limits.need(Tag::UsageLimitsUnit)?.choice()?;
        let fields = [
            Tag::UsageLimitsTotal.number(limits.need(Tag::UsageLimitsTotal)?.number()),
            Tag::UsageLimitsCount.number(left_after_bytes(limits, bytes)?),
            Tag::UsageLimitsUnit.number(unit),
        ];
        let label = label::write(&Attribute::from(Tag::UsageLimits.around(fields)));
        self.relabel(object, [label].into(), Vec::new()).await
    }

    pub(super) async fn check(&self, payload: Item<'_>) -> Fields {
        let object = self.object_in(payload).await?;
        check_mask(
            &object,
            payload
                .get(Tag::CryptographicUsageMask)
                .map_or(0, Item::number),
        )?;
        if let (Some(limits), Some(units)) = (
            object.attributes.get(Tag::UsageLimits),
            payload.get(Tag::UsageLimitsCount),
        ) {
            left_after(limits, units.number())?;
        }
        if payload
            .get(Tag::LeaseTime)
            .is_some_and(|it| it.number() > LEASE_SECONDS)
        {
            return Err(Reason::UsageLimit.because(format!(
                "a lease lasts at most {LEASE_SECONDS} s: ask for a shorter Lease Time"
            )));
        }
        Ok(vec![object.write_id()])
    }

    /// A lease is advice to the client. The cluster stores nothing about it.
    pub(super) async fn obtain_lease(&self, payload: Item<'_>) -> Fields {
        let object = self.object_in(payload).await?;
        if matches!(object.state, State::Deactivated | State::Compromised) {
            return Err(Reason::WrongState.because(format!(
                "the object is {:?}, so it gets no lease: Rekey it",
                object.state
            )));
        }
        let changed_at = object
            .attributes
            .number(Tag::LastChangeDate)
            .unwrap_or(object.created_at / 1_000);
        Ok(vec![
            object.write_id(),
            Tag::LeaseTime.number(LEASE_SECONDS),
            Tag::LastChangeDate.number(changed_at),
        ])
    }
}
