//! Finds the slots of a snapshot whose owners disagree on the last flush (rule R88).
//!
//! A reader of release 0.4 knows no flush markers. It would copy the flushed keys that such an owner lists.

use super::query::LIST_LENGTH;
use crate::{
    gossip::ProtocolLevel,
    replica::{Context, FlushMarkers, KnownFlushes},
    slot::Slot,
    varint::{Reader, put_u64},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;

/// Stands for a flush that is proposed, or a marker that is not in memory.
const UNKNOWN: u64 = u64::MAX;

/// Appends the position and the last flush of each slot with a namespace to the report of a pin.
pub(super) fn append_last(cell: Slot, report: &mut Vec<u8>, cx: &mut Context<'_>) {
    for (at, slot) in Slot::of_cell(cell.cell()).enumerate() {
        let has_namespace = cx.hidden(slot).has_namespace() || FlushMarkers::is_tracked(slot, cx);
        if has_namespace && cx.has_whole_state(slot) && cx.all_speak(ProtocolLevel::V11) {
            let last = match KnownFlushes::of(slot, cx) {
                KnownFlushes::Unknown => UNKNOWN,
                known => known.marker().and_then(|it| it.last_cutoff()).map_or(0, |dot| dot.counter),
            };
            put_u64(report, at as u64);
            put_u64(report, last);
        }
    }
}

/// The positions of the slots for which the reports of the pins differ.
pub(super) fn disputed<'a>(reports: impl Iterator<Item = &'a Bytes>) -> BTreeSet<usize> {
    let (mut first, mut disputed) = (BTreeMap::new(), BTreeSet::new());
    for report in reports.filter(|it| it.len() > LIST_LENGTH) {
        let mut input = Reader::new(report.slice(1 + LIST_LENGTH..));
        while let (Ok(at), Ok(last)) = (input.u32(), input.u64()) {
            if last == UNKNOWN || *first.entry(at).or_insert(last) != last {
                disputed.insert(at as usize);
            }
        }
    }
    disputed
}
