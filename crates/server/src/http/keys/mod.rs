//! `/v1/kv/KEY`: reads, writes and deletes a key. `docs/reference/http.md` is the manual.

mod answer;
mod contents;
mod failure;
mod input;
mod login;
mod paged;
mod target;

/// Reserves client memory until the result is dropped. Waits while too little is free, and meanwhile closes connections
/// that read their responses too slowly.
pub(super) async fn reserve_memory(
    keys: &dyn KeyService,
    state: &ConnectionState,
    bytes: usize,
) -> Result<ResourceGuard, Failure> {
    let guard = async {
        tokio::select! {
            biased;
            guard = keys.hold(bytes) => guard,
            never = state.responses.evict_slow_clients(bytes) => match never {},
        }
    };
    timeout(Duration::from_millis(SLOWED_MS), guard).await.map_err(|_| Failure::no_memory())
}

#[cfg(test)]
mod tests;

use super::{KeyService, Served, connection::ConnectionState};
use crate::{limits::SLOWED_MS, reports::version_view::has_collection, state::queues::ResourceGuard};
use answer::Form;
pub(super) use answer::with_guard;
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, Method, header, request::Parts},
    response::{IntoResponse, Response},
    routing::get,
};
use bytes::Bytes;
use clockwise_core::{
    protocol::request::{Basis, Level, Op, Outcome, Request as KeyRequest},
    records::{key, slot::Slot, version::Token},
};
use clockwise_wire::context;
pub(super) use failure::Failure;
use input::RequestBody;
pub(super) use login::{Login, is_open};
pub(super) use paged::complete;
use std::{sync::Arc, time::Duration};
pub(super) use target::decode;
use target::{Target, Verb};
use tokio::time::timeout;

/// The path before the key.
pub(super) const PATH: &str = "/v1/kv/";
/// The context of what a client has seen, in requests and answers.
const CONTEXT: &str = "x-clockwise-context";
/// The header with the receipt: which servers acknowledged the request.
const RECEIPT: &str = "x-clockwise-receipt";

pub(super) fn routes() -> Router<Arc<dyn Served>> {
    let methods = || get(serve).put(serve).delete(serve);
    Router::new().route("/v1/kv/", methods()).route("/v1/kv/{*key}", methods())
}

async fn serve(State(served): State<Arc<dyn Served>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let mut input = RequestBody::new(body, &head.headers);
    match answer(&*served, &head, &mut input).await {
        Ok(response) => response,
        Err(failure) => {
            input.drop_rest();
            failure.into_response()
        }
    }
}

/// Drops the body of a request that is refused.
pub(super) fn discard(request: Request) {
    let (head, body) = request.into_parts();
    RequestBody::new(body, &head.headers).drop_rest();
}

/// Validates the request, cheapest checks first, and carries it out.
async fn answer(served: &dyn Served, head: &Parts, input: &mut RequestBody) -> Result<Response, Failure> {
    let keys = served.keys().map_err(Failure::not_ready)?;
    let state = ConnectionState::of(head);
    let login = Login::of(keys, head).await?;
    login.check_browser(&head.headers)?;
    if !state.become_client(keys) {
        return Err(Failure::too_many_clients());
    }
    let verb = match head.method {
        Method::PUT => Verb::Put,
        Method::DELETE => Verb::Delete,
        _ => Verb::Get,
    };
    let target = target::read(&head.uri, verb)?;
    login.check(verb, &target, &head.headers)?;
    let Target { options, expiry, .. } = target;
    let namespace = login.namespace(target.namespace.as_deref())?;
    let key = key::stored(target.database.within(namespace), target.key.clone());
    if namespace.is_some() {
        refuse_weak_level(keys, &key, options.level(Level::MAJORITY))?;
    }
    let form = Form::requested(&head.headers);
    let mut guard = None;
    let op = match verb {
        Verb::Get => Op::Get,
        Verb::Put => {
            refuse_conditions(&head.headers)?;
            let basis = basis(keys, &key, &head.headers)?;
            let (value, memory) = input.value(keys, state).await?;
            guard = Some(memory);
            // The client decides when the value arrives, and may have lost its rights by then.
            if login.is_outdated() {
                let login = Login::of(keys, head).await?;
                login.check(verb, &target, &head.headers)?;
                if login.namespace(target.namespace.as_deref())? != namespace {
                    return Err(Failure::not_ready(REPLACED));
                }
            }
            Op::Set { basis, value, expires_ms: expiry.map(|expiry| expiry.at_ms(keys.wall_ms())) }
        }
        Verb::Delete => {
            refuse_conditions(&head.headers)?;
            Op::Delete { basis: basis(keys, &key, &head.headers)? }
        }
    };
    let level = options.level(login.levels(namespace).of(&op, head.headers.contains_key(CONTEXT)));
    let timeout_ms = options.timeout_ms.unwrap_or(keys.request_defaults().timeout_ms);
    let request = |op| KeyRequest { key: key.clone(), op, level, timeout_ms };
    let outcome = keys.request(request(op), options.timeout_ms, guard).await;
    refuse_replaced(keys, namespace)?;
    match outcome {
        Outcome::Read(mut read) => {
            let wall_ms = keys.wall_ms();
            if has_collection(&read.record, wall_ms) {
                login.check_collection(&target)?;
                let completed = complete(keys, &request(Op::Get), &mut read).await;
                refuse_replaced(keys, namespace).and(completed)?;
            }
            answer::read(keys, state, (&key, read), wall_ms, form).await
        }
        Outcome::Written(written) => Ok(answer::written(keys, &key, &written, form)),
        other => Err(Failure::of(&other)),
    }
}

const REPLACED: &str = "the namespace was replaced or removed meanwhile; nothing was applied";

/// If the namespace was replaced meanwhile, the outcome is that of keys which no client sees any more.
fn refuse_replaced(keys: &dyn KeyService, namespace: Option<key::Namespace>) -> Result<(), Failure> {
    let is_gone =
        namespace.is_some_and(|it| keys.policy().is_some_and(|now| now.namespaces.find(it).is_none()));
    if is_gone { Err(Failure::not_ready(REPLACED)) } else { Ok(()) }
}

/// A client that names a weak level expects an answer without a majority, which a namespace does not give.
fn refuse_weak_level(keys: &dyn KeyService, key: &[u8], named: Level) -> Result<(), Failure> {
    let owners = keys.layout().map_or(0, |layout| layout.owners(Slot::of(key)).len());
    let why = "every request in a namespace needs a majority of its owners: leave the level out";
    if named.at_least_majority(owners) == named { Ok(()) } else { Err(Failure::bad_request(why)) }
}

/// A write with a context is causal, one without is plain.
fn basis(keys: &dyn KeyService, key: &[u8], headers: &HeaderMap) -> Result<Basis, Failure> {
    let mut given = headers.get_all(CONTEXT).iter();
    let Some(text) = given.next() else { return Ok(Basis::Plain) };
    if key::is_namespaced(key) {
        return Err(Failure::bad_context(
            "a namespace has one order of writes, and so no siblings and no contexts",
        ));
    }
    if given.next().is_some() {
        return Err(Failure::bad_context("there are two contexts: send the last one that you got"));
    }
    let sealed =
        context::from_text(text.as_bytes()).map_err(|error| Failure::bad_context(without_code(&error)))?;
    let layout = keys.layout().ok_or_else(|| Failure::not_ready("this server is in no cluster yet"))?;
    let token = Token::open(Bytes::from(sealed), &layout.spec().token_key, key);
    token.map(Basis::Causal).map_err(|_| Failure::bad_context("it is damaged, forged, or of another key"))
}

/// A client that sends a condition relies on it, so a write with one is refused rather than applied unconditionally.
fn refuse_conditions(headers: &HeaderMap) -> Result<(), Failure> {
    let conditions =
        [header::IF_MATCH, header::IF_NONE_MATCH, header::IF_UNMODIFIED_SINCE, header::CONTENT_RANGE];
    match conditions.iter().find(|name| headers.contains_key(*name)) {
        Some(name) => Err(Failure::bad_request(format!("`{name}` is not supported; nothing was written"))),
        None => Ok(()),
    }
}

/// The text of a Redis error without the prefix `ERR`.
fn without_code(error: &clockwise_wire::error::WireError) -> &str {
    error.text().strip_prefix("ERR ").unwrap_or(error.text())
}
