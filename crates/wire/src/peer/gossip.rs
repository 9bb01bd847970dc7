//! Gossip. The limit on the whole message also limits its lists.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{Fixed, List},
};
use crate::limits::GOSSIP_BODY_BYTES;
use alloc::vec::Vec;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::varint::{Malformed, Reader},
    limits::GOSSIP_SUSPECTS,
    placement::layout::Addresses,
    protocol::message::{
        Beat, GossipEntry, GossipMessage, GossipState, MemberLoad, MemberProgress, Suspicion,
    },
};

/// A [`GossipMessage`] that fills the rest of the frame. A message over the limit is refused before it is read, because
/// no server sends one.
pub(super) struct Gossip;

impl Field for Gossip {
    type Value = GossipMessage;

    fn put(message: &GossipMessage, out: &mut Vec<u8>) {
        GossipMessage::put(message, out);
    }

    fn get(reader: &mut Reader) -> Result<GossipMessage, Malformed> {
        if reader.remaining() <= GOSSIP_BODY_BYTES { GossipMessage::get(reader) } else { Err(Malformed) }
    }
}

/// A list with as many items as fit into the message: each item takes at least one byte.
type Items<F> = List<F, GOSSIP_BODY_BYTES>;

variants! {
    GossipMessage {
        0 => Digest { marks: Items<MemberProgress> },
        1 => News { marks: Items<MemberProgress>, entries: Items<GossipEntry>, wants: Items<MemberNumber> },
        2 => Entries { entries: Items<GossipEntry> },
    }
}

fields! { MemberProgress { member: MemberNumber, beat: Beat, held: u64 } }
fields! { GossipEntry { member: MemberNumber, written: Beat, contents: GossipState } }
fields! {
    GossipState {
        epoch: Epoch,
        layout: Fixed<u64>,
        load: MemberLoad,
        addresses: Addresses,
        suspects: List<Suspicion, GOSSIP_SUSPECTS>,
    }
}
fields! {
    MemberLoad { kept_bytes: u64, disk_free_bytes: u64, live_keys: u64, hints: u64, ready: Epoch, report: u64, condition: Option<u64> }
}
fields! { Suspicion { member: MemberNumber, beat: Beat } }
fields! { Beat { generation: u32, heartbeat: u64 } }
