//! The messages that other threads send to a shard, and the values in them.

use super::{
    crossing::Crossing,
    published::{BusRequest, MessageBatch},
    reply_place::{ConnectionId, Seq},
};
use crate::system::transport::Detached;
use bytes::{Bytes, BytesMut};
use clockwise_commands::{ClientFilter, ClientKill, Ending, FlushScope, Runner, TransactionReport};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    membership::{gossip::Verdict, layout_log::LayoutRecord},
    protocol::message::LayoutMessage,
    protocol::request::{Detail, FastOutcome, ListRequest, Outcome, Request, Ticket},
    records::{key::Namespace, slot::Slot},
    time::{hlc::Hlc, timekeeper::Judgement},
};
use clockwise_store::{Flushed, JobDone};
use clockwise_wire::resp::Reply;
use std::{any::Any, collections::BTreeSet, sync::Arc};
use tokio::sync::oneshot;

/// A message in a shard's mailbox. `from` and `ticket` name the shard that gets the reply and its ticket for the request.
/// `connection` and `seq` name the place of a reply to a client.
pub(crate) enum ShardMessage {
    /// A client of another shard asks for a key of this shard.
    Request { from: u16, ticket: Ticket, request: Request, detail: Detail },
    /// The answer to a request of this shard, in the short form of the fast path.
    FastReply { ticket: Ticket, outcome: FastOutcome },
    /// A client of another shard counts the keys of a cell. `expiring`: only those that expire, in this server's own copies.
    Count { from: u16, ticket: Ticket, cell: u16, targets: Arc<CountTargets>, expiring: bool },
    /// A client of another shard lists keys of a cell of this shard.
    List { from: u16, ticket: Ticket, request: ListRequest },
    /// A client of another shard asks about a snapshot of a cell of this shard.
    Snapshot { from: u16, ticket: Ticket, query: Box<clockwise_core::requests::snapshot::SnapshotQuery> },
    /// Requests of a change feed for cells of this shard.
    Feed(Vec<(clockwise_commands::feed::FeedRequest, tokio::sync::oneshot::Sender<Outcome>)>),
    /// The answer to a request of this shard.
    Reply { ticket: Ticket, outcome: Outcome },
    /// A thread that is not a shard asks for a key of this shard.
    External(Box<ExternalRequest>),
    /// A report about keys reads slots of this shard.
    CopyRead(Box<super::copy_reads::CopyRead>),
    /// The eviction thread asks about a cell of this shard, or deletes a key.
    Eviction(Box<super::eviction::EvictionRequest>),
    /// Messages from peers that arrived on links of another shard.
    Crossing(Crossing),
    /// Another shard lost a link to this peer that carried messages for this shard.
    LinkLost(MemberNumber),
    /// An operator declares a slot, or all slots, complete.
    ForceComplete(Option<Arc<[Slot]>>),
    /// The log is durable up to this position.
    Durable(clockwise_core::base::ids::Lsn),
    /// The log is written to the operating system up to this position.
    Written(clockwise_core::base::ids::Lsn),
    /// The commit log has begun a new segment to get rid of deleted data. The shard must flush its memtables, so that
    /// the old segments can be removed.
    Flush,
    /// The commit log has grown by a MiB or more. An idle shard may be what keeps it.
    LogGrew,
    /// A job of this shard's engine is done.
    /// A scan comes with its CPU time in nanoseconds.
    JobDone(Box<JobDone>, u64),
    /// A client connected.
    Client(Detached, Port),
    /// Another shard hands over a connection of a namespace. Only the module `redis` knows the type.
    MovedClient(Box<dyn std::any::Any + Send>),
    /// A peer has connected and proved its identity.
    Link(Box<Handover>),
    /// The peer book has a new number of shards for a peer.
    PeerShards,
    /// Preserve all changes that the shard has applied so far, for a backup. The shard answers with its part of the
    /// backup.
    Checkpoint(std::sync::mpsc::Sender<std::io::Result<clockwise_store::checkpoint::Part>>),
    /// The answer to a command of a client that another thread has worked on.
    Answer { connection: ConnectionId, seq: Seq, reply: Reply },
    /// A worker thread has computed a step of a client's command.
    Worked { connection: ConnectionId, seq: Seq, worked: WorkedRun },
    /// The wait list has a notice for a blocking pop.
    PopNotice { connection: ConnectionId, seq: Seq, notice: clockwise_commands::Notice },
    /// This server has a newer policy, or its copy of the policy is current again.
    PolicyChanged,
    /// A client's edit of the policy has ended.
    PolicyEdited { connection: ConnectionId, seq: Seq, result: clockwise_policy::EditResult },
    /// Messages of the policy thread, to be sent to other servers.
    PolicyMessages(Vec<(MemberNumber, Bytes)>),
    /// The policy thread reads or writes the policy's key.
    PolicyRequest(Box<Request>),
    /// The rate limit for copying slots has changed.
    CopyLimit,
    /// The server is about to stop, so its read leases must run out.
    EndLeases,
    /// A client asks for a list of all connections.
    ListClients(Box<ClientListQuery>),
    /// The answer of one shard to a [`ClientListQuery`].
    ClientLines { connection: ConnectionId, seq: Seq, lines: Lines },
    /// The record of a layout is durable.
    Record(Arc<LayoutRecord>),
    /// This server becomes a member with this durable record.
    Joined(Arc<LayoutRecord>),
    /// All shards work under this record, and the data folder stores that fact.
    Entered(Arc<LayoutRecord>),
    /// A member reports that it has done its part for a change of the layout, under the record of this epoch.
    Reported(MemberNumber, Epoch),
    /// All shards have done their part for a change of the layout, under the record of this epoch.
    Ready(Epoch),
    /// Messages of the layout log, to be sent to other servers.
    LayoutLog(Vec<(MemberNumber, LayoutMessage)>),
    /// A message with a client's new script, to be sent to the other servers.
    Script(Bytes),
    /// Published messages for the subscribers of this shard.
    Published(Arc<MessageBatch>),
    /// All shards have delivered these messages of this shard's clients.
    Delivered(Arc<MessageBatch>),
    /// To be sent to a server that has called, with the slot of its call.
    CallReply(MemberNumber, Slot, Bytes),
    /// The other servers have answered the call for which a connection's command waits.
    CallEnded(ConnectionId),
    /// This server has wanted to stop since this wall time, and asks whether the others stay.
    AskWhoStops { since_ms: u64, replies: oneshot::Sender<Vec<clockwise_core::base::varint::Reader>> },
    /// For the bus of a namespace.
    Bus(Option<Namespace>, Box<BusRequest>),
    /// The answer to [`BusRequest::Sync`].
    SubscriptionsKnown(ConnectionId),
    /// The subscribers of this namespace may have missed messages.
    MessageGap(Option<Namespace>),
    /// A gap has closed the subscribers with these ids.
    ListenersClosed(Arc<BTreeSet<u64>>),
    /// The tracking clients of this namespace must drop their caches.
    DropCaches(Namespace),
    /// Invalidations that a connection of this namespace has redirected to the one with this id. Without keys: for all.
    Invalidated(Namespace, u64, Vec<Bytes>),
    /// A question or an answer of `PUBSUB` from another server, with the slot of its message.
    PubSubQuery(MemberNumber, Slot, Bytes),
    /// The announcement of another Sentinel waits for shard 0.
    Announcement,
    /// The server is cut off from some keyspaces. `is_new`: from one of them since just now.
    CutOff { is_new: bool },
    /// The server is unfit, and the clients of these keyspaces should go to another one.
    Unfit(Arc<std::collections::BTreeSet<Option<Namespace>>>),
    /// An incarnation is durable.
    Incarnation(u32),
    /// The shard may create writes.
    Confirmed,
    /// The clock is reserved up to this time.
    ClockReserved(Hlc),
    /// Gossip has reached a verdict about a member.
    Verdict(MemberNumber, Verdict),
    /// The owners of this slot work on a large change.
    LongSteps(Slot),
    /// There is a new judgement of the servers' clocks.
    Clocks(Judgement),
    /// Stop: accept nothing new, finish the requests in flight, then end.
    Stop,
}

/// What a worker thread has made of a runner.
#[derive(Debug)]
pub(crate) enum WorkedRun {
    Running(Box<Runner>),
    Ended(Box<RunEnd>),
}

/// What is left of a runner.
#[derive(Debug)]
pub(crate) struct RunEnd {
    pub(crate) ending: Ending,
    /// A large reply, which takes the place of `ending`. It is rendered where the runner has ended.
    pub(crate) rendered: Option<Vec<u8>>,
    pub(crate) transactions: TransactionReport,
    pub(crate) flushes: Vec<FlushScope>,
}

/// Messages to the log thread.
#[derive(Debug)]
pub(crate) enum LogMessage {
    /// Bytes of a shard's engine.
    Batch(clockwise_store::LogBatch),
    /// A shard has written to the log itself. The log must be synced, and may need a new segment.
    Touched,
    /// A shard's engine has written tables, so that older parts of the log are no longer needed.
    Flushed(Flushed),
}

/// Which port a client came through.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Port {
    /// For cluster clients: commands without a key answer for the slots for which the routing map names this server.
    Cluster,
    /// For single-server clients: commands without a key answer for the whole cluster.
    Plain,
    /// For one namespace, with its index in `namespace_sockets` of the settings.
    Namespace(u16),
    /// For clients that ask where to connect. It serves no keys.
    Sentinel,
}

impl Port {
    /// The mode that `HELLO` and `INFO` report.
    pub(crate) fn mode(self) -> &'static str {
        match self {
            Port::Cluster => "cluster",
            Port::Plain | Port::Namespace(_) => "standalone",
            Port::Sentinel => "sentinel",
        }
    }
}

/// For a count of live keys: the members to ask, each with ranges of slots.
pub(crate) type CountTargets = Vec<(MemberNumber, Vec<(Slot, Slot)>)>;

/// An authenticated connection on its way to its shard.
#[derive(Debug)]
pub(crate) struct Handover {
    pub(crate) peer: MemberNumber,
    /// Which shard of the peer is at the other end.
    pub(crate) shard: u16,
    pub(crate) session: u64,
    pub(crate) socket: Detached,
    pub(crate) authentication: crate::access::secrets::Authentication,
    /// Bytes after the handshake that were already read.
    pub(crate) input: BytesMut,
}

/// Keeps a connection or memory counted against its limit until it is dropped.
pub type ResourceGuard = Box<dyn Any + Send + Sync>;

/// A request, and where its outcome goes.
#[derive(Debug)]
pub(crate) struct ExternalRequest {
    pub(crate) request: Request,
    /// The deadline that the client has set, if any.
    pub(crate) deadline_ms: Option<u64>,
    pub(crate) reply: oneshot::Sender<Outcome>,
    /// The value counts as client memory until the request starts.
    pub(crate) held: Option<ResourceGuard>,
}

/// Lines of `CLIENT LIST`, each with its client id. For `CLIENT KILL` and `UNBLOCK`: an empty line for each affected connection.
pub(crate) type Lines = Vec<(u64, String)>;

/// What a [`ClientListQuery`] is for.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Purpose {
    /// `CLIENT LIST`.
    List(ClientFilter),
    /// `CLIENT KILL`, by the connection with this number.
    Kill(ClientKill, u64),
    /// `CLIENT UNBLOCK` of the connection `id`, which gets an error if `error` is set.
    Unblock { id: u64, error: bool },
}

/// A command that needs the connections of all shards.
#[derive(Clone, Debug)]
pub(crate) struct ClientListQuery {
    pub(crate) to: ListReceiver,
    pub(crate) purpose: Purpose,
    /// Only the connections in this namespace count. `None`: all.
    pub(crate) namespace: Option<Namespace>,
}

/// Who gets the lines of each shard.
#[derive(Clone, Debug)]
pub(crate) enum ListReceiver {
    Client {
        shard: u16,
        connection: ConnectionId,
        seq: Seq,
    },
    /// It answers another server, or a request over HTTP.
    Task(tokio::sync::mpsc::Sender<Lines>),
}
