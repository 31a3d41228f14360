//! What the stand-in node answers to the doors. It remembers keys and data keys, so that a door reads back what it has stored. It
//! checks no permission, and does no cryptography.

use conclave_proto::v1::{self, KeyState};
use prost::Message;
use prost_types::Timestamp;
use std::collections::BTreeMap;
use tonic::Status;

pub(crate) const NOW: Timestamp = Timestamp {
    seconds: 1_800_000_000,
    nanos: 0,
};
const RSA_KEY: &[u8] = include_bytes!("../../../../crates/env/contract/src/hsm/rsa_2048.pk8");
/// The encoding of one more result in the answer to any batch: a success, with empty fields.
const ITEM_DONE: [u8; 4] = [0x0a, 2, 0x0a, 0];

/// The other fields have their defaults.
macro_rules! encoded {
    ($Answer:ident { $($field:ident $(: $value:expr)?),+ }) => {
        v1::$Answer { $($field $(: $value)?,)+ ..Default::default() }.encode_to_vec()
    };
}

pub(crate) struct Cluster {
    /// Every name leads to such a key, except the names of KMIP's objects.
    any_key: v1::Key,
    created: BTreeMap<String, v1::Key>,
    /// With their material. The id of the first is all zeros, and that of the second all ones.
    data_keys: Vec<(v1::DataKey, Vec<u8>)>,
}

impl Cluster {
    /// Takes the numbers of the enumerations of `conclave.v1`.
    pub(crate) fn new(algorithm: i32, state: i32, origin: i32) -> Self {
        let version = |number| v1::KeyVersion {
            number,
            state,
            created_at: Some(NOW),
            ..Default::default()
        };
        let any_key = v1::Key {
            name: "t/k".to_owned(),
            key_id: vec![1; 16],
            algorithm,
            state,
            origin,
            primary_version: 2,
            versions: vec![version(1), version(2)],
            created_at: Some(NOW),
            ..Default::default()
        };
        Self {
            any_key,
            created: BTreeMap::new(),
            data_keys: Vec::new(),
        }
    }

    pub(crate) fn answer(&mut self, call: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        macro_rules! batch {
            ($Request:ident) => {
                ITEM_DONE.repeat(read::<v1::$Request>(request).items.len())
            };
        }
        Ok(match call {
            "get_key" => self
                .key(read::<v1::GetKeyRequest>(request).name)?
                .encode_to_vec(),
            "create_key" => self.create(read(request)).encode_to_vec(),
            "enable_key" | "disable_key" | "rotate_key" | "update_key_labels" => {
                self.any_key.encode_to_vec()
            }
            "list_keys" => {
                let keys = self
                    .created
                    .values()
                    .chain([&self.any_key])
                    .cloned()
                    .collect();
                encoded!(ListKeysResponse { keys })
            }
            "get_public_key" => {
                let (der, algorithm) = (conclave_examples::PEER.into(), self.any_key.algorithm);
                encoded!(PublicKey { der, algorithm })
            }
            "encrypt" => encoded!(EncryptResponse {
                ciphertext: vec![1; 120]
            }),
            "batch_encrypt" => batch!(BatchEncryptRequest),
            "batch_decrypt" => batch!(BatchDecryptRequest),
            "batch_decrypt_foreign" => batch!(BatchDecryptForeignRequest),
            "batch_re_encrypt" => batch!(BatchReEncryptRequest),
            "batch_sign" => batch!(BatchSignRequest),
            "batch_verify" => batch!(BatchVerifyRequest),
            "batch_generate_mac" => batch!(BatchGenerateMacRequest),
            "batch_verify_mac" => batch!(BatchVerifyMacRequest),
            _ => self.answer_about_data_keys(call, request)?,
        })
    }

    fn answer_about_data_keys(&mut self, call: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        Ok(match call {
            "generate_data_key" => {
                let v1::GenerateDataKeyRequest {
                    key,
                    length,
                    context,
                    labels,
                    life,
                    ..
                } = read(request);
                let data_key = v1::DataKey {
                    key,
                    context,
                    labels,
                    life,
                    ..Default::default()
                };
                let data_key_id = self.register(data_key, vec![7; length as usize]);
                encoded!(GenerateDataKeyResponse { data_key_id })
            }
            "register_data_key" => {
                let v1::RegisterDataKeyRequest {
                    key,
                    plaintext,
                    context,
                    labels,
                    life,
                    ..
                } = read(request);
                let data_key = v1::DataKey {
                    key,
                    context,
                    labels,
                    life,
                    ..Default::default()
                };
                let data_key_id = self.register(data_key, plaintext);
                encoded!(RegisterDataKeyResponse { data_key_id })
            }
            "generate_data_key_pair" => {
                let (private_key, public_key) = (RSA_KEY.into(), conclave_examples::PEER.into());
                encoded!(GenerateDataKeyPairResponse {
                    private_key,
                    public_key
                })
            }
            "get_data_key" => {
                let v1::GetDataKeyRequest { data_key_id, .. } = read(request);
                self.data_key(&data_key_id)?.0.encode_to_vec()
            }
            "decrypt_data_key" => {
                let v1::DecryptDataKeyRequest { data_key_id, .. } = read(request);
                let plaintext = self.data_key(&data_key_id)?.1.clone();
                encoded!(DecryptDataKeyResponse { plaintext })
            }
            "list_data_keys" => self.list(&read(request)).encode_to_vec(),
            "change_data_key" => self.change(read(request))?.encode_to_vec(),
            _ => Vec::new(),
        })
    }

    fn key(&self, name: String) -> Result<v1::Key, Status> {
        match self.created.get(&name) {
            Some(key) => Ok(key.clone()),
            None if name.contains("/kmip/") => Err(Status::not_found("no such key")),
            None if name.contains('/') => Ok(v1::Key {
                name,
                ..self.any_key.clone()
            }),
            None => Ok(self.any_key.clone()),
        }
    }

    fn create(&mut self, request: v1::CreateKeyRequest) -> &v1::Key {
        let v1::CreateKeyRequest {
            name,
            algorithm,
            labels,
            ..
        } = request;
        let key = v1::Key {
            name,
            algorithm,
            labels,
            ..self.any_key.clone()
        };
        self.created.entry(key.name.clone()).or_insert(key)
    }

    fn register(&mut self, mut data_key: v1::DataKey, material: Vec<u8>) -> Vec<u8> {
        let id = vec![self.data_keys.len().to_le_bytes()[0]; 16];
        (data_key.data_key_id, data_key.created_at) = (id.clone(), Some(NOW));
        let life = data_key.life.get_or_insert_default();
        life.set_state(life.state().max(KeyState::PreActive));
        self.data_keys.push((data_key, material));
        id
    }

    fn data_key(&mut self, id: &[u8]) -> Result<&mut (v1::DataKey, Vec<u8>), Status> {
        let mut all = self.data_keys.iter_mut();
        all.find(|(data_key, _)| data_key.data_key_id == id)
            .ok_or_else(|| Status::not_found("no such data key"))
    }

    fn list(&self, request: &v1::ListDataKeysRequest) -> v1::ListDataKeysResponse {
        let label = &request.unique_label;
        let all = self.data_keys.iter().map(|(data_key, _)| data_key);
        let found = all.filter(|data_key| label.is_empty() || data_key.labels.contains_key(label));
        v1::ListDataKeysResponse {
            data_keys: found.cloned().collect(),
            ..Default::default()
        }
    }

    fn change(
        &mut self,
        request: v1::ChangeDataKeyRequest,
    ) -> Result<v1::ChangeDataKeyResponse, Status> {
        let (data_key, _) = self.data_key(&request.data_key_id)?;
        if request.state() != KeyState::Unspecified {
            data_key.life.get_or_insert_default().state = request.state;
        }
        data_key
            .labels
            .retain(|name, _| !request.remove.contains(name));
        data_key.labels.extend(request.set);
        Ok(v1::ChangeDataKeyResponse {})
    }
}

fn read<Q: Message + Default>(request: &[u8]) -> Q {
    Q::decode(request).unwrap()
}
