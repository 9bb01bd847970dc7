//! The slow path for requests from other servers: writes, read repairs and reads. To *join* is to merge into the local record.
//!
//! A write is either already known, refused, or joined as a whole (rule R4). Records are joined under rule R5.

use super::{Arrivals, Context, Current, KnownFlushes, Offers, proposals::decision};
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::HEDGE_MS,
    local::replica::proposals::Acceptor,
    local::replica::transfers,
    protocol::message::{
        Body, Fitness, OpId, ReadVerdict, RepairVerdict, StampedRecord, Terms, WriteVerdict,
    },
    protocol::outbox::{Event, Forgets},
    protocol::request::{Level, Need},
    protocol::task::{Requester, Step},
    records::slot::Slot,
    records::storage::{Refusal, SpaceUse},
    records::tree::Fingerprint,
    records::version::{self, Mark, Record, SlotMeta, Write},
};

impl Context<'_> {
    /// Applies or refuses another server's write, and sends the answer.
    pub(crate) fn take_write(
        &mut self,
        (from, op, terms): (MemberNumber, OpId, Terms),
        slot: Slot,
        write: &Write,
        current: Current,
    ) {
        let usage = decision::space_use(write);
        let has_space = self.admits_from_peer(usage);
        if terms != Terms::Store
            && let Err(above) = Offers::judge(slot, write, &current.record, self)
        {
            if self.config.bug.is(Bug::DeclinedOfferStored) {
                let _ = self.take(slot, write, current, has_space);
            }
            return self.send(
                from,
                Some(slot),
                0,
                Body::WriteAck { op, verdict: WriteVerdict::Declined(above) },
            );
        }
        let is_late = write.time <= Arrivals::fence(slot, self) && !current.record.seen.contains(write.dot);
        match if is_late { Err(WriteVerdict::TooOld) } else { self.take(slot, write, current, has_space) } {
            Ok((lsn, is_beaten)) => self.acknowledge((from, op, terms), slot, lsn, is_beaten),
            Err(verdict) => {
                // If the log or flushes are behind, `TooOld` makes the coordinator send the write again.
                let later =
                    verdict == WriteVerdict::Refused && self.store.admits_for(usage) == Err(Refusal::Backlog);
                let verdict = terms.refusal(if later { WriteVerdict::TooOld } else { verdict });
                self.send(from, Some(slot), 0, Body::WriteAck { op, verdict });
            }
        }
    }

    /// Answers a write that is stored at this log position.
    #[inline]
    pub(super) fn acknowledge(
        &mut self,
        (from, op, terms): (MemberNumber, OpId, Terms),
        slot: Slot,
        lsn: Lsn,
        is_beaten: bool,
    ) {
        if terms == Terms::EagerOffer && !self.may_answer(lsn) {
            self.send(from, Some(slot), 0, Body::WriteAck { op, verdict: WriteVerdict::Accepted });
        }
        let verdict = WriteVerdict::Taken { durable: self.answers_are_durable(), is_beaten };
        self.answer(from, slot, lsn, Body::WriteAck { op, verdict });
    }

    /// Joins a write if rule R4 allows it, whoever has sent it. Returns the log position that the answer relies on, and whether a later
    /// plain write or proposal beats this plain one. After an error nothing was applied.
    pub(crate) fn take(
        &mut self,
        slot: Slot,
        write: &Write,
        mut current: Current,
        has_space: bool,
    ) -> Result<(Lsn, bool), WriteVerdict> {
        let meta = Offers::meta_of_key(slot, &write.key, self);
        if version::amnesia(&current.record, &meta, self.actor(), &write.ctx)
            || self.own_dot_unknown(&current, write, &meta)
        {
            self.take_incarnation(Forgets::Told);
        }
        let mut lsn = current.lsn;
        let is_new = !current.record.seen.contains(write.dot);
        let is_plain = write.kind == version::Kind::Register && !write.dot.actor.decides();
        if is_new || current.record.lacks_retries(write) {
            if is_new && write.time <= meta.fence.max(meta.watermark) {
                return Err(WriteVerdict::TooOld);
            }
            if !has_space {
                return Err(WriteVerdict::Refused);
            }
            if write.kind == version::Kind::Register {
                let mark = if is_plain { Some(write.rank()) } else { write.cmark };
                self.count_undone_rmws(&current.record, mark, write.has_value());
            }
            let before = self.before(slot, &write.key, &current);
            current.record.join_write(write);
            self.config.bug.spoil_expiry(&mut current.record, write, self.now.wall_ms);
            let kept = self.keep(slot, &write.key, &before, &current.record);
            lsn = kept.map_err(|_| WriteVerdict::Refused)?;
        }
        let is_beaten = || {
            current.record.mark > Some(write.rank()) || Offers::proposed_time(&write.key, self) >= write.time
        };
        Ok((lsn, is_plain && is_beaten()))
    }

    /// Counts a late plain write that overwrites the results of newer read-modify-writes. A write that stand-ins have
    /// acknowledged can do so. A write less than [`HEDGE_MS`] old is considered concurrent, and is not counted.
    pub(crate) fn count_undone_rmws(&mut self, record: &Record, mark: Mark, has_value: bool) {
        let Some(((time, dot), (_, replaced))) = mark.zip(record.mark) else { return };
        let wins = !dot.actor.decides() && !record.seen.contains(dot) && mark > record.mark;
        let is_late = time < record.hi && time.wall_ms() + HEDGE_MS <= self.now.wall_ms;
        if wins && is_late && replaced.actor.decides() && (has_value || !record.versions.is_empty()) {
            self.out.events.push(Event::ChangesUndone);
        }
    }

    /// Whether the write has a dot of this server's present incarnation that is not known here. Then this server has
    /// forgotten a write of its own (rule R18).
    fn own_dot_unknown(&self, current: &Current, write: &Write, meta: &SlotMeta) -> bool {
        write.dot.actor == self.actor()
            && !current.record.seen.contains(write.dot)
            && write.dot.counter > meta.used(self.actor())
    }

    /// Answers another server's read: with the record, or with `Same` if the record matches the requester's digest.
    pub(crate) fn answer_read(
        &mut self,
        requester: Requester,
        (slot, key): (Slot, &[u8]),
        digest: Option<Fingerprint>,
        durable: bool,
        current: Current,
    ) {
        let stamp = self.stamp(slot);
        let digest_key = &self.layout.spec().digest_key;
        let is_same = digest.is_some_and(|theirs| match theirs {
            Fingerprint::Digest(digest) => digest == digest_key.digest(slot, key, &current.record),
            Fingerprint::Proof(proof) => proof.holds(slot, key, self),
        });
        let verdict = if KnownFlushes::may_cover(slot, key, &current.record, self) {
            ReadVerdict::MaybeFlushed { stamp, record: if is_same { None } else { Some(current.encoded) } }
        } else if is_same {
            ReadVerdict::Same { stamp }
        } else {
            ReadVerdict::Record(StampedRecord { stamp, record: current.encoded })
        };
        let relies_on =
            if durable && !self.config.bug.is(Bug::UnsyncedCopyCounts) { current.lsn } else { Lsn(0) };
        self.answer(requester.from, slot, relies_on, Body::ReadAck { op: requester.op, verdict });
    }

    /// Joins the records that another server has sent for read repair, and answers it.
    pub(crate) fn take_repair(
        &mut self,
        from: MemberNumber,
        op: Option<OpId>,
        (slot, key): (Slot, &[u8]),
        records: &[StampedRecord],
        current: Current,
    ) {
        let usage = self.use_of_repair(slot, op.is_some());
        let result = self.join_records(slot, key, records, current, usage);
        let Some(op) = op else { return };
        let (lsn, verdict) = result.unwrap_or_else(|refusal| (Lsn(0), refusal));
        self.answer(from, slot, lsn, Body::RepairAck { op, verdict });
    }

    /// A strict read awaits its repair, which may therefore use the disk's reserve. It does so only if the other owners may be too few:
    /// otherwise reads would use up the reserve of a single full disk.
    pub(crate) fn use_of_repair(&mut self, slot: Slot, is_awaited: bool) -> SpaceUse {
        if !is_awaited || self.store.admits().is_ok() {
            return SpaceUse::Data;
        }
        // The others may have become full at the same moment, and not have told yet.
        let is_just_full = self.admits_from_peer(SpaceUse::Data);
        let stores = |owner: &MemberNumber| {
            *owner != self.config.me
                && self.is_live(*owner)
                && !self.is_full(*owner)
                && !self.liveness.is_unresponsive(*owner)
                && self.fitness(*owner) != Fitness::HungDisk
        };
        let others = self.counted_owners(slot).iter().copied().filter(stores);
        let is_needed = self.tally(slot, Level::MAJORITY, others) < self.needed(slot, Need::Quorum);
        if is_needed || is_just_full { SpaceUse::Shrink } else { SpaceUse::Data }
    }

    /// Joins records if rule R5 allows it. Returns the log position that the result relies on, and the verdict: `Newer` if this server
    /// has a later plain write than all of these records, `Again` if an open proposal may undo the latest one, otherwise `Joined`. After an
    /// error nothing was applied.
    pub(crate) fn join_records(
        &mut self,
        slot: Slot,
        key: &[u8],
        records: &[StampedRecord],
        mut current: Current,
        usage: SpaceUse,
    ) -> Result<(Lsn, RepairVerdict), RepairVerdict> {
        let meta = Offers::meta_of_key(slot, key, self);
        let mut changed = false;
        let mut highest = None;
        let before = self.before(slot, key, &current);
        for stamped in records {
            let stamp = &stamped.stamp;
            if stamp.epoch != self.layout.epoch()
                || !self.incarnations.accept(stamp.sender, stamp.incarnation)
            {
                return Err(RepairVerdict::Refused);
            }
            if stamp.fence < meta.fence || stamp.watermark < meta.watermark {
                return Err(RepairVerdict::Again { fence: meta.fence, watermark: meta.watermark });
            }
            let Ok(record) = Record::decode(stamped.record.clone()) else {
                return Err(RepairVerdict::Refused);
            };
            if version::amnesia(&current.record, &meta, self.actor(), &record.seen) {
                self.take_incarnation(Forgets::Told);
            }
            highest = record.mark.max(highest);
            if record.is_known_to(&current.record) {
                continue;
            }
            if record.mark > current.record.mark {
                self.count_undone_rmws(&current.record, record.mark, !record.versions.is_empty());
            }
            current.record.join(&record);
            changed = true;
        }
        let verdict = if Acceptor::may_tie_with_proposal(slot, key, current.record.mark, self) {
            RepairVerdict::Again { fence: meta.fence, watermark: meta.watermark }
        } else if current.record.mark > highest {
            RepairVerdict::Newer
        } else {
            RepairVerdict::Joined
        };
        if !changed {
            return Ok((current.lsn, verdict));
        }
        let usage = if current.record.has_value() { usage } else { SpaceUse::Delete };
        if self.store.admits_for(usage.for_key(key)).is_err() {
            return Err(RepairVerdict::Refused);
        }
        let kept = transfers::store(|cx| cx.keep(slot, key, &before, &current.record), self);
        let lsn = kept.map_err(|_| RepairVerdict::Refused)?;
        self.queue_step(Step::Joined(slot));
        self.out.events.push(Event::ReadRepair);
        Ok((lsn, verdict))
    }
}
