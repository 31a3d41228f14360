//! gRPC calls whose message types are erased, for the client and the server.
//!
//! tonic's generated code compiles the whole path of a call again for each method. With these types, only prost's encoding and
//! decoding depend on the method (docs/adr/0047).

use http::uri::PathAndQuery;
use prost::Message;
use std::any::Any;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::BoxFuture;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A method that takes one `Q` and answers with one `A`. [`crate::methods`] has them all.
pub struct Method<Q, A> {
    path: &'static str,
    messages: PhantomData<fn(Q) -> A>,
}

impl<Q: Message + 'static, A: Message + Default + 'static> Method<Q, A> {
    /// `path` is `/PACKAGE.SERVICE/METHOD`.
    pub const fn new(path: &'static str) -> Self {
        Self {
            path,
            messages: PhantomData,
        }
    }

    pub fn erase(self) -> AnyMethod {
        AnyMethod {
            path: self.path,
            codec: AnyCodec::receiving::<A>(),
        }
    }

    /// Calls the method once, without a deadline. Fails if the connection does, or if the server refuses.
    pub async fn call(self, channel: &Channel, request: Q) -> Result<A, Status> {
        let request = Request::new(Outgoing::new(Box::new(request)));
        let answer = self.erase().call(Grpc::new(channel.clone()), request);
        answer.await.map(Received::into_message)
    }
}

/// A [`Method`] without its types.
#[derive(Clone, Copy)]
pub struct AnyMethod {
    path: &'static str,
    codec: AnyCodec,
}

impl AnyMethod {
    /// Calls the method once. Fails if the connection does, or if the server refuses.
    pub fn call(
        self,
        mut grpc: Grpc<Channel>,
        request: Request<Outgoing>,
    ) -> BoxFuture<Received, Status> {
        Box::pin(async move {
            let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
            grpc.ready().await.map_err(not_ready)?;
            let path = PathAndQuery::from_static(self.path);
            Ok(grpc.unary(request, path, self.codec).await?.into_inner())
        })
    }
}

/// A message to send. Clones share it, so a retry makes no copy of a secret.
#[derive(Clone)]
pub struct Outgoing(Arc<dyn Fn(&mut EncodeBuf<'_>) + Send + Sync>);

impl Outgoing {
    /// `owner` is a `Box`, or a `Zeroizing` that wipes the message after its last clone.
    pub fn new<M: Message>(owner: impl Deref<Target = M> + Send + Sync + 'static) -> Self {
        Self(Arc::new(move |buffer| {
            M::encode(&owner, buffer).expect("the buffer grows");
        }))
    }
}

/// A message that an [`AnyCodec`] has decoded.
pub struct Received(Box<dyn Any + Send + Sync>);

impl Received {
    /// Panics unless the codec was made for an `M`.
    pub fn into_message<M: 'static>(self) -> M {
        *self.0.downcast().expect("the codec was made for this type")
    }
}

/// Sends any message, and receives messages of one type.
#[derive(Clone, Copy)]
pub struct AnyCodec(fn(&mut DecodeBuf<'_>) -> Result<Received, prost::DecodeError>);

impl AnyCodec {
    pub fn receiving<M: Message + Default + 'static>() -> Self {
        Self(|buffer| Ok(Received(Box::new(M::decode(buffer)?))))
    }
}

impl Codec for AnyCodec {
    type Encode = Outgoing;
    type Decode = Received;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for AnyCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(
        &mut self,
        Outgoing(encode): Outgoing,
        buffer: &mut EncodeBuf<'_>,
    ) -> Result<(), Status> {
        encode(buffer);
        Ok(())
    }
}

impl Decoder for AnyCodec {
    type Item = Received;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Received>, Status> {
        // gRPC prescribes this code for a message that cannot be parsed.
        (self.0)(buffer)
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}
