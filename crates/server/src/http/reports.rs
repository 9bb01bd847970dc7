//! The read-only routes about the cluster and its users. Each needs the right to the command that shows the same.
//! `docs/reference/http-cluster.md` is the manual.

use super::{
    Served,
    guard::{self, Viewer},
    keys::Failure,
    tls::Security,
};
use crate::{
    access::namespaces::{may_enter, may_list},
    reports::cluster::{self, Listing, Reports, Snapshot},
};
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
    routing::get,
};
use clockwise_admin::error::ErrorKind;
use clockwise_policy::Role;
use clockwise_wire::decimal;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::task::spawn_blocking;

type Backend = State<Arc<dyn Served>>;
type Answer = Result<Response, Failure>;

const STATUS: &[&[u8]] = &[b"cw.status"];
const CHANGE: &[&[u8]] = &[b"cw.change", b"status"];
const USERS: &[&[u8]] = &[b"acl", b"list"];
const NAMESPACES: &[&[u8]] = &[b"cw.namespace", b"list"];
/// Shows the user of a namespace its own figures.
const INFO: &[&[u8]] = &[b"info"];
const POLICY: &[&[u8]] = &[b"cw.policy"];

pub(super) fn routes() -> Router<Arc<dyn Served>> {
    Router::new()
        .route("/v1/openapi.json", get(openapi))
        .route("/v1/whoami", get(who_am_i))
        .route("/v1/session", get(session))
        .route(
            "/v1/cluster",
            get(|served, head| surveyed(served, head, STATUS, |snapshot, _| cluster::cluster(snapshot))),
        )
        .route(
            "/v1/servers",
            get(|served, head| surveyed(served, head, STATUS, |it, _| cluster::servers(it))),
        )
        .route("/v1/events", get(|served, head| surveyed(served, head, STATUS, cluster::events)))
        .route("/v1/change", get(|served, head| surveyed(served, head, CHANGE, |it, _| cluster::change(it))))
        .route("/v1/ring", get(ring))
        .route("/v1/namespaces", get(namespaces))
        .route("/v1/users", get(|served, head| of_policy(served, head, USERS, Reports::users)))
        .route("/v1/policy", get(|served, head| of_policy(served, head, POLICY, Reports::policy)))
        .route("/v1/clients", get(|served, head| listed(served, head, Listing::Clients)))
        .route("/v1/settings", get(|served, head| listed(served, head, Listing::Settings)))
        .route("/v1/slowlog", get(|served, head| listed(served, head, Listing::SlowLog)))
}

/// The description is the same on every server of a version, so it needs no login.
async fn openapi(State(served): Backend, head: Parts) -> Response {
    guard::refuse_host(&*served, &head.headers).unwrap_or_else(|| {
        ([(header::CONTENT_TYPE, "application/json")], include_str!("openapi.json")).into_response()
    })
}

/// Refuses the user of a namespace, as released versions do.
async fn who_am_i(State(served): Backend, head: Parts) -> Answer {
    describe(&Viewer::of_status(&*served, &head).await?, &*served, &head)
}

async fn session(State(served): Backend, head: Parts) -> Answer {
    describe(&Viewer::of_session(&*served, &head).await?, &*served, &head)
}

fn describe(viewer: &Viewer<'_>, served: &dyn Served, head: &Parts) -> Answer {
    guard::parameters(&head.uri, &[])?;
    let user = viewer.user();
    let may = |words| user.namespace().is_none() && viewer.may(words);
    // A proxy in front may add or remove TLS, so the browser cannot tell.
    let security = head.extensions.get::<Arc<Security>>();
    let description = json!({
        "user": String::from_utf8_lossy(user.name()),
        "role": Role::of(user).map(Role::name),
        "has_password": !viewer.login.needs_no_password(),
        "namespace": user.namespace(),
        "server": reports(served)?.own_name(),
        "address": reports(served)?.own_address(),
        "tls": security.is_some_and(|it| it.is_encrypted || it.tls.is_required()),
        "version": env!("CARGO_PKG_VERSION"),
        "may": {
            "cluster": may(STATUS),
            "change": may(CHANGE),
            "namespaces": may_list(user) || user.namespace().is_some() && viewer.may(INFO),
            "enter_namespaces": may_enter(user),
            "users": may(USERS),
            "policy": may(POLICY),
            "clients": may(Listing::Clients.command()),
            "settings": may(Listing::Settings.command()),
            "slowlog": may(Listing::SlowLog.command()),
            "keys": viewer.may(&[b"cw.keys", b"search"]),
            "administer": may(&[b"acl", b"setuser", user.name()]),
        },
    });
    Ok(guard::json_text(description.to_string()))
}

/// `show` learns whether the user may list clients: a report names them to nobody else.
async fn surveyed(
    State(served): Backend,
    head: Parts,
    right: &[&[u8]],
    show: fn(&Snapshot, bool) -> Value,
) -> Answer {
    let viewer = Viewer::of_status(&*served, &head).await?;
    viewer.require(right)?;
    guard::parameters(&head.uri, &[])?;
    let snapshot = reports(&*served)?.snapshot().await.ok_or_else(stopping)?;
    let may_list_clients = viewer.may(Listing::Clients.command());
    answer(&viewer, move || show(&snapshot, may_list_clients)).await
}

async fn ring(State(served): Backend, head: Parts) -> Answer {
    let viewer = Viewer::of_status(&*served, &head).await?;
    viewer.require(STATUS)?;
    let known = guard::parameters(&head.uri, &["epoch"])?.remove("epoch").map(|epoch| {
        let epoch = decimal::parse_i64(&epoch).and_then(|epoch| u64::try_from(epoch).ok());
        epoch.ok_or_else(|| Failure::bad_request("`epoch` must be a number, 0 or more"))
    });
    let known = known.transpose()?;
    let snapshot = reports(&*served)?.snapshot().await.ok_or_else(stopping)?;
    answer(&viewer, move || cluster::ring(&snapshot, known)).await
}

async fn namespaces(State(served): Backend, head: Parts) -> Answer {
    let viewer = Viewer::of_keys(&*served, &head).await?;
    let own = viewer.login.namespace(None)?;
    if !may_list(viewer.user()) {
        viewer.require(if own.is_some() { INFO } else { NAMESPACES })?;
    }
    guard::parameters(&head.uri, &[])?;
    let reports = Arc::clone(reports(&*served)?);
    let snapshot = reports.snapshot().await.ok_or_else(stopping)?;
    answer(&viewer, move || reports.namespaces(&snapshot, own)).await
}

async fn of_policy(
    State(served): Backend,
    head: Parts,
    right: &[&[u8]],
    show: fn(&Reports) -> Value,
) -> Answer {
    let viewer = Viewer::of(&*served, &head).await?;
    viewer.require(right)?;
    guard::parameters(&head.uri, &[])?;
    let reports = Arc::clone(reports(&*served)?);
    answer(&viewer, move || show(&reports)).await
}

async fn listed(State(served): Backend, head: Parts, listing: Listing) -> Answer {
    let viewer = Viewer::of(&*served, &head).await?;
    viewer.require(listing.command())?;
    let named = guard::parameters(&head.uri, &["server"])?.remove("server");
    let reports = reports(&*served)?;
    let server = named.map(|name| String::from_utf8_lossy(&name).into_owned()).or_else(|| reports.own_name());
    let reply = reports.list(listing, server.as_deref()).await.map_err(|error| match error.kind {
        ErrorKind::NotFound => Failure::rejected(StatusCode::NOT_FOUND, "no_such_server", error.message),
        ErrorKind::Local => Failure::overloaded(error.message),
        _ => Failure::rejected(StatusCode::BAD_GATEWAY, "server_unavailable", error.message),
    })?;
    let user = Arc::clone(viewer.user());
    answer(&viewer, move || listing.show(server, &reply, &user)).await
}

/// Builds the response on the thread for large responses, so that health checks do not wait.
async fn answer(viewer: &Viewer<'_>, show: impl FnOnce() -> Value + Send + 'static) -> Answer {
    let text = spawn_blocking(move || show().to_string()).await.map_err(|_| stopping())?;
    viewer.counted(text).await
}

fn reports(served: &dyn Served) -> Result<&Arc<Reports>, Failure> {
    served.reports().ok_or_else(|| Failure::not_ready("this server is reading its data"))
}

fn stopping() -> Failure {
    Failure::not_ready("the server is stopping")
}
