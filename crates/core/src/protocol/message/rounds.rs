//! Messages of GC rounds (rule R7). Each step is about one slot. Steps for slots of the same cell are sent together.

use super::Watermarks;
use crate::{base::ids::MemberNumber, time::hlc::Hlc};
use alloc::vec::Vec;

/// A step of a GC round. `round` identifies the round at its coordinator, which sends the requests and receives the answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoundStep {
    /// Asks for the floor: the time below which the receiver will neither accept nor create writes for this slot as a
    /// stand-in.
    Ask {
        /// The round.
        round: u64,
    },
    /// The answer to `Ask`.
    Floor {
        /// The round.
        round: u64,
        /// The sender's incarnation.
        incarnation: u32,
        /// No older write will come from the sender. `None`: it has not counted its hints yet.
        floor: Option<Hlc>,
    },
    /// The coordinator requests all of an owner's writes up to the time `upto`. The owner notes the incarnations, raises its write fence to
    /// `upto` and its GC watermark to the coordinator's, then answers.
    Pull {
        /// The round.
        round: u64,
        /// The time up to which the round closes the slot.
        upto: Hlc,
        /// The coordinator's GC watermark.
        watermark: Hlc,
        /// The owners and the incarnations in which they take part.
        incarnations: Vec<(MemberNumber, u32)>,
    },
    /// The answer to `Pull`. The coordinator fetches the owner's records, unless the two roots are equal.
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
    /// All owners have answered. The receiver fetches the coordinator's records, unless the two roots are equal.
    Push {
        /// The round.
        round: u64,
        /// The coordinator's write fence and GC watermark.
        watermarks: Watermarks,
        /// The root of its digest tree at its GC watermark; `None` if its sums are not known.
        root: Option<u128>,
    },
    /// The answer to `Push`, once the fetched records and the write fence are on disk.
    Confirm {
        /// The round.
        round: u64,
        /// The sender's incarnation.
        incarnation: u32,
    },
    /// The answer to any request if the sender cannot take part in this round. From the coordinator: the round is over.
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
