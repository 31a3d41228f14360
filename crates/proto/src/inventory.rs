//! How strong each algorithm is, and how much use falls on those that a quantum computer breaks. `conclave inventory` and the console
//! count alike.

use crate::store::v1::AuditRecord;
use crate::v1::{Algorithm, Key, KeyState};
use conclave_record::AuditOperation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Strength {
    /// In the words of CycloneDX.
    pub primitive: &'static str,
    /// Against today's computers (NIST SP 800-57, part 1, tables 2 and 3; SP 800-56B, appendix D).
    pub bits: u16,
    /// NIST's security category against quantum computers, from 1 to 5. 0 if Shor's algorithm breaks the key.
    pub quantum_category: u8,
}

impl Strength {
    /// `None` for an algorithm of a later version.
    #[rustfmt::skip]
    pub fn of(algorithm: Algorithm) -> Option<Self> {
        use Algorithm as A;
        let (primitive, bits, quantum_category) = match algorithm {
            A::Unspecified                                   => return None,
            A::Aes128Gcm                                     => ("ae",        128, 1),
            A::Aes256Gcm | A::Aes256GcmSiv
                | A::Chacha20Poly1305 | A::Xchacha20Poly1305 => ("ae",        256, 5),
            A::HmacSha256 | A::HmacSha384 | A::HmacSha512    => ("mac",       256, 5),
            A::Rsa2048                                       => ("signature", 112, 0),
            A::Rsa3072 | A::Ed25519
                | A::EcdsaP256 | A::EcdsaSecp256k1           => ("signature", 128, 0),
            A::Rsa4096                                       => ("signature", 152, 0),
            A::EcdsaP384                                     => ("signature", 192, 0),
            A::EcdsaP521                                     => ("signature", 256, 0),
            A::MlDsa44                                       => ("signature", 128, 2),
            A::MlDsa65                                       => ("signature", 192, 3),
            A::MlDsa87                                       => ("signature", 256, 5),
            A::RsaOaep2048 | A::RsaOaep2048Sha1              => ("pke",       112, 0),
            A::RsaOaep3072 | A::RsaOaep3072Sha1              => ("pke",       128, 0),
            A::RsaOaep4096 | A::RsaOaep4096Sha1              => ("pke",       152, 0),
            A::MlKem768                                      => ("kem",       192, 3),
            A::MlKem1024                                     => ("kem",       256, 5),
            A::X25519 | A::EcdhP256                          => ("key-agree", 128, 0),
            A::EcdhP384                                      => ("key-agree", 192, 0),
            A::EcdhP521                                      => ("key-agree", 256, 0),
        };
        Some(Self { primitive, bits, quantum_category })
    }

    /// For the name that AWS, Azure or Google gives an algorithm. `None` if the name does not say enough.
    pub fn of_cloud(name: &str) -> Option<Self> {
        let name = name.to_ascii_uppercase().replace('-', "_");
        let row = CLOUD_NAMES
            .iter()
            .find(|row| row.0.iter().all(|part| name.contains(part)))?;
        let strength = Self::of(row.1)?;
        // The name of an RSA key or a curve need not say what the key is for.
        Some(if strength.is_classical() {
            Self {
                primitive: "unknown",
                ..strength
            }
        } else {
            strength
        })
    }

    pub fn is_classical(self) -> bool {
        self.quantum_category == 0
    }
}

/// The first row counts whose parts are all in the name. Its algorithm is as strong.
#[rustfmt::skip]
const CLOUD_NAMES: [(&[&str], Algorithm); 19] = [
    (&["ML_DSA_44"], Algorithm::MlDsa44), (&["ML_DSA_65"], Algorithm::MlDsa65), (&["ML_DSA_87"], Algorithm::MlDsa87),
    (&["ML_KEM_768"], Algorithm::MlKem768), (&["ML_KEM_1024"], Algorithm::MlKem1024),
    (&["RSA", "2048"], Algorithm::Rsa2048), (&["RSA", "3072"], Algorithm::Rsa3072), (&["RSA", "4096"], Algorithm::Rsa4096),
    (&["P256"], Algorithm::EcdsaP256), (&["P_256"], Algorithm::EcdsaP256), (&["P384"], Algorithm::EcdsaP384), (&["P_384"], Algorithm::EcdsaP384),
    (&["521"], Algorithm::EcdsaP521), (&["25519"], Algorithm::Ed25519), (&["HMAC", "256"], Algorithm::HmacSha256),
    (&["AES_128"], Algorithm::Aes128Gcm), (&["AES_256"], Algorithm::Aes256Gcm),
    (&["SYMMETRIC_DEFAULT"], Algorithm::Aes256Gcm), (&["GOOGLE_SYMMETRIC"], Algorithm::Aes256Gcm),
];

/// The uses of all versions of the key.
pub fn uses(key: &Key) -> u64 {
    key.versions.iter().map(|it| it.uses).sum()
}

/// Whether a record is of a use of a key that was allowed.
pub fn is_use(record: &AuditRecord) -> bool {
    use AuditOperation as Op;
    let uses = [
        Op::Encrypt,
        Op::Decrypt,
        Op::GenerateDataKey,
        Op::ReEncrypt,
        Op::GenerateMac,
        Op::VerifyMac,
        Op::Sign,
        Op::Verify,
        Op::DecryptDataKey,
        Op::AsymmetricDecrypt,
        Op::Decapsulate,
        Op::DeriveSharedSecret,
        Op::GenerateDataKeyPair,
        Op::RegisterDataKey,
        Op::DecryptForeign,
        Op::AsymmetricEncrypt,
    ];
    record.reason.is_empty() && uses.iter().any(|it| it.as_str() == record.operation)
}

/// Keys that are not destroyed, and their uses since they were made.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub keys: u64,
    pub uses: u64,
    pub classical_keys: u64,
    pub classical_uses: u64,
}

impl Totals {
    /// Returns whether the key counts as classical.
    pub fn add(&mut self, key: &Key) -> bool {
        if key.state() == KeyState::Destroyed {
            return false;
        }
        self.keys += 1;
        self.uses += uses(key);
        let is_classical = Strength::of(key.algorithm()).is_some_and(Strength::is_classical);
        if is_classical {
            self.classical_keys += 1;
            self.classical_uses += uses(key);
        }
        is_classical
    }

    /// Rounded up, so that 0 means none.
    pub fn classical_percent(&self) -> u64 {
        self.classical_uses
            .saturating_mul(100)
            .div_ceil(self.uses.max(1))
    }
}
