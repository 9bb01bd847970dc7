//! Selects messages by their role. Each role has several forms, and a scene that named only one would let the others pass.

use clockwise_core::protocol::message::{BatchAnswer, BatchRequest, Body, Purpose};

fn request(body: &Body) -> Option<&BatchRequest> {
    if let Body::Batch { request, .. } = body { Some(request) } else { None }
}

/// A new write, or the commit of a decided one.
pub fn is_write(body: &Body) -> bool {
    matches!(
        body,
        Body::Write { .. } | Body::Overwrite { .. } | Body::SharedWrite { .. } | Body::PassedWrite { .. }
    ) || is_commit(body)
}

pub fn is_commit(body: &Body) -> bool {
    matches!(request(body), Some(BatchRequest::Decided { .. } | BatchRequest::Commit { .. }))
}

/// The commit that needs no answer and no release.
pub fn is_short_commit(body: &Body) -> bool {
    matches!(request(body), Some(BatchRequest::Decided { is_last: true, .. }))
}

pub fn is_attached(body: &Body) -> bool {
    matches!(body, Body::Attached { .. })
        || matches!(request(body), Some(BatchRequest::Offer { question: Some(_), .. }))
}

pub fn is_prepare(body: &Body) -> bool {
    is_attached(body) || matches!(request(body), Some(BatchRequest::Ask(_)))
}

pub fn is_fetch(body: &Body) -> bool {
    matches!(request(body), Some(BatchRequest::Ask(it)) if matches!(it.purpose, Purpose::Fetch { .. }))
}

pub fn is_proposal(body: &Body) -> bool {
    is_attached(body) || matches!(request(body), Some(BatchRequest::Accept(_) | BatchRequest::Offer { .. }))
}

pub fn is_vote(body: &Body) -> bool {
    matches!(body, Body::BatchAck { .. })
}

pub fn is_acceptance(body: &Body) -> bool {
    matches!(body, Body::BatchAck { answer, .. } if matches!(**answer, BatchAnswer::Stored | BatchAnswer::Checked))
}

/// The name of a message, or of the step of Paxos that it carries.
pub fn name(body: &Body) -> String {
    let text = match body {
        _ if is_attached(body) => "Attached".to_owned(),
        Body::Batch { request, .. } => format!("{request:?}"),
        Body::BatchAck { answer, .. } => format!("{answer:?}"),
        other => format!("{other:?}"),
    };
    text.chars().take_while(char::is_ascii_alphabetic).collect()
}
