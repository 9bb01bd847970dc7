//! The messages by which a server finds out that it is much slower than its peers, and tells them.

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

/// A message about stragglers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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
}
