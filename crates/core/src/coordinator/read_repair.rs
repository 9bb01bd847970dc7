//! Read repair at the coordinator (rule R11). Owners that lack something that a read has found get the answers of the
//! other owners, each under the stamp with which it was read. Strict reads wait for the repair, sloppy ones are
//! answered before it.

use super::{Coordinator, remaining_ms};
use super::{
    operation::{Answer, OperationKind, ReadOp},
    read::{leave_out_collectable, take},
};
use crate::limits::READS_AGAIN;
use crate::{
    ids::MemberNumber,
    message::{Body, Lines, OpId, RepairVerdict, RoundStep, StampedRecord},
    replica::{Context, Current},
    slot::Slot,
    storage::SpaceUse,
    task::{Task, Waiter},
    version::Record,
};
use alloc::vec::Vec;

impl Coordinator {
    /// The required answers are joined: finds the owners that have the join, and repairs the others.
    pub(super) fn compare_all(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(read) = self.reading(op) else { return };
        let mut behind = Vec::new();
        for answer in read.answers.iter().filter(|answer| answer.stamp.is_some()) {
            match holds(read, answer) {
                true => read.fresh.push(answer.member),
                // The list is empty if only a stand-in knows more.
                false => behind.push((answer.member, answers_of_others(read, answer.member))),
            }
        }
        for (member, records) in behind.into_iter().filter(|(_, records)| !records.is_empty()) {
            self.send_repair(op, member, records, true, cx);
        }
    }

    /// An answer after the required ones. Its owner may be behind, or know something that the others lack. The answer
    /// to the client does not change any more, unless a strict read still waits and finds a later plain write: then it
    /// starts again.
    pub(super) fn late_answer(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(read) = self.reading(op) else { return };
        leave_out_collectable(read);
        let Some(answer) = read.answers.last() else { return };
        if answer.stamp.is_none() {
            // From a stand-in: its hints reach the owners by hand-off, not by read repair.
            return self.linger(op);
        }
        let member = answer.member;
        let (current, knows_more) = (holds(read, answer), !held_by_join(read, answer));
        let newer = record_of(read, answer).and_then(|record| record.mark)
            > read.joined.as_ref().and_then(|j| j.mark);
        if newer && self.read_again(op, cx) {
            return;
        }
        let Some(read) = self.reading(op) else { return };
        let Some(answer) = read.answers.last() else { return };
        let news = stamped(answer).filter(|_| knows_more).map(|stamped| alloc::vec![stamped]);
        let missing = (!current).then(|| answers_of_others(read, member));
        let others: Vec<MemberNumber> =
            owners(read).map(|answer| answer.member).filter(|&other| other != member).collect();
        if current {
            read.fresh.push(member);
        }
        if let Some(records) = missing {
            self.send_repair(op, member, records, true, cx);
        }
        for other in news.iter().flat_map(|_| &others) {
            self.send_repair(op, *other, news.clone().unwrap_or_default(), false, cx);
        }
        self.repaired(op, cx);
    }

    /// Sends a repair. `counts`: the member will have the join after it, so a strict read waits for it.
    fn send_repair(
        &mut self,
        op: OpId,
        member: MemberNumber,
        records: Vec<StampedRecord>,
        counts: bool,
        cx: &mut Context<'_>,
    ) {
        let me = cx.config.me;
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, key) = (operation.slot, operation.key.clone());
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let OperationKind::Read(read) = &mut operation.kind else { return };
        let awaited = counts && !read.answered;
        if awaited {
            read.repairing.push(member);
        }
        let asker = awaited.then_some(op);
        if member == me {
            cx.look_up(slot, key, Task::ReadRepair(asker, records));
        } else {
            cx.send(member, Some(slot), left_ms, Body::Repair { op: asker, key, records });
        }
    }

    /// Repairs this server's own replica, whose record has been looked up.
    pub(crate) fn repair_own(
        &mut self,
        op: Option<OpId>,
        (slot, key): (Slot, &[u8]),
        records: &[StampedRecord],
        current: Current,
        cx: &mut Context<'_>,
    ) {
        let result = cx.join_records(slot, key, records, current, SpaceUse::Data);
        let Some(op) = op else { return };
        let durable = cx.answers_are_durable();
        match result {
            Ok((lsn, newer)) => {
                let verdict = if newer { RepairVerdict::Newer } else { RepairVerdict::Joined { durable } };
                match cx.may_answer(lsn) {
                    true => self.repair_answered(op, cx.config.me, verdict, cx),
                    false => cx.wait(lsn, Waiter::OwnRepair(op, verdict)),
                }
            }
            Err(verdict) => self.repair_answered(op, cx.config.me, verdict, cx),
        }
    }

    /// Whether this replica itself has returned the latest plain write of the read. The repair does not contain that
    /// write, so the replica reports it as newer.
    fn gave_latest(&mut self, op: OpId, member: MemberNumber) -> bool {
        let Some(read) = self.reading(op) else { return false };
        let Some(answer) = read.answers.iter().find(|answer| answer.member == member) else { return false };
        let latest = read.joined.as_ref().and_then(|joined| joined.mark);
        record_of(read, answer).is_some_and(|record| record.mark == latest)
    }

    /// Starts a strict read again that has not answered yet and learns of a plain write above what it has read. That
    /// write wins by its time, although it may have completed before the write that was read had even begun. The next
    /// read would return it, so this one must not return the other. False: the read does not start again.
    fn read_again(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let strict = self.operations.get(op).is_some_and(|operation| operation.level.strict);
        let Some(read) = self.reading(op) else { return false };
        if !strict || read.answered || read.again >= READS_AGAIN {
            return false;
        }
        *read = ReadOp { again: read.again + 1, ..ReadOp::default() };
        if let Some(op) = self.operations.rename(op) {
            self.ask(op, cx);
        }
        true
    }

    /// Raises the write fence and GC watermark of all owners that have answered to the highest known ones, then reads
    /// again (rule R5).
    fn read_under(&mut self, op: OpId, lines: Lines, cx: &mut Context<'_>) -> bool {
        let Some(slot) = self.operations.get(op).map(|operation| operation.slot) else { return false };
        let Some(read) = self.reading(op) else { return false };
        let stamps = || read.answers.iter().filter_map(|answer| Some((answer.member, answer.stamp?)));
        let lines = stamps().fold(lines, |lines, (_, stamp)| Lines {
            fence: lines.fence.max(stamp.fence),
            watermark: lines.watermark.max(stamp.watermark),
        });
        let behind: Vec<MemberNumber> = stamps()
            .filter(|(_, stamp)| stamp.fence < lines.fence || stamp.watermark < lines.watermark)
            .map(|(member, _)| member)
            .collect();
        // At once, because records that were read under the lower ones have just been refused.
        for member in behind {
            match member == cx.config.me {
                true => cx.raise_lines(slot, lines),
                false => {
                    let steps = alloc::vec![(slot, RoundStep::Fact { lines })];
                    cx.send(member, Some(slot), 0, Body::Rounds(steps));
                }
            }
        }
        self.read_again(op, cx)
    }

    /// An owner answered a repair.
    pub(crate) fn repair_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        verdict: RepairVerdict,
        cx: &mut Context<'_>,
    ) {
        match verdict {
            RepairVerdict::Newer if !self.gave_latest(op, from) && self.read_again(op, cx) => {}
            RepairVerdict::Joined { .. } | RepairVerdict::Newer => {
                let Some(read) = self.reading(op) else { return };
                if take(&mut read.repairing, from) {
                    read.fresh.push(from);
                    self.repaired(op, cx);
                }
            }
            // Its write fence or GC watermark is above those under which the records were read.
            RepairVerdict::Again { fence, watermark }
                if self.read_under(op, Lines { fence, watermark }, cx) => {}
            RepairVerdict::Again { .. } | RepairVerdict::Refused => self.read_failed(op, from, cx),
        }
    }
}

fn record_of<'a>(read: &'a ReadOp, answer: &'a Answer) -> Option<&'a Record> {
    answer.record.as_ref().or(read.own.as_ref())
}

/// Whether the replica that gave this answer has all that is in the join.
fn holds(read: &ReadOp, answer: &Answer) -> bool {
    let (Some(record), Some(joined)) = (record_of(read, answer), &read.joined) else { return false };
    joined.is_known_to(record)
}

/// Whether the join has all that is in this answer.
fn held_by_join(read: &ReadOp, answer: &Answer) -> bool {
    let (Some(record), Some(joined)) = (record_of(read, answer), &read.joined) else { return true };
    record.is_known_to(joined)
}

/// The answers of the other owners. Those with no record, or with the same one as this server, are left out.
fn answers_of_others(read: &ReadOp, member: MemberNumber) -> Vec<StampedRecord> {
    let others = owners(read).filter(|answer| answer.member != member && !answer.encoded.is_empty());
    others.filter_map(stamped).collect()
}

/// The answers of owners.
fn owners(read: &ReadOp) -> impl Iterator<Item = &Answer> {
    read.answers.iter().filter(|answer| answer.stamp.is_some())
}

/// An owner's answer in the form in which a repair sends it.
fn stamped(answer: &Answer) -> Option<StampedRecord> {
    Some(StampedRecord { stamp: answer.stamp?, record: answer.encoded.clone() })
}
