//! The age identities to which a cluster's backups are encrypted (docs/adr/0073). An unsealed node derives them, so nobody stores them
//! in clear.

use crate::encoding::fields;
use crate::root::derive;
use crate::secret::{AuditSigningSeed, Secret, SecretBytes};
use bech32::{Bech32, Hrp};
use conclave_types::SetId;
use ring::hmac;

const LABEL: &[u8] = b"conclave/1/backup-identity";
const TAG_LABEL: &[u8] = b"conclave/1/backup-identity-file";
const PREFIXES: [&str; 2] = ["AGE-SECRET-KEY-", "AGE-SECRET-KEY-PQ-"];
/// More than a line has.
const LINE_BYTES: usize = 96;

/// An identity file with two lines for each set of shares: an identity of X25519, and a post-quantum one.
pub fn identities(seed: &AuditSigningSeed, sets: &[SetId]) -> SecretBytes {
    // Large enough at once: a string that grows would leave identities behind in freed memory.
    let mut text = String::with_capacity(sets.len().saturating_mul(2 * LINE_BYTES));
    for set in sets {
        for prefix in PREFIXES {
            let info = fields(&[LABEL, set.as_bytes(), prefix.as_bytes()]);
            let key: Secret<32> = derive(&[], seed.expose(), &info);
            let prefix = Hrp::parse_unchecked(prefix);
            bech32::encode_upper_to_fmt::<Bech32, _>(&mut text, prefix, key.expose())
                .expect("a string takes all");
            text.push('\n');
        }
    }
    SecretBytes::from_vec(text.into_bytes())
}

/// Lets the holder of an identity recognise a file that it has written, and cannot open.
pub fn file_tag(identity: &str, file: &[u8]) -> [u8; 16] {
    let key: Secret<32> = derive(&[], identity.as_bytes(), TAG_LABEL);
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.expose()), file);
    *tag.as_ref().first_chunk().expect("it has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipient_of;

    #[test]
    fn each_set_has_its_own_identities_which_never_change() {
        let seed = AuditSigningSeed::from_slice(&[7; 32]).unwrap();
        let file = identities(&seed, &[SetId([1; 16]), SetId([2; 16])]);
        let lines = str::from_utf8(file.expose()).unwrap().lines();
        let all: Vec<_> = lines.map(|it| recipient_of(it).unwrap()).collect();
        assert_eq!(
            all[0],
            "age1a8sydk3m35y2zg88qcn27mllwmht64rg86yga4x78yk7dr47xgfqw42da0"
        );
        assert!(all[1].starts_with("age1pq1") && all[3].starts_with("age1pq1"));
        assert!(all[0] != all[2] && all[1] != all[3]);
    }
}
