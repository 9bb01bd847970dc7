//! Writes the reply to a command from the outcome of its request.

use super::{dump, kind::ReplyKind, values::context_of};
use crate::driver::Driver;
use crate::{
    reports::collection_view,
    reports::version_view::{
        VersionView, Viewer, bytes_of, collection_of, has_collection, lock_of, summary_of, type_name,
    },
    state::Shared,
    system::clock::Reading,
    system::random::next_seed,
};
use bytes::Bytes;
use clockwise_commands::{ChangeResult, Draft, Failure, Publication, collection::WRONG_TYPE};
use clockwise_core::{
    changes::change::Entry,
    placement::layout::Layout,
    protocol::outbox::Event,
    protocol::request::{Explanation, Holding, Outcome, ReadAnswer, Receipt, Rejected, WriteAnswer},
    records::slot::Slot,
    records::version::{Record, Version},
};
use clockwise_wire::resp::ReplyWriter;

fn layout(driver: &Driver) -> Option<&Layout> {
    driver.core().map(|core| &**core.layout())
}

fn viewer(driver: &Driver) -> Viewer<'_> {
    let clock_threshold = driver.shared.settings.clock_threshold;
    Viewer { layout: layout(driver), clock_threshold, wall_ms: driver.reading.now.wall_ms }
}

fn show<'a>(driver: &Driver, record: &Record, version: &'a Version) -> VersionView<'a> {
    let shown = viewer(driver).show(record, version);
    if shown.clock_is_cut {
        driver.metrics.event(Event::ClockCut);
    }
    shown
}

/// How a command ended, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Done,
    Rejected,
    Unknown,
}

pub(crate) fn fail(failure: &Failure, shared: &Shared, writer: &mut ReplyWriter<'_>) -> Verdict {
    writer.error(&shared.explain(failure));
    if failure.may_be_applied() { Verdict::Unknown } else { Verdict::Rejected }
}

pub(crate) fn draft_for_read(entry: Option<Entry>, reading: &Reading) -> Draft<'static> {
    Draft::new(entry, reading.now.wall_ms).with_seed(next_seed())
}

/// The core has one refusal for a record and for a batch that are too large.
#[cold]
fn with_true_limit(failure: Failure, kind: &ReplyKind) -> Failure {
    match (kind, failure) {
        (ReplyKind::Change, Failure::Rejected(Rejected::RecordTooLarge)) => Failure::batch_too_large(),
        (_, failure) => failure,
    }
}

/// Writes the reply to a command with one request. `published` gets the messages of its scripts.
pub(crate) fn write_outcome(
    kind: &ReplyKind,
    outcome: &Outcome,
    driver: &Driver,
    published: &mut Vec<Publication>,
    writer: &mut ReplyWriter<'_>,
) -> Verdict {
    if let Some(failure) = Failure::of(outcome) {
        return fail(&with_true_limit(failure, kind), &driver.shared, writer);
    }
    let wall_ms = driver.reading.now.wall_ms;
    let write_versions = |(key, read): (&Bytes, &ReadAnswer), any_type, writer: &mut ReplyWriter<'_>| {
        versions(
            (key, read),
            any_type,
            viewer(driver),
            &|version| show(driver, &read.record, version),
            writer,
        )
    };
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
        (ReplyKind::Snapshot, Outcome::Changed(answer)) => writer.bulk(&answer.reply),
        // A full namespace refuses a plain `SET` in this way.
        (ReplyKind::Change | ReplyKind::Done, Outcome::Changed(changed)) => {
            return change_result(&changed.reply, published, writer);
        }
        (ReplyKind::Change, Outcome::Written(_)) => {
            writer.error("APPLIED the command took effect before, and its answer is not known any more");
        }
        (ReplyKind::Read(command), Outcome::Read(read)) => {
            let written_ms = read.record.plain(wall_ms).map_or(wall_ms, |version| version.time.wall_ms());
            let draft = draft_for_read(read.record.value(wall_ms), &driver.reading);
            writer.reply(&command.reply(&draft.with_age_ms(wall_ms.saturating_sub(written_ms))));
        }
        (ReplyKind::Versions { any_type: false, .. } | ReplyKind::Checked(_), Outcome::Read(read))
            if has_collection(&read.record, wall_ms) =>
        {
            writer.error(WRONG_TYPE);
        }
        (ReplyKind::Versions { key, any_type }, Outcome::Read(read)) => {
            writer.map(4);
            write_versions((key, read), *any_type, writer);
        }
        (ReplyKind::Context(key), Outcome::Written(written)) => {
            writer.map(2);
            written_context(key, written, driver, writer);
        }
        (ReplyKind::Checked(key), Outcome::Written(written)) => {
            writer.map(3);
            field("written", writer);
            writer.boolean(true);
            written_context(key, written, driver, writer);
        }
        (ReplyKind::Checked(key), Outcome::Read(read)) => {
            writer.map(5);
            field("written", writer);
            writer.boolean(false);
            write_versions((key, read), false, writer);
        }
        (ReplyKind::Dump(key, detail), Outcome::Read(read)) => {
            dump::write((key, &read.record), *detail, layout(driver), wall_ms, writer);
        }
        (ReplyKind::Explanation(key), Outcome::Explained(explanation)) => {
            explain(key, explanation, driver, writer)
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
    context_of(&read.record.token(), key, viewer.layout, writer);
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
    writer.optional(type_name(version).map(str::as_bytes));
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
fn written_context(key: &[u8], written: &WriteAnswer, driver: &Driver, writer: &mut ReplyWriter<'_>) {
    field("context", writer);
    context_of(&written.reply.token(), key, layout(driver), writer);
    field("receipt", writer);
    receipt(&written.receipt, writer);
}

fn explain(key: &[u8], explanation: &Explanation, driver: &Driver, writer: &mut ReplyWriter<'_>) {
    writer.map(4);
    field("key", writer);
    writer.bulk(clockwise_core::records::key::name(key));
    field("slot", writer);
    number(u64::from(explanation.slot.number()), writer);
    field("epoch", writer);
    number(explanation.epoch.0, writer);
    field("owners", writer);
    writer.array(explanation.holdings.len());
    for holding in &explanation.holdings {
        explain_one((explanation.slot, key), holding, driver, writer);
    }
}

fn explain_one((slot, key): (Slot, &[u8]), holding: &Holding, driver: &Driver, writer: &mut ReplyWriter<'_>) {
    let lock = holding.record.as_ref().zip(layout(driver));
    let lock = lock.and_then(|(record, layout)| lock_of(record, layout, driver.reading.now.wall_ms));
    writer.map(10 + usize::from(lock.is_some()));
    field("member", writer);
    writer.bulk(holding.member.to_string().as_bytes());
    field("node", writer);
    let node =
        layout(driver).and_then(|layout| layout.member(holding.member)).map(|member| member.node.to_string());
    writer.optional(node.as_deref().map(str::as_bytes));
    field("answered", writer);
    writer.boolean(holding.record.is_some());
    field("tombstone", writer);
    writer.boolean(holding.record.as_ref().is_some_and(Record::is_tombstone));
    // Owners with the same digest have the same copy. Anti-entropy compares the same digests.
    field("digest", writer);
    let digest = |record| layout(driver).map(|layout| layout.spec().digest_key.digest(slot, key, record));
    let digest = holding.record.as_ref().and_then(digest).map(|digest| format!("{digest:032x}"));
    writer.optional(digest.as_deref().map(str::as_bytes));
    field("versions", writer);
    let empty = Record::default();
    let record = holding.record.as_ref().unwrap_or(&empty);
    writer.array(record.versions.len());
    for version in &record.versions {
        let shown = show(driver, record, version);
        writer.map(8);
        field("bytes", writer);
        number(shown.bytes as u64, writer);
        name_and_kind(&shown, writer);
        field("expired", writer);
        writer.boolean(version.expired(driver.reading.now.wall_ms));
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
    if let Some(lock) = lock {
        field("lock", writer);
        writer.map(4);
        field("transaction", writer);
        writer.bulk(lock.transaction.as_bytes());
        field("age_ms", writer);
        number(lock.age_ms, writer);
        field("primary_slot", writer);
        number(lock.primary_slot.into(), writer);
        field("primary_owners", writer);
        writer.array(lock.primary_owners.len());
        lock.primary_owners.iter().for_each(|owner| writer.bulk(owner.as_bytes()));
    }
}
