//! The routes of the HTTP listener.

use super::exposition::TextFormat;
use super::keys::Failure;
use super::{Check, Served, console, guard, keys, namespace_metrics, reports};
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
        .merge(super::feeds::routes())
        .fallback(async |uri: Uri| console::not_found(&uri))
        .method_not_allowed_fallback(no_such_method)
        .layer(middleware::from_fn(every_request))
        .with_state(served)
}

/// Middleware for all paths: refuses requests that lack TLS and unsupported transfer codings, and sets common headers.
async fn every_request(request: Request, next: Next) -> Response {
    // Only `chunked` is decoded. A value in another coding would be stored as it came.
    let mut codings = request.headers().get_all(header::TRANSFER_ENCODING).iter();
    let is_chunked = |coding: &HeaderValue| coding.as_bytes().trim_ascii().eq_ignore_ascii_case(b"chunked");
    // `Basic` opens the login dialog of a browser, and the console has its own.
    let is_for_key = request.uri().path().starts_with(keys::PATH);
    let scheme = if is_for_key {
        r#"Basic realm="clockwise", charset="UTF-8""#
    } else {
        r#"Bearer realm="clockwise""#
    };
    let mut response = if let Some(refusal) = guard::refuse_insecure(&request) {
        keys::discard(request);
        refusal
    } else if codings.next().is_none_or(is_chunked) && codings.next().is_none() {
        next.run(request).await
    } else {
        keys::discard(request);
        let why = "the only `Transfer-Encoding` is `chunked`; nothing was written";
        Failure::rejected(StatusCode::NOT_IMPLEMENTED, "not_implemented", why).into_response()
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(scheme));
    }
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
    verdict(served.ask_to_stop().await, "not_safe_to_stop", r#"{"status":"safe_to_stop"}"#)
}

fn verdict(answer: Result<(), String>, code: &'static str, yes: &'static str) -> Response {
    match answer {
        Ok(()) => json(yes),
        Err(reason) => {
            let mut failure = Failure::rejected(StatusCode::SERVICE_UNAVAILABLE, code, reason);
            failure.retry_after_s = None;
            failure.into_response()
        }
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
    let format = TextFormat::requested(&head.headers);
    ([(header::CONTENT_TYPE, format.content_type())], format.encode(families)).into_response()
}

async fn no_such_method(method: Method, uri: Uri) -> impl IntoResponse {
    let why = format!("{} does not take {method}", uri.path());
    let allowed = match uri.path() {
        path if path.starts_with(keys::PATH) => "GET, HEAD, PUT, DELETE",
        path if path.ends_with("/ack") => "POST",
        _ => "GET, HEAD",
    };
    ([(header::ALLOW, allowed)], Failure::rejected(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", why))
}

fn json(text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], text).into_response()
}
