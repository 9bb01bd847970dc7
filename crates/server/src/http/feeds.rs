//! `/v1/changes/NAME`: reads and acknowledges a change feed. `docs/develop/changes.md` is the manual.

use super::{
    Feeds, Served,
    guard::{self, Viewer},
    keys::Failure,
};
use axum::{
    Router,
    extract::State,
    http::{StatusCode, request::Parts},
    response::Response,
    routing::{get, post},
};
use clockwise_commands::{FeedQuery, FeedStart, feed::FeedError};
use clockwise_core::protocol::request::Rejected;
use std::sync::Arc;

const PATH: &str = "/v1/changes/";

pub(super) fn routes() -> Router<Arc<dyn Served>> {
    Router::new().route("/v1/changes/{name}", get(read)).route("/v1/changes/{name}/ack", post(acknowledge))
}

fn feeds_and_name<'a>(served: &dyn Served, head: &'a Parts) -> Result<(Feeds, &'a str), Failure> {
    let name = head.uri.path().strip_prefix(PATH).and_then(|rest| rest.split('/').next());
    Ok((served.feeds().ok_or_else(|| Failure::of_rejected(Rejected::NotReady))?, name.unwrap_or_default()))
}

async fn read(State(served): State<Arc<dyn Served>>, head: Parts) -> Result<Response, Failure> {
    let viewer = Viewer::of_keys(&*served, &head).await?;
    viewer.require(&[b"cw.changes", b"read", b"name"])?;
    let mut parameters = guard::parameters(&head.uri, &[&FeedQuery::OPTIONS[..], &["namespace"]].concat())?;
    let (namespace, mut query) =
        (viewer.login.namespace(parameters.remove("namespace").as_deref())?, FeedQuery::default());
    for (option, text) in &parameters {
        let refused = |why| if *option == "from" { bad_position(why) } else { Failure::bad_request(why) };
        query.set(option, text).map_err(refused)?;
    }
    let (feeds, name) = feeds_and_name(&*served, &head)?;
    let read = feeds.read(viewer.user(), (namespace, name), query).await.map_err(failure)?;
    let changes = read.lines.join(&b","[..]);
    let changes = String::from_utf8_lossy(&changes);
    viewer
        .counted(format!(
            r#"{{"position":"{}","lag_ms":{},"changes":[{changes}]}}"#,
            read.position, read.lag_ms
        ))
        .await
}

async fn acknowledge(State(served): State<Arc<dyn Served>>, head: Parts) -> Result<StatusCode, Failure> {
    let viewer = Viewer::of_keys(&*served, &head).await?;
    viewer.require(&[b"cw.changes", b"ack", b"name", b"position"])?;
    let mut parameters = guard::parameters(&head.uri, &["position", "namespace"])?;
    let namespace = viewer.login.namespace(parameters.remove("namespace").as_deref())?;
    let text = parameters.remove("position").ok_or_else(|| Failure::bad_request("`position` is missing"))?;
    let position = FeedStart::position(&text).map_err(bad_position)?;
    let (feeds, name) = feeds_and_name(&*served, &head)?;
    feeds.acknowledge(viewer.user(), (namespace, name), position).await.map_err(failure)?;
    Ok(StatusCode::NO_CONTENT)
}

fn bad_position(why: &str) -> Failure {
    Failure::rejected(StatusCode::BAD_REQUEST, "bad_position", why)
}

fn failure(error: FeedError) -> Failure {
    let text = error.text();
    let why = text.split_once(' ').map_or("", |(_code, why)| why);
    match error {
        FeedError::Failed(failure) => Failure::of_read(&failure),
        FeedError::Missing(_) => Failure::rejected(StatusCode::NOT_FOUND, "no_such_feed", why),
        FeedError::Lost(_) => Failure::rejected(StatusCode::GONE, "feed_lost", why),
        FeedError::Forbidden => Failure::forbidden(why.to_owned()),
        FeedError::BadPosition(_) => bad_position(why),
    }
}
