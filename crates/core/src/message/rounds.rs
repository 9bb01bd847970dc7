//! Messages of GC rounds (rule R7). Each step is about one slot. Steps for slots of the same cell are sent together.

use super::Watermarks;
use crate::{hlc::Hlc, ids::MemberNumber};
use alloc::vec::Vec;

/// A step of a GC round. `round` identifies the round at its coordinator, which sends the questions and receives the
/// answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoundStep {
    /// Asks for the floor: the time below which the receiver will neither accept nor create writes for this slot as a
    /// stand-in.
    Ask {
        /// The round.
        round: u64,
    },
    /// The answer.
    Floor {
        /// The round.
        round: u64,
        /// The sender's incarnation.
        incarnation: u32,
        /// No older write will come from the sender. `None`: it has not counted its hints yet.
        floor: Option<Hlc>,
    },
    /// The coordinator wants all that an owner has up to an instant. The owner notes the incarnations, raises its write
    /// fence to the instant and its GC watermark to the coordinator's, then answers.
    Pull {
        /// The round.
        round: u64,
        /// The instant.
        upto: Hlc,
        /// The coordinator's GC watermark.
        watermark: Hlc,
        /// The owners and the incarnations in which they take part.
        incarnations: Vec<(MemberNumber, u32)>,
    },
    /// The answer. The coordinator fetches what the owner has, unless its own root is the same.
    Pulled {
        /// The round.
        round: u64,
        /// The sender's incarnation.
        incarnation: u32,
        /// Its write fence and GC watermark, which it has raised.
        watermarks: Watermarks,
        /// The root of its digest tree at its GC watermark; `None` if its sums are not known.
        root: Option<u128>,
    },
    /// All owners have answered. The receiver fetches what the coordinator has, unless its own root is the same.
    Push {
        /// The round.
        round: u64,
        /// The coordinator's write fence and GC watermark.
        watermarks: Watermarks,
        /// The root of its digest tree at its GC watermark; `None` if its sums are not known.
        root: Option<u128>,
    },
    /// The answer, once all of that and the write fence are on disk.
    Confirm {
        /// The round.
        round: u64,
        /// The sender's incarnation.
        incarnation: u32,
    },
    /// An answer instead of any other: the sender cannot take part in this round.
    Void {
        /// The round.
        round: u64,
    },
    /// The write fence and GC watermark that the slot has reached. Every write up to the watermark is at every owner or
    /// was refused.
    Fact {
        /// Write fence and GC watermark.
        watermarks: Watermarks,
    },
}
