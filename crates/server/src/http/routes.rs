//! The routes of the HTTP listener.

use super::{
    Check, ErrorBody, Served, console, exposition, guard, keys, namespace_metrics, plain_text, reports, tls,
};
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, Uri, header, request::Parts},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::get,
};
use std::sync::Arc;

type Backend = Arc<dyn Served>;

pub(super) fn router(served: Backend) -> Router {
    Router::new()
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .route("/health/serving", get(serving))
        .route("/health/quorum", get(quorum))
        .route("/health/safe-to-stop", get(safe_to_stop))
        .route("/metrics", get(metrics))
        .merge(keys::routes())
        .merge(reports::routes())
        .merge(console::routes())
        .merge(super::key_reports::routes())
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .layer(middleware::from_fn(every_request))
        .with_state(served)
}

/// Middleware for all paths: refuses requests that lack TLS and unsupported transfer codings, and sets `nosniff`.
async fn every_request(request: Request, next: Next) -> Response {
    // Only `chunked` is decoded. A value in another coding would be stored as it came.
    let mut codings = request.headers().get_all(header::TRANSFER_ENCODING).iter();
    let is_chunked = |coding: &HeaderValue| coding.as_bytes().trim_ascii().eq_ignore_ascii_case(b"chunked");
    let mut response = if let Some(refusal) = tls::refusal(&request) {
        keys::discard(request);
        refusal
    } else if codings.next().is_none_or(is_chunked) && codings.next().is_none() {
        next.run(request).await
    } else {
        keys::discard(request);
        ErrorBody::rejected(
            "not_implemented",
            "the only `Transfer-Encoding` is `chunked`; nothing was written",
        )
        .with_status(StatusCode::NOT_IMPLEMENTED)
    };
    // Browsers must not run a stored value as a page or a script.
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn live(State(served): State<Backend>) -> Response {
    verdict(served.check(Check::Live), "not_live", r#"{"status":"live"}"#)
}

async fn ready(State(served): State<Backend>, uri: Uri) -> Response {
    let asks_for_complete = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        name == "complete" && !matches!(value, "false" | "0")
    };
    let is_complete = uri.query().unwrap_or_default().split('&').any(asks_for_complete);
    // Still ready, because reads go on.
    let full = r#"{"status":"ready","writes":"refused: the disk is full"}"#;
    verdict(
        served.check(if is_complete { Check::Complete } else { Check::Ready }),
        "not_ready",
        if served.disk_full() { full } else { r#"{"status":"ready"}"# },
    )
}

async fn serving(State(served): State<Backend>) -> Response {
    verdict(served.check(Check::Serving), "not_serving", r#"{"status":"serving"}"#)
}

async fn quorum(State(served): State<Backend>) -> Response {
    let full = r#"{"status":"quorum","writes":"refused: the disks of too many owners are full"}"#;
    match served.check(Check::WriteQuorum) {
        Ok(()) => json(r#"{"status":"quorum"}"#),
        Err(_) => verdict(served.check(Check::Quorum), "no_quorum", full),
    }
}

async fn safe_to_stop(State(served): State<Backend>) -> Response {
    verdict(served.check(Check::SafeToStop), "not_safe_to_stop", r#"{"status":"safe_to_stop"}"#)
}

fn verdict(answer: Result<(), String>, code: &str, yes: &'static str) -> Response {
    match answer {
        Ok(()) => json(yes),
        Err(reason) => ErrorBody::rejected(code, reason).with_status(StatusCode::SERVICE_UNAVAILABLE),
    }
}

/// The metrics in OpenMetrics, unless the client accepts only the older text format.
async fn metrics(State(served): State<Backend>, head: Parts) -> Response {
    let mut families = served.families();
    if let Some(reports) = served.reports() {
        let mut usage = reports.own_usage();
        if !usage.is_empty() && !guard::may_list_namespaces(&*served, &head).await {
            usage.retain(|it| reports.is_open_to_strangers(&it.name));
        }
        if !usage.is_empty() {
            families.extend(namespace_metrics::families(&usage));
        }
    }
    let (kind, text) = if plain_text::is_requested(&head.headers) {
        (plain_text::CONTENT_TYPE, plain_text::encode(&families))
    } else {
        (exposition::CONTENT_TYPE, exposition::encode(families))
    };
    match text {
        Ok(text) => ([(header::CONTENT_TYPE, kind)], text).into_response(),
        Err(error) => {
            tracing::error!(%error, "the metrics cannot be written");
            ErrorBody::rejected("internal", "the metrics cannot be written")
                .with_status(StatusCode::INTERNAL_SERVER_ERROR)
        }
    }
}

async fn no_such_path(uri: Uri) -> Response {
    ErrorBody::rejected("not_found", format!("there is nothing at {}", uri.path()))
        .with_status(StatusCode::NOT_FOUND)
}

async fn no_such_method(method: Method, uri: Uri) -> Response {
    let mut response =
        ErrorBody::rejected("method_not_allowed", format!("{} does not take {method}", uri.path()))
            .with_status(StatusCode::METHOD_NOT_ALLOWED);
    let allowed = if uri.path().starts_with(keys::PATH) { "GET, HEAD, PUT, DELETE" } else { "GET, HEAD" };
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}

fn json(text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], text).into_response()
}
