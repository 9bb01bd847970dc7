//! Responses to successful reads and writes: the raw value, or JSON. Context and receipt are in headers too.

use super::{
    CONTEXT, Failure, KeyService, RECEIPT,
    contents::{KeyView, ReceiptView, WrittenView, json},
    reserve_memory,
};
use crate::{
    http::{accept, connection::ConnectionState, readers::ResponseGuard},
    limits::{HTTP_ASIDE_BYTES, UNCOUNTED_BYTES},
    reports::collection_view,
    reports::version_view::{Viewer, bytes_of, collection_of, long_string_bytes, summary_of},
    state::queues::ResourceGuard,
};
use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use clockwise_core::{
    placement::layout::Layout,
    protocol::request::{ReadAnswer, Receipt, WriteAnswer},
    records::version::{Token, Value},
};
use clockwise_wire::context;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The response format that a client has requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Form {
    Raw,
    Json,
}

impl Form {
    /// JSON only for clients that name it, and prefer it to raw bytes.
    pub(super) fn requested(headers: &HeaderMap) -> Form {
        let json = accept::prefers(headers, "application/json", "application/octet-stream");
        if json { Form::Json } else { Form::Raw }
    }
}

/// What a read has found, and what is needed to show it.
struct ReadResult {
    read: ReadAnswer,
    layout: Option<Arc<Layout>>,
    clock_threshold: usize,
    wall_ms: u64,
    context: Option<String>,
}

/// The answer to a read. A client that wants the bytes alone gets them only if there is exactly one value. A
/// collection has no bytes to show, so that client gets its type and elements as JSON.
pub(super) async fn read(
    keys: &dyn KeyService,
    state: &ConnectionState,
    (key, read): (&[u8], ReadAnswer),
    wall_ms: u64,
    form: Form,
) -> Result<Response, Failure> {
    // A summary in place of the bytes would be taken for the value.
    let long_string =
        read.record.plain(wall_ms).filter(|it| form == Form::Raw && long_string_bytes(it).is_some());
    if let Some(summary) = long_string.and_then(summary_of) {
        return Err(Failure::too_long(summary.note));
    }
    let found = ReadResult {
        context: seal(keys, &read.record.token(), key),
        read,
        layout: keys.layout(),
        clock_threshold: keys.settings().clock_threshold,
        wall_ms,
    };
    let bytes = found.bytes(form);
    // Memory is reserved before the response is built, so that few large responses are built at a time.
    let guard = reserve_memory(keys, state, bytes).await?;
    let response = if bytes < HTTP_ASIDE_BYTES || found.is_raw(form) {
        found.response(form)
    } else {
        // A large response is built on another thread, so that it does not delay health checks.
        let made = spawn_blocking(move || found.response(form)).await;
        made.map_err(|_| Failure::not_ready("the server is stopping"))?
    };
    Ok(with_guard(guard, state, response).await)
}

impl ReadResult {
    fn viewer(&self) -> Viewer<'_> {
        let layout = self.layout.as_deref();
        Viewer { layout, clock_threshold: self.clock_threshold, wall_ms: self.wall_ms }
    }

    fn is_raw(&self, form: Form) -> bool {
        form == Form::Raw && matches!(self.viewer().live(&self.read.record)[..], [version] if !version.typed)
    }

    /// About how many bytes the answer takes.
    fn bytes(&self, form: Form) -> usize {
        let is_raw = self.is_raw(form);
        let bytes = |version| match (collection_of(version), bytes_of(version).map_or(0, <[u8]>::len)) {
            (Some(collection), _) => collection_view::json_bytes(&collection),
            (None, bytes) if is_raw => bytes,
            // In JSON, base64 takes four thirds of a value's size, and a value that is text also appears as text.
            (None, bytes) => bytes * 7 / 3,
        };
        self.viewer().live(&self.read.record).into_iter().map(bytes).sum()
    }

    fn response(&self, form: Form) -> Response {
        let (viewer, context) = (self.viewer(), self.context.as_deref());
        let live = viewer.live(&self.read.record);
        let contents = || KeyView::of(&self.read, &live, &viewer, context);
        let response = match (live.as_slice(), form) {
            ([], _) => Failure::rejected(StatusCode::NOT_FOUND, "no_value", "the key has no value")
                .with_more(&contents()),
            ([version], Form::Raw) => match (collection_of(version), &version.value) {
                (Some(collection), _) => json(&collection_view::json(&collection)),
                (None, Value::Bytes(bytes)) if !version.typed => {
                    with_type("application/octet-stream", bytes.clone().into())
                }
                (None, _) => match summary_of(version) {
                    Some(summary) => json(&summary),
                    None => with_type("application/octet-stream", Body::empty()),
                },
            },
            (several, Form::Raw) => {
                let message = format!(
                    "the key has {} concurrent values: merge them and write the result with the context",
                    several.len()
                );
                Failure::rejected(StatusCode::CONFLICT, "siblings", message).with_more(&contents())
            }
            (_, Form::Json) => json(&contents()),
        };
        with_headers(response, context, &self.read.receipt)
    }
}

/// The answer to a write.
pub(super) fn written(keys: &dyn KeyService, key: &[u8], written: &WriteAnswer, form: Form) -> Response {
    let context = seal(keys, &written.reply.token(), key);
    let response = match form {
        Form::Raw => StatusCode::NO_CONTENT.into_response(),
        Form::Json => {
            json(&WrittenView { context: context.as_deref(), receipt: ReceiptView::of(&written.receipt) })
        }
    };
    with_headers(response, context.as_deref(), &written.receipt)
}

/// The context as text. `None` if it is too long, and in a namespace.
fn seal(keys: &dyn KeyService, token: &Token, key: &[u8]) -> Option<String> {
    if clockwise_core::records::key::is_namespaced(key) {
        return None;
    }
    let layout = keys.layout()?;
    token.seal(&layout.spec().token_key, key).ok().map(|sealed| context::to_text(&sealed))
}

fn with_type(kind: &'static str, body: Body) -> Response {
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

fn with_headers(mut response: Response, context: Option<&str>, receipt: &Receipt) -> Response {
    let receipt = serde_json::to_string(&ReceiptView::of(receipt)).expect("strings and numbers are JSON");
    // A copy in a cache could be older than the level allows.
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    for (name, text) in [(CONTEXT, context), (RECEIPT, Some(&*receipt))] {
        // Both are printable ASCII.
        if let Some(value) = text.and_then(|text| HeaderValue::from_str(text).ok()) {
            response.headers_mut().insert(HeaderName::from_static(name), value);
        }
    }
    response
}

/// The response, which holds its memory until the body is sent.
pub(in crate::http) async fn with_guard(
    guard: ResourceGuard,
    state: &ConnectionState,
    response: Response,
) -> Response {
    let (head, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.expect("the body is in memory");
    // Smaller responses are not counted as memory.
    let in_flight =
        (bytes.len() >= UNCOUNTED_BYTES).then(|| state.responses.begin(&state.reader, bytes.len()));
    Response::from_parts(
        head,
        Bytes::from_owner(GuardedBytes { bytes, _guard: guard, _in_flight: in_flight }).into(),
    )
}

/// Bytes that count as client memory until they are dropped.
struct GuardedBytes {
    bytes: Bytes,
    _guard: ResourceGuard,
    _in_flight: Option<ResponseGuard>,
}

impl AsRef<[u8]> for GuardedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
