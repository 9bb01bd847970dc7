//! Commands with one request that meet a collection in pages.
//!
//! A read that finds a root, and needs more than the root, asks the proposer in a second request. A command that is too
//! large for one atomic change goes on in [steps](super::steps). Either keeps its place, so later commands on its key wait.
//! Steps may hold a whole collection, so they start only when all earlier replies of the connection have left.

use super::{
    atomicity::admit_non_atomic,
    connection::{Pending, PendingWork},
    dump::{self, WholeDump},
    handler::{Counted, Handler},
    held,
    render::{ReplyKind, draft_for_read, next_seed},
    resend::may_keep_retrying,
    steps::PendingSteps,
    watch::live_entry,
    whole_versions::WholeVersions,
};
use crate::{
    limits::OUTPUT_SOFT_BYTES,
    shared::Seq,
    version_view::{bytes_of, shown_root},
};
use clockwise_commands::{
    Change, ChangeResult, DumpDetail, Fault, KeyRead, LargeSteps, PagedChange, SlotDraft, WholeReply,
};
use clockwise_core::{
    change::{Conditions, Entry, NoKeys},
    limits::CHANGE_BYTES,
    pages::ROOT_BIT,
    request::{Detail, FastOutcome, Level, Op, Outcome, Rejected, Request, RmwAnswer},
    version::{Record, Version},
};

/// The commands of a connection that have turned into steps.
#[derive(Debug, Default)]
pub(super) struct LargeCommands {
    /// Their places, the latest first, each with whether the command writes.
    places: Vec<(Seq, bool)>,
    /// The earliest one has started.
    is_running: bool,
    /// The size of the last reply of steps, while the output may hold it.
    pub(super) reply_bytes: usize,
}

impl LargeCommands {
    #[inline]
    pub(super) fn running(&self) -> Option<Seq> {
        self.places.last().filter(|_| self.is_running).map(|(seq, _)| *seq)
    }

    /// The place of the latest command.
    pub(super) fn last(&self) -> Option<Seq> {
        self.places.first().map(|(seq, _)| *seq)
    }

    pub(super) fn has_write(&self) -> bool {
        self.places.iter().any(|(_, is_write)| *is_write)
    }

    /// The command at `seq` is finished, with a reply of this many bytes.
    pub(super) fn finish(&mut self, seq: Seq, bytes: usize) {
        self.reply_bytes = self.reply_bytes.max(bytes);
        if self.running() == Some(seq) {
            self.places.pop();
            self.is_running = false;
        }
    }
}

/// Whether [`on_outcome`] must see this outcome of the only request of a command.
#[inline]
pub(super) fn is_involved(kind: &ReplyKind, outcome: &Outcome, wall_ms: u64) -> bool {
    match (kind, outcome) {
        (ReplyKind::PagedRead(_), _) => true,
        (ReplyKind::Change, Outcome::Changed(changed)) => ChangeResult::is_too_large(&changed.reply),
        (ReplyKind::Dump(_, DumpDetail::Values), Outcome::Read(read)) => {
            live_root(&read.record, wall_ms).is_some() && !dump::answers_root(&read.record, wall_ms)
        }
        (ReplyKind::Read(_), Outcome::Read(read)) => read.record.plain(wall_ms).is_some_and(is_root),
        (ReplyKind::Versions { any_type: true, .. }, Outcome::Read(read)) => {
            shown_root(&read.record, wall_ms).is_some()
        }
        _ => false,
    }
}

#[inline]
pub(super) fn is_root(version: &Version) -> bool {
    version.typed && bytes_of(version).and_then(<[u8]>::first).is_some_and(|byte| byte & ROOT_BIT != 0)
}

/// The root among the values of a key, even if a newer sibling hides it.
fn live_root(record: &Record, wall_ms: u64) -> Option<&Version> {
    record.versions.iter().find(|version| is_root(version) && !version.expired(wall_ms))
}

/// Goes on with the command at `seq`. Returns the outcome if the command is to be answered with it.
#[cold]
pub(super) fn on_outcome(handler: &mut Handler<'_>, seq: Seq, outcome: Outcome) -> Option<Outcome> {
    let (reading, deadline_ms) = (handler.driver.reading, handler.named_deadline_ms(None));
    let wall_ms = reading.now.wall_ms;
    let Some(Pending { key, started_us, work: PendingWork::One(kind), .. }) = handler.client.replies.get(seq)
    else {
        return Some(outcome);
    };
    let whole = |reply: Box<dyn WholeReply>| Some(LargeSteps::read(key.clone(), reply));
    let steps = match (kind, &outcome) {
        (ReplyKind::Read(_), Outcome::Read(read)) => {
            let goes_on =
                live_entry(&read.record, wall_ms).is_some_and(|root| follows_root(handler, seq, root));
            return (!goes_on).then_some(outcome);
        }
        (ReplyKind::Dump(key, _), Outcome::Read(read)) => {
            let dump = Box::new(WholeDump { key: key.clone(), record: read.record.clone(), wall_ms });
            let is_hidden = !read.record.plain(wall_ms).is_some_and(is_root);
            match live_root(&read.record, wall_ms).filter(|_| is_hidden).and_then(Version::entry) {
                Some(root) => Some(LargeSteps::read_hidden(key.clone(), root, dump)),
                None => whole(dump),
            }
        }
        (ReplyKind::Versions { key, .. }, Outcome::Read(read)) => whole(Box::new(WholeVersions {
            key: key.clone(),
            read: read.clone(),
            layout: handler.driver.core().map(|core| core.layout().clone()),
            clock_threshold: handler.driver.shared.settings.clock_threshold,
            wall_ms,
            protocol: handler.client.session.protocol,
        })),
        (ReplyKind::PagedRead(read), Outcome::Changed(changed))
            if ChangeResult::is_too_large(&changed.reply) =>
        {
            // An unfinished search goes on from its cursor.
            let search = echo_of(changed).and_then(|change| LargeSteps::instead_of(key, change, wall_ms));
            // The client of `CW.FETCH` asks for fewer pages.
            let is_fetch = read.args().get(0).is_some_and(|name| name.eq_ignore_ascii_case(b"cw.fetch"));
            search.or_else(|| whole(whole_read(read, wall_ms))).filter(|_| !is_fetch)
        }
        // A read has no effect that could be unknown.
        (ReplyKind::PagedRead(_), &Outcome::Unknown { required, acked }) => {
            let waited_ms = reading.mono_us.saturating_sub(*started_us) / 1_000;
            if !may_keep_retrying(0, deadline_ms, waited_ms) {
                return Some(Outcome::Rejected(Rejected::ReadTimeout { required, acked }));
            }
            handler.queues.retries.push((handler.connection, seq));
            return None;
        }
        (ReplyKind::Change, Outcome::Changed(changed)) => {
            let change = echo_of(changed);
            if matches!(change, Some(Change::Transaction(_)))
                && let Err(text) = admit_non_atomic(handler.driver, handler.client)
            {
                return Some(Outcome::Changed(RmwAnswer {
                    reply: ChangeResult::error(text).encode(),
                    ..changed.clone()
                }));
            }
            change.and_then(|change| LargeSteps::instead_of(key, change, wall_ms))
        }
        _ => None,
    };
    let Some(steps) = steps else { return Some(outcome) };
    go_on_in_steps(handler, seq, steps);
    None
}

/// The change that comes back because it was too large.
fn echo_of(changed: &RmwAnswer) -> Option<Change> {
    let ChangeResult::TooLarge(echo) = ChangeResult::decode(&changed.reply)? else { return None };
    Change::decode(&echo)
}

fn whole_read(read: &KeyRead, wall_ms: u64) -> Box<dyn WholeReply> {
    Box::new((read.clone(), wall_ms, next_seed()))
}

/// The read at `seq` has found a collection on the fast path. Returns whether it goes on, because it needs pages.
#[inline(never)]
pub(super) fn follows_fast_root(handler: &mut Handler<'_>, seq: Seq, outcome: &FastOutcome) -> bool {
    let first_byte = Record::glance(&outcome.record).and_then(|view| outcome.record.get(view.value?.start));
    first_byte.is_some_and(|byte| byte & ROOT_BIT != 0)
        && outcome.clone().into_entry().is_some_and(|root| follows_root(handler, seq, root))
}

fn follows_root(handler: &mut Handler<'_>, seq: Seq, root: Entry) -> bool {
    let reading = handler.driver.reading;
    let Some(Pending { key, work: PendingWork::One(kind), .. }) = handler.client.replies.get_mut(seq) else {
        return false;
    };
    let ReplyKind::Read(read) = kind else { return false };
    let slot = SlotDraft::new(key, &NoKeys, Conditions::at(reading.now.wall_ms));
    let reply = read.reply(&draft_for_read(Some(root.clone()), &reading).in_slot(&slot, key));
    let is_scattered = read.is_scattered(&root);
    // The usual reply is made without a slot. That fails for a read that opens the tree, even if it needs no page.
    if slot.fault().is_none() && reply == read.reply(&draft_for_read(Some(root), &reading)) {
        return false;
    }
    if is_scattered || slot.fault() == Some(Fault::TooLarge) || read.args().frame_bytes() > CHANGE_BYTES / 2 {
        let steps = LargeSteps::read(key.clone(), whole_read(read, reading.now.wall_ms));
        go_on_in_steps(handler, seq, steps);
    } else if let ReplyKind::Read(read) = std::mem::replace(kind, ReplyKind::Change) {
        *kind = ReplyKind::PagedRead(read);
        ask_proposer(handler, seq);
    }
    true
}

/// Sends the read at `seq` as a change that writes nothing.
pub(super) fn ask_proposer(handler: &mut Handler<'_>, seq: Seq) {
    let Some(Pending { key, work: PendingWork::One(ReplyKind::PagedRead(read)), .. }) =
        handler.client.replies.get(seq)
    else {
        return;
    };
    let change = Change::from(PagedChange::Read { seed: next_seed(), args: read.args().clone() }).encode();
    let timeout_ms = handler.client.session.timeout_ms;
    let request = Request { key: key.clone(), op: Op::Rmw { change }, level: Level::MAJORITY, timeout_ms };
    let bytes = submit_unseen(handler, seq, request);
    handler.client.replies.charge(seq, bytes);
}

/// Starts a request that changes nothing that clients can see, so that `WAIT` need not know it. It continues a command that
/// has begun, also while the server stops. Returns the expected bytes of its answer.
pub(super) fn submit_unseen(handler: &mut Handler<'_>, seq: Seq, request: Request) -> usize {
    let size = handler.driver.submit(Detail::Full, handler.requester(seq, 0), request);
    handler.client.estimate(size, handler.queues.large_reply)
}

/// Turns the command at `seq` into steps.
fn go_on_in_steps(handler: &mut Handler<'_>, seq: Seq, steps: LargeSteps) {
    let bytes = steps.memory_bytes();
    let steps = PendingSteps::new(steps, None, handler.driver);
    let Some(pending) = handler.client.replies.get_mut(seq) else { return };
    let is_write = pending.metric.is_write();
    pending.work = PendingWork::Steps(Box::new(steps));
    handler.client.replies.charge(seq, bytes);
    let places = &mut handler.client.large.places;
    places.insert(places.partition_point(|(other, _)| *other > seq), (seq, is_write));
    resume(handler);
}

/// Starts the steps whose turn it is.
#[inline]
pub(super) fn resume(handler: &mut Handler<'_>) {
    let client = &mut *handler.client;
    if client.large.reply_bytes > 0 && client.replies.is_empty() && client.output.waiting() == 0 {
        client.large.reply_bytes = 0;
    }
    let Some(&(seq, is_write)) = client.large.places.last().filter(|_| !client.large.is_running) else {
        return;
    };
    // A client may send all its writes before it reads a reply.
    if client.replies.is_first(seq) && (is_write || client.output.waiting() < OUTPUT_SOFT_BYTES) {
        client.large.is_running = true;
        handler.send_step(seq);
    }
}

/// Finishes a command in steps with its rendered reply, and starts the commands that have waited for it.
pub(super) fn finish(handler: &mut Handler<'_>, seq: Seq, reply: Vec<u8>) {
    handler.client.large.finish(seq, reply.len());
    handler.finish(seq, Counted::DoneWithTime, reply);
    held::release(handler, seq);
}

/// A random number that no other command has, also if each adds a few to it.
pub(super) fn next_load_id() -> u128 {
    u128::from(next_seed()) << 64 | u128::from(next_seed())
}
