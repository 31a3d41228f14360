//! Makes the calls of the table, as a client does.

use super::spec::{Call, Holder, Outcome, Role, Version};
use super::subjects::{Subject, TARGET};
use crate::world::{World, reason};
use conclave_examples::{Examples, Failed, make};
use tonic::Code;
use tonic::transport::Channel;

pub(super) const MESSAGE: &[u8] = b"cell";

/// Connections of each caller. The node works at up to 256 calls on each of them.
const CONNECTIONS: usize = 8;

pub(super) struct Clients(Vec<(Holder, Vec<Channel>)>);

impl Clients {
    pub(super) fn of(world: &World) -> Self {
        let connect = |holder: Holder| {
            let channels = (0..CONNECTIONS).map(|_| world.channel(holder.principal()));
            (holder, channels.collect())
        };
        Self(Holder::ALL.map(connect).into())
    }

    pub(super) fn get(&self, holder: Holder, number: usize) -> Channel {
        let (_, channels) = self.0.iter().find(|(it, _)| *it == holder).unwrap();
        channels[number % CONNECTIONS].clone()
    }
}

/// Makes a call on a key, and returns the outcome. If `named` is set and the call takes a version number, it names
/// version 1.
pub(super) async fn perform(
    channel: Channel,
    call: Call,
    subject: &Subject,
    named: bool,
) -> Outcome {
    let version = u32::from(named && call.version == Version::Nameable);
    let rpc = conclave_examples::call(&format!("CryptoService.{}", call.name));
    let request = request(call, subject, version).request(&rpc);
    let answer = match make(channel, &rpc, request).await {
        Ok(answer) => answer,
        Err(Failed::Call(status)) => return Outcome::refused(status.code(), &reason(&status)),
        Err(Failed::Item(error)) => {
            return Outcome::refused(Code::from(error.code), &error.reason);
        }
    };
    let field = |name| answer.get_field_by_name(name).unwrap();
    if call.name.trim_end_matches("Foreign").ends_with("Decrypt") {
        assert_eq!(field("plaintext").as_bytes().unwrap(), MESSAGE);
    }
    let key = field(match call.role {
        Role::Source => "source_key",
        Role::Only | Role::Registering | Role::Destination => "key",
    });
    assert_eq!(key.as_str().unwrap(), subject.name, "{call:?}");
    Outcome::Done
}

fn request(call: Call, subject: &Subject, version: u32) -> Examples {
    let samples = &subject.samples;
    let proof = samples.proof(version);
    let request = Examples::of_key(&subject.name)
        .with("version", version.to_string())
        .with("message", MESSAGE)
        .with("plaintext", MESSAGE)
        .with("mac", &proof)
        .with("signature", &proof)
        .with("AsymmetricDecryptRequest.ciphertext", &proof)
        .with("DecapsulateRequest.ciphertext", &proof)
        .with("peer_public_key", &samples.peer)
        .with(
            "data_key_id",
            samples.data_key.as_deref().unwrap_or_default(),
        )
        .with("ciphertext", &samples.ciphertext);
    match call.role {
        Role::Only if call.name == "BatchDecryptForeign" => {
            let (salt, body) = (&samples.ciphertext[22..54], &samples.ciphertext[86..]);
            request
                .with("version", "1")
                .with("ciphertext", [salt, body].concat())
        }
        Role::Only => request,
        Role::Registering => request.with("register", "yes"),
        Role::Source => request.with("destination_key", TARGET),
        Role::Destination => request
            .with("destination_key", &subject.name)
            .with("ciphertext", &samples.of_target),
    }
}
