//! Create, Create Key Pair and Derive Key.

use super::Fields;
use crate::attribute::{Attributes, link};
use crate::call::{Call, Material, ask, name_taken};
use crate::crypto::{Parameters, bad, derive::derive};
use crate::failure::{Reason, Result};
use crate::limits::{KEY_BYTES, LABELS_MAX};
use crate::object::{self, KEYS, Origin, timestamp};
use crate::spec::{
    Algorithm, Curve, Derivation, Format, LinkType, ObjectType, Tag, Usage, missing,
};
use crate::ttlv::Item;
use crate::{label, rsa};
use conclave_door_kit::uuid;
use conclave_proto::v1;
use zeroize::Zeroizing;

/// The attributes of a private key, and those of its public key.
pub(super) type Pair = [Attributes; 2];

pub(super) fn pair_attributes(payload: Item<'_>) -> Result<Pair> {
    let read = |tags, kind| Attributes::read(payload, tags)?.for_generated(kind);
    let common = |kind| read([Tag::CommonTemplateAttribute, Tag::CommonAttributes], kind);
    let (private, mut public) = (
        common(ObjectType::PrivateKey)?,
        common(ObjectType::PublicKey)?,
    );
    for tag in [Tag::Sensitive, Tag::Extractable] {
        public.take(tag);
    }
    Ok([
        private.under(read(
            [Tag::PrivateKeyTemplateAttribute, Tag::PrivateKeyAttributes],
            ObjectType::PrivateKey,
        )?),
        public.under(read(
            [Tag::PublicKeyTemplateAttribute, Tag::PublicKeyAttributes],
            ObjectType::PublicKey,
        )?),
    ])
}

/// Whether the client wants an object that nobody can get.
fn stays_inside(attributes: &Attributes) -> bool {
    match attributes.number(Tag::Extractable) {
        Some(extractable) => extractable == 0,
        None => attributes.number(Tag::Sensitive) == Some(1),
    }
}

fn length_in_bytes(attributes: &Attributes) -> Result<usize> {
    let bits = attributes
        .number(Tag::CryptographicLength)
        .ok_or_else(|| missing(Tag::CryptographicLength))?;
    let bytes = usize::try_from(bits / 8)
        .ok()
        .filter(|it| bits % 8 == 0 && KEY_BYTES.contains(it));
    let rule = || {
        format!(
            "Cryptographic Length must be {} to {} bits, in steps of 8",
            KEY_BYTES.start() * 8,
            KEY_BYTES.end() * 8
        )
    };
    bytes.ok_or_else(|| Reason::InvalidField.because(rule()))
}

pub(super) fn symmetric_bytes(attributes: &Attributes) -> Result<usize> {
    use Algorithm as It;
    match (attributes.need(Tag::CryptographicAlgorithm), length_in_bytes(attributes)) {
        // XTS takes two keys as one.
        (Ok(It::Aes), Ok(bytes @ (16 | 24 | 32 | 64)))
        | (Ok(It::Chacha20 | It::Chacha20Poly1305), Ok(bytes @ 32))
        | (Ok(It::HmacSha1 | It::HmacSha224 | It::HmacSha256 | It::HmacSha384 | It::HmacSha512), Ok(bytes)) => Ok(bytes),
        _ => Err(Reason::InvalidField.because(
            "Cryptographic Algorithm and Length must be AES with 128, 192, 256 or 512 bits, ChaCha20 with 256, or HMAC with 128 to 8192",
        )),
    }
}

/// The algorithm of a key that KMIP describes like this.
fn key_algorithm(algorithm: Algorithm, bits: Option<i64>, decrypts: bool) -> Result<v1::Algorithm> {
    let mut fitting = KEYS
        .iter()
        .filter(|(_, it, length)| (*it, Some(*length)) == (algorithm, bits));
    let found = if decrypts {
        fitting.next_back()
    } else {
        fitting.next()
    };
    let rule = "a key pair must be RSA with 2048, 3072 or 4096 bits, P-256 or P-384. A symmetric key that is not extractable \
        must be AES-256, or an HMAC key with as many bits as its hash";
    found
        .map(|(ours, ..)| *ours)
        .ok_or_else(|| Reason::InvalidField.because(rule))
}

/// Both halves get the same algorithm and length.
fn pair_algorithm(pair: &mut Pair) -> Result<(Algorithm, Option<i64>)> {
    let known = |tag| match pair.each_ref().map(|it| it.get(tag)) {
        [Some(private), Some(public)] if private.bytes() != public.bytes() => {
            Err(bad(format!("both keys must have the same {tag}")))
        }
        [private, public] => Ok(private.or(public)),
    };
    let algorithm: Algorithm = known(Tag::CryptographicAlgorithm)?
        .ok_or_else(|| missing(Tag::CryptographicAlgorithm))?
        .choice()?;
    let curve =
        Parameters(known(Tag::CryptographicDomainParameters)?).choice(Tag::RecommendedCurve)?;
    let bits = curve.map(|it| match it {
        Curve::P256 => 256,
        Curve::P384 => 384,
    });
    let bits = bits.or(known(Tag::CryptographicLength)?.map(Item::number));
    for half in pair {
        half.put(Tag::CryptographicAlgorithm.number(algorithm));
        half.put(Tag::CryptographicLength.number(bits.unwrap_or(0)));
    }
    if algorithm == Algorithm::Rsa {
        Ok((algorithm, bits))
    } else if matches!(algorithm, Algorithm::Ec | Algorithm::Ecdsa) {
        Ok((Algorithm::Ec, bits))
    } else {
        Err(Reason::InvalidField.because("Conclave makes key pairs for RSA, EC and ECDSA"))
    }
}

impl Call<'_> {
    pub(super) async fn create(&self, payload: Item<'_>) -> Fields {
        let kind: ObjectType = payload.need(Tag::ObjectType)?.choice()?;
        if kind != ObjectType::SymmetricKey {
            return Err(Reason::InvalidField
                .because("Create makes only symmetric keys: use Create Key Pair or Register"));
        }
        let id = self
            .make_symmetric(Attributes::of(payload)?.for_generated(kind)?)
            .await?;
        Ok(vec![
            Tag::ObjectType.number(kind),
            Tag::UniqueIdentifier.text(&id),
        ])
    }

    pub(super) async fn make_symmetric(&self, mut attributes: Attributes) -> Result<String> {
        let bytes = symmetric_bytes(&attributes)?;
        if stays_inside(&attributes) {
            let algorithm = key_algorithm(
                attributes.need(Tag::CryptographicAlgorithm)?,
                attributes.number(Tag::CryptographicLength),
                false,
            )?;
            return self.make_key(attributes, algorithm).await;
        }
        attributes.put(Tag::KeyFormatType.number(Format::Raw));
        self.keep(
            ObjectType::SymmetricKey,
            attributes,
            Material::Drawn { bytes },
        )
        .await
    }

    /// The key is as well protected as the key that wraps the caller's other objects.
    async fn make_key(
        &self,
        mut attributes: Attributes,
        algorithm: v1::Algorithm,
    ) -> Result<String> {
        let names: Vec<_> = attributes.names().map(str::to_owned).collect();
        if names.len() > 1
            || [Tag::DeactivationDate, Tag::UsageLimits]
                .iter()
                .any(|it| attributes.get(*it).is_some())
        {
            let why = "an object that is not extractable has at most one Name, no Deactivation Date, and no Usage Limits";
            return Err(Reason::FeatureNotSupported.because(why));
        }
        let mut random = [0; 16];
        self.node.fill(&mut random);
        let name = names
            .into_iter()
            .next()
            .unwrap_or_else(|| uuid::format(&random));
        self.check_data_key_name(&name).await?;
        let protection = self.wrapping_key().await?.protection;
        let activate_at = attributes.take(Tag::ActivationDate);
        let is_active = activate_at.is_some_and(|it| it <= self.node.now());
        for tag in [
            Tag::Name,
            Tag::Sensitive,
            Tag::Extractable,
            Tag::CryptographicAlgorithm,
            Tag::CryptographicLength,
        ] {
            attributes.take(tag);
        }
        let key = ask!(self.keys.create_key(CreateKeyRequest {
            name: format!("{}{name}", self.folder),
            algorithm: algorithm.into(),
            protection,
            labels: label::write_all(&attributes),
            pre_active: !is_active,
            activate_at: activate_at.filter(|_| !is_active).map(timestamp),
        }))?;
        Ok(key.name)
    }

    pub(super) async fn create_key_pair(&self, payload: Item<'_>) -> Fields {
        Ok(pair_fields(
            &self.make_pair(pair_attributes(payload)?).await?,
        ))
    }

    pub(super) async fn make_pair(&self, mut pair: Pair) -> Result<[String; 2]> {
        let (algorithm, bits) = pair_algorithm(&mut pair)?;
        let [mut private, mut public] = pair;
        if let Some(name) = public
            .names()
            .find(|it| private.names().any(|other| other == *it))
        {
            return Err(Reason::NameTaken.because(format!(
                "the two keys cannot both have the name {name:?}: give each its own"
            )));
        }
        // Early, because a key's name is never used again.
        for name in private.names().chain(public.names()) {
            self.check_data_key_name(name).await?;
        }
        // Each half also gets its format and a link.
        if private.0.len().max(public.0.len()) + 2 > LABELS_MAX {
            return Err(Reason::Limit.because(format!(
                "an object has room for {LABELS_MAX} attributes: leave some out"
            )));
        }
        let formats = if algorithm == Algorithm::Rsa {
            [Format::Pkcs1; 2]
        } else {
            [Format::Pkcs8, Format::X509]
        };
        private.put(Tag::KeyFormatType.number(formats[0]));
        public.put(Tag::KeyFormatType.number(formats[1]));
        let (private_id, x509) = self.make_private(private, algorithm, bits).await?;
        public.put(link(LinkType::PrivateKey, &private_id));
        let material = Material::Given(rsa::pkcs1(&x509).unwrap_or(&x509), Origin::Generated);
        let kept = self.keep(ObjectType::PublicKey, public, material).await;
        let public_id = self.or_discard(kept, &[&private_id]).await?;
        let linked = self.add_link(&private_id, LinkType::PublicKey, &public_id);
        self.or_discard(linked.await, &[&private_id, &public_id])
            .await?;
        Ok([private_id, public_id])
    }

    /// Returns the id of the new private key, and its public key.
    async fn make_private(
        &self,
        attributes: Attributes,
        algorithm: Algorithm,
        bits: Option<i64>,
    ) -> Result<(String, Vec<u8>)> {
        let kind = ObjectType::PrivateKey;
        if !stays_inside(&attributes) {
            let algorithm = key_algorithm(algorithm, bits, false)?.into();
            let (key, context) = (
                self.wrapping_key.clone(),
                object::context(kind, Origin::Generated),
            );
            let made = ask!(
                self.crypto
                    .generate_data_key_pair(GenerateDataKeyPairRequest {
                        key,
                        algorithm,
                        context
                    })
            );
            let made = Zeroizing::new(made?);
            let material = rsa::pkcs1(&made.private_key).unwrap_or(&made.private_key);
            let id = self
                .keep(
                    kind,
                    attributes,
                    Material::Given(material, Origin::Generated),
                )
                .await?;
            return Ok((id, made.public_key.clone()));
        }
        let mask = attributes.number(Tag::CryptographicUsageMask).unwrap_or(0);
        let decrypts = mask & (Usage::Decrypt as i64 | Usage::UnwrapKey as i64) != 0;
        if decrypts && mask & Usage::Sign as i64 != 0 {
            let why = "a private key that is not extractable either signs or decrypts: choose one";
            return Err(Reason::FeatureNotSupported.because(why));
        }
        let algorithm = key_algorithm(algorithm, bits, decrypts)?;
        let id = self.make_key(attributes, algorithm).await?;
        let name = id.clone();
        let public = ask!(self.keys.get_public_key(GetPublicKeyRequest { name }));
        let public = self.or_discard(public.map_err(Into::into), &[&id]).await?;
        Ok((id, public.der))
    }

    async fn check_data_key_name(&self, name: &str) -> Result<()> {
        let holder = self.labelled(format!("{}{name}", label::NAME)).await?;
        holder.map_or(Ok(()), |_| Err(name_taken(name)))
    }

    pub(super) async fn add_link(&self, id: &str, kind: LinkType, to: &str) -> Result<()> {
        self.change(id, |object| async move {
            if object.attributes.linked(kind) == Some(to) {
                return Ok(());
            }
            let mut new = object.attributes.next(link(kind, to));
            // An object has one replacement. An earlier one is gone, for example after a restore.
            if let Some(stale) = object
                .attributes
                .link(kind)
                .filter(|_| kind == LinkType::Replacement)
            {
                new.index = stale.index;
            }
            self.relabel(&object, [label::write(&new)].into(), Vec::new())
                .await
        })
        .await
    }

    pub(super) async fn derive_key(&self, payload: Item<'_>) -> Fields {
        let kind: ObjectType = payload.need(Tag::ObjectType)?.choice()?;
        let method: Derivation = payload.need(Tag::DerivationMethod)?.choice()?;
        let (asked, mut attributes) = (
            payload.need(Tag::DerivationParameters)?,
            Attributes::of(payload)?.for_generated(kind)?,
        );
        if payload.all(Tag::UniqueIdentifier).count() > 1 {
            return Err(Reason::FeatureNotSupported
                .because("Conclave derives from one object: send the rest as Derivation Data"));
        }
        let bytes = if kind == ObjectType::SymmetricKey {
            attributes.put(Tag::KeyFormatType.number(Format::Raw));
            symmetric_bytes(&attributes)?
        } else if kind == ObjectType::SecretData {
            // The type Seed.
            attributes.put(Tag::SecretDataType.number(2));
            attributes.put(Tag::KeyFormatType.number(Format::Opaque));
            length_in_bytes(&attributes)?
        } else {
            return Err(
                Reason::InvalidField.because("Derive Key makes symmetric keys and secret data")
            );
        };
        let base = self.usable_in(payload, Usage::DeriveKey).await?;
        let (parameters, key) = (
            Parameters::of(asked, &base.attributes),
            self.open_for(&base, Usage::DeriveKey, 0).await?,
        );
        let work = || derive(method, asked, parameters, &key, bytes);
        let derived = if method == Derivation::Pbkdf2 {
            self.node.run_on_cpu_pool(work).await??
        } else {
            work()?
        };
        attributes.put(link(LinkType::DerivationBase, &base.id));
        Ok(vec![
            Tag::UniqueIdentifier.text(
                &self
                    .keep(kind, attributes, Material::Given(&derived, Origin::Derived))
                    .await?,
            ),
        ])
    }
}

pub(super) fn pair_fields([private, public]: &[String; 2]) -> Vec<crate::ttlv::Ttlv> {
    vec![
        Tag::PrivateKeyUniqueIdentifier.text(private),
        Tag::PublicKeyUniqueIdentifier.text(public),
    ]
}
