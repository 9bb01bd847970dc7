//! Tells requests from answers, for the checks that a message must pass.

use crate::protocol::message::{Body, Exchange, OpId};

/// Whether a message belongs to a request of a client.
pub(super) fn is_for_client(body: &Body) -> bool {
    matches!(
        body,
        Body::Write { .. }
            | Body::Overwrite { .. }
            | Body::SharedWrite { .. }
            | Body::PassedWrite { .. }
            | Body::Attached { .. }
            | Body::Batch { .. }
            | Body::Read { .. }
            | Body::DirectRead { .. }
            | Body::Forward { .. }
            | Body::List { .. }
            | Body::ListNames { .. }
            | Body::Tombstones { .. }
    )
}

/// A request that is valid only under the layout of its epoch.
pub(super) struct EpochBoundRequest {
    /// The sender's operation, if the request names one.
    pub(super) op: Option<OpId>,
}

/// `None` for answers, and for messages that hold under any layout.
pub(super) fn epoch_bound_request(body: &Body) -> Option<EpochBoundRequest> {
    let op = match body {
        Body::Exchange(Exchange::Ask { .. }) => None,
        // Both requests and answers of GC rounds are valid only under one layout.
        Body::Rounds(_) => None,
        Body::Attached { .. } => None,
        Body::Batch { request, .. } if request.is_answered() => None,
        Body::Write { op, .. }
        | Body::Overwrite { op, .. }
        | Body::SharedWrite { op, .. }
        | Body::PassedWrite { op, .. }
        | Body::Read { op, .. }
        | Body::DirectRead { op, .. }
        | Body::Forward { op, .. }
        | Body::Probe { op, .. }
        | Body::Deliver { op, .. }
        | Body::Tombstones { op, .. }
        | Body::Count { op, .. }
        | Body::List { op, .. }
        | Body::ListNames { op, .. } => Some(*op),
        Body::Repair { op, .. } | Body::Hint { op, .. } => *op,
        _ => return None,
    };
    Some(EpochBoundRequest { op })
}

/// Whether a message is an answer that only counts under the layout under which it was given.
pub(super) fn is_epoch_bound_answer(body: &Body) -> bool {
    matches!(
        body,
        Body::WriteAck { .. }
            | Body::ReadAck { .. }
            | Body::DirectReadAck { .. }
            | Body::RepairAck { .. }
            | Body::ListAck { .. }
            | Body::BatchAck { .. }
            | Body::Exchange(_)
    )
}
