//! Judges writes of other servers: each one is known, too old, or joined as a whole (rule R4).

use super::{Context, Current, Fate};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::{Lsn, MemberNumber},
    limits::HEDGE_MS,
    message::{Body, OpId, WriteVerdict},
    outbox::{Event, Forgets},
    slot::Slot,
    storage::{Refusal, SpaceUse},
    version::{self, Mark, Record, SlotMeta, Token, Write},
};
use alloc::boxed::Box;

impl Context<'_> {
    /// Judges a write of another server and answers it.
    pub(crate) fn take_write(
        &mut self,
        from: MemberNumber,
        op: OpId,
        slot: Slot,
        write: &Write,
        current: Current,
    ) {
        // Room for a decided write was taken with its proposal.
        let usage = SpaceUse::of_write(write.has_value());
        let has_room =
            self.admits_begun(usage) || self.open_proposal(&write.key).is_some_and(|it| it.dot == write.dot);
        match self.take(slot, write, current, has_room) {
            Ok((lsn, beaten_by)) => {
                let beaten_by = beaten_by.map(Box::new);
                let verdict = WriteVerdict::Taken { durable: self.answers_are_durable(), beaten_by };
                self.answer(from, slot, lsn, Body::WriteAck { op, verdict });
            }
            Err(verdict) => {
                // If the log or flushes are behind, `TooOld` makes the coordinator send the write again.
                let later =
                    verdict == WriteVerdict::Refused && self.admits_for(usage) == Err(Refusal::Backlog);
                let verdict = if later { WriteVerdict::TooOld } else { verdict };
                self.send(from, Some(slot), 0, Body::WriteAck { op, verdict });
            }
        }
    }

    /// Joins a write if rule R4 allows it, whoever has sent it. Returns the log position that the answer relies on. If
    /// a later plain write beats this one, it also returns the context of the record. After an error nothing was
    /// applied.
    pub(crate) fn take(
        &mut self,
        slot: Slot,
        write: &Write,
        mut current: Current,
        has_room: bool,
    ) -> Result<(Lsn, Option<Token>), WriteVerdict> {
        let lines = self.lines(slot);
        if version::amnesia(&current.record, &lines, self.actor(), &write.ctx)
            || self.own_dot_unknown(&current, write, &lines)
        {
            self.take_incarnation(Forgets::Told);
        }
        let mut lsn = current.lsn;
        let is_new = !current.record.seen.contains(write.dot);
        if is_new || current.record.lacks_retries(write) {
            if is_new && write.time <= lines.fence.max(lines.watermark) {
                return Err(WriteVerdict::TooOld);
            }
            if !has_room {
                return Err(WriteVerdict::Refused);
            }
            self.observe_predecessor(write, &current.record);
            let before = self.before(slot, &write.key, &current);
            current.record.join_write(write);
            self.config.bug.spoil_expiry(&mut current.record, write, self.now.wall_ms);
            let kept = self.keep(slot, &write.key, &before, &current.record);
            lsn = kept.map_err(|_| WriteVerdict::Refused)?;
        }
        if write.kind != version::Kind::Register {
            return Ok((lsn, None));
        }
        // A change may have been answered whose write is not here yet. The plain write must be later than that too.
        let proposed = self.proposal_above(slot, write);
        if proposed.is_none() && current.record.mark <= Some(write.rank()) {
            return Ok((lsn, None));
        }
        if !write.dot.actor.decides() {
            // It has had its effect here before it arrived itself (rule R40).
            let is_known =
                !is_new || self.open_proposal(&write.key).is_some_and(|it| it.ctx.contains(write.dot));
            let was_latest = is_known && self.fate_of(write).is_some_and(|fate| fate != Fate::Beaten);
            if was_latest && !self.config.bug.is(Bug::SecondRoundUnchecked) {
                return Ok((lsn, None));
            }
            self.observe_beaten(write);
        }
        let mut token = current.record.token();
        token.hi = token.hi.max(proposed.unwrap_or(Hlc::ZERO));
        Ok((lsn, Some(token)))
    }

    /// Notes what a write that is about to be joined says about the plain write before it.
    fn observe_predecessor(&mut self, write: &Write, record: &Record) {
        if write.dot.actor.decides() {
            self.observe(&write.key, write.cmark, &write.ctx, Fate::Decided);
            return self.count_undone_changes(record, write.cmark, write.has_value());
        }
        // The client of a delete is told whether there was a value.
        if !write.has_value() && write.cmark >= record.mark {
            self.observe(&write.key, write.cmark, &write.ctx, Fate::Latest);
        }
        if write.kind == version::Kind::Register {
            self.count_undone_changes(record, Some(write.rank()), write.has_value());
        }
    }

    /// Counts a plain write that comes late and replaces changes that were made after it, as one that stand-ins have
    /// acknowledged can. One that is only a moment older is concurrent with them.
    pub(crate) fn count_undone_changes(&mut self, record: &Record, mark: Mark, has_value: bool) {
        let Some(((time, dot), (_, replaced))) = mark.zip(record.mark) else { return };
        let wins = !dot.actor.decides() && !record.seen.contains(dot) && mark > record.mark;
        let is_late = time < record.hi && time.wall_ms() + HEDGE_MS <= self.now.wall_ms;
        if wins && is_late && replaced.actor.decides() && (has_value || !record.versions.is_empty()) {
            self.out.events.push(Event::ChangesUndone);
        }
    }

    /// Whether the write has a dot of this server's present incarnation that is not known here. Then this server has
    /// forgotten a write of its own (rule R18).
    fn own_dot_unknown(&self, current: &Current, write: &Write, lines: &SlotMeta) -> bool {
        write.dot.actor == self.actor()
            && !current.record.seen.contains(write.dot)
            && write.dot.counter > lines.used(self.actor())
    }
}
