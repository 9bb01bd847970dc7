//! The slots of an empty data folder that replaces a lost one.

use crate::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    records::slot::Slot,
    records::version::{SlotMeta, SlotState},
};
use alloc::vec::Vec;

/// The initial slot metadata of a data folder that replaces a lost one. Each slot that the member holds and that has another
/// owner is marked for a rebuild. A slot with a single owner cannot be restored: it gets no slot metadata, and starts empty.
pub fn vacant(record: &LayoutRecord, member: MemberNumber) -> impl Iterator<Item = (Slot, Vec<u8>)> {
    let meta = SlotMeta { state: SlotState::Rebuilding { has_watermarks: false }, ..SlotMeta::default() };
    let mut encoded = Vec::new();
    meta.encode(&mut encoded);
    let owned = move |slot: &Slot| {
        let others = record.layout().owners(*slot).iter().any(|owner| *owner != member);
        others && record.holders(*slot).contains(&member)
    };
    Slot::all().filter(owned).map(move |slot| (slot, encoded.clone()))
}
