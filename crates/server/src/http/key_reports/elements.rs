//! `/v1/keys/elements`: one page of a collection of any size. The route runs the commands of a Redis client, with the user's rights.

use super::{
    named_key::{NamedKey, number},
    page::{ElementPage, PageCursor, PageQuery, SHOWN_BYTES, group},
    reports,
};
use crate::{
    http::{
        Served,
        guard::{self, Viewer},
        keys::Failure,
    },
    limits::TICK_MS,
};
use axum::{extract::State, http::request::Parts, response::Response};
use clockwise_commands::{
    Answer, Call, ChangeResult, Dispatch, Environment, RunState, RunThread, Runner,
    collection::{Collection, Root, ValueType},
};
use clockwise_core::{
    changes::change::Entry,
    protocol::request::{Op, Outcome},
};
use clockwise_wire::resp::{Args, Reply};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

const ELEMENTS: u64 = 50;
const MOST_ELEMENTS: u64 = 100;
const MOST_GROUPS: usize = 100;
/// A command whose reply is too large for one request reads the whole collection. It is given up above this size.
const WHOLE_BYTES: usize = 2 * 1024 * 1024;

pub(super) async fn serve(State(served): State<Arc<dyn Served>>, head: Parts) -> Result<Response, Failure> {
    let viewer = Viewer::of_keys(&*served, &head).await?;
    let parameters = guard::parameters(&head.uri, &["key", "db", "namespace", "cursor", "limit"])?;
    let limit = number(&parameters, "limit", ELEMENTS, 1..=MOST_ELEMENTS)? as usize;
    let from = parameters.get("cursor").map_or(Some(PageCursor::default()), |text| PageCursor::parse(text));
    let from =
        from.ok_or_else(|| Failure::bad_request("`cursor`: expected the cursor of an earlier answer"))?;
    let (keys, key) = (viewer.service(), NamedKey::of(&parameters, &viewer, b"cw.read")?);
    let _permit = reports(&*served)?.permit().map_err(Failure::of_rejected)?;
    let entry = match keys.request(key.request(&viewer, Op::Get), None, None).await {
        Outcome::Read(read) => read.record.plain(keys.wall_ms()).and_then(|version| version.entry()),
        other => return Err(Failure::of(&other)),
    };
    let (kind, query) = (entry.as_ref().map(ValueType::of), entry.and_then(|it| query_for(&it, from, limit)));
    let page = match query {
        Some(query) => read_page(&viewer, &key, query).await?,
        None => ElementPage::default(),
    };
    let xinfo: [&[u8]; 3] = [b"xinfo", b"groups", &key.name];
    let groups = match kind == Some(ValueType::Stream) && viewer.may(&xinfo) {
        true => run(&viewer, &key, &xinfo).await?,
        false => None,
    };
    let groups = groups.as_ref().and_then(Reply::as_elements);
    let json = json!({
        "type": kind.map_or("none", ValueType::name),
        "length": query.map_or(0, |query| query.length),
        "elements": page.elements,
        "cursor": page.next.map(PageCursor::text),
        "groups": groups.map(|all| all.iter().take(MOST_GROUPS).map(group).collect::<Value>()),
        "group_count": groups.map(<[_]>::len),
    })
    .to_string();
    viewer.counted(json).await
}

/// `None` for a string. Large elements make a page shorter, so that few are cut.
fn query_for(entry: &Entry, from: PageCursor, limit: usize) -> Option<PageQuery> {
    let kind = Some(ValueType::of(entry)).filter(|kind| *kind != ValueType::String)?;
    let (length, bytes, is_inline) = match Root::of(entry) {
        Some(root) => (root.shown_len(), root.item_bytes(), false),
        None => Collection::of(entry).map(|it| (it.shown_len(), it.item_bytes(), true))?,
    };
    let count = (length.saturating_mul(SHOWN_BYTES / 2) / bytes.max(1)).clamp(1, limit);
    Some(PageQuery { kind, length, is_inline, from, count })
}

async fn read_page(
    viewer: &Viewer<'_>,
    key: &NamedKey,
    mut query: PageQuery,
) -> Result<ElementPage, Failure> {
    while query.count > 0 {
        let (command, options) = query.command();
        let mut words = vec![command.as_bytes(), &key.name];
        words.extend(options.split(' ').map(str::as_bytes));
        match run(viewer, key, &words).await? {
            Some(reply) => {
                return query
                    .page(&reply)
                    .ok_or_else(|| Failure::not_ready("an owner's reply cannot be read"));
            }
            None => query.count /= 2,
        }
    }
    Err(Failure::not_ready("these elements cannot be read in a page now: use a Redis client"))
}

/// Runs a read of the key. `None`: the read would need all of a large collection.
pub(super) async fn run(
    viewer: &Viewer<'_>,
    key: &NamedKey,
    words: &[&[u8]],
) -> Result<Option<Reply>, Failure> {
    viewer.require(words)?;
    let (keys, defaults) = (viewer.service(), viewer.service().request_defaults());
    let layout = keys.layout().ok_or_else(|| Failure::not_ready("this server is in no cluster yet"))?;
    let env = Environment {
        read: viewer.read_level(key.database),
        timeout_ms: defaults.timeout_ms,
        deadline_ms: Some(defaults.timeout_ms),
        replicas: layout.replicas(),
        ..Environment::with_defaults(0)
    };
    let runner = Call::parse_in(&Args::from_slices(words), key.database).ok().and_then(|mut call| {
        // `NamedKey` has checked that the cluster allows the key.
        call.command.enter(key.database);
        Runner::of_command(call.command, env.within(key.database))
    });
    let mut runner = runner.ok_or_else(|| Failure::bad_request("no command takes this key and cursor"))?;
    let ending = loop {
        match (runner.advance(keys.wall_ms(), RunThread::Worker), runner.take()) {
            (RunState::Ended(ending), _) => break ending,
            _ if runner.forecast().whole_bytes > WHOLE_BYTES => return Ok(None),
            (_, Some((number, Dispatch::Request(request) | Dispatch::Unseen(request)))) => {
                runner.on_outcome(number, keys.request(request, env.deadline_ms, None).await);
            }
            (_, Some(_)) => unreachable!("the command names its key"),
            (_, None) => {
                tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
                runner.wake();
            }
        }
    };
    match ending.and_then(Answer::into_result).map(ChangeResult::into_reply) {
        // Another client has replaced the key since its type was read.
        Ok(Reply::Error(why)) => Err(Failure::not_ready(String::from_utf8_lossy(&why))),
        Ok(reply) => Ok(Some(reply)),
        Err(failure) => Err(Failure::of_read(&failure)),
    }
}
