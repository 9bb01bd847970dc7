//! A read-modify-write in flight. The protocol is in `paxos`.

pub(super) mod request;

pub(crate) use request::{Results, RmwResult};

use crate::protocol::request::Level;
use alloc::boxed::Box;
use request::RmwRequest;

/// A read-modify-write in flight.
#[derive(Debug)]
pub(crate) struct RmwOp {
    pub(super) request: RmwRequest,
    /// The level that the client requested. The operation's own level is at least a strict majority.
    pub(super) client_level: Level,
    /// A batch with the request may take effect.
    pub(super) is_proposed: bool,
    /// The request only reads, and another owner is the proposer. It never joins a queue here.
    pub(super) spares_proposer: bool,
}

impl RmwOp {
    pub(super) fn new(request: RmwRequest, client_level: Level) -> Box<RmwOp> {
        Box::new(RmwOp { request, client_level, is_proposed: false, spares_proposer: false })
    }
}
