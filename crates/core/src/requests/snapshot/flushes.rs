//! Finds the slots of a snapshot whose owners disagree on the last flush (rule R88).
//!
//! A reader of release 0.4 knows no flush markers. It would copy the flushed keys that such an owner lists.

use super::query::LIST_LENGTH;
use crate::{
    base::varint::{Reader, put_u64},
    local::replica::{Context, FlushMarkers, KnownFlushes, has_lasting_internal_keys},
    protocol::message::ProtocolLevel,
    records::slot::Slot,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;

/// Stands for a flush that is proposed, or a marker that is not in memory.
const UNKNOWN: u64 = u64::MAX;

/// Stands for a marker that may exist, but that this process has had no reason to read. Any slot with pages may have one.
const UNREAD: u64 = u64::MAX - 1;

/// For each slot that may have a namespace, appends to the report of a pin: its position, whether it has such keys, and its last flush.
pub(super) fn append_last(cell: Slot, report: &mut Vec<u8>, cx: &mut Context<'_>) {
    for (at, slot) in Slot::of_cell(cell.cell()).enumerate() {
        if !(cx.has_whole_state(slot) && cx.all_speak(ProtocolLevel::V11)) {
            continue;
        }
        let has_keys = cx.hidden(slot).has_namespace();
        let last = if has_keys || FlushMarkers::is_tracked(slot, cx) {
            match KnownFlushes::of(slot, cx) {
                KnownFlushes::Unknown => UNKNOWN,
                known => known.marker().and_then(|it| it.last_cutoff()).map_or(0, |dot| dot.counter),
            }
        } else if has_lasting_internal_keys(slot, cx) {
            UNREAD
        } else {
            continue;
        };
        [at as u64, has_keys.into(), last].into_iter().for_each(|number| put_u64(report, number));
    }
}

/// The positions of the slots for which the reports of the pins differ, and some owner has keys to list.
pub(super) fn disputed<'a>(reports: impl Iterator<Item = &'a Bytes>) -> BTreeSet<usize> {
    let (mut first, mut differing, mut with_keys) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for report in reports.filter(|it| it.len() > LIST_LENGTH) {
        let mut input = Reader::new(report.slice(1 + LIST_LENGTH..));
        while let (Ok(at), Ok(has_keys), Ok(last)) = (input.u32(), input.u32(), input.u64()) {
            if has_keys > 0 {
                with_keys.insert(at as usize);
            }
            if last == UNKNOWN || *first.entry(at).or_insert(last) != last {
                differing.insert(at as usize);
            }
        }
    }
    &differing & &with_keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unread_marker_counts_only_against_an_owner_with_keys() {
        let is_disputed = |owners: [(bool, u64); 2]| {
            let reports = owners.map(|(has_keys, last)| {
                let mut report = alloc::vec![0; 1 + LIST_LENGTH];
                [5, has_keys.into(), last].into_iter().for_each(|number| put_u64(&mut report, number));
                Bytes::from(report)
            });
            disputed(reports.iter()).contains(&5)
        };
        assert!(is_disputed([(false, UNREAD), (true, 0)]));
        assert!(is_disputed([(true, 7), (false, 9)]));
        assert!(is_disputed([(true, UNKNOWN), (true, UNKNOWN)]));
        assert!(!is_disputed([(false, UNREAD), (false, 9)]));
        assert!(!is_disputed([(true, 9), (false, 9)]));
    }
}
