//! Read repair at the coordinator (rule R11). Stale owners get the records of the other owners, each with the stamp under which it was
//! read. Strict reads wait for the repair, sloppy reads do not.

use crate::{
    base::ids::MemberNumber,
    local::replica::Context,
    operations::{OperationKind, Operations, ReadOp, ReplicaRead, remaining_ms},
    protocol::message::{Body, OpId, RoundStep, StampedRecord, Watermarks},
    protocol::task::{Members, Task},
    records::slot::Slot,
    records::version::Record,
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;

/// The parts of a read that its repair needs.
pub(crate) struct ReadRepair<'a> {
    op: OpId,
    slot: Slot,
    key: &'a Bytes,
    deadline_ms: u64,
    read: &'a mut ReadOp,
}

impl Operations {
    /// The repair of a read, unless the read has ended.
    pub(crate) fn repair(&mut self, op: OpId) -> Option<ReadRepair<'_>> {
        let operation = self.expand_mut(op)?;
        let OperationKind::Read(read) = &mut operation.kind else { return None };
        Some(ReadRepair {
            op,
            slot: operation.slot,
            key: &operation.key,
            deadline_ms: operation.deadline_ms,
            read,
        })
    }
}

impl ReadRepair<'_> {
    /// The required answers are joined: finds the owners that have the join, and repairs the others.
    pub(super) fn compare_all(&mut self, cx: &mut Context<'_>) {
        let read = &mut *self.read;
        let mut behind = Vec::new();
        for answer in read.answers.iter().filter(|answer| answer.stamp.is_some()) {
            match holds(read, answer) {
                true => read.fresh.push(answer.member),
                // The list is empty if the owner lacks only writes that a stand-in has reported.
                false => behind.push((answer.member, answers_of_others(read, answer.member))),
            }
        }
        for (member, records) in behind.into_iter().filter(|(_, records)| !records.is_empty()) {
            self.send(member, records, true, cx);
        }
    }

    /// Compares a late answer with the join. Its sender may be stale, or have writes that the other owners lack.
    pub(super) fn compare_last(&mut self, cx: &mut Context<'_>) {
        let read = &mut *self.read;
        let answer = read.answers.last().expect("an answer has arrived");
        let member = answer.member;
        let news = if is_in_join(read, answer) { None } else { stamped(answer) };
        let others: Members =
            owners(read).map(|answer| answer.member).filter(|&other| other != member).collect();
        if holds(read, answer) {
            read.fresh.push(member);
        } else {
            let missing = answers_of_others(read, member);
            self.send(member, missing, true, cx);
        }
        if let Some(news) = news {
            others.into_iter().for_each(|other| self.send(other, vec![news.clone()], false, cx));
        }
    }

    /// Sends a repair. `counts`: the repair gives the member the whole join, so a strict read waits for the acknowledgement.
    fn send(
        &mut self,
        member: MemberNumber,
        records: Vec<StampedRecord>,
        counts: bool,
        cx: &mut Context<'_>,
    ) {
        let mut awaited = None;
        if counts && !self.read.answered {
            awaited = Some(self.op);
            self.read.repairing.push(member);
        }
        let (key, left_ms) = (self.key.clone(), remaining_ms(self.deadline_ms, cx.now.mono_ms));
        if member == cx.config.me {
            cx.look_up(self.slot, key, Task::ReadRepair(awaited, records));
        } else {
            cx.send(member, Some(self.slot), left_ms, Body::Repair { op: awaited, key, records });
        }
    }

    /// Raises the write fence and GC watermark of all owners that have answered to the highest known ones (rule R5). This is urgent: an
    /// owner has just refused records that were read under lower watermarks.
    pub(crate) fn raise_watermarks(&self, watermarks: Watermarks, cx: &mut Context<'_>) {
        let stamps = || self.read.answers.iter().filter_map(|answer| Some((answer.member, answer.stamp?)));
        let watermarks = stamps().fold(watermarks, |watermarks, (_, stamp)| Watermarks {
            fence: watermarks.fence.max(stamp.fence),
            watermark: watermarks.watermark.max(stamp.watermark),
        });
        for (member, _) in stamps()
            .filter(|(_, stamp)| stamp.fence < watermarks.fence || stamp.watermark < watermarks.watermark)
        {
            match member == cx.config.me {
                true => cx.raise_watermarks(self.slot, watermarks),
                false => cx.send(
                    member,
                    Some(self.slot),
                    0,
                    Body::Rounds(vec![(self.slot, RoundStep::Fact { watermarks })]),
                ),
            }
        }
    }
}

impl ReadOp {
    /// Whether the last answer has a later plain write than the join.
    pub(super) fn last_is_newer(&self) -> bool {
        let last = self.answers.last().and_then(|answer| record_of(self, answer));
        last.and_then(|record| record.mark) > self.joined.as_ref().and_then(|joined| joined.mark)
    }

    /// Whether this replica itself returned the latest plain write of the read. The repair sent to the replica does not contain that write,
    /// so the replica answers `Newer`.
    pub(super) fn gave_latest(&self, member: MemberNumber) -> bool {
        let Some(answer) = self.answers.iter().find(|answer| answer.member == member) else { return false };
        let latest = self.joined.as_ref().and_then(|joined| joined.mark);
        record_of(self, answer).is_some_and(|record| record.mark == latest)
    }
}

fn record_of<'a>(read: &'a ReadOp, answer: &'a ReplicaRead) -> Option<&'a Record> {
    answer.record.as_ref().or(read.own.as_ref())
}

/// Whether the replica that gave this answer has all that is in the join.
fn holds(read: &ReadOp, answer: &ReplicaRead) -> bool {
    let (Some(record), Some(joined)) = (record_of(read, answer), &read.joined) else { return false };
    joined.is_known_to(record)
}

/// Whether the join has all that is in this answer.
fn is_in_join(read: &ReadOp, answer: &ReplicaRead) -> bool {
    let (Some(record), Some(joined)) = (record_of(read, answer), &read.joined) else { return true };
    record.is_known_to(joined)
}

/// The records of all owners except `member`. Leaves out owners without a record, and owners that answered "same digest".
pub(crate) fn answers_of_others(read: &ReadOp, member: MemberNumber) -> Vec<StampedRecord> {
    let others = owners(read).filter(|answer| answer.member != member && !answer.encoded.is_empty());
    others.filter_map(stamped).collect()
}

/// The answers of owners, without those of stand-ins.
fn owners(read: &ReadOp) -> impl Iterator<Item = &ReplicaRead> {
    read.answers.iter().filter(|answer| answer.stamp.is_some())
}

/// An owner's answer in the form in which a repair sends it.
fn stamped(answer: &ReplicaRead) -> Option<StampedRecord> {
    Some(StampedRecord { stamp: answer.stamp?, record: answer.encoded.clone() })
}
