//! The buffer: writes that arrive for a slot while it is being rebuilt.
//!
//! These writes are stored beside the slot, as hints for this server itself. So they survive a restart, and stay when
//! fetched records are dropped. A write is acknowledged once it is on disk in the buffer, but only if the slot has the
//! write fence and GC watermark of a complete owner. Otherwise this server could acknowledge a write below the GC
//! watermark of the other owners. Such a write is dropped at the end of the rebuild, and would be lost.
//!
//! When all records are fetched, the buffer is scanned, and its writes above the GC watermark are joined. The write
//! fence does not matter then, because the writes were acknowledged before the fence rose. Writes that arrive in this
//! phase are buffered and joined immediately. When the slot is complete, the buffer is delivered to this server like
//! any hints. The slot already has the writes by then, so the delivery only removes the hints.

use super::{
    Rebuilds,
    work::{Next, Phase},
};
use crate::{
    bug::Bug,
    gossip::ProtocolLevel,
    hints::{Hints, KeyHints, StoredHints},
    ids::{Lsn, MemberNumber},
    message::{Body, OpId, WriteVerdict},
    replica::{Context, Current, Cursor, Progress},
    slot::Slot,
    storage::Page,
    task::{BufferTask, RebuildTask, Task},
    version::{Kind, Token, Write},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};

/// Progress in joining the buffer.
#[derive(Debug)]
pub(super) struct Absorbing {
    pub(super) round: u64,
    pub(super) has_watermarks: bool,
    cursor: Cursor,
    reading: bool,
    /// The whole buffer was read.
    read: bool,
    /// How many writes are not joined yet.
    left: usize,
    /// Something could not be read or joined. The buffer is read again after a pause.
    failed: bool,
}

impl Absorbing {
    /// Reading or joining takes too long. The buffer is read again from the start, after a pause.
    pub(super) fn give_up(&mut self) {
        (self.cursor, self.reading, self.read) = (Cursor::default(), false, false);
        // Lookups that are under way stay counted: their results must not stand for those of the next pass.
        self.failed = true;
    }
}

impl Rebuilds {
    /// Handles a coordinator's write for a slot that is not complete.
    pub(crate) fn buffer_write(
        &mut self,
        from: MemberNumber,
        op: OpId,
        slot: Slot,
        write: Arc<Write>,
        cx: &mut Context<'_>,
    ) {
        if !self.buffers(slot, cx) {
            let body = Body::WriteAck { op, verdict: WriteVerdict::Refused };
            return cx.send(from, Some(slot), 0, body);
        }
        let key = write.key.clone();
        cx.look_up_buffer(slot, key, BufferTask::Take(from, op, write));
    }

    /// Whether the buffer of a slot may take and acknowledge writes.
    fn buffers(&self, slot: Slot, cx: &Context<'_>) -> bool {
        let early = cx.config.bug.is(Bug::FillAckBeforeItsLine);
        match self.slots.get(&slot).map(|work| &work.phase) {
            Some(Phase::Rebuilding(rebuilding)) => rebuilding.has_watermarks || early,
            Some(Phase::Absorbing(absorbing)) => absorbing.has_watermarks || early,
            _ => false,
        }
    }

    /// Runs a task with the buffered writes of its key. `at` is `None` if they cannot be read.
    pub(crate) fn buffer_task(
        &mut self,
        slot: Slot,
        task: BufferTask,
        at: Option<&StoredHints>,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) {
        match task {
            BufferTask::Take(from, op, write) => {
                if !self.holds(slot) {
                    // The slot has become complete since the lookup began.
                    return cx.look_up(slot, write.key.clone(), Task::TakeWrite(from, op, write));
                }
                let meta = cx.stored_meta(slot);
                let verdict = match at.filter(|_| self.buffers(slot, cx)) {
                    Some(_) if write.time <= meta.fence.max(meta.watermark) => WriteVerdict::TooOld,
                    Some(at) => match self.hold(at, &write, hints, cx) {
                        Some(lsn) => {
                            let durable = cx.answers_are_durable();
                            let verdict =
                                WriteVerdict::Taken { durable, beaten_by: unknown_mark(&write, cx) };
                            self.absorb_if_joining(slot, write, cx);
                            return cx.answer(from, slot, lsn, Body::WriteAck { op, verdict });
                        }
                        None => WriteVerdict::Refused,
                    },
                    None => WriteVerdict::Refused,
                };
                cx.send(from, Some(slot), 0, Body::WriteAck { op, verdict });
            }
            BufferTask::Keep(write) => {
                let held = at.and_then(|at| self.hold(at, &write, hints, cx));
                self.kept(slot, held.is_some(), cx);
            }
            BufferTask::Adopt(round, from, write) => {
                let closed = write.time <= cx.stored_meta(slot).watermark;
                if self.rebuilding(slot).is_some_and(|rebuilding| rebuilding.round == round) {
                    let held = at.is_some_and(|at| closed || self.hold(at, &write, hints, cx).is_some());
                    if held {
                        self.note_stored(slot, from, &write.key);
                    }
                    self.source_item_stored(slot, round, from, held, cx);
                }
            }
        }
    }

    /// Adds a write to the buffer. Returns the log position that its acknowledgement relies on; `None` if the write
    /// cannot be stored.
    fn hold(
        &mut self,
        at: &StoredHints,
        write: &Write,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) -> Option<Lsn> {
        let lsn = hints.buffer(at, write, cx)?;
        self.counts.writes_buffered += u64::from(lsn != at.lsn);
        Some(lsn)
    }

    /// All records are fetched. The buffer is joined next.
    pub(super) fn begin_absorbing(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        let rebuilding = self.rebuilding(slot).expect("the caller has matched the phase");
        let absorbing = Absorbing {
            round: rebuilding.round,
            has_watermarks: rebuilding.has_watermarks,
            cursor: Cursor::default(),
            reading: false,
            read: false,
            left: 0,
            failed: false,
        };
        self.set_phase(slot, Phase::Absorbing(absorbing), cx)
    }

    fn absorbing(&mut self, slot: Slot) -> Option<&mut Absorbing> {
        match &mut self.work(slot)?.phase {
            Phase::Absorbing(absorbing) => Some(absorbing),
            _ => None,
        }
    }

    pub(super) fn advance_absorbing(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        let empty = cx.live(slot.hints()) == 0;
        let absorbing = self.absorbing(slot).expect("the caller has matched the phase");
        if core::mem::take(&mut absorbing.failed) {
            absorbing.give_up();
            absorbing.failed = false;
            return Next::BacksOff;
        }
        absorbing.read |= empty;
        if absorbing.read && absorbing.left == 0 {
            return self.slot_complete(slot, cx);
        }
        if !absorbing.read && !absorbing.reading {
            absorbing.reading = true;
            let next = absorbing.cursor.next();
            self.read_for_rebuild(slot, slot.hints(), next, cx);
        }
        Next::Waits
    }

    /// Joins the writes in a page of the buffer.
    pub(super) fn buffer_page(&mut self, slot: Slot, page: &Page, cx: &mut Context<'_>) {
        let absorbing = self.absorbing(slot).expect("the caller has matched the phase");
        absorbing.reading = false;
        let (_, progress) = absorbing.cursor.read(page);
        match progress {
            Progress::More => {}
            Progress::Done => absorbing.read = true,
            Progress::Retry => absorbing.failed = true,
        }
        // The extra count keeps the slot from becoming complete before all lookups of this page have started.
        absorbing.left += 1;
        let round = absorbing.round;
        for write in buffered_writes(page, cx.config.me) {
            self.absorb_if_joining(slot, Arc::new(write), cx);
        }
        self.absorbed(slot, round, true, cx);
    }

    /// Joins a write that is already in the buffer, if the slot is in the phase `Absorbing`.
    fn absorb_if_joining(&mut self, slot: Slot, write: Arc<Write>, cx: &mut Context<'_>) {
        let Some(absorbing) = self.absorbing(slot) else { return };
        absorbing.left += 1;
        let (round, key) = (absorbing.round, write.key.clone());
        let task = RebuildTask::Absorb { round, write };
        cx.look_up(slot, key, Task::Rebuild(Box::new(task)));
    }

    /// Joins a buffered write to the record of its key. Known writes, and those up to the GC watermark, are skipped.
    pub(super) fn absorb(
        &mut self,
        slot: Slot,
        round: u64,
        write: &Write,
        mut current: Current,
        cx: &mut Context<'_>,
    ) {
        if self.absorbing(slot).is_none_or(|absorbing| absorbing.round != round) {
            return;
        }
        let closed = write.time <= cx.stored_meta(slot).watermark;
        if current.record.seen.contains(write.dot) || closed {
            return self.absorbed(slot, round, true, cx);
        }
        let before = cx.before(slot, &write.key, &current);
        current.record.join_write(write);
        let ok = cx.admits().is_ok() && cx.keep(slot, &write.key, &before, &current.record).is_ok();
        self.absorbed(slot, round, ok, cx);
    }

    /// Joining a buffered write has ended.
    pub(super) fn absorbed(&mut self, slot: Slot, round: u64, ok: bool, cx: &mut Context<'_>) {
        let Some(absorbing) = self.absorbing(slot).filter(|absorbing| absorbing.round == round) else {
            return;
        };
        absorbing.left = absorbing.left.saturating_sub(1);
        absorbing.failed |= !ok;
        if absorbing.left == 0 && !absorbing.reading {
            self.on_progress(slot, cx);
        }
    }
}

/// What the acknowledgement of a plain write says instead of a mark: this server cannot tell whether the write is beaten. An older
/// coordinator would take that for a later write.
fn unknown_mark(write: &Write, cx: &Context<'_>) -> Option<Box<Token>> {
    let is_plain = write.kind == Kind::Register && !write.dot.actor.decides();
    (is_plain && cx.all_speak(ProtocolLevel::V8)).then(|| Box::new(Token::EMPTY))
}

/// The buffered writes in a page of hints: the hints whose target is this server.
pub(super) fn buffered_writes(page: &Page, me: MemberNumber) -> Vec<Write> {
    let held = page.records.iter().filter_map(|(_, record)| KeyHints::decode(record.clone()).ok());
    let ours = held.flat_map(|held| held.hints).filter(|hint| hint.targets.contains(&me));
    ours.map(|hint| hint.write).collect()
}
