//! Renders outcomes as replies in a connection's output, and counts them.

use super::{
    connection::{Pending, PendingWork, Ready},
    dump,
    handler::Handler,
    watch::live_entry,
};
use crate::{
    collection_view,
    limits::CLIENT_READ_BYTES,
    shared::{Shared, clock::Reading, metrics::ShardMetrics},
    version_view::{VersionView, Viewer, bytes_of, collection_of, has_collection, summary_of, type_of},
};
use bytes::Bytes;
use clockwise_commands::{
    ChangeResult, Command, Draft, DumpDetail, Failure, KeyRead, Metric, Publication, collection::WRONG_TYPE,
};
use clockwise_core::{
    change::Entry,
    key::Database,
    layout::Layout,
    request::{Detail, Explanation, Holding, Op, Outcome, ReadAnswer, Receipt, WriteAnswer},
    slot::Slot,
    version::{Record, Version},
};
use clockwise_wire::{context, resp::ReplyWriter};
use std::cell::Cell;

/// The part of the outcome that a command returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ReplyKind {
    /// `GET`.
    Value,
    /// `SET`.
    Done,
    /// The number of keys in a database.
    Count(Database),
    /// `DEL` of one key.
    Number,
    /// Any other read of one key: the command makes the reply from the value.
    Read(Box<KeyRead>),
    /// The result of a read-modify-write.
    Change,
    /// `CW.GET`, or with `any_type` `CW.READ`.
    Versions { key: Bytes, any_type: bool },
    /// `CW.SET`, `CW.DEL`.
    Context(Bytes),
    /// `CW.SET` and `CW.DEL` with `IF`.
    Checked(Bytes),
    /// `CW.DUMP`.
    Dump(Bytes, DumpDetail),
    /// `CW.EXPLAIN`.
    Explanation(Bytes),
}

impl ReplyKind {
    /// The key, the operation and the reply of a [simple](Command::is_simple) command.
    #[inline(always)]
    pub(super) fn request_of(command: Command, wall_ms: u64) -> (Bytes, Op, ReplyKind) {
        let kind = match command {
            Command::Read { key, read } => return (key, Op::Get, ReplyKind::Read(read)),
            Command::Get { .. } => ReplyKind::Value,
            Command::Set { .. } => ReplyKind::Done,
            Command::Delete { .. } => ReplyKind::Number,
            _ => ReplyKind::Change,
        };
        let (key, op) = command.into_request(wall_ms).expect("the command is simple");
        (key, op, kind)
    }

    /// How much of the outcome the reply needs.
    #[inline]
    pub(super) fn detail(&self) -> Detail {
        match self {
            ReplyKind::Value | ReplyKind::Done => Detail::ValueOnly,
            ReplyKind::Read(read) if !read.reads_age() => Detail::ValueOnly,
            _ => Detail::Full,
        }
    }
}

/// What is needed to render replies, besides the outcomes.
#[derive(Debug)]
struct RenderContext<'a> {
    shared: &'a Shared,
    layout: Option<&'a Layout>,
    clock_threshold: usize,
    metrics: &'a ShardMetrics,
    reading: Reading,
}

impl Handler<'_> {
    /// Renders a reply and the replies that waited for it, as far as they fit the output. `next` is `None` if the reply
    /// itself must wait.
    pub(super) fn render(&mut self, mut next: Option<Ready>) {
        if next.is_none() {
            // A read of the same key may be waiting for the write that has just finished.
            self.client.wake();
            return self.account();
        }
        let cx = RenderContext {
            shared: &self.driver.shared,
            layout: self.driver.core().map(|core| &**core.layout()),
            clock_threshold: self.driver.shared.settings.clock_threshold,
            metrics: &self.driver.metrics,
            reading: self.driver.reading,
        };
        let protocol = self.client.session.protocol;
        let ended = &mut self.queues.ended;
        while let Some(mut ready) = next {
            if let Ready::One(Pending { metric: Metric::Eval | Metric::Exec, .. }, outcome) = &ready {
                self.client.audit_outcome(self.driver, outcome);
            }
            let (out, expected) = (self.client.output.buffer(), ready.bytes());
            let begin = out.len();
            if expected > CLIENT_READ_BYTES {
                make_room(out, &mut ready, expected);
            }
            let mut parts = 1;
            let writer = &mut ReplyWriter::new(out, protocol);
            let counted = match &ready {
                Ready::Value(pending, _)
                | Ready::Entry(pending, _)
                | Ready::Done(pending)
                | Ready::ExpirySet(pending) => {
                    fast_reply(&ready, &cx.reading, writer);
                    Some((pending, Verdict::Done))
                }
                Ready::One(pending @ Pending { work: PendingWork::One(kind), .. }, outcome) => {
                    let mut published = Vec::new();
                    let verdict = one(kind, outcome, &cx, &mut published, writer);
                    self.queues.pubsub.outgoing.push_all(self.driver, &published);
                    Some((pending, verdict))
                }
                Ready::Ran(pending, reply) => {
                    parts = reply.requests.max(1);
                    out.extend_from_slice(&reply.bytes);
                    Some((pending, reply.verdict))
                }
                Ready::Bytes(bytes) => {
                    out.extend_from_slice(bytes);
                    None
                }
                Ready::One(..) => None,
            };
            self.driver.metrics.traffic.replied(&out[begin..]);
            if let Some((pending, verdict)) = counted {
                cx.count(pending, verdict);
                ended.push((pending.metric, pending.started_us));
                self.driver.shared.admin.slow_log.note(
                    pending.metric,
                    &pending.key,
                    cx.reading.mono_us.saturating_sub(pending.started_us),
                    self.client.remote,
                    &self.client.session.name,
                );
            }
            // For a command over several keys, the size per key.
            let bytes = (self.client.output.buffer().len() - begin) / parts;
            if self.client.is_silent() {
                self.client.output.buffer().truncate(begin);
            }
            self.client.replied(bytes);
            self.queues.large_reply = self.queues.large_reply.max(bytes);
            next = self.client.next_reply();
        }
        self.mark_dirty();
    }
}

/// Prepares the output for a large reply. A rendered reply becomes the buffer of an empty output, which saves a copy.
#[inline(never)]
fn make_room(out: &mut Vec<u8>, ready: &mut Ready, expected: usize) {
    match ready {
        Ready::Bytes(bytes) if out.is_empty() => std::mem::swap(out, bytes),
        Ready::Ran(_, reply) if out.is_empty() => std::mem::swap(out, &mut reply.bytes),
        // Reserved exactly: a buffer that grows by doubling takes up to twice the memory.
        _ => out.reserve_exact(expected + expected / 64),
    }
}

impl RenderContext<'_> {
    fn viewer(&self) -> Viewer<'_> {
        let wall_ms = self.reading.now.wall_ms;
        Viewer { layout: self.layout, clock_threshold: self.clock_threshold, wall_ms }
    }

    fn show<'a>(&self, version: &'a Version) -> VersionView<'a> {
        let shown = self.viewer().show(version);
        if shown.clock_is_cut {
            self.metrics.clock_cuts.one();
        }
        shown
    }

    fn count(&self, pending: &Pending, verdict: Verdict) {
        let counters = &self.metrics.commands[pending.metric];
        match verdict {
            Verdict::Done => counters.done.one(),
            Verdict::Rejected => counters.rejected.one(),
            Verdict::Unknown => counters.unknown.one(),
        }
    }
}

/// How a command ended, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Done,
    Rejected,
    Unknown,
}

pub(super) fn fail(failure: &Failure, shared: &Shared, writer: &mut ReplyWriter<'_>) -> Verdict {
    writer.error(&shared.explain(failure));
    if failure.may_be_applied() { Verdict::Unknown } else { Verdict::Rejected }
}

/// Writes the reply to a command that has ended on the fast path.
#[inline(always)]
fn fast_reply(ready: &Ready, reading: &Reading, writer: &mut ReplyWriter<'_>) {
    match ready {
        Ready::Value(_, value) => writer.optional(value.as_deref()),
        Ready::Entry(pending, entry) => entry_reply(pending, entry.as_deref(), reading, writer),
        Ready::Done(_) => writer.ok(),
        Ready::ExpirySet(_) => writer.integer(1),
        Ready::One(..) | Ready::Ran(..) | Ready::Bytes(_) => {
            unreachable!("the caller has matched the variant")
        }
    }
}

/// Writes the reply to a read on the fast path: to a `GET` that has found a collection, or to any other command.
#[inline(never)]
fn entry_reply(pending: &Pending, entry: Option<&Entry>, reading: &Reading, writer: &mut ReplyWriter<'_>) {
    let PendingWork::One(ReplyKind::Read(read)) = &pending.work else { return writer.error(WRONG_TYPE) };
    writer.reply(&read.reply(&draft_for_read(entry.cloned(), reading)));
}

fn draft_for_read(entry: Option<Entry>, reading: &Reading) -> Draft<'static> {
    Draft::new(entry, reading.now.wall_ms).with_seed(next_seed())
}

/// The reads of a pipeline share a reading of the clock, and must not share their random picks.
pub(super) fn next_seed() -> u64 {
    thread_local!(static SEED: Cell<u64> = Cell::new(super::scan::random()));
    SEED.set(SEED.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    SEED.get()
}

/// Writes the reply to a command with one request. `published` gets the messages of its scripts.
fn one(
    kind: &ReplyKind,
    outcome: &Outcome,
    cx: &RenderContext<'_>,
    published: &mut Vec<Publication>,
    writer: &mut ReplyWriter<'_>,
) -> Verdict {
    if let Some(failure) = Failure::of(outcome) {
        return fail(&failure, cx.shared, writer);
    }
    let wall_ms = cx.reading.now.wall_ms;
    match (kind, outcome) {
        (ReplyKind::Value, Outcome::Read(read)) => match read.record.plain(wall_ms) {
            Some(version) if version.typed => writer.error(WRONG_TYPE),
            version => writer.optional(version.and_then(bytes_of)),
        },
        (ReplyKind::Done, Outcome::Written(_)) => writer.ok(),
        (ReplyKind::Number, Outcome::Written(written)) => writer.integer(i64::from(written.existed)),
        (ReplyKind::Count(database), Outcome::Counted(keys)) => {
            writer.integer(i64::try_from(keys[*database]).unwrap_or(i64::MAX))
        }
        (ReplyKind::Change, Outcome::Changed(changed)) => {
            return change_result(&changed.reply, published, writer);
        }
        (ReplyKind::Change, Outcome::Written(_)) => {
            writer.error("APPLIED the command took effect before, and its answer is not known any more");
        }
        (ReplyKind::Read(command), Outcome::Read(read)) => {
            let age_ms = read
                .record
                .plain(wall_ms)
                .map_or(0, |version| wall_ms.saturating_sub(version.time.wall_ms()));
            writer.reply(
                &command.reply(
                    &draft_for_read(live_entry(&read.record, wall_ms), &cx.reading).with_age_ms(age_ms),
                ),
            );
        }
        (ReplyKind::Versions { any_type: false, .. } | ReplyKind::Checked(_), Outcome::Read(read))
            if has_collection(&read.record, wall_ms) =>
        {
            writer.error(WRONG_TYPE);
        }
        (ReplyKind::Versions { key, any_type }, Outcome::Read(read)) => {
            writer.map(4);
            versions((key, read), *any_type, cx.viewer(), &|version| cx.show(version), writer);
        }
        (ReplyKind::Context(key), Outcome::Written(written)) => {
            writer.map(2);
            written_context(key, written, cx, writer);
        }
        (ReplyKind::Checked(key), Outcome::Written(written)) => {
            writer.map(3);
            field("written", writer);
            writer.boolean(true);
            written_context(key, written, cx, writer);
        }
        (ReplyKind::Checked(key), Outcome::Read(read)) => {
            writer.map(5);
            field("written", writer);
            writer.boolean(false);
            versions((key, read), false, cx.viewer(), &|version| cx.show(version), writer);
        }
        (ReplyKind::Dump(key, detail), Outcome::Read(read)) => {
            dump::write((key, &read.record), *detail, cx.layout, wall_ms, writer);
        }
        (ReplyKind::Explanation(key), Outcome::Explained(explanation)) => {
            explain(key, explanation, cx, writer)
        }
        _ => writer.error("ERR internal: an outcome that does not fit its command"),
    }
    Verdict::Done
}

/// Writes the result of a read-modify-write. An error counts as rejected, because nothing was changed.
fn change_result(bytes: &Bytes, published: &mut Vec<Publication>, writer: &mut ReplyWriter<'_>) -> Verdict {
    let Some(mut result) = ChangeResult::decode(bytes) else {
        writer.error("ERR internal: a change has no answer");
        return Verdict::Done;
    };
    result.take_publications(published);
    result.write(writer);
    if result.is_error() { Verdict::Rejected } else { Verdict::Done }
}

fn field(name: &str, writer: &mut ReplyWriter<'_>) {
    writer.bulk(name.as_bytes());
}

fn number(value: u64, writer: &mut ReplyWriter<'_>) {
    writer.integer(i64::try_from(value).unwrap_or(i64::MAX));
}

/// The context in its text form. Null without a layout, and for a read whose context is too long.
fn context_of(sealed: Option<Vec<u8>>, writer: &mut ReplyWriter<'_>) {
    writer.optional(sealed.map(|sealed| context::to_text(&sealed)).as_deref().map(str::as_bytes));
}

fn receipt(receipt: &Receipt, writer: &mut ReplyWriter<'_>) {
    writer.map(3);
    field("epoch", writer);
    number(receipt.epoch.0, writer);
    field("required", writer);
    number(u64::from(receipt.required), writer);
    field("acks", writer);
    writer.array(receipt.acks.len());
    for ack in &receipt.acks {
        writer.map(3);
        field("member", writer);
        writer.bulk(ack.member.to_string().as_bytes());
        field("owner", writer);
        writer.boolean(ack.owner);
        field("durable", writer);
        writer.boolean(ack.durable);
    }
}

/// Four fields: `context`, `values`, `tombstone`, `receipt`.
pub(super) fn versions<'a>(
    (key, read): (&[u8], &'a ReadAnswer),
    with_types: bool,
    viewer: Viewer<'_>,
    show: &dyn Fn(&'a Version) -> VersionView<'a>,
    writer: &mut ReplyWriter<'_>,
) {
    let live = viewer.live(&read.record);
    field("context", writer);
    let token = read.record.token();
    context_of(viewer.layout.and_then(|it| token.seal(&it.spec().token_key, key).ok()), writer);
    field("values", writer);
    writer.array(live.len());
    for version in &live {
        let (shown, summary) = (show(version), summary_of(version));
        writer.map(6 + usize::from(with_types) + 2 * usize::from(summary.is_some()));
        if with_types {
            type_field(version, writer);
        }
        field("value", writer);
        match collection_of(version) {
            Some(collection) => collection_view::write(&collection, writer),
            None => writer.optional(shown.string),
        }
        if let Some(summary) = summary {
            field("length", writer);
            number(summary.length as u64, writer);
            field("note", writer);
            writer.bulk(summary.note.as_bytes());
        }
        name_and_kind(&shown, writer);
        clock_and_time(&shown, writer);
    }
    field("tombstone", writer);
    writer.boolean(live.is_empty() && !read.record.is_empty());
    field("receipt", writer);
    receipt(&read.receipt, writer);
}

fn type_field(version: &Version, writer: &mut ReplyWriter<'_>) {
    field("type", writer);
    writer.optional(type_of(version).map(|value_type| value_type.name().as_bytes()));
}

/// Two fields: `dot` and `kind`.
fn name_and_kind(shown: &VersionView<'_>, writer: &mut ReplyWriter<'_>) {
    field("dot", writer);
    writer.bulk(shown.dot.as_bytes());
    field("kind", writer);
    writer.bulk(shown.kind.as_bytes());
}

/// Three fields: `clock`, `time`, `ttl_ms`.
fn clock_and_time(shown: &VersionView<'_>, writer: &mut ReplyWriter<'_>) {
    field("clock", writer);
    writer.bulk(shown.clock.as_bytes());
    field("time", writer);
    writer.bulk(shown.time.as_bytes());
    field("ttl_ms", writer);
    match shown.ttl_ms {
        Some(ms) => number(ms, writer),
        None => writer.null(),
    }
}

/// Two fields: `context`, `receipt`.
fn written_context(key: &[u8], written: &WriteAnswer, cx: &RenderContext<'_>, writer: &mut ReplyWriter<'_>) {
    field("context", writer);
    context_of(cx.layout.and_then(|it| written.reply.token().seal(&it.spec().token_key, key).ok()), writer);
    field("receipt", writer);
    receipt(&written.receipt, writer);
}

fn explain(key: &[u8], explanation: &Explanation, cx: &RenderContext<'_>, writer: &mut ReplyWriter<'_>) {
    writer.map(4);
    field("key", writer);
    writer.bulk(clockwise_core::key::name(key));
    field("slot", writer);
    number(u64::from(explanation.slot.number()), writer);
    field("epoch", writer);
    number(explanation.epoch.0, writer);
    field("owners", writer);
    writer.array(explanation.holdings.len());
    for holding in &explanation.holdings {
        explain_one((explanation.slot, key), holding, cx, writer);
    }
}

fn explain_one(
    (slot, key): (Slot, &[u8]),
    holding: &Holding,
    cx: &RenderContext<'_>,
    writer: &mut ReplyWriter<'_>,
) {
    writer.map(10);
    field("member", writer);
    writer.bulk(holding.member.to_string().as_bytes());
    field("node", writer);
    let node =
        cx.layout.and_then(|layout| layout.member(holding.member)).map(|member| member.node.to_string());
    writer.optional(node.as_deref().map(str::as_bytes));
    field("answered", writer);
    writer.boolean(holding.record.is_some());
    field("tombstone", writer);
    writer.boolean(holding.record.as_ref().is_some_and(Record::is_tombstone));
    // Owners with the same digest have the same copy. Anti-entropy compares the same digests.
    field("digest", writer);
    let digest = |record| cx.layout.map(|layout| layout.spec().digest_key.digest(slot, key, record));
    let digest = holding.record.as_ref().and_then(digest).map(|digest| format!("{digest:032x}"));
    writer.optional(digest.as_deref().map(str::as_bytes));
    field("versions", writer);
    let versions = holding.record.as_ref().map_or(&[][..], |record| &record.versions);
    writer.array(versions.len());
    for version in versions {
        let shown = cx.show(version);
        writer.map(8);
        field("bytes", writer);
        number(shown.bytes as u64, writer);
        name_and_kind(&shown, writer);
        field("expired", writer);
        writer.boolean(version.expired(cx.reading.now.wall_ms));
        clock_and_time(&shown, writer);
        type_field(version, writer);
    }
    field("memtable", writer);
    writer.boolean(holding.probe.memtable);
    let counts = [
        ("bloom_skips", holding.probe.bloom_skips),
        ("tables_read", holding.probe.tables_read),
        ("disk_reads", holding.probe.disk_reads),
    ];
    for (name, count) in counts {
        field(name, writer);
        number(u64::from(count), writer);
    }
}
