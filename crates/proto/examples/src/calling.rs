//! Makes calls that are known by their descriptors only.

use conclave_proto::v1::ItemError;
use prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor, Value};
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};

const CALL_MAX: Duration = Duration::from_secs(20);

/// Either the whole call failed, or the only item of a batch.
#[derive(Debug)]
pub enum Failed {
    Call(Status),
    Item(ItemError),
}

impl From<Status> for Failed {
    fn from(status: Status) -> Self {
        Self::Call(status)
    }
}

/// Returns the answer; for a batch, the answer for its only item; for a stream, its first message.
pub async fn make(
    channel: Channel,
    call: &MethodDescriptor,
    request: DynamicMessage,
) -> Result<DynamicMessage, Failed> {
    let mut grpc = Grpc::new(channel);
    let ready = grpc.ready().await;
    ready.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = format!("/{}/{}", call.parent_service().full_name(), call.name());
    let path = path.parse().expect("services and calls have such names");
    let mut request = Request::new(request);
    request.set_timeout(CALL_MAX);
    let answer = grpc
        .server_streaming(request, path, Answers(call.output()))
        .await?;
    let first = answer.into_inner().message().await?;
    only_item(first.unwrap_or_else(|| DynamicMessage::new(call.output())))
}

fn only_item(mut answer: DynamicMessage) -> Result<DynamicMessage, Failed> {
    let Some(Value::List(mut results)) = answer.take_field_by_name("results") else {
        return Ok(answer);
    };
    let Some(Value::Message(mut result)) = results.pop() else {
        panic!("an example of a batch has one item");
    };
    if let Some(Value::Message(error)) = result.take_field_by_name("error") {
        return Err(Failed::Item(error.transcode_to().expect("it is one")));
    }
    let Some(Value::Message(done)) = result.take_field_by_name("ok") else {
        panic!("an item has a result");
    };
    Ok(done)
}

/// Reads answers of this type.
struct Answers(MessageDescriptor);

impl Codec for Answers {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Requests;
    type Decoder = Self;

    fn encoder(&mut self) -> Requests {
        Requests
    }

    fn decoder(&mut self) -> Self {
        Self(self.0.clone())
    }
}

struct Requests;

impl Encoder for Requests {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let encoded = item.encode(buffer);
        encoded.map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Answers {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let decoded = DynamicMessage::decode(self.0.clone(), buffer);
        let decoded = decoded.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Some(decoded))
    }
}
