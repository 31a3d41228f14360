//! Turns borrowed rows into the messages that they stand for, so that a script expects and answers those.

use crate::Node;
use conclave_door_kit::transit::{
    Each, Encrypted, Method, Proof, Row, Rows, SigningRow, SigningRows, Transit,
};
use conclave_proto::VAULT_CONTEXT;
use conclave_proto::v1::{self, crypto_service_server::CryptoService as _};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use tonic::Request;
use zeroize::Zeroizing;

/// Makes one batch call. `$group` makes the message for the rows of a group.
macro_rules! call {
    ($node:ident.$method:ident($request:ident, $group:expr), $Request:ident, $response:ident, $output:expr) => {{
        use v1::$response::result::Result as Came;
        let request = $request.map(|asked| {
            let groups: Vec<_> = asked.groups().map(|rows| $group(asked.key, rows)).collect();
            let mut whole = match <[_; 1]>::try_from(groups) {
                Ok([only]) => only,
                Err(groups) => v1::$Request {
                    groups,
                    ..Default::default()
                },
            };
            whole.request_id = asked.request_id.to_vec();
            whole
        });
        let results = $node.$method(request).await?.into_inner().results;
        let results = results.into_iter().map(|item| match item.result {
            Some(Came::Ok(made)) => Ok(made),
            Some(Came::Error(error)) => Err(error),
            None => Err(v1::ItemError::default()),
        });
        Ok(results.map(|result| result.map($output)).collect())
    }};
}

#[tonic::async_trait]
impl Transit for Node {
    async fn encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        let item = |row: &Row<'_>| v1::batch_encrypt_request::Item {
            plaintext: row.input.to_vec(),
            aad: row.aad.to_vec(),
        };
        let group = |key: &str, rows: &[Row<'_>]| v1::BatchEncryptRequest {
            key: key.to_owned(),
            version: rows[0].version,
            as_vault: Some(v1::AsVault {
                context: rows[0].context.to_vec(),
            }),
            items: rows.iter().map(item).collect(),
            ..Default::default()
        };
        let output = |v1::EncryptResponse {
                          version,
                          ciphertext,
                          ..
                      }| Encrypted {
            version,
            ciphertext,
        };
        call!(
            self.batch_encrypt(request, group),
            BatchEncryptRequest,
            batch_encrypt_response,
            output
        )
    }

    async fn decrypt(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        let group = |key: &str, rows: &[Row<'_>]| v1::BatchDecryptRequest {
            key: key.to_owned(),
            context: hashed(rows[0].context),
            items: rows.iter().map(sealed).collect(),
            ..Default::default()
        };
        call!(
            self.batch_decrypt(request, group),
            BatchDecryptRequest,
            batch_decrypt_response,
            plaintext
        )
    }

    async fn decrypt_foreign(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        let group = |key: &str, rows: &[Row<'_>]| v1::BatchDecryptForeignRequest {
            key: key.to_owned(),
            version: rows[0].version,
            format: v1::ForeignFormat::Vault.into(),
            vault_context: rows[0].context.to_vec(),
            items: rows.iter().map(sealed).collect(),
            ..Default::default()
        };
        call!(
            self.batch_decrypt_foreign(request, group),
            BatchDecryptForeignRequest,
            batch_decrypt_response,
            plaintext
        )
    }

    async fn re_encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        let item = |row: &Row<'_>| v1::batch_re_encrypt_request::Item {
            ciphertext: row.input.to_vec(),
            aad: row.aad.to_vec(),
            destination_aad: Vec::new(),
        };
        let group = |_, rows: &[Row<'_>]| v1::BatchReEncryptRequest {
            context: hashed(rows[0].context),
            items: rows.iter().map(item).collect(),
            ..Default::default()
        };
        let output = |v1::ReEncryptResponse {
                          version,
                          ciphertext,
                          ..
                      }| Encrypted {
            version,
            ciphertext,
        };
        call!(
            self.batch_re_encrypt(request, group),
            BatchReEncryptRequest,
            batch_re_encrypt_response,
            output
        )
    }

    async fn sign(&self, request: Request<SigningRows<'_>>) -> Each<Proof> {
        use v1::batch_sign_request::{Item, item::Input};
        let proof = |version, bytes| Proof { version, bytes };
        match request.get_ref().method {
            Method::Signature {
                scheme, of_digests, ..
            } => {
                let input = if of_digests {
                    Input::Digest
                } else {
                    Input::Message
                };
                let item = |row: &SigningRow<'_>| Item {
                    input: Some(input(row.input.to_vec())),
                };
                let group = |key: &str, rows: &[SigningRow<'_>]| v1::BatchSignRequest {
                    key: key.to_owned(),
                    version: rows[0].version,
                    scheme: scheme.into(),
                    items: rows.iter().map(item).collect(),
                    ..Default::default()
                };
                call!(
                    self.batch_sign(request, group),
                    BatchSignRequest,
                    batch_sign_response,
                    |made| proof(made.version, made.signature)
                )
            }
            Method::Mac(hash) => {
                let item = |row: &SigningRow<'_>| v1::batch_generate_mac_request::Item {
                    message: row.input.to_vec(),
                };
                let group = |key: &str, rows: &[SigningRow<'_>]| v1::BatchGenerateMacRequest {
                    key: key.to_owned(),
                    version: rows[0].version,
                    vault_hash: hash.into(),
                    items: rows.iter().map(item).collect(),
                    ..Default::default()
                };
                call!(
                    self.batch_generate_mac(request, group),
                    BatchGenerateMacRequest,
                    batch_generate_mac_response,
                    |made| proof(made.version, made.mac)
                )
            }
        }
    }

    async fn verify(&self, request: Request<SigningRows<'_>>) -> Each<()> {
        use v1::batch_verify_request::{Item, item::Input};
        match request.get_ref().method {
            Method::Signature {
                scheme,
                of_digests,
                any_salt_length,
            } => {
                let input = if of_digests {
                    Input::Digest
                } else {
                    Input::Message
                };
                let item = |row: &SigningRow<'_>| Item {
                    input: Some(input(row.input.to_vec())),
                    signature: row.proof.to_vec(),
                };
                let group = |key: &str, rows: &[SigningRow<'_>]| v1::BatchVerifyRequest {
                    key: key.to_owned(),
                    version: rows[0].version,
                    scheme: scheme.into(),
                    any_salt_length,
                    items: rows.iter().map(item).collect(),
                    ..Default::default()
                };
                call!(
                    self.batch_verify(request, group),
                    BatchVerifyRequest,
                    batch_verify_response,
                    drop
                )
            }
            Method::Mac(hash) => {
                let item = |row: &SigningRow<'_>| v1::batch_verify_mac_request::Item {
                    message: row.input.to_vec(),
                    mac: row.proof.to_vec(),
                };
                let group = |key: &str, rows: &[SigningRow<'_>]| v1::BatchVerifyMacRequest {
                    key: key.to_owned(),
                    version: rows[0].version,
                    vault_hash: hash.into(),
                    items: rows.iter().map(item).collect(),
                    ..Default::default()
                };
                call!(
                    self.batch_verify_mac(request, group),
                    BatchVerifyMacRequest,
                    batch_verify_mac_response,
                    drop
                )
            }
        }
    }
}

fn sealed(row: &Row<'_>) -> v1::batch_decrypt_request::Item {
    v1::batch_decrypt_request::Item {
        ciphertext: row.input.to_vec(),
        aad: row.aad.to_vec(),
    }
}

fn plaintext(opened: v1::DecryptResponse) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(opened.plaintext)
}

fn hashed(context: &[u8]) -> BTreeMap<String, String> {
    let pair = (
        VAULT_CONTEXT.to_owned(),
        hex::encode(Sha256::digest(context)),
    );
    (!context.is_empty()).then_some(pair).into_iter().collect()
}
