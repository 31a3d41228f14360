//! The door allocates nothing for a row.

use super::{NoTokens, ciphertext, key, visit};
use crate::Door;
use conclave_door_kit::WebDoor as _;
use conclave_door_kit::transit::{Each, Encrypted, Proof, Rows, SigningRows, Transit};
use conclave_examples::Node;
use conclave_proto::v1::{Algorithm, ItemError, KeyState};
use futures::FutureExt as _;
use serde_json::{Value, json};
use tonic::Request;
use zeroize::Zeroizing;

/// Its results are empty, and so take no memory.
struct Empty;

fn each<R, T>(rows: &[R], result: fn() -> T) -> Vec<Result<T, ItemError>> {
    rows.iter().map(|_| Ok(result())).collect()
}

#[tonic::async_trait]
impl Transit for Empty {
    async fn encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        Ok(each(request.get_ref().rows, || Encrypted {
            version: 1,
            ciphertext: Vec::new(),
        }))
    }

    async fn decrypt(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        Ok(each(request.get_ref().rows, Zeroizing::default))
    }

    async fn decrypt_foreign(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        self.decrypt(request).await
    }

    async fn re_encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        self.encrypt(request).await
    }

    async fn sign(&self, request: Request<SigningRows<'_>>) -> Each<Proof> {
        Ok(each(request.get_ref().rows, || Proof {
            version: 1,
            bytes: Vec::new(),
        }))
    }

    async fn verify(&self, request: Request<SigningRows<'_>>) -> Each<()> {
        Ok(each(request.get_ref().rows, || ()))
    }
}

/// For a batch with this many rows, under a key of the longest curve.
fn allocations(path: &str, rows: u32, row: &dyn Fn(u32) -> Value) -> u64 {
    let keys = Node::default().then_read(key(Algorithm::EcdsaP521, &[KeyState::Active]));
    let (node, tokens) = (Box::<Node>::default(), Box::new(NoTokens));
    let door = Door::new(node, Box::new(Empty), Box::new(keys), tokens);
    let body = json!({"batch_input": (0..rows).map(row).collect::<Vec<_>>()});
    let visit = visit(path, &body.to_string());
    let counted = allocation_counter::measure(|| {
        assert_eq!(door.answer(visit).now_or_never().unwrap().status(), 200);
    });
    counted.count_total
}

#[test]
fn a_thousand_more_rows_only_grow_a_few_lists() {
    let check = |path, row: &dyn Fn(u32) -> Value| {
        let [few, many] = [24, 1_024].map(|rows| allocations(path, rows, row));
        assert!(many < few + 20, "{path}: {few} and {many} allocations");
    };
    for (path, field, input) in [
        ("PUT t/encrypt/k", "plaintext", "aGk=".to_owned()),
        ("PUT t/decrypt/k", "ciphertext", ciphertext(1)),
    ] {
        let row =
            |number| json!({field: input, "context": format!("{number:04}"), "reference": "r"});
        check(path, &row);
    }
    // The shortest rows leave the least room for their digests.
    check("PUT t/sign/k", &|_| json!({"input": ""}));
    check("PUT t/hmac/k", &|_| json!({"input": "aGk="}));
    for proof in ["signature", "hmac"] {
        let row = |_| json!({"input": "aGk=", proof: "vault:v1:aGk="});
        check("PUT t/verify/k", &row);
    }
}
