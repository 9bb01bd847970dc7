//! `/v1/keys/key`: the values of one key side by side, and what each owner holds.

use super::{
    elements,
    named_key::{NamedKey, number},
    preview::Preview,
    reports,
};
use crate::{
    http::{
        Served,
        guard::{self, Viewer},
        keys::{Failure, complete},
    },
    reports::version_view::{self, VersionView},
};
use axum::{extract::State, http::request::Parts, response::Response};
use clockwise_admin::view::{KeyName, LockView};
use clockwise_commands::collection::Collection;
use clockwise_core::{
    placement::layout::Layout,
    protocol::request::{Holding, Op, Outcome},
    records::version::{Record, Version},
    records::{key, slot::Slot},
};
use clockwise_wire::context;
use serde::Serialize;
use std::sync::Arc;

/// How much of each value an answer has, unless the client says otherwise.
const VALUE_BYTES: u64 = 4 * 1024;
const MOST_VALUE_BYTES: u64 = 64 * 1024;
/// The most bytes of all siblings together, so that the HTTP thread builds an answer quickly.
const ALL_VALUES_BYTES: usize = 256 * 1024;

#[derive(Serialize)]
struct KeyDetail<'a> {
    #[serde(flatten)]
    name: KeyName,
    slot: u16,
    epoch: u64,
    tombstone: bool,
    /// Why the read has failed. The values are then those of the owners that have answered.
    read_error: Option<String>,
    /// The lock that the failed read has waited for. The values are those before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    lock: Option<LockView>,
    context: Option<String>,
    may_write: bool,
    values: Vec<ValueDetail<'a>>,
    /// `None` for a user without the right to `CW.EXPLAIN`.
    owners: Option<Vec<OwnerDetail>>,
}

#[derive(Serialize)]
struct ValueDetail<'a> {
    #[serde(flatten)]
    preview: Preview<'a>,
    returned_by_get: bool,
    #[serde(flatten)]
    version: VersionDetail,
}

#[derive(Serialize)]
struct VersionDetail {
    bytes: usize,
    expired: bool,
    dot: String,
    kind: &'static str,
    clock: String,
    time: String,
    ttl_ms: Option<u64>,
}

#[derive(Serialize)]
struct HeldVersion {
    r#type: Option<&'static str>,
    #[serde(flatten)]
    version: VersionDetail,
}

/// The fields of `CW.EXPLAIN`.
#[derive(Serialize)]
struct OwnerDetail {
    member: String,
    answered: bool,
    tombstone: bool,
    digest: Option<String>,
    versions: Vec<HeldVersion>,
    memtable: bool,
    bloom_skips: u16,
    tables_read: u16,
    disk_reads: u16,
}

pub(super) async fn serve(State(served): State<Arc<dyn Served>>, head: Parts) -> Result<Response, Failure> {
    let viewer = Viewer::of_keys(&*served, &head).await?;
    let parameters = guard::parameters(&head.uri, &["key", "db", "value_bytes", "namespace"])?;
    let value_bytes = number(&parameters, "value_bytes", VALUE_BYTES, 0..=MOST_VALUE_BYTES)? as usize;
    let (keys, target) = (viewer.service(), NamedKey::of(&parameters, &viewer, b"cw.get")?);
    let (key, may_explain) = (target.stored.clone(), viewer.may(&[b"cw.explain", &target.name]));
    let layout = keys.layout().ok_or_else(|| Failure::not_ready("this server is in no cluster yet"))?;
    // The records of all owners are in memory until the answer is built.
    let _permit = reports(&*served)?.permit().map_err(Failure::of_rejected)?;
    // The owners are asked first, because the read repairs their differences.
    let holdings = match may_explain {
        false => None,
        true => match keys.request(target.request(&viewer, Op::Explain), None, None).await {
            Outcome::Explained(explanation) => Some(explanation.holdings),
            other => return Err(Failure::of(&other)),
        },
    };
    let get = target.request(&viewer, Op::Get);
    let (record, read_error) = match (keys.request(get.clone(), None, None).await, &holdings) {
        (Outcome::Read(mut read), _) => {
            // The copies of the owners are worth showing also if the pages cannot be read.
            let failure = complete(keys, &get, &mut read).await.err();
            (read.record, failure.map(|failure| failure.message))
        }
        (other, Some(holdings)) => (joined(holdings), Some(Failure::of(&other).message)),
        (other, None) => return Err(Failure::of(&other)),
    };
    let (clock_threshold, wall_ms) = (keys.settings().clock_threshold, keys.wall_ms());
    let (lock, record) =
        (version_view::lock_of(&record, &layout, wall_ms), version_view::before_lock(record));
    let versions = version_view::Viewer { layout: Some(&layout), clock_threshold, wall_ms };
    let has_context = read_error.is_none() && !key::is_namespaced(&key);
    let sealed = if has_context { record.token().seal(&layout.spec().token_key, &key).ok() } else { None };
    if version_view::has_collection(&record, wall_ms) {
        viewer.require(&[b"cw.read", &target.name])?;
    }
    let start = match record.plain(wall_ms).and_then(version_view::long_string_bytes) {
        Some(_) if read_error.is_none() => string_start(&viewer, &target, value_bytes).await,
        _ => None,
    };
    let live =
        versions.live(&record).into_iter().map(|version| (version, version_view::collection_of(version)));
    let live: Vec<_> = live.collect();
    let values = values(&record, &live, start.as_deref().unwrap_or_default(), value_bytes, &versions);
    let owner = |holding| owner(holding, &key, &layout, &versions);
    let detail = KeyDetail {
        name: KeyName::new(target.database.number(), &target.name),
        slot: Slot::of(&key).number(),
        epoch: layout.epoch().0,
        tombstone: values.is_empty() && !record.is_empty(),
        read_error,
        lock,
        context: sealed.map(|sealed| context::to_text(&sealed)),
        may_write: viewer.may(&[b"cw.set", &target.name, b"value"]),
        values,
        owners: holdings.as_ref().map(|holdings| holdings.iter().map(owner).collect()),
    };
    let json = serde_json::to_string(&detail).expect("strings and numbers are JSON");
    viewer.counted(json).await
}

/// The bytes of a long string up to the offset `last`. `None`: they cannot be read, and the report goes without them.
async fn string_start(viewer: &Viewer<'_>, key: &NamedKey, last: usize) -> Option<Vec<u8>> {
    let last = last.to_string();
    let words =
        Some([b"getrange", &key.name[..], b"0", last.as_bytes()]).filter(|words| viewer.may(words))?;
    elements::run(viewer, key, &words).await.ok()??.as_bytes().map(<[u8]>::to_vec)
}

fn joined(holdings: &[Holding]) -> Record {
    let mut joined = Record::default();
    holdings.iter().filter_map(|holding| holding.record.as_ref()).for_each(|record| joined.join(record));
    joined
}

/// `live`: the versions of the record that have not expired, each with its collection if it has one.
fn values<'a>(
    record: &Record,
    live: &'a [(&'a Version, Option<Collection>)],
    string_start: &'a [u8],
    value_bytes: usize,
    viewer: &version_view::Viewer<'_>,
) -> Vec<ValueDetail<'a>> {
    let returned = record.plain(viewer.wall_ms).map(|version| version.dot);
    let limit = value_bytes.min(ALL_VALUES_BYTES / live.len().max(1));
    let detail = |(version, collection): &'a (&'a Version, Option<Collection>)| ValueDetail {
        preview: match (collection, version_view::summary_of(version)) {
            (Some(collection), _) => Preview::of_collection(collection, limit),
            _ if version_view::long_string_bytes(version).is_some() => {
                Preview::of_long_string(string_start, limit)
            }
            (None, Some(summary)) => Preview::of_summary(&summary),
            (None, None) => {
                Preview::of_string(viewer.show(record, version).string.unwrap_or_default(), limit)
            }
        },
        returned_by_get: Some(version.dot) == returned,
        version: version_detail(record, version, viewer),
    };
    live.iter().map(detail).collect()
}

fn version_detail(record: &Record, version: &Version, viewer: &version_view::Viewer<'_>) -> VersionDetail {
    let VersionView { bytes, dot, kind, clock, time, ttl_ms, .. } = viewer.show(record, version);
    let expired = version.expired(viewer.wall_ms);
    VersionDetail { bytes, expired, dot, kind, clock, time, ttl_ms }
}

fn owner(holding: &Holding, key: &[u8], layout: &Layout, viewer: &version_view::Viewer<'_>) -> OwnerDetail {
    let (record, probe) = (holding.record.as_ref(), holding.probe);
    let digest = record.map(|record| layout.spec().digest_key.digest(Slot::of(key), key, record));
    let versions = record.into_iter().flat_map(|record| record.versions.iter().map(move |it| (record, it)));
    let held = |(record, version)| HeldVersion {
        r#type: version_view::type_name(version),
        version: version_detail(record, version, viewer),
    };
    OwnerDetail {
        member: holding.member.to_string(),
        answered: record.is_some(),
        tombstone: record.is_some_and(Record::is_tombstone),
        digest: digest.map(|digest| format!("{digest:032x}")),
        versions: versions.map(held).collect(),
        memtable: probe.memtable,
        bloom_skips: probe.bloom_skips,
        tables_read: probe.tables_read,
        disk_reads: probe.disk_reads,
    }
}
