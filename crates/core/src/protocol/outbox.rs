//! The effects of a shard, as values. The program that runs the shard empties the outbox after each batch of inputs, so
//! that it can send messages and replies in batches.

use crate::{
    base::ids::{Epoch, MemberNumber},
    protocol::message::{GossipMessage, LayoutMessage, Message},
    protocol::request::{FastOutcome, Outcome, Ticket},
    records::slot::Slot,
    time::{hlc::Hlc, timekeeper::Pong},
};
use alloc::vec::Vec;
use bytes::Bytes;
use smallvec::SmallVec;

/// A message with all its receivers, so that it is encoded only once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Send {
    /// Receivers.
    pub to: SmallVec<MemberNumber, 4>,
    /// The message.
    pub message: Message,
}

/// Something that concerns the whole server and its records on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// The owners of this slot work on a large change. Tell every shard, because all may have links to the busy threads.
    LongSteps(Slot),
    /// Call [`Shard::end_batch_delays`](crate::shard::Shard::end_batch_delays) in a millisecond. Otherwise the next tick ends the delay.
    DelayBatch,
    /// Pass this message of a peer to the server's [`LayoutLog`](crate::membership::layout_log::LayoutLog).
    LayoutLog(MemberNumber, LayoutMessage),
    /// Pass this message of a peer to the keeper of the server's policy.
    Policy(MemberNumber, Bytes),
    /// This key, for which clients of this server may wait, has a new value.
    Wake(Bytes),
    /// Run this duty in the background, then call [`Shard::on_duty_done`](crate::shard::Shard::on_duty_done).
    Run(crate::changes::transaction::Duty),
    /// Pass this message of a peer, with its slot, to publish and subscribe.
    PubSub(MemberNumber, Slot, Bytes),
    /// Publish the [messages](crate::changes::change::Changed::messages) of a decided change. Empty: such a change may have taken effect, and its
    /// messages are lost.
    Publish(crate::records::key::Namespace, Bytes),
    /// This peer works under a newer layout: notify the server's [`LayoutLog`](crate::membership::layout_log::LayoutLog).
    PeerHasNewer(MemberNumber),
    /// This shard has done its part of the layout change in this epoch. When all shards have, notify the other members.
    Ready(Epoch),
    /// Write this incarnation to disk, then call `on_incarnation` of every shard.
    TakeIncarnation(u32, Forgets),
    /// Reserve timestamps up to this on disk, so that a later process starts above them, then call `on_hlc_reserved` of
    /// every shard.
    ReserveHlc(Hlc),
}

/// Why a server may not know all writes that it has created, so that it takes a new incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Forgets {
    /// Another server has seen a write of this server that this server does not know (rule R18).
    Told,
    /// Data is damaged, lost or outdated (rule R9).
    Damaged,
    /// A layout change gives slots to other servers, and the counters go with the data (rule R23).
    Moved,
}

/// What work can wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource {
    /// The shard's thread.
    Cpu,
    /// The commit log, or a record in a table.
    Disk,
    /// The links to other servers.
    Network,
}

/// Something for metrics and the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// A peer does not answer. From now on it is asked last.
    PeerSuspected(MemberNumber),
    /// A peer answers again.
    PeerAlive(MemberNumber),
    /// A member is down according to gossip.
    MemberDown(MemberNumber),
    /// A member is up again according to gossip.
    MemberUp(MemberNumber),
    /// A peer's clock is wrong.
    PeerSkewed(MemberNumber),
    /// This server's clock is wrong.
    OwnClockSkewed,
    /// A context or record named a write of this server that the server has forgotten (rule R18).
    Amnesia,
    /// All owners have declined the offer of a plain write, so it was minted again.
    OfferDeclined,
    /// A plain write at a level below a majority was beaten: the later timestamp wins.
    BeatenBelowMajority,
    /// A plain write has arrived late, and has replaced read-modify-writes that were applied after it (rule R32).
    ChangesUndone,
    /// A request has begun to wait at the lock of a transaction across slots.
    LockWait,
    /// A record was repaired by a read.
    ReadRepair,
    /// A printed version clock was cut to the configured number of pairs.
    ClockCut,
    /// A replica's copy of a key is damaged.
    Damaged,
    /// The sums of a slot did not match its records and were corrected.
    TreeRepaired,
    /// A transfer has failed its audit, so it does not count and is repeated (rule R105).
    TransferMismatch {
        /// The slot that was sent or received.
        slot: Slot,
        /// The other end.
        peer: MemberNumber,
    },
    /// This shard has become slow, so other servers are preferred to this one.
    Straggling {
        /// What its work waits for.
        resource: Resource,
        /// For how long, in milliseconds.
        own_ms: u64,
        /// The median of its peers.
        peers_ms: u64,
    },
}

/// All effects, each kind in the order in which they arose.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Messages to other servers.
    pub sends: Vec<Send>,
    /// Replies to clients of this shard.
    pub replies: Vec<(Ticket, Outcome)>,
    /// Replies from the fast path, for requests that need no full outcome.
    pub fast_replies: Vec<(Ticket, FastOutcome)>,
    /// Effects for the whole server, such as disk writes outside the storage engine.
    pub actions: Vec<Action>,
    /// For metrics and logs.
    pub events: Vec<Event>,
    /// Gossip messages from peers, for the [`Gossip`](crate::membership::gossip::Gossip) of this server.
    pub gossip: Vec<(MemberNumber, GossipMessage)>,
    /// Readings of peers' clocks, for the [`Timekeeper`](crate::time::timekeeper::Timekeeper) of this server. Only shard 0
    /// has any.
    pub pongs: Vec<Pong>,
}

impl Outbox {
    /// Whether there is nothing to do. `gossip` and `pongs` do not count: they are inputs of other state machines.
    pub fn is_empty(&self) -> bool {
        self.sends.is_empty()
            && self.replies.is_empty()
            && self.fast_replies.is_empty()
            && self.actions.is_empty()
            && self.events.is_empty()
    }
}
