//! What is done with keys. An operation decides which key versions it uses, and has the keystore compute its results ([`Use`]). The
//! rest happens in [`rounds`], in the same way for all operations.

mod data_key;
mod data_key_pair;
mod decision;
mod decrypt;
mod delivery;
mod encrypt;
mod export;
mod foreign;
mod private_key;
mod public_key;
mod random;
mod record;
mod reencrypt;
mod rounds;
mod run;
mod sign;
mod uncalled;
mod vault;

pub(crate) use conclave_keystore::{Message, Plaintext};
pub(crate) use data_key::{DrawDataKey, Kept, OpenDataKey, Origin, rewrap};
pub(crate) use data_key_pair::DrawPair;
pub(crate) use decision::{Chosen, Named};
pub(crate) use decrypt::{Decrypt, version_of};
pub(crate) use delivery::Delivery;
pub(crate) use encrypt::Encrypt;
pub(crate) use export::{Export, Recipient};
pub(crate) use foreign::{DecryptForeign, Format};
pub(crate) use private_key::{Received, UsePrivateKey};
pub(crate) use public_key::UsePublicKey;
pub(crate) use random::DrawRandom;
pub(crate) use reencrypt::{Moved, ReEncrypt};
pub(crate) use rounds::blank_record;
pub(crate) use run::{ONE_EACH, Results, Use};
pub(crate) use sign::{Codes, Signatures, Task};
pub(crate) use uncalled::Uncalled;
pub(crate) use vault::{DataKeyAsVault, EncryptAsVault, HmacAsVault, hashed, writes_vaults_format};
