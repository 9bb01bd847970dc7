//! The body of every error of the HTTP listener.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde::{Deserialize, Serialize};
use std::sync::{
    OnceLock,
    atomic::{AtomicU64, Ordering},
};

/// Says what went wrong and whether anything was changed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct ErrorBody {
    /// The machine-readable error code.
    pub code: String,
    /// The human-readable description.
    pub message: String,
    /// Whether the request was applied: `no`, `maybe` or `yes`.
    pub applied: String,
    /// How many answers were needed, if there were too few.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required: Option<u8>,
    /// How many answers came, if there were too few.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acked: Option<u8>,
    /// How many servers answer at all, if there are too few.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alive: Option<u8>,
    /// Identifies this answer; also in the header `x-request-id`.
    pub request_id: String,
}

impl ErrorBody {
    /// The body for a request that has changed nothing.
    pub fn rejected(code: &str, message: impl Into<String>) -> ErrorBody {
        ErrorBody {
            code: code.to_owned(),
            message: message.into(),
            applied: "no".to_owned(),
            required: None,
            acked: None,
            alive: None,
            request_id: request_id(),
        }
    }

    /// The response with this body.
    pub fn with_status(self, status: StatusCode) -> Response {
        self.with_more(status, &())
    }

    /// The response with this body and the fields of `more`.
    pub(super) fn with_more(self, status: StatusCode, more: &impl Serialize) -> Response {
        let json = serde_json::to_string(&ExtendedError { error: &self, more })
            .expect("strings and numbers are JSON");
        let id = HeaderValue::from_str(&self.request_id).expect("an id is hex digits");
        let mut response = (status, json).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert("x-request-id", id);
        response
    }
}

#[derive(Serialize)]
struct ExtendedError<'a, M> {
    #[serde(flatten)]
    error: &'a ErrorBody,
    #[serde(flatten)]
    more: &'a M,
}

/// A request id that is unique across processes: a random prefix for this process, then a counter.
fn request_id() -> String {
    static PROCESS: OnceLock<u32> = OnceLock::new();
    static COUNT: AtomicU64 = AtomicU64::new(1);
    // Ids only help to read logs, so the process id is good enough without a random source.
    let process = PROCESS.get_or_init(|| getrandom::u32().unwrap_or_else(|_| std::process::id()));
    format!("{process:08x}{:08x}", COUNT.fetch_add(1, Ordering::Relaxed))
}
