//! Joins records of other servers under rule R5, and answers reads of other servers.

use super::{Context, Current, Fate};
use crate::{
    ids::{Lsn, MemberNumber},
    message::{Body, OpId, ReadVerdict, RepairVerdict, StampedRecord},
    outbox::{Event, Forgets},
    slot::Slot,
    storage::SpaceUse,
    task::{Asker, Step},
    version::{self, Record},
};

impl Context<'_> {
    /// Answers another server's read: the record, or "the same as yours".
    pub(crate) fn answer_read(
        &mut self,
        asker: Asker,
        (slot, key): (Slot, &[u8]),
        digest: Option<u128>,
        durable: bool,
        current: Current,
    ) {
        let stamp = self.stamp(slot);
        let own = digest.map(|_| self.layout.spec().digest_key.digest(slot, key, &current.record));
        let verdict = if digest.is_some() && digest == own {
            ReadVerdict::Same { stamp }
        } else {
            ReadVerdict::Record(StampedRecord { stamp, record: current.encoded })
        };
        let stands_on = if durable { current.lsn } else { Lsn(0) };
        self.answer(asker.from, slot, stands_on, Body::ReadAck { op: asker.op, verdict });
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
        let result = self.join_records(slot, key, records, current, SpaceUse::Data);
        let Some(op) = op else { return };
        let (lsn, verdict) = match result {
            Ok((lsn, true)) => (lsn, RepairVerdict::Newer),
            Ok((lsn, false)) => (lsn, RepairVerdict::Joined { durable: self.answers_are_durable() }),
            Err(verdict) => (Lsn(0), verdict),
        };
        self.answer(from, slot, lsn, Body::RepairAck { op, verdict });
    }

    /// Joins records if rule R5 allows it. Returns the log position that the result relies on, and whether this server
    /// has a later plain write than all of these records. After an error nothing was applied.
    pub(crate) fn join_records(
        &mut self,
        slot: Slot,
        key: &[u8],
        records: &[StampedRecord],
        mut current: Current,
        usage: SpaceUse,
    ) -> Result<(Lsn, bool), RepairVerdict> {
        let lines = self.lines(slot);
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
            if stamp.fence < lines.fence || stamp.watermark < lines.watermark {
                return Err(RepairVerdict::Again { fence: lines.fence, watermark: lines.watermark });
            }
            let Ok(record) = Record::decode(stamped.record.clone()) else {
                return Err(RepairVerdict::Refused);
            };
            if version::amnesia(&current.record, &lines, self.actor(), &record.seen) {
                self.take_incarnation(Forgets::Told);
            }
            highest = record.mark.max(highest);
            if record.is_known_to(&current.record) {
                continue;
            }
            if record.mark > current.record.mark {
                let is_decided = record.mark.is_some_and(|(_, dot)| dot.actor.decides());
                self.observe(
                    key,
                    record.mark,
                    &record.seen,
                    if is_decided { Fate::Decided } else { Fate::Latest },
                );
                self.count_undone_changes(&current.record, record.mark, !record.versions.is_empty());
            }
            current.record.join(&record);
            changed = true;
        }
        let newer = current.record.mark > highest;
        if !changed {
            return Ok((current.lsn, newer));
        }
        let usage = if current.record.versions.is_empty() { SpaceUse::Delete } else { usage };
        if self.admits_for(usage).is_err() {
            return Err(RepairVerdict::Refused);
        }
        let lsn = self.keep(slot, key, &before, &current.record).map_err(|_| RepairVerdict::Refused)?;
        self.leave(Step::Joined(slot));
        self.out.events.push(Event::ReadRepair);
        Ok((lsn, newer))
    }
}
