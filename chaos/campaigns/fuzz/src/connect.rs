//! A request in JSON becomes a valid message, and means what it means to `serde_json`.

use crate::input::parts;
use conclave_door_json::Exchange;
use conclave_proto::DESCRIPTORS;
use http::header::CONTENT_TYPE;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::Value;
use std::sync::LazyLock;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).unwrap());

/// The first part is `SERVICE/METHOD`, and the second is the body.
pub(crate) fn run(input: &[u8]) {
    let [call, body] = parts(input);
    if let Some(message) = read(call, body) {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let value: Value =
            serde_json::from_slice(if body.is_empty() { b"{}" } else { body }).unwrap();
        assert_eq!(read(call, format!("{value:#}").as_bytes()), Some(message));
    }
}

fn read(call: &[u8], body: &[u8]) -> Option<DynamicMessage> {
    let call = format!("conclave.v1.{}", str::from_utf8(call).ok()?);
    let (service, method) = call.split_once('/')?;
    let service = POOL.get_service_by_name(service)?;
    let method = service.methods().find(|it| it.name() == method)?;
    let request = http::Request::post(format!("/{call}")).header(CONTENT_TYPE, "application/json");
    let exchange = Exchange::of(&request.body(()).unwrap().into_parts().0).ok()?;
    match exchange.request(body.to_vec().into()) {
        Ok(encoded) => Some(DynamicMessage::decode(method.input(), encoded.as_slice()).unwrap()),
        Err(refusal) => {
            let text = refusal.message();
            assert!(!text.contains(char::is_control), "not escaped: {text:?}");
            None
        }
    }
}
