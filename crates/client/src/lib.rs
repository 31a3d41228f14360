//! Calls a Conclave cluster.
//!
//! A [`Client`] knows several nodes and calls one of them. If that node does not answer, is cut off
//! or is sealed, the client goes to the next node and repeats the call under the same request id.
//! It gives up when its deadline passes. Input of any size is encrypted in constant memory by
//! [`Client::encrypt_stream`].
//!
//! Messages are those of the public API, [`v1`]; see the `.proto` files for what each field means.
//!
//! # Features
//!
//! `key-formats`, the default, reads the TLS key also from a PKCS#12 file, in the form of OpenSSH, or with a passphrase. Without it, the
//! library has the same API and needs fewer crates, and refuses these files by name.
//!
//! # Examples
//!
//! Encrypt and decrypt a short message. The environment names the cluster, as `conclaved dev` prints it.
//!
//! ```no_run
//! use conclave_client::{Client, ClientConfig, v1};
//!
//! # async fn run() -> Result<(), conclave_client::ClientError> {
//! let client = Client::connect(ClientConfig::from_environment()?)?;
//! let request = v1::EncryptRequest {
//!     key: "demo/first".to_owned(),
//!     plaintext: b"hello".to_vec(),
//!     ..Default::default()
//! };
//! let ciphertext = client.encrypt(request).await?.ciphertext;
//!
//! let request = v1::DecryptRequest { ciphertext, ..Default::default() };
//! assert_eq!(client.decrypt(request).await?.plaintext.expose(), b"hello");
//! # Ok(())
//! # }
//! ```
//!
//! Encrypt input of any size by envelope encryption, and decide by the reason of an error.
//!
//! ```no_run
//! # async fn run(client: conclave_client::Client, input: &[u8]) {
//! let context = [("table".to_owned(), "orders".to_owned())].into();
//! let mut output = Vec::new();
//! match client.encrypt_stream("demo/first", &context, input, &mut output).await {
//!     Ok(_) => println!("{} bytes", output.len()),
//!     Err(error) if error.reason() == "KEY_NOT_FOUND" => println!("create the key first"),
//!     Err(error) => println!("{error}. What to do: {}", error.remedy()),
//! }
//! # }
//! ```

#![warn(missing_docs, clippy::missing_errors_doc, clippy::missing_panics_doc)]

mod calls;
mod channel;
mod client;
#[cfg(test)]
mod client_tests;
pub mod column;
mod connector;
mod envelope;
mod error;
pub mod limits;
mod pool;
pub mod proof;
mod retry;
mod services;
mod session;
#[cfg(test)]
mod testing;

pub use calls::{AuditTail, BackupStream, DataKey, DataKeyPair, Decrypted, SharedSecret};
pub use client::Client;
pub use client::config::ClientConfig;
pub use client::login::LoggedIn;
pub use client::proof::{Login, Proof, contains_secret};
pub use conclave_crypto::{OVERHEAD_BYTES as MESSAGE_OVERHEAD_BYTES, SecretBytes, version};
pub use conclave_env::os::harden_process;
#[doc(inline)]
pub use conclave_proto::remedy;
pub use conclave_proto::{Presented, store, v1};
pub use envelope::{Context, StreamSummary};
pub use error::{CallFailure, ClientError};
pub use services::Services;
