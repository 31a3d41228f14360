//! What docs/start/key-lifecycle.md, docs/start/algorithms.md and docs/guides/data-keys.md promise for each cell. It is written
//! independently: nothing here asks the code under test.

use conclave_core::{Algorithm, KeyState, Protection, Purpose};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;
use tonic::Code;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    /// Has no role.
    Nobody,
    /// Has the role user.
    User,
    /// Has the roles user and use-compromised.
    UserOfCompromised,
}

impl Holder {
    pub(super) const ALL: [Self; 3] = [Self::Nobody, Self::User, Self::UserOfCompromised];

    pub(super) fn principal(self) -> &'static str {
        match self {
            Self::Nobody => "stranger",
            Self::User => "app",
            Self::UserOfCompromised => "migrator",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Done,
    /// The code's name, and the stable reason.
    Refused(String, String),
}

impl Outcome {
    pub(super) fn refused(code: Code, reason: &str) -> Self {
        Self::Refused(format!("{code:?}"), reason.to_owned())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("yes"),
            Self::Refused(_, reason) => write!(f, "`{reason}`"),
        }
    }
}

/// How the version of a call is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    /// The caller may name the version. Otherwise it is the primary one.
    Nameable,
    /// The version that made the ciphertext or data key in the request.
    Given,
    Primary,
}

/// What a call does with the key, if it can do several things.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Only,
    /// Wraps a data key that the cluster keeps.
    Registering,
    /// Made the message that is re-encrypted.
    Source,
    /// Encrypts the message that is re-encrypted.
    Destination,
}

/// One way to ask for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Call {
    /// As `CryptoService` calls it.
    pub(super) name: &'static str,
    pub(super) role: Role,
    pub(super) purpose: Purpose,
    pub(super) version: Version,
    /// Whether the call is new protection, as opposed to processing.
    protects: bool,
}

/// In the order of the document.
pub(super) static CALLS: [Call; 26] = {
    use Purpose::{Agree, AsymmetricDecrypt, Encrypt, Mac, Sign};
    use Role::{Destination, Only, Registering, Source};
    use Version::{Given, Nameable, Primary};
    [
        protecting("Encrypt", Only, Encrypt, Nameable),
        protecting("BatchEncrypt", Only, Encrypt, Nameable),
        processing("Decrypt", Only, Encrypt, Given),
        processing("BatchDecrypt", Only, Encrypt, Given),
        processing("BatchDecryptForeign", Only, Encrypt, Given),
        protecting("GenerateDataKey", Only, Encrypt, Primary),
        protecting("GenerateDataKey", Registering, Encrypt, Primary),
        protecting("GenerateDataKeyPair", Only, Encrypt, Primary),
        protecting("RegisterDataKey", Only, Encrypt, Primary),
        processing("DecryptDataKey", Only, Encrypt, Given),
        processing("ReEncrypt", Source, Encrypt, Given),
        protecting("ReEncrypt", Destination, Encrypt, Primary),
        processing("BatchReEncrypt", Source, Encrypt, Given),
        protecting("BatchReEncrypt", Destination, Encrypt, Primary),
        protecting("GenerateMac", Only, Mac, Nameable),
        protecting("BatchGenerateMac", Only, Mac, Nameable),
        processing("VerifyMac", Only, Mac, Nameable),
        processing("BatchVerifyMac", Only, Mac, Nameable),
        protecting("Sign", Only, Sign, Nameable),
        protecting("BatchSign", Only, Sign, Nameable),
        processing("Verify", Only, Sign, Nameable),
        processing("BatchVerify", Only, Sign, Nameable),
        protecting("AsymmetricEncrypt", Only, AsymmetricDecrypt, Nameable),
        processing("AsymmetricDecrypt", Only, AsymmetricDecrypt, Nameable),
        processing("Decapsulate", Only, AsymmetricDecrypt, Nameable),
        processing("DeriveSharedSecret", Only, Agree, Nameable),
    ]
};

/// `GenerateRandom` takes no key. `ExportKey` is for admins and for keys of any purpose: `imports.rs` tries it.
const ELSEWHERE: [&str; 2] = ["ExportKey", "GenerateRandom"];

const fn protecting(name: &'static str, role: Role, purpose: Purpose, version: Version) -> Call {
    Call {
        name,
        role,
        purpose,
        version,
        protects: true,
    }
}

const fn processing(name: &'static str, role: Role, purpose: Purpose, version: Version) -> Call {
    Call {
        protects: false,
        ..protecting(name, role, purpose, version)
    }
}

impl Call {
    pub(super) fn title(self) -> String {
        let role = match self.role {
            Role::Only => "",
            Role::Registering => ", registered",
            Role::Source => " from it",
            Role::Destination => " to it",
        };
        format!("{}{role}", self.name)
    }

    /// Whether a key of this algorithm can do the call. ML-KEM opens only secrets, and RSA-OAEP only messages.
    pub(super) fn takes(self, algorithm: Algorithm) -> bool {
        let opens_secrets = matches!(algorithm, Algorithm::MlKem768 | Algorithm::MlKem1024);
        row_of(algorithm).0 == self.purpose && (self.name == "Decapsulate") == opens_secrets
    }
}

#[test]
fn every_use_has_its_cells() {
    let all = conclave_examples::calls().into_iter();
    let uses = all.filter(|call| call.parent_service().name() == "CryptoService");
    let uses: BTreeSet<_> = uses.map(|call| call.name().to_owned()).collect();
    let tried = CALLS.iter().map(|call| call.name).chain(ELSEWHERE);
    let tried: BTreeSet<_> = tried.map(str::to_owned).collect();
    assert_eq!(uses, tried, "add what is missing to `CALLS`");
}

/// Whether keys of protection HSM may have an algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InHsm {
    Yes,
    /// If the HSM has it. The flag says whether the in-process HSM of this test does.
    IfItHas(bool),
    Never,
}

/// The table of docs/start/algorithms.md, with a row for each algorithm.
static DOCUMENTED: LazyLock<Vec<(Algorithm, Purpose, InHsm)>> = LazyLock::new(|| {
    let text = include_str!("../../../../../docs/start/algorithms.md");
    let rows: Vec<_> = text.lines().flat_map(rows).collect();
    for algorithm in Algorithm::ALL {
        let count = rows.iter().filter(|(it, ..)| it == algorithm).count();
        assert_eq!(count, 1, "{algorithm:?} in docs/start/algorithms.md");
    }
    rows
});

fn rows(line: &str) -> Vec<(Algorithm, Purpose, InHsm)> {
    let cells: Vec<_> = line.split('|').map(str::trim).collect();
    let [_, purpose, names, "yes", in_hsm, _] = cells[..] else {
        return Vec::new();
    };
    let purpose = match purpose {
        "ENCRYPT" => Purpose::Encrypt,
        "MAC" => Purpose::Mac,
        "SIGN" => Purpose::Sign,
        "ASYMMETRIC-DECRYPT" => Purpose::AsymmetricDecrypt,
        "AGREE" => Purpose::Agree,
        other => panic!("{other} is not a purpose"),
    };
    let names = names.split('`').skip(1).step_by(2);
    let row = |name| {
        let algorithm = Algorithm::from_name(name).expect(name);
        let in_hsm = match in_hsm {
            "yes" => InHsm::Yes,
            "if the HSM has it" => InHsm::IfItHas(IN_PROCESS.contains(&algorithm)),
            "" => InHsm::Never,
            other => panic!("{name}: {other}"),
        };
        (algorithm, purpose, in_hsm)
    };
    names.map(row).collect()
}

/// What the in-process HSM has of the algorithms that an HSM may lack.
const IN_PROCESS: [Algorithm; 3] = [
    Algorithm::HmacSha384,
    Algorithm::HmacSha512,
    Algorithm::Ed25519,
];

pub(super) fn row_of(algorithm: Algorithm) -> (Purpose, InHsm) {
    let row = DOCUMENTED.iter().find(|(it, ..)| *it == algorithm);
    let (_, purpose, in_hsm) = row.unwrap();
    (*purpose, *in_hsm)
}

/// In the order of the document.
pub(super) fn algorithms() -> Vec<Algorithm> {
    DOCUMENTED.iter().map(|(it, ..)| *it).collect()
}

/// The expected outcome of creating a key.
pub(super) fn creation(algorithm: Algorithm, protection: Protection) -> Outcome {
    let (_, in_hsm) = row_of(algorithm);
    match (protection, in_hsm) {
        (Protection::Software, _) | (Protection::Hsm, InHsm::Yes | InHsm::IfItHas(true)) => {
            Outcome::Done
        }
        (Protection::Hsm, InHsm::IfItHas(false) | InHsm::Never) => {
            Outcome::refused(Code::FailedPrecondition, "HSM_NOT_OFFERED")
        }
    }
}

#[derive(Clone, Copy)]
enum May {
    Yes,
    No,
    /// With the role use-compromised.
    IfHeld,
}

/// The row of docs/start/key-lifecycle.md: new protection, and processing.
#[expect(clippy::match_same_arms, reason = "a row each, as in the document")]
fn rule(state: KeyState) -> (May, May) {
    match state {
        KeyState::PreActive => (May::No, May::No),
        KeyState::Active => (May::Yes, May::Yes),
        KeyState::Suspended => (May::No, May::Yes),
        KeyState::Disabled => (May::No, May::No),
        KeyState::Deactivated => (May::No, May::No),
        KeyState::Compromised => (May::No, May::IfHeld),
        KeyState::DestroyScheduled => (May::No, May::No),
        KeyState::Destroyed => (May::No, May::No),
    }
}

/// The expected outcome of a call. A node checks the caller first, then the key's purpose, the key's state, and the
/// version's state.
pub(super) fn expected(
    call: Call,
    algorithm: Algorithm,
    (key, version): (KeyState, KeyState),
    holder: Holder,
) -> Outcome {
    if holder == Holder::Nobody {
        return Outcome::refused(Code::PermissionDenied, "PERMISSION_DENIED");
    }
    if !call.takes(algorithm) {
        return Outcome::refused(Code::FailedPrecondition, "KEY_PURPOSE");
    }
    for state in [key, version] {
        let (new, processing) = rule(state);
        let may = if call.protects { new } else { processing };
        match (may, holder) {
            (May::Yes, _) | (May::IfHeld, Holder::UserOfCompromised) => {}
            (May::IfHeld, Holder::User | Holder::Nobody) => {
                return Outcome::refused(Code::PermissionDenied, "KEY_COMPROMISED");
            }
            (May::No, _) => return Outcome::refused(Code::FailedPrecondition, "KEY_STATE"),
        }
    }
    Outcome::Done
}
