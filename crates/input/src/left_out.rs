//! Takes the place of the formats that need the feature `full`, and refuses each by its name.

use crate::Problem;

const fn refusal(what: &'static str) -> Problem {
    Problem::Unsupported {
        what,
        remedy: "build the program with the default features of conclave-client, or give it PEM files without a passphrase",
    }
}

pub(crate) mod encrypted_key {
    use crate::{Bytes, Problem};

    pub(crate) fn decrypt(_: &[u8]) -> Result<Bytes, Problem> {
        Err(super::refusal("a key with a passphrase in this build"))
    }
}

pub(crate) mod openssh {
    use crate::object::Object;
    use crate::{Bytes, Problem};

    const REFUSAL: Problem = super::refusal("a key of OpenSSH in this build");

    pub(crate) fn private_key(_: &[u8]) -> Result<Bytes, Problem> {
        Err(REFUSAL)
    }

    pub(crate) fn public_keys(text: &str) -> Result<Vec<Object>, Problem> {
        let is_key = |line: &str| line.starts_with("ssh-") || line.starts_with("ecdsa-sha2-");
        if text.lines().map(str::trim).any(is_key) {
            return Err(REFUSAL);
        }
        Ok(Vec::new())
    }
}

pub(crate) mod pfx {
    use crate::Problem;
    use crate::object::Object;

    pub(crate) fn objects(_: &[u8]) -> Result<Vec<Object>, Problem> {
        Err(super::refusal("a PKCS#12 file in this build"))
    }
}
