//! Gives a large slot its final leaves and ranges after the first pages. Otherwise the whole copy would be read again for its range
//! sums, and its tables rewritten for their hash index.

use crate::{
    local::replica::{Context, bulk},
    records::slot::Slot,
};

/// How far the sizing of a slot's sums is. It happens at most once in an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Presizing {
    #[default]
    Unannounced,
    /// A source has so many keys.
    Announced(u64),
    /// The count is scheduled, or over.
    Requested,
    /// No page is requested meanwhile, because the count would follow the arriving records to the end of the slot.
    Counting,
}

impl Presizing {
    pub(super) fn announce(&mut self, keys: u64) {
        if *self == Presizing::Unannounced {
            *self = Presizing::Announced(keys);
        }
    }

    pub(super) fn advance(&mut self, slot: Slot, cx: &mut Context<'_>) {
        *self = match *self {
            // Storage keeps no ranges for a slot that has never had a sum.
            Presizing::Announced(keys) if cx.storage().live(slot) > 0 => {
                bulk::presize(slot, keys, cx);
                Presizing::Requested
            }
            Presizing::Unannounced | Presizing::Announced(_) => return,
            Presizing::Requested | Presizing::Counting if bulk::is_counting(slot, cx) => Presizing::Counting,
            Presizing::Requested | Presizing::Counting => Presizing::Requested,
        };
    }
}
