//! Decides which failures are worth another attempt, and how long to wait before it.

use crate::limits::{PAUSE_FIRST, PAUSE_MAX};
use conclave_proto::Reason;
use std::error::Error as _;
use std::io;
use std::time::Duration;
use tonic::{Code, ConnectError, Status};
use tonic_types::StatusExt as _;

/// Reasons of nodes that have certainly done nothing.
const NOTHING_DONE: [Reason; 7] = [
    Reason::ClusterNotFormed,
    Reason::LeaseEnded,
    Reason::NodeSealed,
    Reason::NodeStopping,
    Reason::NoQuorum,
    Reason::Overloaded,
    Reason::StateDiffers,
];

/// What to do after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Every node would answer the same.
    Final,
    /// Another node, or the same one later, may do it.
    Elsewhere,
    /// Another node may do it. This one will not, as long as the call lasts.
    OnlyElsewhere,
}

pub(crate) fn judge(status: &Status) -> Verdict {
    if status.source().is_some() {
        return judge_transport(status);
    }
    let info = status.get_details_error_info();
    let reason = info.as_ref().map_or("", |info| info.reason.as_str());
    match status.code() {
        Code::Unavailable
            if [Reason::NodeSealed, Reason::StateDiffers, Reason::LeaseEnded]
                .iter()
                .any(|it| reason == *it) =>
        {
            Verdict::OnlyElsewhere
        }
        Code::Unavailable | Code::DeadlineExceeded => Verdict::Elsewhere,
        Code::ResourceExhausted if reason == Reason::Overloaded => Verdict::Elsewhere,
        // Conclave always gives a reason. Without one, the connection broke during the answer.
        Code::Unknown | Code::Internal | Code::Cancelled if reason.is_empty() => Verdict::Elsewhere,
        Code::Ok
        | Code::Unknown
        | Code::Internal
        | Code::Cancelled
        | Code::ResourceExhausted
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::DataLoss
        | Code::Unauthenticated => Verdict::Final,
    }
}

/// Whether this node says that it cannot serve. Behind a load balancer or a name with several addresses, a new connection may lead to
/// one that can.
pub(crate) fn is_out_of_service(status: &Status) -> bool {
    let reasons = [
        Reason::ClusterNotFormed,
        Reason::NodeSealed,
        Reason::StateDiffers,
        Reason::NoQuorum,
        Reason::NodeStopping,
        Reason::LeaseEnded,
    ];
    let info = status.get_details_error_info();
    info.is_some_and(|info| reasons.iter().any(|it| info.reason == *it))
}

/// Whether another certificate might help.
pub(crate) fn is_about_certificate(status: &Status) -> bool {
    status.code() == Code::Unauthenticated || judge_transport(status) == Verdict::OnlyElsewhere
}

/// Whether the call may still take effect although this attempt failed, because no node has said that
/// nothing was done.
pub(crate) fn leaves_open(status: &Status) -> bool {
    let mut next = status.source();
    while let Some(error) = next {
        // hyper cancels only a request that it has not sent, as when the node refuses our certificate after the handshake.
        let is_unsent = error.downcast_ref().is_some_and(hyper::Error::is_canceled);
        if is_unsent || error.is::<ConnectError>() {
            return false;
        }
        next = error.source();
    }
    let info = status.get_details_error_info();
    !info.is_some_and(|info| NOTHING_DONE.iter().any(|reason| info.reason == *reason))
}

/// The request did not reach a service, or the answer did not reach us. After a failed handshake,
/// another attempt does not help.
fn judge_transport(status: &Status) -> Verdict {
    let mut next = status.source();
    while let Some(error) = next {
        let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
        if matches!(
            kind,
            Some(io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied)
        ) {
            return Verdict::OnlyElsewhere;
        }
        next = error.source();
    }
    Verdict::Elsewhere
}

/// The pause after `rounds` rounds through all endpoints. Half of the pause is fixed and half depends
/// on `jitter`, so that clients that failed together do not return together.
pub(crate) fn pause(rounds: u32, jitter: u8) -> Duration {
    let doubled = PAUSE_FIRST.saturating_mul(1 << rounds.saturating_sub(1).min(8));
    let whole = doubled.min(PAUSE_MAX);
    whole / 2 + (whole / 2).mul_f64(f64::from(jitter) / 255.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;
    use std::sync::Arc;
    use tonic_types::ErrorDetails;

    fn status(code: Code, reason: &str) -> Status {
        let details = ErrorDetails::with_error_info(reason, "conclave.v1", HashMap::new());
        Status::with_error_details(code, "x", details)
    }

    fn transport(kind: io::ErrorKind) -> Status {
        let mut status = Status::new(Code::Unknown, "transport error");
        status.set_source(Arc::new(io::Error::new(kind, "x")));
        status
    }

    #[tokio::test]
    async fn a_request_that_a_closed_connection_never_sent_leaves_nothing_open() {
        use hyper_util::rt::{TokioExecutor, TokioIo};

        let (ours, _theirs) = tokio::io::duplex(4096);
        let opening =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(ours));
        let (mut sender, connection) = opening.await.unwrap();
        let answer = sender.send_request(http::Request::new(tonic::body::Body::empty()));
        drop(connection);
        let unsent = Status::from_error(answer.await.unwrap_err().into());

        assert_eq!(judge(&unsent), Verdict::Elsewhere);
        assert!(!leaves_open(&unsent));
        assert!(leaves_open(&transport(io::ErrorKind::ConnectionReset)));
    }

    #[test]
    fn refusals_are_final() {
        for code in [
            Code::InvalidArgument,
            Code::NotFound,
            Code::AlreadyExists,
            Code::PermissionDenied,
            Code::FailedPrecondition,
            Code::DataLoss,
            Code::Aborted,
            Code::OutOfRange,
            Code::Unimplemented,
            Code::Unauthenticated,
        ] {
            assert_eq!(
                judge(&status(code, "SOME_REASON")),
                Verdict::Final,
                "{code:?}"
            );
        }
        assert_eq!(
            judge(&status(Code::ResourceExhausted, "LIMIT_REACHED")),
            Verdict::Final
        );
        assert_eq!(
            judge(&status(Code::Internal, "SOME_REASON")),
            Verdict::Final
        );
    }

    #[test]
    fn what_another_node_may_do_goes_there() {
        assert_eq!(
            judge(&status(Code::Unavailable, "NO_QUORUM")),
            Verdict::Elsewhere
        );
        assert_eq!(
            judge(&status(Code::Unavailable, "NODE_SEALED")),
            Verdict::OnlyElsewhere
        );
        assert_eq!(
            judge(&status(Code::DeadlineExceeded, "DEADLINE_EXCEEDED")),
            Verdict::Elsewhere
        );
        assert_eq!(
            judge(&status(Code::ResourceExhausted, "OVERLOADED")),
            Verdict::Elsewhere
        );
        assert_eq!(
            judge(&Status::new(Code::Unknown, "stream closed")),
            Verdict::Elsewhere
        );
    }

    #[test]
    fn broken_connections_go_elsewhere_and_refused_certificates_do_not_come_back() {
        assert_eq!(
            judge(&transport(io::ErrorKind::ConnectionReset)),
            Verdict::Elsewhere
        );
        assert_eq!(
            judge(&transport(io::ErrorKind::ConnectionRefused)),
            Verdict::Elsewhere
        );
        assert_eq!(
            judge(&transport(io::ErrorKind::InvalidData)),
            Verdict::OnlyElsewhere
        );
        assert_eq!(
            judge(&transport(io::ErrorKind::PermissionDenied)),
            Verdict::OnlyElsewhere
        );
    }

    #[test]
    fn only_who_did_nothing_leaves_nothing_open() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        let mut unreached = Status::new(Code::Unavailable, "x");
        unreached.set_source(Arc::new(ConnectError(refused.into())));
        assert!(!leaves_open(&unreached));
        assert!(!leaves_open(&status(Code::Unavailable, "NO_QUORUM")));
        assert!(leaves_open(&status(Code::Unavailable, "OUTCOME_UNKNOWN")));
        assert!(leaves_open(&transport(io::ErrorKind::ConnectionReset)));
        assert!(leaves_open(&Status::new(Code::DeadlineExceeded, "silence")));
    }

    #[test]
    fn pauses_grow_and_are_bounded() {
        assert_eq!(pause(1, 255), PAUSE_FIRST);
        assert_eq!(pause(1, 0), PAUSE_FIRST / 2);
        assert_eq!(pause(2, 255), PAUSE_FIRST * 2);
        assert_eq!(pause(u32::MAX, 255), PAUSE_MAX);
    }
}
