//! Reads at the coordinator. It first reads this server's own replica, then asks the others with the digest of that
//! record, until as many as required have answered. `repair` handles replicas that are behind.

pub(crate) mod coalesce;
pub(crate) mod direct;
pub(crate) mod repair;
mod result;
pub(crate) mod speculative;

use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::READS_AGAIN,
    local::replica::{Context, Current, KnownFlushes, RecordUse},
    operations::roles::healthy_stand_ins,
    operations::stand_in::StandIns,
    operations::{
        IN_FLIGHT, Operation, OperationKind, Origin, ReadOp, ReplicaRead, deadline_ms, remaining_ms, take,
    },
    operations::{Operations, enough},
    protocol::message::{Body, OpId, ReadVerdict, RepairVerdict, StampedRecord, Watermarks},
    protocol::request::{Ack, Need, Outcome, ReadAnswer, Rejected, Request},
    protocol::task::{HintTask, Members, Task, Waiter},
    records::slot::Slot,
    records::storage::SpaceUse,
    records::tree::{Fingerprint, ReadProof},
    records::version::Record,
};
use alloc::boxed::Box;
use bytes::Bytes;
use coalesce::CoalescedReads;
use coalesce::ReadPlace;
use core::iter;
use direct::DirectReads;
use result::{drop_collectable, join, outcome};
use speculative::SpeculativeReads;

/// What the reads of a shard keep beside their operations.
#[derive(Debug, Default)]
pub(super) struct ReadState {
    pub(super) coalesced: CoalescedReads,
    pub(super) speculative: SpeculativeReads,
    pub(super) direct: DirectReads,
}

/// The reads that this server coordinates. It borrows their state, and the operations.
pub(crate) struct QuorumReads<'a> {
    pub(super) state: &'a mut ReadState,
    pub(super) operations: &'a mut Operations,
    pub(super) stand_ins: &'a StandIns,
}

impl QuorumReads<'_> {
    fn reject(&mut self, op: OpId, reason: Rejected, cx: &mut Context<'_>) {
        if let Some(operation) = self.operations.remove(op) {
            operation.origin.reply(Outcome::Rejected(reason), cx);
        }
    }

    pub(super) fn begin_read(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        let required = match self.stand_ins.required(request.level, slot, false, cx) {
            Ok(required) => required,
            Err(reason) => return origin.reply(Outcome::Rejected(reason), cx),
        };
        let deadline_ms = deadline_ms(request.timeout_ms, cx.now.mono_ms);
        let origin = match required {
            0..=1 => origin,
            _ => match self.state.coalesced.place(origin, slot, &request, deadline_ms) {
                ReadPlace::Alone => origin,
                ReadPlace::First(queue_origin) => queue_origin,
                ReadPlace::Waits => return,
            },
        };
        let (Request { key, level, timeout_ms, .. }, kind) = (request, OperationKind::Read(Box::default()));
        let op = self.operations.insert(Operation::new(origin, (slot, key), level, timeout_ms, kind, cx));
        self.ask(op, cx);
    }

    /// Repeats a forwarded read whose coordinator has counted stand-ins, although this server reaches enough owners. The first answer stays
    /// a part of the result: it may have a write that only that coordinator and stand-ins have acknowledged.
    pub(super) fn read_from_owners(&mut self, forwarded: OpId, first: &ReadAnswer, cx: &mut Context<'_>) {
        let mut operation = self.operations.remove(forwarded).expect(IN_FLIGHT);
        let stand_ins = first.receipt.acks.iter().filter(|ack| !ack.owner);
        let answer = |ack: &Ack| ReplicaRead {
            member: ack.member,
            stamp: None,
            encoded: Bytes::new(),
            record: Some(first.record.clone()),
        };
        // Under another layout, the stand-ins of the first answer may be owners.
        let stand_ins = stand_ins.filter(|ack| !cx.counted_owners(operation.slot).contains(&ack.member));
        let read = ReadOp { answers: stand_ins.map(answer).collect(), ..ReadOp::default() };
        operation.kind = OperationKind::Read(Box::new(read));
        let op = self.operations.insert(operation);
        self.ask(op, cx);
    }

    /// Asks this server's own replica. The others are asked when it has answered, or has taken too long.
    pub(crate) fn ask(&mut self, op: OpId, cx: &mut Context<'_>) {
        let me = cx.config.me;
        let operation = self.operations.in_flight(op);
        let (slot, key) = (operation.slot, operation.key.clone());
        let owner = cx.counted_owners(slot).contains(&me);
        if !owner
            && (operation.level.is_owners_only()
                || !cx.stands_in(slot)
                || operation.kind.read().has_answer(me))
        {
            return self.ask_others(op, None, cx);
        }
        let level = operation.level;
        operation.kind.read().outstanding.push(me);
        if owner
            && let Ok(encoded) = cx.fast_record(slot, &key, RecordUse::Read { is_strict: level.strict })
            && let Ok(record) = Record::decode(encoded.clone())
        {
            return self.read_own(op, record, encoded, Lsn(0), cx);
        }
        match owner {
            true => cx.look_up(slot, key, Task::Read(op)),
            false => cx.look_up_hints(slot, key, HintTask::Read(op)),
        }
    }

    /// `Some` if the task is a read that must see all acknowledged read-modify-writes, with whether its level is strict. A sloppy read from
    /// one owner need not see them.
    pub(crate) fn strictness_of_quorum_read(&self, task: &Task) -> Option<bool> {
        match task {
            Task::AnswerRead(.., strict) => Some(*strict),
            Task::Read(op) => {
                let operation = self.operations.get(*op)?;
                let (strict, required) = (operation.level.strict, operation.required);
                (strict || required > 1).then_some(strict)
            }
            _ => None,
        }
    }

    /// The state of a read operation. `None` for other kinds, or if the operation has ended.
    fn reading(&mut self, op: OpId) -> Option<&mut ReadOp> {
        match &mut self.operations.expand_mut(op)?.kind {
            OperationKind::Read(read) => Some(read),
            _ => None,
        }
    }

    /// Takes the answer of this server's own replica. At a strict level the record counts only once the log is on disk
    /// up to `lsn`.
    pub(crate) fn read_own(
        &mut self,
        op: OpId,
        record: Record,
        encoded: Bytes,
        lsn: Lsn,
        cx: &mut Context<'_>,
    ) {
        let me = cx.config.me;
        let Some(operation) = self.operations.get_mut(op) else { return };
        if operation.level.strict && !cx.may_answer(lsn) && !cx.config.bug.is(Bug::UnsyncedCopyCounts) {
            return cx.wait(lsn, Waiter::OwnRead(op, Box::new(record), encoded));
        }
        let (slot, read) = (operation.slot, operation.kind.read());
        let alone = cx.tally(slot, operation.level, iter::once(me)) >= operation.required;
        let more = !read.asked && !alone;
        let digest = more.then(|| match ReadProof::of_lookup(slot, &operation.key, &encoded, cx) {
            Some(proof) => Fingerprint::Proof(proof),
            None => Fingerprint::Digest(cx.layout.spec().digest_key.digest(slot, &operation.key, &record)),
        });
        let stamp = Some(cx.stamp(slot));
        if !take(&mut read.outstanding, me) {
            return;
        }
        read.answers.push(ReplicaRead { member: me, stamp, encoded, record: None });
        read.may_be_flushed |= KnownFlushes::may_cover(slot, &operation.key, &record, cx);
        read.own = Some(record);
        if more {
            self.ask_others(op, digest, cx);
        }
        self.advance_read(op, cx);
    }

    /// Takes the answer of this server as a stand-in, from its hints.
    pub(crate) fn read_own_hints(&mut self, op: OpId, view: Record, cx: &mut Context<'_>) {
        let me = cx.config.me;
        let Some(read) = self.reading(op) else { return };
        if !take(&mut read.outstanding, me) {
            return;
        }
        read.answers.push(ReplicaRead { member: me, stamp: None, encoded: Bytes::new(), record: Some(view) });
        self.ask_others(op, None, cx);
        self.advance_read(op, cx);
    }

    /// Asks the other replicas, unless they have been asked.
    pub(super) fn ask_others(&mut self, op: OpId, digest: Option<Fingerprint>, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (slot, required, deadline_ms) = (operation.slot, operation.required, operation.deadline_ms);
        let (key, level) = (operation.key.clone(), operation.level);
        let strict = level.strict;
        let needed = required - usize::from(digest.is_some()).min(required);
        let mut others = owners_to_ask(slot, needed, cx);
        if level.need == Need::LocalQuorum && cx.layout_record.joint_owners(slot).is_none() {
            others.retain(|member| cx.may_coordinate(slot, level.need, *member));
        }
        let live = cx.counted_owners(slot).iter().copied().filter(|&owner| cx.is_live(owner));
        let missing =
            if level.is_owners_only() { 0 } else { required.saturating_sub(cx.tally(slot, level, live)) };
        if missing > 0 {
            let stand_ins = healthy_stand_ins(slot, cx).filter(|&member| member != cx.config.me);
            let read = operation.kind.read();
            read.lacked_owners = true;
            others.extend(stand_ins.filter(|member| !read.has_answer(*member)).take(missing));
        }
        others.retain(|member| cx.liveness.is_up(*member));
        if operation.kind.read().asked {
            return;
        }
        let reserve = match digest.is_some() {
            true => self.state.speculative.take_reserve((op, operation), needed, &mut others, cx),
            false => Members::new(),
        };
        let read = operation.kind.read();
        (read.asked, read.reserve) = (true, reserve);
        read.outstanding.extend(others.iter().copied());
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        cx.send_all(others, Some(slot), left_ms, Body::Read { op, key, digest, durable: strict });
    }

    /// Another server answered.
    pub(super) fn read_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        verdict: ReadVerdict,
        cx: &mut Context<'_>,
    ) {
        let answer = match verdict {
            ReadVerdict::MaybeFlushed { stamp, record } => {
                if let Some(read) = self.reading(op) {
                    read.may_be_flushed = true;
                }
                let verdict = record.map_or(ReadVerdict::Same { stamp }, |record| {
                    ReadVerdict::Record(StampedRecord { stamp, record })
                });
                return self.read_answered(op, from, verdict, cx);
            }
            ReadVerdict::Refused => return self.read_failed(op, from, cx),
            ReadVerdict::Same { stamp } => {
                ReplicaRead { member: from, stamp: Some(stamp), encoded: Bytes::new(), record: None }
            }
            ReadVerdict::Hints(encoded) => match Record::decode(encoded) {
                Err(_) => return self.read_failed(op, from, cx),
                Ok(view) => {
                    ReplicaRead { member: from, stamp: None, encoded: Bytes::new(), record: Some(view) }
                }
            },
            ReadVerdict::Record(stamped) => match Record::decode(stamped.record.clone()) {
                Err(_) => return self.read_failed(op, from, cx),
                Ok(record) => {
                    let record = Some(record);
                    ReplicaRead { member: from, stamp: Some(stamped.stamp), encoded: stamped.record, record }
                }
            },
        };
        let Some(read) = self.reading(op) else { return };
        if !take(&mut read.outstanding, from) {
            return;
        }
        read.answers.push(answer);
        self.advance_read(op, cx);
    }

    /// A replica will not answer the read or a repair.
    pub(crate) fn read_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        self.read_refused(op, member, Rejected::Damaged, cx);
    }

    /// The same with the reason for the client, if the replica is this server's and the others are too few.
    pub(crate) fn read_refused(
        &mut self,
        op: OpId,
        member: MemberNumber,
        own_reason: Rejected,
        cx: &mut Context<'_>,
    ) {
        let me = cx.config.me;
        let Some(read) = self.reading(op) else { return };
        let owed = take(&mut read.outstanding, member);
        let repairing = take(&mut read.repairing, member);
        if !owed && !repairing {
            return;
        }
        if owed && member == me && read.joined.is_none() {
            // This server's copy cannot be read, so only the others can answer.
            self.ask_others(op, None, cx);
        }
        let operation = self.operations.in_flight(op);
        if owed {
            operation.ask_reserve(op, cx);
        }
        let (required, slot, level) = (operation.required, operation.slot, operation.level);
        let read = operation.kind.read();
        let answered: Members = match read.joined {
            None => read.counted(slot, level, cx).collect(),
            Some(_) => read.fresh.iter().chain(&read.repairing).copied().collect(),
        };
        let have = cx.tally(slot, level, answered.iter().copied());
        let expected = cx.tally(slot, level, answered.iter().chain(&read.outstanding).copied());
        if read.answered {
            return self.remove_if_done(op);
        }
        if have >= required && read.joined.is_none() {
            return self.advance_read(op, cx);
        }
        if expected < required {
            // A refused repair at this server's own replica, perhaps for lack of disk space, does not count as damage.
            let reason = match owed && member == me {
                // `Damaged` says that no other replica is left, and points to accepting the loss.
                true if own_reason == Rejected::Damaged && expected > 0 => {
                    Rejected::NoQuorum { required: required as u8, alive: expected as u8 }
                }
                true => own_reason,
                false => Rejected::NoQuorum { required: required as u8, alive: have as u8 },
            };
            self.reject(op, reason, cx);
        }
    }

    /// An answer has arrived, or stand-ins may count by now. Continues once there are enough answers.
    pub(super) fn advance_read(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (required, slot, level) = (operation.required, operation.slot, operation.level);
        let strict = level.strict;
        let is_read_phase = matches!(operation.origin, Origin::ReadPhase(_));
        let read = operation.kind.read();
        if read.joined.is_some() {
            return self.late_answer(op, cx);
        }
        let answered = read.counted(slot, level, cx);
        let have = cx.tally(slot, level, answered.clone());
        let expected = cx.tally(slot, level, answered.chain(read.outstanding.iter().copied()));
        if have < enough(required, cx) {
            // The other owners may have stopped between the first check and the answer of this server's replica.
            if expected < required {
                let reason = Rejected::NoQuorum { required: required as u8, alive: have as u8 };
                self.reject(op, reason, cx);
            }
            return;
        }
        drop_collectable(read);
        let nothing = |answer: &ReplicaRead| {
            answer.stamp.is_none() && answer.record.as_ref().is_some_and(Record::is_empty)
        };
        if read.answers.iter().all(nothing) {
            // Stand-ins without hints of the key cannot know that the key does not exist.
            if read.outstanding.is_empty() {
                let reason = Rejected::NoQuorum { required: required as u8, alive: 0 };
                self.reject(op, reason, cx);
            }
            return;
        }
        let same = read.answers.iter().all(|answer| answer.record.is_none());
        if same && read.outstanding.is_empty() {
            let record = read.own.take().unwrap_or_default();
            return self.read_done(op, record, cx);
        }
        if is_read_phase {
            // The write behind this read phase is about to replace the whole record, so no repair is needed.
            let record = join(read);
            return self.read_done(op, record, cx);
        }
        let joined = join(read);
        if strict && joined.is_too_large(crate::limits::RECORD_BYTES) {
            // No replica would store the joined record, so a later read might not return it.
            return self.reject(op, Rejected::RecordTooLarge, cx);
        }
        read.joined = Some(joined);
        if !strict || cx.config.bug.is(Bug::ReadRepairNotAwaited) {
            // Answer before any repair, because a refused repair must not change the answer.
            self.answer_now(op, cx);
        }
        // Where two owners differ, the others may be behind too.
        // Answering may have ended the read.
        if let Some(operation) = self.operations.expand_mut(op) {
            operation.ask_reserve(op, cx);
        }
        if let Some(mut repair) = self.operations.repair(op) {
            repair.compare_all(cx);
        }
        self.repaired(op, cx);
    }

    /// Answers once as many replicas as required are known to have the join.
    fn repaired(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let (required, slot, level) = (operation.required, operation.slot, operation.level);
        let read = operation.kind.read();
        let present = |member: &&MemberNumber| cx.layout.owners(slot).contains(member);
        let half_repaired = cx.config.bug.is(Bug::NextOwnersNotRepaired)
            && read.fresh.iter().filter(present).count() >= level.need.of(cx.layout.owners(slot).len());
        if !read.answered && (half_repaired || cx.tally(slot, level, read.fresh.iter().copied()) >= required)
        {
            self.answer_now(op, cx);
        }
        self.remove_if_done(op);
    }

    /// Answers the client. The operation stays for the replicas that have not answered yet.
    fn answer_now(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);

        let read = operation.kind.read();
        if read.answered {
            // The repair of this server's own replica can end immediately and has already sent the answer.
            return;
        }
        read.answered = true;
        let record = read.joined.clone().unwrap_or_default();
        operation.note_expiry(&record, cx);
        let (origin, outcome) = (operation.origin, outcome(operation, record));
        origin.reply(outcome, cx);
    }

    /// Ends a read whose client has its answer, if no replica is left to wait for or too many operations are in flight.
    fn remove_if_done(&mut self, op: OpId) {
        let crowded = self.operations.is_crowded();
        let Some(read) = self.reading(op) else { return };
        if read.answered && (read.outstanding.is_empty() || crowded) {
            self.operations.remove(op);
        }
    }

    fn read_done(&mut self, op: OpId, record: Record, cx: &mut Context<'_>) {
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        operation.note_expiry(&record, cx);
        operation.origin.reply(outcome(&operation, record), cx);
    }

    /// The deadline of a read has passed.
    pub(super) fn read_timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (required, slot, level) = (operation.required.min(255) as u8, operation.slot, operation.level);
        let read = operation.kind.read();
        if read.answered {
            self.operations.remove(op);
            return;
        }
        let have =
            if read.joined.is_none() { read.counted(slot, level, cx).count() } else { read.fresh.len() };
        self.reject(op, Rejected::ReadTimeout { required, acked: have as u8 }, cx);
    }

    /// Handles an answer that arrives after the quorum. The reply stays the same, unless a strict read has not replied yet and the answer
    /// has a later plain write: then the read restarts.
    fn late_answer(&mut self, op: OpId, cx: &mut Context<'_>) {
        let read = self.operations.in_flight(op).kind.read();
        drop_collectable(read);
        if read.answers.last().is_some_and(|answer| answer.stamp.is_none()) {
            // From a stand-in: its hints reach the owners by hand-off, not by read repair.
            return self.remove_if_done(op);
        }
        if read.last_is_newer() && self.read_again(op, cx) {
            return;
        }
        self.operations.repair(op).expect("the read has not started again").compare_last(cx);
        self.repaired(op, cx);
    }

    /// Repairs this server's own replica, whose record has been looked up.
    pub(crate) fn repair_own(
        &mut self,
        op: Option<OpId>,
        (slot, key): (Slot, &[u8]),
        records: &[StampedRecord],
        current: Current,
        has_batches: bool,
        cx: &mut Context<'_>,
    ) {
        // A proposer cannot even delete a key before it has the latest record.
        let proposes = op.is_none() && has_batches;
        let usage = if proposes { SpaceUse::Shrink } else { cx.use_of_repair(slot, op.is_some()) };
        let result = cx.join_records(slot, key, records, current, usage);
        let Some(op) = op else { return };
        match result {
            Ok((lsn, verdict)) if !cx.may_answer(lsn) => cx.wait(lsn, Waiter::OwnRepair(op, verdict)),
            Ok((_, verdict)) | Err(verdict) => self.repair_answered(op, cx.config.me, verdict, cx),
        }
    }

    /// Restarts a strict read that has not replied yet and learns of a plain write above the one it has read. The higher write wins by
    /// timestamp, even if it completed before the lower write began. The next read would return the higher write, so this read must not
    /// return the lower one. Returns false if the read does not restart.
    fn read_again(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let strict = self.operations.expand_mut(op).is_some_and(|operation| operation.level.strict);
        let Some(read) = self.reading(op) else { return false };
        if !strict || read.answered || read.again >= READS_AGAIN || cx.config.bug.trusts_first_answers() {
            return false;
        }
        self.restart_read(op, cx);
        true
    }

    fn restart_read(&mut self, op: OpId, cx: &mut Context<'_>) {
        let read = self.operations.in_flight(op).kind.read();
        *read = ReadOp { again: read.again + 1, ..ReadOp::default() };
        let op = self.operations.rename(op);
        self.ask(op, cx);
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
            RepairVerdict::Newer
                if !self.reading(op).is_some_and(|read| read.gave_latest(from))
                    && self.read_again(op, cx) => {}
            RepairVerdict::Joined | RepairVerdict::Newer => {
                let Some(read) = self.reading(op) else { return };
                if take(&mut read.repairing, from) {
                    read.fresh.push(from);
                    self.repaired(op, cx);
                }
            }
            // The owner's write fence or GC watermark is above the values under which the records were read, or the owner must first
            // learn the decision on a proposal (rule R45).
            RepairVerdict::Again { fence, watermark } => {
                let Some(repair) = self.operations.repair(op) else { return };
                repair.raise_watermarks(Watermarks { fence, watermark }, cx);
                if !self.read_again(op, cx) {
                    self.read_failed(op, from, cx);
                }
            }
            RepairVerdict::Refused => self.read_failed(op, from, cx),
        }
    }
}

/// The owners to ask besides this server: the healthy ones, or all if those are too few.
fn owners_to_ask(slot: Slot, needed: usize, cx: &Context<'_>) -> Members {
    let owners = cx.counted_owners(slot);
    let others = || owners.iter().copied().filter(|&owner| owner != cx.config.me);
    let live: Members = others().filter(|&owner| cx.liveness.is_live(owner)).collect();
    // While two layouts are valid, the healthy owners may be enough in one of them only.
    let enough = live.len() >= needed && cx.layout_record.joint_owners(slot).is_none();
    if enough { live } else { others().collect() }
}
