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

use super::{pending::ItemOutcome, phase::Phase, scan::buffered_writes, work::Rebuilds};
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    local::hints::{Hints, StoredHints},
    local::replica::{Context, Current},
    protocol::message::{Body, OpId, Terms, WriteVerdict},
    protocol::task::{BufferTask, Task},
    records::version::{Kind, Write},
    records::{slot::Slot, storage::Page},
    repair::pull::{FetchResult, Fetches},
};
use alloc::sync::Arc;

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
        if !self.may_buffer(slot, cx) {
            let body = Body::WriteAck { op, verdict: WriteVerdict::Refused };
            return cx.send(from, Some(slot), 0, body);
        }
        let key = write.key.clone();
        cx.look_up_buffer(slot, key, BufferTask::Incoming(from, op, write));
    }

    /// Whether the buffer of a slot may take and acknowledge writes.
    fn may_buffer(&self, slot: Slot, cx: &Context<'_>) -> bool {
        let acknowledges_early = cx.config.bug.is(Bug::FillAckBeforeItsLine);
        self.phase(slot)
            .is_some_and(|phase| phase.has_new_copy() && (phase.has_watermarks() || acknowledges_early))
    }

    /// Runs a task with the buffered writes of its key. `stored` is `None` if they cannot be read.
    pub(crate) fn buffer_task(
        &mut self,
        slot: Slot,
        task: BufferTask,
        stored: Option<&StoredHints>,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) {
        match task {
            BufferTask::Incoming(from, op, write) => {
                if !self.is_incomplete(slot) {
                    // The slot has become complete since the lookup began.
                    return cx.look_up(
                        slot,
                        write.key.clone(),
                        Task::TakeWrite(from, op, Terms::Store, write),
                    );
                }
                match self.admit_write(slot, stored, &write, hints, cx) {
                    Ok(lsn) => {
                        let durable = cx.answers_are_durable();
                        let verdict =
                            WriteVerdict::Taken { durable, is_beaten: write.kind == Kind::Register };
                        self.queue_join(slot, write, cx);
                        cx.answer(from, slot, lsn, Body::WriteAck { op, verdict });
                    }
                    Err(verdict) => cx.send(from, Some(slot), 0, Body::WriteAck { op, verdict }),
                }
            }
            BufferTask::FromOldCopy(write) => {
                let outcome = match stored.and_then(|stored| self.add_to_buffer(stored, &write, hints, cx)) {
                    Some(_) => ItemOutcome::Done,
                    None => ItemOutcome::Failed,
                };
                let Some(Phase::Buffering(scan)) = self.phase_mut(slot) else { return };
                scan.item_ended(outcome);
                if scan.is_idle() {
                    self.on_progress(slot, cx);
                }
            }
            BufferTask::Fetched(id, write) if self.fetch(id).is_some() => {
                let is_settled = write.time <= cx.stored_meta(slot).watermark;
                let is_stored = stored
                    .is_some_and(|it| is_settled || self.add_to_buffer(it, &write, hints, cx).is_some());
                self.task_ended(
                    id,
                    if is_stored { FetchResult::Stored(write.key.clone()) } else { FetchResult::Failed },
                    cx,
                );
            }
            BufferTask::Fetched(..) => {}
        }
    }

    /// Buffers a coordinator's write, or says why not.
    fn admit_write(
        &mut self,
        slot: Slot,
        stored: Option<&StoredHints>,
        write: &Write,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, WriteVerdict> {
        let meta = cx.stored_meta(slot);
        let Some(stored) = stored else { return Err(WriteVerdict::Refused) };
        if !self.may_buffer(slot, cx) {
            return Err(WriteVerdict::Refused);
        }
        if write.time <= meta.fence.max(meta.watermark) {
            return Err(WriteVerdict::TooOld);
        }
        self.add_to_buffer(stored, write, hints, cx).ok_or(WriteVerdict::Refused)
    }

    /// Adds a write to the buffer. Returns the log position that its acknowledgement relies on; `None` if the write
    /// cannot be stored.
    fn add_to_buffer(
        &mut self,
        stored: &StoredHints,
        write: &Write,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) -> Option<Lsn> {
        let lsn = hints.buffer(stored, write, cx)?;
        self.counts.writes_buffered += u64::from(lsn != stored.lsn);
        Some(lsn)
    }

    /// Joins the writes in a page of the buffer.
    pub(super) fn join_buffer_page(&mut self, slot: Slot, page: &Page, cx: &mut Context<'_>) {
        let joining = self.joining(slot).expect("the caller has matched the phase");
        joining.scan.take_page(page);
        for write in buffered_writes(&page.records, cx.config.me) {
            self.queue_join(slot, Arc::new(write), cx);
        }
        if self.joining(slot).is_some_and(|joining| joining.scan.is_idle()) {
            self.on_progress(slot, cx);
        }
    }

    /// Joins a write that is already in the buffer, if the slot is in the phase `Joining`.
    fn queue_join(&mut self, slot: Slot, write: Arc<Write>, cx: &mut Context<'_>) {
        let Some(joining) = self.joining(slot) else { return };
        joining.scan.add_items(1);
        let key = write.key.clone();
        cx.look_up(slot, key, Task::JoinBuffered(joining.attempt, write));
    }

    /// Joins a buffered write to the record of its key. Known writes, and those up to the GC watermark, are skipped.
    pub(crate) fn join_buffered(
        &mut self,
        slot: Slot,
        attempt: u64,
        write: &Write,
        mut current: Current,
        cx: &mut Context<'_>,
    ) {
        if self.joining(slot).is_none_or(|joining| joining.attempt != attempt) {
            return;
        }
        let is_settled = write.time <= cx.stored_meta(slot).watermark;
        if current.record.seen.contains(write.dot) || is_settled {
            return self.join_ended(slot, attempt, ItemOutcome::Done, cx);
        }
        let before = cx.before(slot, &write.key, &current);
        current.record.join_write(write);
        let is_stored =
            cx.storage().admits().is_ok() && cx.keep(slot, &write.key, &before, &current.record).is_ok();
        let outcome = if is_stored { ItemOutcome::Done } else { ItemOutcome::Failed };
        self.join_ended(slot, attempt, outcome, cx);
    }

    /// The record for a buffered write cannot be read.
    pub(crate) fn join_refused(&mut self, slot: Slot, attempt: u64, cx: &mut Context<'_>) {
        self.join_ended(slot, attempt, ItemOutcome::Failed, cx);
    }

    /// Joining a buffered write has ended.
    fn join_ended(&mut self, slot: Slot, attempt: u64, outcome: ItemOutcome, cx: &mut Context<'_>) {
        let Some(joining) = self.joining(slot).filter(|joining| joining.attempt == attempt) else {
            return;
        };
        joining.scan.item_ended(outcome);
        if joining.scan.is_idle() {
            self.on_progress(slot, cx);
        }
    }
}
