//! The body of a request to a door, while it arrives.

use crate::error::ServiceError;
use crate::limits::{
    DISCARDED_BODY_BYTES_MAX, DISCARDED_BODY_PAUSE_MAX, MESSAGE_TIME_MAX, SHORT_BODY_BYTES,
    SHORT_BODY_TIME,
};
use bytes::Bytes;
use conclave_door_kit::Wiped;
use futures::StreamExt as _;
use futures::stream::once;
use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{HeaderValue, Response, Version};
use http_body::Body as _;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use std::mem::take;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::body::Body;

pub(crate) struct Arriving {
    body: Body,
    /// `None` if the headers do not say it.
    length: Option<usize>,
    has_ended: bool,
    bytes: Wiped,
    /// Has arrived, and is not in `bytes` yet.
    next: Bytes,
    due: Instant,
    /// Whether a long body that nobody needs is read to its end.
    pub(super) discards_long: bool,
}

impl Arriving {
    pub(crate) fn new(body: Body) -> Self {
        let length = body.size_hint().exact();
        Self {
            has_ended: body.is_end_stream(),
            body,
            length: length.map(|it| usize::try_from(it).unwrap_or(usize::MAX)),
            bytes: Wiped::default(),
            next: Bytes::new(),
            due: Instant::now() + MESSAGE_TIME_MAX,
            discards_long: false,
        }
    }

    /// The bytes that the body probably needs, and the bytes that it may need at most.
    pub(super) fn rooms(&self, bytes_max: usize) -> Result<[usize; 2], ServiceError> {
        match self.length {
            Some(length) if length > bytes_max => Err(ServiceError::BodyTooLong { bytes_max }),
            Some(length) => Ok([length; 2]),
            None => Ok([bytes_max.min(SHORT_BODY_BYTES), bytes_max]),
        }
    }

    /// Reads the rest of a body that nobody needs, and then returns the answer. In HTTP/1.1, the next request begins behind
    /// this body. In HTTP/2, some clients lose an answer that comes before its end.
    pub(crate) async fn end(
        mut self,
        version: Version,
        mut answer: Response<Body>,
    ) -> Response<Body> {
        if !self.has_ended
            && let Ok([room, _]) = self.rooms(SHORT_BODY_BYTES)
        {
            drop(timeout(SHORT_BODY_TIME, self.read(room)).await);
        }
        if self.has_ended {
            return answer;
        }
        // Nobody counts this memory any more.
        let received = take(&mut self.bytes).len();
        let long = SHORT_BODY_BYTES + 1..=DISCARDED_BODY_BYTES_MAX;
        if version > Version::HTTP_11 {
            if self.discards_long && self.length.is_some_and(|it| long.contains(&it)) {
                discard(self.body, DISCARDED_BODY_BYTES_MAX, self.due).await;
            }
            return answer;
        }
        let close = HeaderValue::from_static("close");
        answer.headers_mut().insert(CONNECTION, close);
        if self.discards_long && self.length.is_none_or(|it| long.contains(&it)) {
            return self.discard_before(answer, received);
        }
        answer
    }

    /// Sends the answer's headers at once, and its body after the request has arrived. Many clients read only after they have sent
    /// everything. If the node closed earlier, they would report a broken connection, and not the answer.
    fn discard_before(self, mut answer: Response<Body>, received: usize) -> Response<Body> {
        if let Some(length) = answer.body().size_hint().exact() {
            answer.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        let room = DISCARDED_BODY_BYTES_MAX.saturating_sub(received);
        let discarded = discard(self.body, room, self.due);
        answer.map(|text| {
            let text = once(async move {
                discarded.await;
                text
            });
            Body::new(StreamBody::new(text.flat_map(BodyStream::new)))
        })
    }

    /// Returns the whole body, or `None` if it needs more room. A later call goes on where this one has ended or was dropped.
    pub(super) async fn read(&mut self, room: usize) -> Result<Option<Wiped>, ServiceError> {
        if self.bytes.capacity() < room {
            // A vector that grows by itself leaves a copy that nobody wipes.
            let mut larger = Wiped::from(Vec::with_capacity(room));
            larger.extend_from_slice(&self.bytes);
            self.bytes = larger;
        }
        while self.bytes.len() + self.next.len() <= room {
            self.bytes.extend_from_slice(&take(&mut self.next));
            let frame = timeout_at(self.due, self.body.frame()).await.map_err(|_| {
                let seconds = MESSAGE_TIME_MAX.as_secs();
                let why = format!("the request took more than {seconds} s to arrive");
                ServiceError::Deadline { why }
            })?;
            let Some(frame) = frame else {
                self.has_ended = true;
                return Ok(Some(take(&mut self.bytes)));
            };
            let broken = |_| ServiceError::invalid("request", "its body is cut off or malformed");
            self.next = frame.map_err(broken)?.into_data().unwrap_or_default();
        }
        Ok(None)
    }
}

/// Reads a body and keeps nothing. Stops early after `room` bytes, after a long pause, or at `due`.
async fn discard(mut body: Body, mut room: usize, due: Instant) {
    while room > 0 && Instant::now() < due {
        let Ok(Some(Ok(frame))) = timeout(DISCARDED_BODY_PAUSE_MAX, body.frame()).await else {
            return;
        };
        room = room.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
    }
}
