//! What clients see of a version: value, clock, time, remaining time to live. Redis and HTTP write the same fields.

use crate::reports::collection_view::{CollectionSummary, is_shown};
use clockwise_admin::view::LockView;
use clockwise_commands::collection::{Collection, Root, ValueType, segments};
use clockwise_core::{
    base::ids::Actor,
    changes::{
        change::Entry,
        transaction::{AttemptId, Lock},
    },
    placement::layout::Layout,
    records::version::{Kind, Record, Value, Version, print_clock},
};

/// What is needed to show a version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Viewer<'a> {
    pub(crate) layout: Option<&'a Layout>,
    /// The most pairs of a clock; see `clock-threshold`.
    pub(crate) clock_threshold: usize,
    /// The time of this server.
    pub(crate) wall_ms: u64,
}

/// One version, as clients see it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct VersionView<'a> {
    /// `None`: the value is a collection or a long string, or it has expired and its bytes were freed.
    pub(crate) string: Option<&'a [u8]>,
    /// The length of a string, or else [`value_bytes`].
    pub(crate) bytes: usize,
    /// The dot of the write, printed like its pair in the clock.
    pub(crate) dot: String,
    /// `register` for a plain write, else `causal`.
    pub(crate) kind: &'static str,
    pub(crate) clock: String,
    /// Whether pairs of the clock were left out.
    pub(crate) clock_is_cut: bool,
    pub(crate) time: String,
    pub(crate) ttl_ms: Option<u64>,
}

impl Viewer<'_> {
    /// The fields of a version of a record.
    pub(crate) fn show<'a>(&self, record: &Record, version: &'a Version) -> VersionView<'a> {
        let retired = |actor: Actor| self.layout.is_some_and(|layout| layout.member(actor.member).is_none());
        let clock = print_clock(version, self.clock_threshold, &retired);
        VersionView {
            string: if version.typed { None } else { bytes_of(version) },
            bytes: long_string_bytes(version).unwrap_or_else(|| value_bytes(version) as usize),
            dot: format!("[{},{}]", version.dot.actor, version.dot.counter),
            kind: kind_name(version.kind),
            clock: clock.text(),
            clock_is_cut: clock.cut > 0,
            time: record.origin(version).time.to_string(),
            ttl_ms: rest_ms(version, self.wall_ms),
        }
    }

    /// The versions that have not expired.
    pub(crate) fn live<'a>(&self, record: &'a Record) -> Vec<&'a Version> {
        record.versions.iter().filter(|version| !version.expired(self.wall_ms)).collect()
    }
}

/// The word for a kind in replies.
pub(crate) fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Causal => "causal",
        Kind::Register => "register",
    }
}

/// What `TYPE` answers, or `lock`. `None`: the value was a collection, and its bytes were freed.
pub(crate) fn type_name(version: &Version) -> Option<&'static str> {
    match version.typed {
        true if version.is_lock() => Some("lock"),
        true => version.entry().map(|entry| ValueType::of(&entry).name()),
        false => Some(ValueType::String.name()),
    }
}

/// The transaction that has locked a stored record.
pub(crate) fn lock_of(record: &Record, layout: &Layout, wall_ms: u64) -> Option<LockView> {
    AttemptId::holding(record).map(|attempt| LockView {
        transaction: format!("{:032x}", attempt.id),
        age_ms: wall_ms.saturating_sub(attempt.began_ms()),
        primary_slot: attempt.primary.number(),
        primary_owners: layout.owners(attempt.primary).iter().map(ToString::to_string).collect(),
    })
}

/// A stored record with the value before its lock, if it has one. Only the primary slot knows whether the new value counts.
pub(crate) fn before_lock(record: Record) -> Record {
    Lock::within(&record).map(|lock| lock.aborted(&record)).unwrap_or(record)
}

/// The collection, if its items are shown. `None` also for a string, and for bytes that were freed.
pub(crate) fn collection_of(version: &Version) -> Option<Collection> {
    version.typed.then(|| Collection::of(&version.entry()?))?.filter(|it| is_shown(it.len(), it.item_bytes()))
}

/// The type and length of a collection whose items are not shown.
pub(crate) fn summary_of(version: &Version) -> Option<CollectionSummary> {
    if let Some(root) = root_of(version) {
        return Some(CollectionSummary::new(root.kind(), root.shown_len(), root.item_bytes()));
    }
    let whole = version.typed.then(|| Collection::of(&version.entry()?))??;
    let (len, bytes) = (whole.len(), whole.item_bytes());
    (!is_shown(len, bytes)).then(|| CollectionSummary::new(whole.kind(), whole.shown_len(), bytes))
}

/// The length of a string in pages. `None` for any other value.
#[inline]
pub(crate) fn long_string_bytes(version: &Version) -> Option<usize> {
    version.typed.then(|| segments::length_of(&version.entry()?))?
}

fn root_of(version: &Version) -> Option<Root> {
    version.typed.then(|| Root::of(&version.entry()?))?
}

/// The value of a key, if it is a root whose items are to be read for [`put_whole`].
pub(crate) fn shown_root(record: &Record, wall_ms: u64) -> Option<Entry> {
    let version = record.plain(wall_ms)?;
    root_of(version).filter(|root| is_shown(root.len(), root.whole_bytes())).and_then(|_| version.entry())
}

/// Replaces the [`shown_root`] of a record with the value that was read after it. `None`: the key was deleted meanwhile.
pub(crate) fn put_whole(record: &mut Record, wall_ms: u64, whole: Option<Entry>) {
    let dot = record.plain(wall_ms).map(|version| version.dot);
    let Some(at) = record.versions.iter().position(|version| Some(version.dot) == dot) else { return };
    match (whole, &mut record.versions[at]) {
        (Some(whole), version) => (version.value, version.typed) = (Value::Bytes(whole.bytes), whole.typed),
        (None, _) => drop(record.versions.remove(at)),
    }
}

/// The stored length of a value. For a collection in pages, that of its items.
pub(crate) fn value_bytes(version: &Version) -> u64 {
    root_of(version).map_or_else(|| bytes_of(version).map_or(0, <[u8]>::len), |root| root.item_bytes()) as u64
}

/// Whether one of the live values is a collection.
pub(crate) fn has_collection(record: &Record, wall_ms: u64) -> bool {
    record
        .versions
        .iter()
        .any(|version| version.typed && !version.expired(wall_ms) && long_string_bytes(version).is_none())
}

/// The stored bytes of the value, unless they were freed.
pub(crate) fn bytes_of(version: &Version) -> Option<&[u8]> {
    match &version.value {
        Value::Bytes(bytes) => Some(bytes),
        Value::Freed => None,
    }
}

/// The remaining time to live. `None` if the version never expires.
fn rest_ms(version: &Version, wall_ms: u64) -> Option<u64> {
    version.expires_ms.map(|at| at.saturating_sub(wall_ms))
}
