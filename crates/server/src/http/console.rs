//! Serves the files of the console, which are compiled in from the folder `console` of this crate. They hold no data, so they
//! need no login.

use super::keys::Failure;
use super::{Served, guard::refuse_host};
use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, Uri, header},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use std::sync::Arc;

/// Only the server's own files may run, load or be asked. Trusted Types make the browser refuse every call that parses markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($name:literal,)*) => {
        &[
            ("/ui", include_str!("../../console/index.html")),
            $((concat!("/ui/", $name), include_str!(concat!("../../console/", $name))),)*
        ]
    };
}

/// The path and the text of each file.
const FILES: &[(&str, &str)] = files![
    "icon.svg",
    "lib/dom.js",
    "lib/format.js",
    "lib/http.js",
    "lib/live.js",
    "lib/route.js",
    "lib/text.js",
    "lib/theme.js",
    "main.js",
    "pages/access.js",
    "pages/elements.js",
    "pages/key.js",
    "pages/keys.js",
    "pages/login.js",
    "pages/namespaces.js",
    "pages/overview.js",
    "pages/prefixes.js",
    "pages/ring.js",
    "pages/scan.js",
    "pages/servers.js",
    "parts/blocks.js",
    "parts/chart.js",
    "parts/collection.js",
    "parts/command.js",
    "parts/icons.js",
    "parts/json.js",
    "parts/state.js",
    "ring/change.js",
    "ring/geometry.js",
    "ring/picture.js",
    "shell.js",
    "style/base.css",
    "style/pages.css",
    "style/parts.css",
    "style/ring.css",
    "style/shell.css",
];

/// The redirects are relative, so that a proxy may put a prefix in front of the paths.
pub(super) fn routes() -> Router<Arc<dyn Served>> {
    Router::new()
        .route("/", get(async || Redirect::to("ui")))
        .route("/ui", get(file))
        .route("/ui/", get(async || Redirect::to("../ui")))
        .route("/ui/{*file}", get(file))
}

async fn file(State(served): State<Arc<dyn Served>>, uri: Uri, headers: HeaderMap) -> Response {
    if let Some(refusal) = refuse_host(&*served, &headers) {
        return refusal;
    }
    let Some((path, text)) = FILES.iter().find(|(path, _)| *path == uri.path()) else {
        return not_found(&uri);
    };
    let headers = [
        (header::CONTENT_TYPE, content_type(path)),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::REFERRER_POLICY, "no-referrer"),
        // After an upgrade a browser must not mix the modules of two versions.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, *text).into_response()
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    }
}

pub(super) fn not_found(uri: &Uri) -> Response {
    let why = format!("there is nothing at {}", uri.path());
    Failure::rejected(StatusCode::NOT_FOUND, "not_found", why).into_response()
}
