//! Connects `conclave-manifest` to the client, and to the errors of procedures.

use crate::error::Error;
use conclave_client::{Client, ClientError, v1};
use conclave_manifest::{Cause, Cluster, Failure};

/// The calls that a manifest makes.
pub struct Calls<'a>(pub &'a Client);

macro_rules! forward {
    ($($call:ident = $service:ident::$method:ident($request:ident) -> $answer:ident;)+) => {
        $(async fn $call(&self, request: v1::$request) -> Result<v1::$answer, ClientError> {
            self.0.$call(request).await
        })+
    };
}

impl Cluster for Calls<'_> {
    type Error = ClientError;

    fn reason(error: &ClientError) -> String {
        error.reason().to_owned()
    }

    conclave_manifest::for_each_call!(forward);
}

impl From<Failure<ClientError>> for Error {
    fn from(Failure { line, cause }: Failure<ClientError>) -> Self {
        let error = match cause {
            Cause::Wrong { text, remedy } => Self::Usage {
                problem: text,
                remedy,
            },
            Cause::Forbidden(text) => Self::Refused(text),
            Cause::Call(error) => error.into(),
        };
        match line {
            Some(line) => Self::Line {
                number: line as u64,
                source: Box::new(error),
            },
            None => error,
        }
    }
}
