//! Which slots have changed between the snapshots of two backups (rule R153).
//!
//! Each member reports its arrivals in the step in which it pins the cell. So a record is in that pin, or the next report covers it.

use super::{
    position::{CellPosition, Source},
    report::Report,
};
use crate::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader, put_u64},
    local::replica::{Context, KnownFlushes},
    protocol::message::Fitness,
    records::{key::Databases, slot::Slot},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// What one member knows of a slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlotReport {
    /// The records that have arrived since the position have later times. `None`: none has arrived.
    since: Option<Hlc>,
    watermark: Hlc,
    /// The keys with a value in the sharded keyspace, and in the namespace.
    pub(crate) keys: [u64; 2],
}

/// What one member knew at the moment of its pin.
#[derive(Clone, Debug)]
pub(crate) struct MomentReport {
    pub(crate) member: MemberNumber,
    report: Report,
    /// The last stamp in the pin.
    until: Hlc,
    /// How many members the cluster has.
    members: u64,
    /// It catches up, so old records arrive all the time.
    pub(crate) is_behind: bool,
    /// One for each slot of the cell.
    pub(crate) slots: Vec<SlotReport>,
}

impl MomentReport {
    /// The bytes of this member's report. `oldest_hint`: no hint of the shard is older.
    pub(crate) fn write(position: &CellPosition, cell: u16, oldest_hint: Hlc, cx: &mut Context<'_>) -> Bytes {
        let asked = cx.replica.arrivals.cell(cell).map_or_default(|it| it.asked());
        let (until, mut out) = (asked.max(Hlc::from_wall_ms(cx.now.wall_ms + 1)), Vec::new());
        let report = Report::of(position, cell, until, oldest_hint, cx);
        report.encode(&mut out);
        let is_behind = cx.fitness(cx.config.me) == Fitness::Behind;
        [until.0, cx.layout_record.members().len() as u64, is_behind.into()]
            .into_iter()
            .for_each(|it| put_u64(&mut out, it));
        for slot in Slot::of_cell(cell) {
            let arrivals = cx.replica.arrivals.cell(cell).expect("the report has asked about it");
            let since =
                report.known.map_or(Some(position.floor), |stamp| arrivals.slot_times_after(slot, stamp));
            let watermark = cx.stored_meta(slot).watermark;
            let [sharded, namespaced] = count_keys(slot, cx);
            let numbers = [since.map_or(0, |it| it.0 + 1), watermark.0, sharded, namespaced];
            numbers.into_iter().for_each(|it| put_u64(&mut out, it));
        }
        out.into()
    }

    pub(crate) fn decode(
        member: MemberNumber,
        cell: u16,
        input: &mut Reader,
    ) -> Result<MomentReport, Malformed> {
        let (report, until, members, is_behind) =
            (Report::decode(input)?, Hlc(input.u64()?), input.u64()?, input.u64()? != 0);
        let slot = |_| {
            let (since, watermark) = (input.u64()?.checked_sub(1).map(Hlc), Hlc(input.u64()?));
            Ok(SlotReport { since, watermark, keys: [input.u64()?, input.u64()?] })
        };
        let slots = Slot::of_cell(cell).map(slot).collect::<Result<_, _>>()?;
        Ok(MomentReport { member, report, until, members, is_behind, slots })
    }

    fn source(&self) -> Source {
        Source { member: self.member, process: self.report.progress.process, until: self.until }
    }
}

fn count_keys(slot: Slot, cx: &mut Context<'_>) -> [u64; 2] {
    let (live, hidden) = (cx.storage().live(slot), cx.storage().hidden(slot));
    let (sharded, namespace) = (hidden.keys_in(live, Databases::All(None)), hidden.newest_namespace());
    let count = |namespace| KnownFlushes::of(slot, cx).count_keys(slot, Databases::All(Some(namespace)), cx);
    [sharded, namespace.map_or(0, count)]
}

impl CellPosition {
    /// The same position without a floor, which is valid only while a feed holds GC back and keeps the servers' fences.
    #[must_use]
    pub fn without_floor(self) -> CellPosition {
        CellPosition { sources: self.sources, ..CellPosition::default() }
    }

    /// Clocks that were set back may stamp new writes below the floor.
    fn floor_at(&self, wall_ms: u64) -> Hlc {
        if self.floor.wall_ms() < wall_ms { self.floor } else { Hlc::ZERO }
    }

    /// For each slot of the cell, a time below all its changes since this position. `None`: it has none. Zero: any key may have changed.
    /// `reports` are in the order of their members.
    pub(crate) fn changes_until(&self, reports: &[MomentReport], wall_ms: u64) -> Vec<Option<Hlc>> {
        // A write may have been in the last pin of one owner, and have reached only the absent one since.
        let known = self.sources.iter().map(|it| (it.member, it.process));
        let are_same = known.eq(reports.iter().map(|it| (it.member, it.report.progress.process)));
        let floor = self.floor_at(wall_ms);
        let of_slot = |at: usize| {
            let slots = reports.iter().map(move |it| it.slots[at]);
            let since = slots.clone().filter_map(|it| it.since).chain((!are_same).then_some(floor)).min()?;
            // GC may have collected a delete.
            Some(if slots.into_iter().any(|it| it.watermark > since) { Hlc::ZERO } else { since })
        };
        (0..reports.first().map_or(0, |it| it.slots.len())).map(of_slot).collect()
    }

    /// The position of the moment of these reports.
    pub(crate) fn at_moment(&self, reports: &[MomentReport], wall_ms: u64) -> CellPosition {
        let mut next = CellPosition {
            sources: reports.iter().map(MomentReport::source).collect(),
            floor: self.floor_at(wall_ms),
            ..self.clone()
        };
        if reports.iter().all(|it| it.members == reports.len() as u64) {
            next.fence = reports.iter().map(|it| it.report.progress.floor).min().unwrap_or_default();
            next.floor =
                next.floor.max(reports.iter().map(|it| it.report.progress.settled).min().unwrap_or_default());
        }
        next
    }
}
