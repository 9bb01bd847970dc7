//! What other threads ask of the control thread, and the channel to it.

use super::{
    mailbox::Mailboxes,
    message::ShardMessage,
    reply_place::{ConnectionId, Seq},
};
use crate::folder::KnownAddresses;
use bytes::Bytes;
use clockwise_commands::LayoutCommand;
use clockwise_core::{
    base::ids::MemberNumber,
    protocol::{message::LayoutMessage, outbox::Forgets},
    time::hlc::Hlc,
};
use clockwise_wire::resp::Reply;
use std::{
    io,
    sync::{
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, SyncSender},
    },
};

/// The capacity of the queue of steps. Shards ask for few of them; the rest comes from clients.
const WAITING: usize = 256;

/// Who learns that a layout is installed or that a proposal has begun, or why not.
#[derive(Debug)]
pub(crate) enum LayoutRequester {
    /// A thread that waits.
    Thread(SyncSender<Result<(), String>>),
    Client(ReplyTo),
}

/// A durable step.
#[derive(Debug)]
pub(crate) enum Control {
    /// Install this encoded layout as the server's first.
    Layout { layout: Bytes, asker: LayoutRequester },
    /// Propose a change of the layout. The control thread decodes the layout, because that computes the owners of all slots.
    ChangeLayout(LayoutCommand, LayoutRequester),
    /// A peer's message for the layout log.
    LayoutLog(MemberNumber, LayoutMessage),
    /// This peer works under a newer layout.
    PeerHasNewer(MemberNumber),
    /// A shard has changed to a new layout.
    Entered,
    /// A cluster has made this server a member: the record of its layout.
    Invited(Bytes),
    /// A member reports that this server has left the cluster.
    Left(MemberNumber),
    /// Take an incarnation, for this reason.
    Incarnation(u32, Forgets),
    /// Take this incarnation because too few others confirm this process, and let the shards create writes.
    LoneIncarnation(u32),
    /// Store the processes that this server has met.
    Witness(Vec<u8>),
    /// Store the addresses of the others.
    Addresses(KnownAddresses),
    /// Store the rate limit for copying slots.
    CopyLimit,
    /// Store whether automatic scaling is paused.
    ScalePause,
    /// Store the latest flushes.
    Flushes,
    /// Store the copy of the policy.
    Policy,
    /// Mark the folder as outdated, so that no server starts on it again, and stop.
    Outlived,
    /// Preserve the data as of now for a client to copy, or remove it again if `release` is set.
    Backup { release: bool, to: ReplyTo },
    /// All shards have preserved their data for a backup, or have failed to. The result is the number of bytes.
    BackupMade { result: io::Result<u64>, to: ReplyTo },
    /// Note that a backup of the cluster is complete.
    BackupDone { to: ReplyTo },
    /// Reserve the clock.
    ReserveClock(Hlc),
    /// End the thread, which returns the folder.
    End,
}

/// The channel to the control thread. A step that every shard asks for at about the same time, or again with every
/// tick, is passed on only once.
#[derive(Debug)]
pub(crate) struct ControlQueue {
    steps: SyncSender<Control>,
    incarnation: AtomicU32,
    reserve: AtomicU64,
}

impl ControlQueue {
    pub(crate) fn new(sender: SyncSender<Control>) -> ControlQueue {
        ControlQueue { steps: sender, incarnation: AtomicU32::new(0), reserve: AtomicU64::new(0) }
    }

    /// Both ends of a new channel.
    pub(crate) fn open() -> (SyncSender<Control>, Receiver<Control>) {
        std::sync::mpsc::sync_channel(WAITING)
    }

    /// Asks for a step without waiting. False: the queue is full, or the thread has ended.
    pub(crate) fn send(&self, control: Control) -> bool {
        let known = match &control {
            Control::Incarnation(incarnation, _) => {
                self.incarnation.fetch_max(*incarnation, Relaxed) >= *incarnation
            }
            Control::ReserveClock(up_to) => self.reserve.fetch_max(up_to.0, Relaxed) >= up_to.0,
            _ => false,
        };
        known || self.steps.try_send(control).is_ok()
    }

    /// Asks for a step, and blocks while the queue is full. Not for shards.
    pub(crate) fn send_blocking(&self, control: Control) {
        // The thread may have ended. Then nobody waits for the step any more.
        let _ = self.steps.send(control);
    }
}

/// The place of a reply to a client, as other threads name it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyTo {
    pub(crate) shard: u16,
    pub(crate) connection: ConnectionId,
    pub(crate) seq: Seq,
}

impl ReplyTo {
    /// Sends the answer, or why nothing was done.
    pub(crate) fn send(self, mailboxes: &Mailboxes, result: Result<String, String>) {
        self.send_reply(mailboxes, result.map(|text| Reply::Bulk(text.into())));
    }

    /// The same for an answer of any type.
    pub(crate) fn send_reply(self, mailboxes: &Mailboxes, result: Result<Reply, String>) {
        let ReplyTo { shard, connection, seq } = self;
        let reply = result.unwrap_or_else(|why| Reply::Error(format!("ERR {why}").into()));
        mailboxes[usize::from(shard)].post(ShardMessage::Answer { connection, seq, reply });
    }
}
