//! `/v1/keys/…`: hot keys, largest keys, keys with siblings, a search, prefixes, and one key in detail. `docs/operate/keys.md` is the manual.

mod elements;
mod named_key;
mod one_key;
mod page;
mod preview;

use super::{
    KeyReports, Served,
    guard::{self, Viewer},
    keys::Failure,
};
use crate::reports::keys::Grouping;
use axum::{
    Router,
    extract::State,
    http::request::Parts,
    response::Response,
    routing::{MethodRouter, get},
};
use clockwise_commands::{KeyQuery, KeyReport};
use clockwise_core::{limits::KEY_BYTES, protocol::request::Rejected, records::key::Database};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::oneshot;

pub(super) fn routes() -> Router<Arc<dyn Served>> {
    Router::new()
        .route("/v1/keys/hot", route_of(KeyReport::Hot))
        .route("/v1/keys/largest", route_of(KeyReport::Largest))
        .route("/v1/keys/siblings", route_of(KeyReport::Siblings))
        .route("/v1/keys/locked", route_of(KeyReport::Locked))
        .route("/v1/keys/search", route_of(KeyReport::Search))
        .route("/v1/keys/key", get(one_key::serve))
        .route("/v1/keys/prefixes", get(prefixes))
        .route("/v1/keys/elements", get(elements::serve))
}

fn route_of(report: KeyReport) -> MethodRouter<Arc<dyn Served>> {
    get(move |State(served): State<Arc<dyn Served>>, head: Parts| async move {
        let viewer = Viewer::of_keys(&*served, &head).await?;
        viewer.require(&[b"cw.keys", report.name().as_bytes()])?;
        let parameters = guard::parameters(&head.uri, &[report.options(), &["namespace"]].concat())?;
        answer(&*served, &viewer, KeyQuery::new(report), parameters, None).await
    })
}

/// The largest keys directly below a prefix, and sums of the others.
async fn prefixes(State(served): State<Arc<dyn Served>>, head: Parts) -> Result<Response, Failure> {
    let (viewer, report) = (Viewer::of_keys(&*served, &head).await?, KeyReport::Largest);
    viewer.require(&[b"cw.keys", report.name().as_bytes()])?;
    let known = [report.options(), &["namespace", "prefix", "delimiter"]].concat();
    let mut parameters = guard::parameters(&head.uri, &known)?;
    let delimiter = match parameters.remove("delimiter").as_deref() {
        None => b':',
        Some(&[byte @ b' '..=b'~']) => byte,
        Some(_) => {
            return Err(Failure::bad_request("`delimiter`: expected one printable ASCII character"));
        }
    };
    let grouping = Grouping { prefix: parameters.remove("prefix").unwrap_or_default(), delimiter };
    if !grouping.is_valid() {
        return Err(Failure::bad_request(format!("`prefix`: expected at most {KEY_BYTES} bytes")));
    }
    answer(&*served, &viewer, KeyQuery::new(report), parameters, Some(grouping)).await
}

async fn answer(
    served: &dyn Served,
    viewer: &Viewer<'_>,
    mut query: KeyQuery,
    mut parameters: BTreeMap<&'static str, Vec<u8>>,
    grouping: Option<Grouping>,
) -> Result<Response, Failure> {
    query.namespace = viewer.login.namespace(parameters.remove("namespace").as_deref())?;
    for (name, value) in parameters {
        query.set(name, &value).map_err(|why| Failure::bad_request(format!("`{name}`: {why}")))?;
    }
    require_database(viewer, query.database.unwrap_or_default())?;
    let (done, json) = oneshot::channel();
    // The client may have gone.
    let done = move |json: String| drop(done.send(json));
    reports(served)?.begin(query, grouping, Arc::clone(viewer.user()), done).map_err(Failure::of_rejected)?;
    let json = json.await.map_err(|_| Failure::of_rejected(Rejected::NotReady))?;
    viewer.counted(json).await
}

fn reports(served: &dyn Served) -> Result<KeyReports, Failure> {
    served.key_reports().ok_or_else(|| Failure::of_rejected(Rejected::NotReady))
}

/// Every user begins in database 0. Any other database needs the right to select it.
fn require_database(viewer: &Viewer<'_>, database: Database) -> Result<(), Failure> {
    match database.number() {
        0 => Ok(()),
        _ => viewer.require(&[b"select", database.to_string().as_bytes()]),
    }
}
