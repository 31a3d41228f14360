//! A node that answers what a test says. The tests of the doors use it.

use conclave_proto::v1;
use conclave_proto::v1::crypto_service_server::CryptoService;
use conclave_proto::v1::key_service_server::KeyService;
use std::any::{Any, type_name};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

type Message = Box<dyn Any + Send>;
type Step = Box<dyn FnOnce(Message) -> Result<Message, Status> + Send>;
type Fallback = Box<dyn FnMut(&'static str, &[u8]) -> Result<Vec<u8>, Status> + Send>;

/// Each call takes the next step of a script, and panics if nothing is left to answer it. Clones share the script.
#[derive(Clone, Default)]
pub struct Node(Arc<Mutex<Script>>);

#[derive(Default)]
struct Script {
    steps: VecDeque<Step>,
    fallback: Option<Fallback>,
    /// The name and the request of each call so far.
    seen: Vec<(&'static str, Message)>,
}

impl Node {
    /// Adds a step that expects a request of the type `Q`.
    #[must_use]
    pub fn then<Q: 'static, A: Send + 'static>(
        self,
        step: impl FnOnce(Request<Q>) -> Result<A, Status> + Send + 'static,
    ) -> Self {
        self.with_step(Box::new(|request| {
            let request = request
                .downcast()
                .unwrap_or_else(|_| panic!("expected {}", type_name::<Q>()));
            Ok(Box::new(step(*request)?))
        }))
    }

    #[must_use]
    pub fn then_read(self, key: v1::Key) -> Self {
        self.then(|_: Request<v1::GetKeyRequest>| Ok(key))
    }

    /// Adds a step that answers any request.
    #[must_use]
    pub fn answers(self, message: impl Any + Send) -> Self {
        let message: Message = Box::new(message);
        self.with_step(Box::new(|_| Ok(message)))
    }

    /// Adds a step that refuses any request.
    #[must_use]
    pub fn fails(self, status: Status) -> Self {
        self.with_step(Box::new(|_| Err(status)))
    }

    /// Answers all calls after the last step. `answer` gets the name of the call. Its request and its answer are encoded.
    #[must_use]
    pub fn otherwise(
        self,
        answer: impl FnMut(&'static str, &[u8]) -> Result<Vec<u8>, Status> + Send + 'static,
    ) -> Self {
        self.script().fallback = Some(Box::new(answer));
        self
    }

    pub fn is_finished(&self) -> bool {
        self.script().steps.is_empty()
    }

    pub fn calls(&self) -> Vec<&'static str> {
        self.script().seen.iter().map(|it| it.0).collect()
    }

    pub fn requests<Q: Any + Clone>(&self) -> Vec<Q> {
        let script = self.script();
        let seen = script.seen.iter();
        seen.filter_map(|it| it.1.downcast_ref().cloned()).collect()
    }

    fn with_step(self, step: Step) -> Self {
        self.script().steps.push_back(step);
        self
    }

    fn call<Q: prost::Message + Clone + 'static, A: prost::Message + Default + 'static>(
        &self,
        call: &'static str,
        request: Request<Q>,
    ) -> Result<Response<A>, Status> {
        let asked: Message = Box::new(request.get_ref().clone());
        self.script().seen.push((call, asked));
        let Some(step) = self.script().steps.pop_front() else {
            let request = request.get_ref().encode_to_vec();
            let answer = self.script().fallback.as_mut().expect(call)(call, &request)?;
            return Ok(Response::new(A::decode(&*answer).expect(call)));
        };
        let answer = step(Box::new(request))?;
        Ok(Response::new(*answer.downcast::<A>().expect(call)))
    }

    fn script(&self) -> MutexGuard<'_, Script> {
        self.0.lock().expect("no earlier call has panicked")
    }
}

macro_rules! service {
    ($Service:ident { $($call:ident($Request:ident) -> $Response:ident;)+ } $($more:tt)*) => {
        #[tonic::async_trait]
        impl $Service for Node {
            $(async fn $call(&self, it: Request<v1::$Request>) -> Result<Response<v1::$Response>, Status> {
                self.call(stringify!($call), it)
            })+
            $($more)*
        }
    };
}

macro_rules! key_calls {
    ($service:tt [$($here:tt)+] [$($forwarded:tt)+]) => {
        service! { KeyService { $($here)+ $($forwarded)+ } }
    };
}

macro_rules! uses {
    ($($call:ident: $Call:ident($Request:ident) -> $Response:ident;)+) => {
        service! {
            CryptoService { $($call($Request) -> $Response;)+ }

            type SessionStream = BoxStream<v1::UseReply>;

            async fn session(&self, _: Request<Streaming<v1::UseRequest>>) -> Result<Response<Self::SessionStream>, Status> {
                panic!("a door opens no session");
            }
        }
    };
}

conclave_proto::for_each_call!(key, key_calls);
conclave_proto::for_each_use!(uses);
