//! Tells requests from answers, for the checks that a message must pass.

use crate::message::{Body, OpId};

/// Whether a message belongs to a request of a client.
pub(super) fn serves(body: &Body) -> bool {
    matches!(
        body,
        Body::Write { .. }
            | Body::Overwrite { .. }
            | Body::SharedWrite { .. }
            | Body::PassedWrite { .. }
            | Body::Attached { .. }
            | Body::Batch { .. }
            | Body::Read { .. }
            | Body::Forward { .. }
            | Body::List { .. }
            | Body::ListDatabase { .. }
            | Body::ListNames { .. }
    )
}

/// For requests that are valid only under one layout: their operation, if they name one. `None` for other messages.
pub(super) fn asks(body: &Body) -> Option<Option<OpId>> {
    match body {
        Body::Exchange(exchange) => (!exchange.is_answer()).then_some(None),
        // Both requests and answers of GC rounds are valid only under one layout.
        Body::Rounds(_) => Some(None),
        Body::Batch { request, .. } => request.is_answered().then_some(None),
        Body::Write { op, .. }
        | Body::Overwrite { op, .. }
        | Body::SharedWrite { op, .. }
        | Body::PassedWrite { op, .. }
        | Body::Read { op, .. }
        | Body::Forward { op, .. }
        | Body::Probe { op, .. }
        | Body::Prepare { op, .. }
        | Body::Accept { op, .. }
        | Body::Attached { op, .. }
        | Body::Deliver { op, .. }
        | Body::Count { op, .. }
        | Body::List { op, .. }
        | Body::ListDatabase { op, .. }
        | Body::ListNames { op, .. } => Some(Some(*op)),
        Body::Repair { op, .. } | Body::Hint { op, .. } => Some(*op),
        _ => None,
    }
}

/// Whether a message is an answer that only counts under the layout under which it was given.
pub(super) fn answers(body: &Body) -> bool {
    matches!(
        body,
        Body::WriteAck { .. }
            | Body::ReadAck { .. }
            | Body::DirectReadAck { .. }
            | Body::RepairAck { .. }
            | Body::ListAck { .. }
            | Body::Vote { .. }
            | Body::AttachedAck { .. }
            | Body::BatchAck { .. }
            | Body::Exchange(_)
    )
}
