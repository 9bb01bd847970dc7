//! Selects messages by their role. Each role has several forms, and a scene that named only one would let the others pass.

use clockwise_core::protocol::message::{Body, Vote};

/// A new write, or the commit of a decided one.
pub fn is_write(body: &Body) -> bool {
    matches!(
        body,
        Body::Write { .. }
            | Body::Overwrite { .. }
            | Body::SharedWrite { .. }
            | Body::PassedWrite { .. }
            | Body::Decided { .. }
    )
}

pub fn is_prepare(body: &Body) -> bool {
    matches!(body, Body::Prepare { .. } | Body::Attached { .. })
}

pub fn is_proposal(body: &Body) -> bool {
    matches!(body, Body::Accept { .. } | Body::Attached { .. })
}

pub fn is_vote(body: &Body) -> bool {
    matches!(body, Body::Vote { .. } | Body::AttachedAck { .. })
}

pub fn is_acceptance(body: &Body) -> bool {
    matches!(body, Body::Vote { vote: Vote::Accepted, .. } | Body::AttachedAck { .. })
}
