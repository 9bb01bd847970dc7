//! The queues between the threads of a server, and their messages.

mod control;
pub(crate) mod copy_reads;
pub(crate) mod crossing;
pub(crate) mod eviction;
pub(crate) mod job_queue;
pub(crate) mod lifecycle;
mod log_queue;
pub(crate) mod mailbox;
mod message;
mod published;
mod reply_place;
pub(crate) mod workers;

pub(crate) use control::{Control, ControlQueue, LayoutRequester, ReplyTo};
pub(crate) use crossing::{Crossed, Crossing, wait_for_gates};
pub use lifecycle::Exit;
pub(crate) use log_queue::LogQueue;
pub(crate) use mailbox::Mailboxes;
pub use message::ResourceGuard;
pub(crate) use message::{
    ClientListQuery, CountTargets, ExternalRequest, Handover, Lines, ListReceiver, LogMessage, Port, Purpose,
    RunEnd, ShardMessage, WorkedRun,
};
pub(crate) use published::{BatchSource, BusRequest, BusWaiter, MessageBatch, Publishers};
pub(crate) use reply_place::{ConnectionId, Seq};
