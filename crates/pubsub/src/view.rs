//! What a bus learns from its server, and what it asks of it.

use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;
use clockwise_core::{base::ids::MemberNumber, records::key::Namespace, shard::Shard};

/// The cluster as this server sees it now. Servers may disagree.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Monotonic milliseconds.
    pub now_ms: u64,
    /// The other members, and whether each answers.
    pub peers: Vec<(MemberNumber, bool)>,
    /// The owners of the namespace's slot. In the sharded keyspace, all members.
    pub owners: Vec<MemberNumber>,
    /// The owner that decides the namespace's writes.
    pub proposer: Option<MemberNumber>,
    /// This server is shutting down.
    pub is_stopping: bool,
    /// This server's subscribers are behind, so that it takes no further message.
    pub is_backlogged: bool,
    /// This server sends its clients away when it is cut off, so it puts nothing in order then.
    pub closes_when_cut_off: bool,
    /// The sharded keyspace: messages have only the order of their server, which sends them itself.
    pub is_sharded: bool,
}

impl View {
    /// The peers and owners that a shard knows, in both layouts of a change. While `is_starting`, all peers count as answering.
    pub fn of_members(core: &Shard, namespace: impl Into<Option<Namespace>>, is_starting: bool) -> View {
        let record = core.record();
        let layouts = || [record.layout()].into_iter().chain(record.next().map(|it| &it.layout));
        let members = BTreeSet::from_iter(layouts().flat_map(|it| &it.spec().members).map(|it| it.number));
        let (namespace, mut owners) = (namespace.into(), Vec::new());
        match namespace {
            None => owners.extend(&members),
            Some(namespace) => {
                for owner in layouts().flat_map(|it| it.owners(namespace.into())) {
                    if !owners.contains(owner) {
                        owners.push(*owner);
                    }
                }
            }
        }
        let peers = members.into_iter().filter(|it| *it != core.me());
        View {
            peers: peers.map(|it| (it, is_starting || core.is_listening(it))).collect(),
            owners,
            is_sharded: namespace.is_none(),
            ..View::default()
        }
    }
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
    /// R98: a sequencer hands over without its unacknowledged messages.
    NoRelay,
    /// R100: a takeover from an unreachable sequencer signals no gap.
    SilentTakeover,
    /// R100: the end of a member that did not leave in order signals no gap.
    SilentLoss,
    /// R99: a subscription is confirmed before other servers know it.
    ConfirmedEarly,
    /// R98: a subscriber's server delivers duplicates.
    DuplicatesDelivered,
}
