//! The error responses of the HTTP listener.
//!
//! The three outcomes are never confused. 503 always means that nothing was applied and that a retry may succeed, and
//! `Retry-After` says when. A write that may have been applied gets 504, which HTTP clients do not repeat on their own.
//! The field `applied` of the body tells these cases apart.

use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use clockwise_commands::ChangeResult;
use clockwise_core::{
    limits::SIBLINGS,
    protocol::request::{Outcome, Rejected},
};
use clockwise_wire::resp::Reply;
use serde::Serialize;
use std::sync::{
    OnceLock,
    atomic::{AtomicU64, Ordering},
};

/// An error response: status, code, and whether the write was applied.
#[derive(Serialize, Debug)]
pub(in crate::http) struct Failure {
    #[serde(skip)]
    pub(super) status: StatusCode,
    code: &'static str,
    pub(in crate::http) message: String,
    /// `no` or `maybe`.
    applied: &'static str,
    /// If there were too few answers: how many were needed, how many came, and how many servers answer at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    required: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acked: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    alive: Option<u8>,
    /// When a retry may succeed, in seconds.
    #[serde(skip)]
    pub(in crate::http) retry_after_s: Option<u16>,
}

#[derive(Serialize)]
struct ErrorBody<'a, M> {
    #[serde(flatten)]
    failure: &'a Failure,
    request_id: &'a str,
    #[serde(flatten)]
    more: &'a M,
}

impl Failure {
    /// Certainly not applied.
    pub(in crate::http) fn rejected(
        status: StatusCode,
        code: &'static str,
        message: impl Into<String>,
    ) -> Failure {
        Failure {
            status,
            code,
            message: message.into(),
            applied: "no",
            required: None,
            acked: None,
            alive: None,
            retry_after_s: (status == StatusCode::SERVICE_UNAVAILABLE).then_some(1),
        }
    }

    pub(in crate::http) fn bad_request(message: impl Into<String>) -> Failure {
        Failure::rejected(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    pub(super) fn bad_context(why: &str) -> Failure {
        let message = format!("the context is not valid: {why}");
        Failure::rejected(StatusCode::BAD_REQUEST, "bad_context", message)
    }

    /// Not 404, which says that a key has no value.
    pub(super) fn no_namespace() -> Failure {
        let message = "there is no such namespace: see `clockwise namespace list`";
        Failure::rejected(StatusCode::BAD_REQUEST, "no_such_namespace", message)
    }

    pub(super) fn unauthorized(message: &str) -> Failure {
        Failure::rejected(StatusCode::UNAUTHORIZED, "unauthorized", message)
    }

    pub(in crate::http) fn forbidden(message: String) -> Failure {
        Failure::rejected(StatusCode::FORBIDDEN, "forbidden", message)
    }

    pub(in crate::http) fn host_not_allowed(message: String) -> Failure {
        Failure::rejected(StatusCode::FORBIDDEN, "host_not_allowed", message)
    }

    pub(super) fn too_many_logins() -> Failure {
        let message = "too many failed logins from this address: the password was not checked";
        let failure = Failure::rejected(StatusCode::TOO_MANY_REQUESTS, "too_many_logins", message);
        Failure { retry_after_s: Some(5), ..failure }
    }

    pub(super) fn too_long(message: impl Into<String>) -> Failure {
        Failure::rejected(StatusCode::PAYLOAD_TOO_LARGE, "too_long", message)
    }

    pub(super) fn too_slow() -> Failure {
        let message = "the value did not arrive in time; nothing was applied";
        Failure::rejected(StatusCode::REQUEST_TIMEOUT, "too_slow", message)
    }

    pub(in crate::http) fn not_ready(why: impl Into<String>) -> Failure {
        Failure::rejected(StatusCode::SERVICE_UNAVAILABLE, "not_ready", why)
    }

    /// The failure of a runner that only reads.
    pub(in crate::http) fn of_read(failure: &clockwise_commands::Failure) -> Failure {
        match failure {
            clockwise_commands::Failure::Rejected(why) => Failure::of_rejected(*why),
            _ => Failure::not_ready(failure.text().split_once(' ').map_or("", |(_code, why)| why)),
        }
    }

    pub(in crate::http) fn too_many_clients() -> Failure {
        let message = "too many clients are connected (--max-connections, or open files)";
        Failure::rejected(StatusCode::SERVICE_UNAVAILABLE, "too_many_clients", message)
    }

    pub(in crate::http) fn overloaded(why: impl Into<String>) -> Failure {
        Failure::rejected(StatusCode::SERVICE_UNAVAILABLE, "overloaded", why)
    }

    pub(super) fn no_memory() -> Failure {
        let message =
            "HTTP clients hold their part of the memory for clients (--client-memory); nothing was applied";
        Failure::overloaded(message)
    }

    /// The failure in an outcome that is none of the expected answers.
    pub(in crate::http) fn of(outcome: &Outcome) -> Failure {
        if let Outcome::Changed(changed) = outcome
            && let Some(ChangeResult::Reply(Reply::Error(text))) = ChangeResult::decode(&changed.reply)
            && let Some((code, message)) = String::from_utf8_lossy(&text).split_once(' ')
        {
            return match code {
                "OOM" => Failure::rejected(StatusCode::INSUFFICIENT_STORAGE, "namespace_full", message),
                _ => Failure::bad_request(message),
            };
        }
        match *outcome {
            Outcome::Rejected(why) => Failure::of_rejected(why),
            Outcome::Unknown { required, acked } => {
                let message =
                    "the write may have been applied, now or later: read the key before you write it again";
                Failure {
                    applied: "maybe",
                    required: Some(required),
                    acked: Some(acked),
                    ..Failure::rejected(StatusCode::GATEWAY_TIMEOUT, "unknown", message)
                }
            }
            _ => {
                let message = "an outcome that does not fit the request";
                // The outcome is unknown, so it must not be reported as not applied.
                Failure {
                    applied: "maybe",
                    ..Failure::rejected(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
                }
            }
        }
    }

    /// The response, with the fields of `more` in its body.
    pub(super) fn with_more(self, more: &impl Serialize) -> Response {
        let request_id = &request_id();
        let body = super::contents::json(&ErrorBody { failure: &self, request_id, more });
        let retry_after = self.retry_after_s.map(|seconds| [(header::RETRY_AFTER, seconds)]);
        (self.status, [("x-request-id", request_id)], retry_after, body).into_response()
    }

    pub(in crate::http) fn of_rejected(why: Rejected) -> Failure {
        let unavailable = |code, message| Failure::rejected(StatusCode::SERVICE_UNAVAILABLE, code, message);
        let conflict = |code, message: String| Failure::rejected(StatusCode::CONFLICT, code, message);
        match why {
            Rejected::NoQuorum { required, alive } => {
                let message = format!(
                    "too few of the key's owners answer: {required} are needed, and there are {alive}. Bring them back: \
                     `clockwise status` names them. Data that must stay writable without them needs contexts or level=sloppy"
                );
                let failure = Failure::rejected(StatusCode::SERVICE_UNAVAILABLE, "no_quorum", message);
                Failure { required: Some(required), alive: Some(alive), ..failure }
            }
            Rejected::ReadTimeout { required, acked } => {
                let message =
                    format!("too few answers came in time: {required} are needed, and {acked} came");
                let failure = Failure::rejected(StatusCode::GATEWAY_TIMEOUT, "read_timeout", message);
                Failure { required: Some(required), acked: Some(acked), ..failure }
            }
            Rejected::NotReady => unavailable(
                "not_ready",
                "this server is not part of a cluster yet, has just started, or is stopping",
            ),
            Rejected::Overloaded => unavailable(
                "overloaded",
                "too much is in flight, or a disk or server is too slow; nothing was applied",
            ),
            Rejected::Locked => unavailable(
                "locked",
                "a transaction across slots has held the key for too long; `clockwise keys --locked` shows it",
            ),
            Rejected::Damaged => Failure {
                retry_after_s: Some(10),
                ..unavailable(
                    "damaged",
                    "this server's copy of the key is damaged, and no other owner answers",
                )
            },
            Rejected::DiskFull => Failure::rejected(
                StatusCode::INSUFFICIENT_STORAGE,
                "disk_full",
                "the disk is nearly full; nothing was applied",
            ),
            Rejected::TooManySiblings => conflict(
                "too_many_siblings",
                format!(
                    "the key has {SIBLINGS} concurrent values, the most that are kept: read them and write with the context"
                ),
            ),
            Rejected::RecordTooLarge => conflict(
                "record_too_large",
                "the concurrent values of this key are too large together: write one value in their place"
                    .to_owned(),
            ),
            Rejected::BadContext => Failure::bad_context("it is damaged, forged, or of another key"),
            Rejected::AboveReplicas { required, replicas } => Failure::bad_request(format!(
                "{required} answers are asked for, but keys have {replicas} replicas: no more can be asked for"
            )),
            Rejected::BadRequest => Failure::bad_request("key, value or level out of bounds"),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        self.with_more(&())
    }
}

/// A request id that is unique across processes: a random prefix for this process, then a counter.
fn request_id() -> String {
    static PROCESS: OnceLock<u32> = OnceLock::new();
    static COUNT: AtomicU64 = AtomicU64::new(1);
    // Ids only help to read logs, so the process id is good enough without a random source.
    let process = PROCESS.get_or_init(|| getrandom::u32().unwrap_or_else(|_| std::process::id()));
    format!("{process:08x}{:08x}", COUNT.fetch_add(1, Ordering::Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_certainly_not_applied_may_be_retried() {
        let rejections = [
            Rejected::NoQuorum { required: 2, alive: 1 },
            Rejected::AboveReplicas { required: 4, replicas: 3 },
            Rejected::Overloaded,
            Rejected::DiskFull,
            Rejected::TooManySiblings,
            Rejected::RecordTooLarge,
            Rejected::BadContext,
            Rejected::NotReady,
            Rejected::Damaged,
            Rejected::Locked,
            Rejected::BadRequest,
            Rejected::ReadTimeout { required: 2, acked: 1 },
        ];
        for why in rejections {
            let failure = Failure::of(&Outcome::Rejected(why));
            assert_eq!(failure.applied, "no", "{failure:?}");
            let may_retry = failure.status == StatusCode::SERVICE_UNAVAILABLE;
            assert_eq!(failure.retry_after_s.is_some(), may_retry, "{failure:?}");
        }
        let unknown = Failure::of(&Outcome::Unknown { required: 2, acked: 1 });
        assert!(unknown.applied == "maybe" && unknown.retry_after_s.is_none());
        assert_eq!((unknown.status, unknown.required), (StatusCode::GATEWAY_TIMEOUT, Some(2)));
    }
}
