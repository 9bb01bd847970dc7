//! The messages by which a server finds out that it is much slower than its peers, and tells them that or whom it does not reach.

use crate::base::ids::MemberNumber;
use alloc::vec::Vec;

/// How long work has waited in a shard, in milliseconds. `None`: there was nothing to measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Waits {
    /// The longest delay of a tick.
    pub cpu_ms: Option<u64>,
    /// The longest wait for the commit log or for a record.
    pub disk_ms: Option<u64>,
    /// The median round trip to the peers in the same data centre.
    pub network_ms: Option<u64>,
}

/// What keeps a shard from being a good proposer (rule R71).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reach {
    /// The members that do not answer the shard.
    pub unreached: Vec<MemberNumber>,
    /// The shard stops, or its log has stalled.
    pub steps_aside: bool,
}

impl Reach {
    /// Whether there is nothing to report.
    pub(crate) fn is_whole(&self) -> bool {
        self.unreached.is_empty() && !self.steps_aside
    }
}

/// A message about stragglers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StragglerMessage {
    /// Asks for the receiver's recent waits.
    Ask,
    /// The answer.
    Waits(Waits),
    /// The sender is a straggler.
    Avoid {
        /// For how long others should be preferred to it, in milliseconds.
        for_ms: u64,
    },
    /// The sender's report. Needs protocol level V11.
    Reach(Reach),
}
