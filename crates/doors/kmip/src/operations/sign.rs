//! Signatures, message authentication codes, hashes and random bytes.

use super::Fields;
use crate::call::{Call, ask};
use crate::crypto::asymmetric::{Scheme, Signed};
use crate::crypto::{self, Parameters, bad};
use crate::failure::{Reason, Result};
use crate::object::Object;
use crate::spec::{Tag, Usage, missing};
use crate::ttlv::{Item, Ttlv};
use aws_lc_rs::hmac;
use conclave_door_kit::has_reason;
use conclave_proto::v1::{sign_request, verify_request};
use tonic::Status;
use zeroize::Zeroizing;

fn signed(payload: Item<'_>) -> Result<Signed<'_>> {
    match (payload.get(Tag::Data), payload.get(Tag::DigestedData)) {
        (Some(it), None) => Ok(Signed {
            bytes: it.bytes(),
            is_digest: false,
        }),
        (None, Some(it)) => Ok(Signed {
            bytes: it.bytes(),
            is_digest: true,
        }),
        (Some(_), Some(_)) | (None, None) => {
            Err(Reason::MissingData.because("the request needs either Data or Digested Data"))
        }
    }
}

fn hmac_of(payload: Item<'_>, object: &Object) -> Result<hmac::Algorithm> {
    let own = object.attributes.number(Tag::CryptographicAlgorithm);
    let (algorithm, hmac) = crypto::hmac_of(Parameters::of(payload, &object.attributes), own)?;
    if object.is_key() && own != Some(algorithm.into()) {
        return Err(bad(
            "a key that is not extractable makes only the codes of its own Cryptographic Algorithm",
        ));
    }
    Ok(hmac)
}

/// In KMIP, a wrong signature or code is an answer, and no error.
fn is_valid<T>(
    verified: std::result::Result<T, Status>,
    reason: conclave_proto::Reason,
) -> Result<bool> {
    match verified {
        Err(status) if has_reason(&status, reason) => Ok(false),
        verified => Ok(verified.map(|_| true)?),
    }
}

fn validity(object: &Object, is_valid: bool) -> Vec<Ttlv> {
    vec![
        object.write_id(),
        Tag::ValidityIndicator.number(if is_valid { 1 } else { 2 }),
    ]
}

pub(super) fn hash(payload: Item<'_>) -> Fields {
    super::usage::check_whole(payload)?;
    let hash = Parameters(payload.get(Tag::CryptographicParameters)).need(Tag::HashingAlgorithm)?;
    let data = payload.need(Tag::Data)?.bytes();
    Ok(vec![Tag::Data.bytes(&crypto::hash(hash, data))])
}

impl Call<'_> {
    pub(super) async fn sign(&self, payload: Item<'_>) -> Fields {
        let (object, signed) = (
            self.usable_in(payload, Usage::Sign).await?,
            signed(payload)?,
        );
        let scheme = Scheme::of(
            Parameters::of(payload, &object.attributes),
            &object.attributes,
        )?
        .for_signing()?;
        let signature = if object.is_key() {
            let input = if signed.is_digest {
                sign_request::Input::Digest
            } else {
                sign_request::Input::Message
            };
            let (key, input) = (object.id.clone(), Some(input(signed.bytes.to_vec())));
            ask!(self.crypto.sign(SignRequest {
                key,
                input,
                scheme: scheme.ours.into()
            }))?
            .signature
        } else {
            let key = self
                .open_for(&object, Usage::Sign, signed.bytes.len())
                .await?;
            self.node.compute(|| scheme.sign(&key, signed)).await??
        };
        Ok(vec![
            object.write_id(),
            Tag::SignatureData.bytes(&signature),
        ])
    }

    pub(super) async fn verify(&self, payload: Item<'_>) -> Fields {
        let (object, signed) = (
            self.usable_in(payload, Usage::Verify).await?,
            signed(payload)?,
        );
        let scheme = Scheme::of(
            Parameters::of(payload, &object.attributes),
            &object.attributes,
        )?;
        let signature = payload.need(Tag::SignatureData)?.bytes();
        let is_valid = if object.is_key() {
            let input = if signed.is_digest {
                verify_request::Input::Digest
            } else {
                verify_request::Input::Message
            };
            let (key, input) = (object.id.clone(), Some(input(signed.bytes.to_vec())));
            let verified = ask!(self.crypto.verify(VerifyRequest {
                key,
                input,
                signature: signature.to_vec(),
                scheme: scheme.ours.into()
            }));
            let is_valid = is_valid(verified, conclave_proto::Reason::SignatureInvalid)?;
            // The node has judged the caller and the key's state, but it knows nothing of Salt Length.
            if scheme.is_pss() && (!is_valid || scheme.names_salt()) {
                let name = object.id.clone();
                let key = ask!(self.keys.get_public_key(GetPublicKeyRequest { name }))?.der;
                self.node
                    .compute(|| scheme.verify(&key, signed, signature))
                    .await??
            } else {
                is_valid
            }
        } else {
            let key = self.open_for(&object, Usage::Verify, 0).await?;
            self.node
                .compute(|| scheme.verify(&key, signed, signature))
                .await??
        };
        Ok(validity(&object, is_valid))
    }

    pub(super) async fn mac(&self, payload: Item<'_>) -> Fields {
        let object = self.usable_in(payload, Usage::MacGenerate).await?;
        let (algorithm, data) = (hmac_of(payload, &object)?, payload.need(Tag::Data)?.bytes());
        let mac = if object.is_key() {
            Zeroizing::new(
                ask!(self.crypto.generate_mac(GenerateMacRequest {
                    key: object.id.clone(),
                    message: data.to_vec()
                }))?
                .mac,
            )
        } else {
            let key = self
                .open_for(&object, Usage::MacGenerate, data.len())
                .await?;
            crypto::mac(algorithm, &key, data)
        };
        Ok(vec![object.write_id(), Tag::MacData.bytes(&mac)])
    }

    pub(super) async fn verify_mac(&self, payload: Item<'_>) -> Fields {
        let object = self.usable_in(payload, Usage::MacVerify).await?;
        let (algorithm, data, mac) = (
            hmac_of(payload, &object)?,
            payload.need(Tag::Data)?.bytes(),
            payload.need(Tag::MacData)?.bytes(),
        );
        let is_valid = if object.is_key() {
            let (key, message) = (object.id.clone(), data.to_vec());
            is_valid(
                ask!(self.crypto.verify_mac(VerifyMacRequest {
                    key,
                    message,
                    mac: mac.to_vec()
                })),
                conclave_proto::Reason::MacInvalid,
            )?
        } else {
            let key = self.open_for(&object, Usage::MacVerify, 0).await?;
            crypto::is_mac(algorithm, &key, data, mac)
        };
        Ok(validity(&object, is_valid))
    }

    pub(super) async fn random(&self, payload: Item<'_>) -> Fields {
        let length = payload
            .count_of(Tag::DataLength)?
            .ok_or_else(|| missing(Tag::DataLength))?;
        let drawn = Zeroizing::new(ask!(self.crypto.generate_random(GenerateRandomRequest {
            length: length.try_into().unwrap_or(u32::MAX)
        }))?);
        Ok(vec![Tag::Data.bytes(&drawn.random)])
    }
}
