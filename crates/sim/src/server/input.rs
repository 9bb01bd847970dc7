//! What a simulated server passes to its shards.

use clockwise_core::{
    base::ids::MemberNumber,
    changes::transaction::Duty,
    membership::layout_log::LayoutRecord,
    protocol::message::{LayoutMessage, Message},
    protocol::request::{ListRequest, Request, Ticket},
    records::storage::Loaded,
    requests::{feed::ChangesQuery, snapshot::SnapshotQuery},
    shard::LinkState,
    time::hlc::Hlc,
};
use std::sync::Arc;

/// An input of a shard.
#[derive(Debug)]
pub enum ShardInput {
    /// A client's request.
    Request(Ticket, Request),
    /// A client asks for a page of keys.
    List(Ticket, ListRequest),
    /// A backup asks about a snapshot.
    Snapshot(Ticket, SnapshotQuery),
    /// A consumer asks for changes.
    Changes(Ticket, ChangesQuery),
    /// A duty has ended, with the replies of its group.
    DutyDone(Duty, Vec<bytes::Bytes>),
    /// A peer's message.
    Message(MemberNumber, Message),
    /// A part of a peer's message.
    Bytes(MemberNumber),
    /// The answer to a lookup that went to the disk.
    Loaded(Loaded),
    /// More of the log is synced.
    Durable,
    /// The timer fires.
    Tick,
    /// A link changed.
    Link(MemberNumber, LinkState),
    /// A message could not be sent, because its link is down.
    SendFailed(MemberNumber, Message),
    /// A message could not be sent, because its link is full.
    LinkFull(MemberNumber, Message),
    /// The next layout record is durable.
    Record(Arc<LayoutRecord>),
    /// Messages about layout records, for other servers.
    LayoutLog(Vec<(MemberNumber, LayoutMessage)>),
    /// An incarnation is durable.
    Incarnation(u32),
    /// A reservation of the clock is durable.
    Reserved(Hlc),
    /// The server is asked to stop.
    Stop,
}
