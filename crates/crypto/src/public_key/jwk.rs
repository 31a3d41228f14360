//! JSON Web Keys: RFC 7518 (EC, RSA), RFC 8037 (OKP), draft-ietf-cose-dilithium (AKP).

use super::PublicKind;
use crate::error::CryptoError;
use crate::public_kind::{Form, Layout};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// 65537 in base64url.
const RSA_EXPONENT: &str = "AQAB";

/// `raw` must be a valid key of `kind`.
pub(super) fn text(kind: PublicKind, raw: &[u8]) -> Result<String, CryptoError> {
    let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
    Ok(match Layout::of(kind).form {
        Form::EdwardsPoint | Form::MontgomeryPoint => {
            let (curve, x) = (kind.standard_name(), encode(raw));
            format!(r#"{{"crv":"{curve}","kty":"OKP","x":"{x}"}}"#)
        }
        Form::NistPoint(_) => {
            let (_, point) = raw.split_first().expect("a point is not empty");
            let (x, y) = point.split_at(point.len() / 2);
            let (curve, x, y) = (kind.standard_name(), encode(x), encode(y));
            format!(r#"{{"crv":"{curve}","kty":"EC","x":"{x}","y":"{y}"}}"#)
        }
        Form::Modulus => {
            let n = encode(raw);
            format!(r#"{{"e":"{RSA_EXPONENT}","kty":"RSA","n":"{n}"}}"#)
        }
        Form::MlDsa => {
            let (algorithm, public) = (kind.standard_name(), encode(raw));
            format!(r#"{{"alg":"{algorithm}","kty":"AKP","pub":"{public}"}}"#)
        }
        Form::MlKem(_) => return Err(CryptoError::NoJwk { kind: kind.name() }),
    })
}
