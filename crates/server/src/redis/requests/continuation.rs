//! Commands with one request that meet a collection in pages.
//!
//! A read that finds a root is answered from this shard's pages if it can be. Otherwise it goes on in a runner, as does a change that is
//! too large to be atomic. Either keeps its place and its lane. A read of a namespace that has failed is repeated in the same way,
//! and so is a read whose value has found no room.

use super::handler::Handler;
use crate::{
    driver::{LocalPages, ReplySize},
    limits::CONNECTION_REPLY_BYTES,
    redis::{
        connection::{Connection, Pending, PendingRun, PendingWork},
        render::{ReplyKind, WholeDump, WholeVersions, draft_for_read, dump, is_root},
        session::environment,
    },
    reports::version_view::{long_string_bytes, shown_root},
    state::queues::Seq,
};
use clockwise_commands::{
    ChangeResult, Command, DumpDetail, Flag, KeyRead, Runner,
    collection::{Root, segments::is_long_string},
    resolve,
};
use clockwise_core::{
    changes::{change::Entry, pages::ROOT_BIT},
    protocol::request::{FastOutcome, Outcome, Rejected},
    records::version::{Record, Version},
    records::{key, slot::Slot},
};

/// A read that needs more bytes of pages than this goes on in a runner.
const LOCAL_PAGE_BYTES: usize = 128 * 1024;
/// The least that is reserved for the reply to a range of a larger collection.
const RANGE_REPLY_BYTES: usize = 1024 * 1024;

/// Whether [`try_continue`] must see this outcome of the only request of a command.
#[inline]
pub(super) fn may_be_needed(kind: &ReplyKind, outcome: &Outcome, wall_ms: u64) -> bool {
    match (kind, outcome) {
        (ReplyKind::Change, Outcome::Changed(changed)) => ChangeResult::is_too_large(&changed.reply),
        (ReplyKind::Dump(_, DumpDetail::Values), Outcome::Read(read)) => {
            live_root(&read.record, wall_ms).is_some() && !dump::answers_root(&read.record, wall_ms)
        }
        (ReplyKind::Read(_), Outcome::Read(read)) => read.record.plain(wall_ms).is_some_and(is_root),
        (ReplyKind::Value, Outcome::Read(read)) => {
            read.record.plain(wall_ms).and_then(long_string_bytes).is_some()
        }
        (ReplyKind::Versions { any_type: true, .. }, Outcome::Read(read)) => {
            shown_root(&read.record, wall_ms).is_some()
        }
        (ReplyKind::Value | ReplyKind::Read(_), Outcome::Rejected(_)) => true,
        _ => false,
    }
}

/// The root among the values of a key, even if a newer sibling hides it.
fn live_root(record: &Record, wall_ms: u64) -> Option<&Version> {
    record.versions.iter().find(|version| is_root(version) && !version.expired(wall_ms))
}

/// Continues the command at `seq`. Returns false if the command is to be answered with this outcome.
#[cold]
pub(super) fn try_continue(seq: Seq, outcome: &Outcome, handler: &mut Handler<'_>) -> bool {
    let (client, driver) = (&mut *handler.client, &*handler.driver);
    let (env, wall_ms) = (environment(&client.session, driver), driver.reading.now.wall_ms);
    let pending = client.replies.get(seq).expect("the caller has seen the command");
    let key = pending.key.clone();
    let runner = match (&pending.work, outcome) {
        (PendingWork::One(ReplyKind::Dump(..)), Outcome::Read(read)) => {
            let dump = Box::new(WholeDump { key: key.clone(), record: read.record.clone(), wall_ms });
            let is_hidden = !read.record.plain(wall_ms).is_some_and(is_root);
            let hidden =
                if is_hidden { live_root(&read.record, wall_ms).and_then(Version::entry) } else { None };
            Some(Runner::of_whole_reply(key, hidden, dump, env))
        }
        (PendingWork::One(ReplyKind::Versions { .. }), Outcome::Read(read)) => {
            let versions = Box::new(WholeVersions {
                key: key.clone(),
                read: read.clone(),
                layout: driver.core().map(|core| core.layout().clone()),
                clock_threshold: driver.shared.settings.clock_threshold,
                wall_ms,
                protocol: client.session.protocol,
            });
            Some(Runner::of_whole_reply(key, None, versions, env))
        }
        (_, Outcome::Read(read)) => {
            return read.record.value(wall_ms).is_some_and(|root| try_read_pages(seq, root, handler));
        }
        (_, Outcome::Changed(changed)) => Runner::after_too_large(&key, &changed.reply, env),
        // A deadline that the client has chosen holds for the whole command.
        (PendingWork::One(kind), Outcome::Rejected(why))
            if key::is_namespaced(&key)
                && (env.deadline_ms.is_none() || !matches!(why, Rejected::ReadTimeout { .. })) =>
        {
            let command = match kind {
                ReplyKind::Read(read) => Command::Read { key, read: read.clone() },
                _ => Command::Get { key },
            };
            Runner::of_command(command, env)
        }
        _ => None,
    };
    runner.map(|runner| continue_in_runner(client, seq, runner, 0)).is_some()
}

/// Whether the command at `seq` is a read that has no room for a value of this size, and runs again when it has (rule R91).
#[inline]
pub(crate) fn try_postpone_read(seq: Seq, bytes: usize, handler: &mut Handler<'_>) -> bool {
    handler.client.lacks_room(seq, bytes, &handler.driver.shared.client_memory)
        && postpone(seq, bytes, handler)
}

#[cold]
fn postpone(seq: Seq, bytes: usize, handler: &mut Handler<'_>) -> bool {
    let client = &mut *handler.client;
    let Some(Pending { key, work: PendingWork::One(kind), .. }) = client.replies.get(seq) else {
        return false;
    };
    let command = match kind {
        ReplyKind::Value => Command::Get { key: key.clone() },
        ReplyKind::Read(read) => Command::Read { key: key.clone(), read: read.clone() },
        _ => return false,
    };
    let runner = Runner::of_command(command, environment(&client.session, handler.driver));
    continue_in_runner(client, seq, runner.expect("a read names its key"), bytes);
    client.replies.charge(seq, bytes);
    true
}

/// The read at `seq` has found a collection on the fast path. Returns whether that is in pages, and the read is answered or goes on.
#[inline(never)]
pub(crate) fn try_read_pages_fast(seq: Seq, outcome: &FastOutcome, handler: &mut Handler<'_>) -> bool {
    let first_byte = Record::glance(&outcome.record).and_then(|view| outcome.record.get(view.value?.start));
    first_byte.is_some_and(|byte| byte & ROOT_BIT != 0)
        && outcome.clone().into_entry().is_some_and(|root| try_read_pages(seq, root, handler))
}

fn try_read_pages(seq: Seq, root: Entry, handler: &mut Handler<'_>) -> bool {
    let (client, driver) = (&mut *handler.client, &mut *handler.driver);
    let Some(Pending { key, work: PendingWork::One(kind), .. }) = client.replies.get(seq) else {
        return false;
    };
    let read: &KeyRead = match kind {
        ReplyKind::Read(read) => read,
        ReplyKind::Value if is_long_string(&root) => &KeyRead::of_get(),
        _ => return false,
    };
    if read.reads_age() {
        return false;
    }
    let env = environment(&client.session, driver);
    let short_bytes = Root::of(&root).filter(Root::is_short).map_or(0, |short| short.stored_bytes());
    let has_room = client.output.waiting() + client.replies.bytes() < CONNECTION_REPLY_BYTES;
    let draft = draft_for_read(Some(root.clone()), &driver.reading);
    let pages =
        has_room.then(|| LocalPages::new(Slot::of(key), LOCAL_PAGE_BYTES + short_bytes, driver)).flatten();
    match pages.and_then(|pages| read.reply_from_copies(key, draft, &pages)) {
        Some(reply) => handler.answer(seq, Ok(ChangeResult::Reply(reply)), 1),
        None => {
            // The size of a lookup's reply is estimated from recent replies.
            let is_lookup = resolve(read.args()).is_ok_and(|spec| spec.has_flag(Flag::Fast));
            let likely_bytes =
                client.estimate(ReplySize::Foreign, if is_lookup { 0 } else { RANGE_REPLY_BYTES });
            let bytes = Root::of(&root).map_or(0, |root| root.stored_bytes()).min(likely_bytes);
            let runner = Runner::after_root(key.clone(), read.clone(), root, env);
            continue_in_runner(client, seq, runner, bytes);
        }
    }
    true
}

fn continue_in_runner(client: &mut Connection, seq: Seq, runner: Runner, wanted_bytes: usize) {
    client.replies.charge(seq, runner.memory_bytes());
    let pending = client.replies.get_mut(seq).expect("the caller has seen the command");
    pending.work = PendingWork::Run;
    let run = PendingRun::new(runner.watching(&client.session.watched), pending.metric.is_write());
    client.runs.start(seq, PendingRun { wanted_bytes, ..run });
}
