//! Converts JSON Web Keys (RFC 7517, RFC 7518 and RFC 8037).

use crate::der::{self, BAD_KEY};
use crate::encoded::from_base64;
use crate::object::Object;
use crate::{Bytes, Problem};
use serde::Deserialize;

/// A key, or a set of keys. It borrows, so that it leaves no copy of a secret.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Jwk<'a> {
    #[serde(borrow)]
    keys: Vec<Jwk<'a>>,
    kty: &'a str,
    crv: &'a str,
    k: &'a str,
    x: &'a str,
    y: &'a str,
    n: &'a str,
    e: &'a str,
    d: &'a str,
    p: &'a str,
    q: &'a str,
    dp: &'a str,
    dq: &'a str,
    qi: &'a str,
}

/// `None` if the text is no key and no set of keys.
pub(crate) fn keys(text: &str) -> Option<Result<Vec<Object>, Problem>> {
    let file: Jwk<'_> = serde_json::from_str(text).ok()?;
    let own = Some(&file).filter(|it| !it.kty.is_empty());
    Some(own.into_iter().chain(&file.keys).map(Jwk::key).collect())
}

impl Jwk<'_> {
    fn key(&self) -> Result<Object, Problem> {
        let is_private = !self.d.is_empty();
        let okp = if self.crv == "X25519" {
            der::X25519
        } else {
            der::ED25519
        };
        Ok(match (self.kty, self.crv) {
            ("oct", _) => Object::SymmetricKey(bytes(self.k)?),
            ("RSA", _) if is_private => Object::PrivateKey(self.rsa_private_key()?),
            ("RSA", _) => {
                let key = der::numbers(&[&bytes(self.n)?, &bytes(self.e)?])?;
                Object::PublicKey(der::public_key(der::RSA, None, &key)?)
            }
            ("EC", "P-256" | "P-384" | "P-521" | "secp256k1") => {
                let point = [&[4][..], &bytes(self.x)?, &bytes(self.y)?].concat();
                let curve = match self.crv {
                    "secp256k1" => der::SECP256K1,
                    _ => der::nist_curve(&point)?,
                };
                if is_private {
                    Object::PrivateKey(der::ec_private_key(curve, &bytes(self.d)?, &point)?)
                } else {
                    Object::PublicKey(der::ec_public_key(curve, &point)?)
                }
            }
            ("OKP", "Ed25519" | "X25519") if is_private => {
                Object::PrivateKey(der::curve_private_key(okp, &bytes(self.d)?)?)
            }
            ("OKP", "Ed25519" | "X25519") => {
                Object::PublicKey(der::public_key(okp, None, &bytes(self.x)?)?)
            }
            _ => {
                return Err(Problem::Unsupported {
                    what: "a JSON Web Key of another type than oct, RSA, P-256, P-384, P-521, secp256k1, Ed25519 or X25519",
                    remedy: "give the key in PEM",
                });
            }
        })
    }

    fn rsa_private_key(&self) -> Result<Bytes, Problem> {
        let members = [
            self.n, self.e, self.d, self.p, self.q, self.dp, self.dq, self.qi,
        ];
        if members.contains(&"") {
            return Err(Problem::Unsupported {
                what: "a JSON Web Key for RSA without one of p, q, dp, dq and qi",
                remedy: "export the key with all members, or in PEM",
            });
        }
        let members: Vec<_> = members.into_iter().map(bytes).collect::<Result<_, _>>()?;
        let mut numbers = vec![&[0][..]];
        numbers.extend(members.iter().map(|it| it.as_slice()));
        der::private_key(der::RSA, None, &der::numbers(&numbers)?)
    }
}

fn bytes(member: &str) -> Result<Bytes, Problem> {
    from_base64(member)
        .filter(|it| !it.is_empty())
        .ok_or(BAD_KEY)
}
