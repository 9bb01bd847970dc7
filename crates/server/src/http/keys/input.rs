//! The body of a request: the value to write.

use super::{Failure, KeyService, reserve_memory};
use crate::{
    http::connection::ConnectionState,
    limits::{HTTP_DROPPED_BYTES, HTTP_VALUE_MS, LINGER_MS},
    state::queues::ResourceGuard,
};
use axum::{
    body::{Body, HttpBody},
    http::{HeaderMap, header},
};
use bytes::Bytes;
use clockwise_core::limits::STRING_BYTES;
use std::{future::poll_fn, pin::Pin, time::Duration};
use tokio::time::timeout;

/// A request body that has not been read yet.
#[derive(Debug)]
pub(super) struct RequestBody {
    body: Body,
    /// Leave the rest of the body unread after a refusal. Either the client is too slow, or it has sent `Expect` and a
    /// read would ask it to send the body.
    leaves_rest: bool,
}

impl RequestBody {
    pub(super) fn new(body: Body, headers: &HeaderMap) -> RequestBody {
        RequestBody { body, leaves_rest: headers.contains_key(header::EXPECT) }
    }

    /// Reads the value. It counts as client memory until the result is dropped.
    pub(super) async fn value(
        &mut self,
        keys: &dyn KeyService,
        state: &ConnectionState,
    ) -> Result<(Bytes, ResourceGuard), Failure> {
        let announced = self.body.size_hint().exact();
        if announced.is_some_and(|bytes| bytes > STRING_BYTES as u64) {
            return Err(too_long());
        }
        let most = announced.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(STRING_BYTES);
        let guard = reserve_memory(keys, state, most).await?;
        self.leaves_rest = false;
        let value = timeout(Duration::from_millis(HTTP_VALUE_MS), self.read()).await;
        let value = value.unwrap_or_else(|_| {
            self.leaves_rest = true;
            Err(Failure::too_slow())
        });
        Ok((value?, guard))
    }

    async fn read(&mut self) -> Result<Bytes, Failure> {
        let mut value = Vec::new();
        while let Some(part) = self.next().await? {
            if value.len() + part.len() > STRING_BYTES {
                return Err(too_long());
            }
            value.extend_from_slice(&part);
        }
        Ok(value.into())
    }

    /// The next part of the body; empty for trailers, `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        match poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await {
            None => Ok(None),
            Some(Ok(frame)) => Ok(Some(frame.into_data().unwrap_or_default())),
            Some(Err(error)) => Err(Failure::bad_request(format!("the value did not arrive whole: {error}"))),
        }
    }

    /// Reads and drops what is left, within limits, so that the client gets the answer. This runs in a task for which
    /// only the connection's next request waits, so a connection has at most one such task.
    pub(super) fn drop_rest(mut self) {
        if self.leaves_rest || self.body.is_end_stream() {
            return;
        }
        let rest = async move {
            let mut dropped = 0;
            while let Ok(Some(part)) = self.next().await {
                dropped += part.len();
                if dropped > HTTP_DROPPED_BYTES {
                    return;
                }
            }
        };
        // A client that is slower may lose the answer.
        tokio::spawn(timeout(Duration::from_millis(LINGER_MS), rest));
    }
}

fn too_long() -> Failure {
    Failure::too_long(format!("the value is too long: {STRING_BYTES} bytes are allowed"))
}
