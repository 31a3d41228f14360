//! The door allocates nothing for a row.

use super::{NoTokens, ciphertext, visit};
use crate::Door;
use conclave_door_kit::WebDoor as _;
use conclave_door_kit::transit::{Each, Encrypted, Rows, Transit};
use conclave_examples::Node;
use futures::FutureExt as _;
use serde_json::json;
use tonic::Request;
use zeroize::Zeroizing;

/// Its results are empty, and so take no memory.
struct Empty;

fn each<T>(
    request: &Request<Rows<'_>>,
    result: fn() -> T,
) -> Vec<Result<T, conclave_proto::v1::ItemError>> {
    request
        .get_ref()
        .rows
        .iter()
        .map(|_| Ok(result()))
        .collect()
}

#[tonic::async_trait]
impl Transit for Empty {
    async fn encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        Ok(each(&request, || Encrypted {
            version: 1,
            ciphertext: Vec::new(),
        }))
    }

    async fn decrypt(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        Ok(each(&request, Zeroizing::default))
    }

    async fn decrypt_foreign(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        self.decrypt(request).await
    }

    async fn re_encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        self.encrypt(request).await
    }
}

#[test]
fn a_thousand_more_rows_only_grow_a_few_lists() {
    let node = Box::<Node>::default;
    let door = Door::new(node(), Box::new(Empty), node(), Box::new(NoTokens));
    for (path, field, input) in [
        ("PUT t/encrypt/k", "plaintext", "aGk=".to_owned()),
        ("PUT t/decrypt/k", "ciphertext", ciphertext(1)),
    ] {
        let [few, many] = [24, 1_024].map(|rows| {
            let row =
                |number| json!({field: input, "context": format!("{number:04}"), "reference": "r"});
            let body = json!({"batch_input": (0..rows).map(row).collect::<Vec<_>>()});
            let visit = visit(path, &body.to_string());
            let counted = allocation_counter::measure(|| {
                assert_eq!(door.answer(visit).now_or_never().unwrap().status(), 200);
            });
            counted.count_total
        });
        assert!(many < few + 20, "{path}: {few} and {many} allocations");
    }
}
