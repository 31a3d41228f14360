//! The attributes that the door works out only for a client that reads attributes. Uses of an object do not pay for them.

use crate::crypto;
use crate::limits::LEASE_SECONDS;
use crate::object::{Home, Object, Origin};
use crate::spec::{Hash, Tag};
use crate::version::Version;

pub(crate) const DESCRIBED: [Tag; 8] = [
    Tag::LeaseTime,
    Tag::AlwaysSensitive,
    Tag::NeverExtractable,
    Tag::ShortUniqueIdentifier,
    Tag::ProtectionStorageMask,
    Tag::Fresh,
    Tag::OriginalCreationDate,
    Tag::RandomNumberGenerator,
];

/// The generator is that of the operating system or of the HSM, and neither tells its algorithm.
const RNG_UNSPECIFIED: i64 = 1;
/// Bits of `Protection Storage Mask`.
const SOFTWARE: i64 = 1;
const HARDWARE: i64 = 2;

impl Object {
    /// Adds the attributes of [`DESCRIBED`].
    pub(crate) fn described(mut self) -> Self {
        let (is_exportable, is_in_hsm) = match self.home {
            Home::DataKey { .. } => (true, false),
            Home::Key {
                is_exportable,
                is_in_hsm,
            } => (is_exportable, is_in_hsm),
        };
        let is_generated = self.origin == Origin::Generated;
        let was_always_inside = self.is_key() && is_generated;
        let mut all = vec![
            Tag::LeaseTime.number(LEASE_SECONDS),
            Tag::AlwaysSensitive.number(was_always_inside),
            Tag::NeverExtractable.number(was_always_inside && !is_exportable),
            Tag::ShortUniqueIdentifier.bytes(&crypto::hash(Hash::Sha256, self.id.as_bytes())),
            Tag::ProtectionStorageMask.number(if is_in_hsm { HARDWARE } else { SOFTWARE }),
        ];
        if self.attributes.get(Tag::Fresh).is_none() {
            all.push(Tag::Fresh.number(self.is_key()));
        }
        if (is_generated || self.origin == Origin::Derived)
            && self.attributes.get(Tag::OriginalCreationDate).is_none()
        {
            all.push(Tag::OriginalCreationDate.number(self.created_at / 1_000));
        }
        if is_generated {
            all.push(
                Tag::RandomNumberGenerator.around([Tag::RngAlgorithm.number(RNG_UNSPECIFIED)]),
            );
        }
        for it in all {
            self.attributes.put(it);
        }
        self
    }

    /// For a request that names no attribute. `PyKMIP` fails on a whole answer if it does not know one attribute in it.
    pub(crate) fn omit_what_pykmip_cannot_read(&mut self, version: Version) {
        let mut omitted = Vec::new();
        if version.is_second() && !self.is_key() {
            // Get tells these anyway.
            omitted.extend([Tag::KeyFormatType, Tag::OpaqueDataType, Tag::Extractable]);
        }
        let has = |tag| self.attributes.get(tag).is_some();
        let fails_anyway = version > Version(2, 0) || has(Tag::AlternativeName) || has(Tag::Link);
        if !fails_anyway && self.origin == Origin::Generated {
            omitted.push(Tag::RandomNumberGenerator);
        }
        if !fails_anyway && version.is_second() {
            omitted.extend([
                Tag::AlwaysSensitive,
                Tag::NeverExtractable,
                Tag::ShortUniqueIdentifier,
                Tag::ProtectionStorageMask,
            ]);
            if self.attributes.number(Tag::OriginalCreationDate)
                == self.attributes.number(Tag::InitialDate)
            {
                omitted.push(Tag::OriginalCreationDate);
            }
        }
        for tag in omitted {
            self.attributes.take(tag);
        }
    }
}
