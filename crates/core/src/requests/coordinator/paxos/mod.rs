//! The Paxos proposer. See `batch`.

mod batch;
mod draft;
mod entry;
mod wake;

pub(crate) use batch::{ActiveExpiry, FlushReclaimer, IntentFinder, OwnCopy, PageSweep, is_proposer};
pub use batch::{AttachedStats, CheckedGets, LeaseObstacle, SlotCheckStats};
pub(crate) use batch::{Paxos, Proposer};

use super::{
    operation::{IN_FLIGHT, OperationKind},
    rmw::{RmwOp, request::RmwRequest},
};

impl OperationKind {
    /// The state of an operation that is known to be a read-modify-write.
    fn rmw(&mut self) -> &mut RmwOp {
        let OperationKind::Rmw(rmw) = self else { unreachable!("{IN_FLIGHT}") };
        rmw
    }

    /// The request of an operation that is known to be a read-modify-write.
    fn request(&self) -> &RmwRequest {
        let OperationKind::Rmw(rmw) = self else { unreachable!("{IN_FLIGHT}") };
        &rmw.request
    }
}
