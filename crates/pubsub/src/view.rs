//! What a bus learns from its server, and what it asks of it.

use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::ids::MemberNumber;

/// The cluster as this server sees it now. Servers may disagree.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Monotonic milliseconds.
    pub now_ms: u64,
    /// The other members, and whether each answers.
    pub peers: Vec<(MemberNumber, bool)>,
    /// The owners of the namespace's slot.
    pub owners: Vec<MemberNumber>,
    /// The owner that decides the namespace's writes.
    pub proposer: Option<MemberNumber>,
    /// This server is shutting down.
    pub is_stopping: bool,
    /// This server's subscribers are behind, so that it takes no further message.
    pub is_backlogged: bool,
}

/// What the server must do, in order. `T` stands for the commands that wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect<T> {
    /// Send a frame. It may be lost, repeated or overtaken.
    Send(MemberNumber, Vec<u8>),
    /// Pass these encoded [messages](crate::messages) to the subscribers.
    Deliver(Bytes),
    /// The confirmed subscribers may have missed messages, or may see another order than others.
    Gap,
    /// Invalidations may be late or missing, so clients must drop their caches. A gap means that too.
    Stale,
    /// A batch has its place in the order. With the number of subscriptions for each message.
    Published(T, Vec<u32>),
    /// The owners and the sequencer know the subscriptions.
    Synced(T),
}

/// A deliberate mistake, which the simulation must find.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A sequencer hands over without its unacknowledged messages.
    NoRelay,
    /// A takeover from an unreachable sequencer signals no gap.
    SilentTakeover,
    /// A subscription is confirmed before other servers know it.
    ConfirmedEarly,
    /// A subscriber's server delivers duplicates.
    DuplicatesDelivered,
}
