//! Which messages the released programs can decode, as `docs/internals/formats/peer.md` lists them. The senders do not use this table, so that it
//! can check them.

use clockwise_commands::{Change, without_envelope};
use clockwise_core::{
    protocol::message::{
        BatchAnswer, BatchRequest, Body, Exchange,
        ProtocolLevel::{self, V2, V5, V8, V8Ready},
        Purpose, StragglerMessage,
    },
    protocol::request::Op,
    records::version::{Payload, Record, Write},
};

/// The lowest level at which a server understands a message.
pub fn level_of(body: &Body) -> ProtocolLevel {
    match body {
        _ if is_of_v12(body) => ProtocolLevel::V12,
        _ if is_of_v11(body) => ProtocolLevel::V11,
        Body::Deliver { writes, .. } => writes.iter().map(level_of_write).max().unwrap_or(V2),
        Body::Accept { write, current: true, .. } => level_of_write(write).max(V5),
        Body::Write { write, .. }
        | Body::Hint { write, .. }
        | Body::Accept { write, .. }
        | Body::SharedWrite { write, .. }
        | Body::PassedWrite { write, .. } => level_of_write(write),
        Body::Forward { request, .. } if matches!(request.op, Op::Sweep { .. }) => ProtocolLevel::V9,
        Body::Forward { request, .. } if matches!(request.op, Op::Await { .. }) => V8,
        // The form with the digest of the old record.
        Body::Overwrite { over, .. } if over.first() == Some(&0) => V8Ready,
        Body::ListDatabase { scope, .. }
            if scope.kind != clockwise_core::protocol::request::ListKind::Live
                || scope.databases.namespace().is_some() =>
        {
            ProtocolLevel::V9
        }
        // The form with a proof.
        Body::Overwrite { over, .. } if over.first() == Some(&0xff) => ProtocolLevel::V9,
        Body::Exchange(exchange) => level_of_exchange(exchange),
        Body::WriteAck { .. }
        | Body::Read { .. }
        | Body::ReadAck { .. }
        | Body::Repair { .. }
        | Body::RepairAck { .. }
        | Body::Forward { .. }
        | Body::ForwardAck { .. }
        | Body::Probe { .. }
        | Body::ProbeAck { .. }
        | Body::DeliverAck { .. }
        | Body::Behind
        | Body::StaleEpoch { .. }
        | Body::NeedLayout { .. }
        | Body::Count { .. }
        | Body::CountAck { .. }
        | Body::Rounds(_)
        | Body::Ping { .. }
        | Body::Pong { .. }
        | Body::Gossip(_)
        | Body::Overwrite { .. }
        | Body::List { .. }
        | Body::ListAck { .. }
        | Body::Prepare { .. }
        | Body::Vote { .. }
        | Body::LayoutLog(_)
        | Body::Script(_) => V2,
        Body::DiskFull | Body::DiskExhausted | Body::Stopping | Body::Drained | Body::Policy(_) => V5,
        Body::Attached { .. }
        | Body::AttachedAck { .. }
        | Body::Decided { .. }
        | Body::NotHeld { .. }
        | Body::DatabasesAck { .. }
        | Body::ListDatabase { .. } => V8Ready,
        Body::Straggler(message) => level_of_straggler(message),
        Body::DirectReadAck { .. } | Body::Written { .. } => ProtocolLevel::V9,
        Body::Batch { request, .. }
            if matches!(**request, BatchRequest::Attached { .. } | BatchRequest::Reserve { .. }) =>
        {
            ProtocolLevel::V9
        }
        Body::Uses(_) | Body::ListNames { .. } => ProtocolLevel::V11,
        Body::Snapshot(_) => ProtocolLevel::V9,
        Body::Wake { .. } | Body::Batch { .. } | Body::BatchAck { .. } | Body::PubSub(_) => V8,
    }
}

fn level_of_exchange(exchange: &Exchange) -> ProtocolLevel {
    match exchange {
        Exchange::Newer { .. }
        | Exchange::NewerRecords { .. }
        | Exchange::SlotSize { .. }
        | Exchange::Supplement { .. }
        | Exchange::Supplemented { .. } => ProtocolLevel::V12,
        Exchange::Ranges { .. }
        | Exchange::RangeSums { .. }
        | Exchange::RangeKeys { .. }
        | Exchange::RangeList { .. } => ProtocolLevel::V9,
        _ => V2,
    }
}

fn is_of_v12(body: &Body) -> bool {
    match body {
        Body::Overwrite { record, .. } => Record::glance(record).is_some_and(|it| it.value.is_none()),
        Body::Batch { request, .. } => matches!(**request, BatchRequest::Check(_)),
        Body::BatchAck { answer, .. } => matches!(**answer, BatchAnswer::Compared { .. }),
        _ => false,
    }
}

fn is_of_v11(body: &Body) -> bool {
    match body {
        Body::ReadAck { verdict, .. } => {
            matches!(verdict, clockwise_core::protocol::message::ReadVerdict::MaybeFlushed { .. })
        }
        Body::Accept { is_compressed, .. } => *is_compressed,
        Body::Attached { write, .. } => Write::is_compressed(write),
        Body::Batch { request, .. } => is_request_of_v11(request),
        Body::BatchAck { answer, .. } => {
            matches!(**answer, BatchAnswer::Checked | BatchAnswer::ReportInChain { .. })
        }
        Body::Forward { request, .. } => has_condition_of_v11(&request.op),
        _ => false,
    }
}

fn is_request_of_v11(request: &BatchRequest) -> bool {
    match request {
        BatchRequest::Offer { .. } | BatchRequest::Decided(_) => true,
        BatchRequest::Ask(question) => {
            matches!(question.purpose, Purpose::PrepareNext { .. } | Purpose::ReadBefore { .. })
        }
        other => other.batch().is_some_and(|batch| batch.predecessor.is_some()),
    }
}

fn has_condition_of_v11(op: &Op) -> bool {
    fn has(change: &Change) -> bool {
        match change.target().1 {
            Change::Transaction(changes) => changes.iter().any(has),
            other => matches!(other, Change::IfUnwritten(_) | Change::IfResultsFit { .. }),
        }
    }
    let (Op::Rmw { change } | Op::Once { change, .. } | Op::Await { change }) = op else { return false };
    // The envelope of awaited keys, of a read, or of a numbered write with a new flag.
    matches!(change[..], [0xfd | 0xfe, ..] | [28, 2..=u8::MAX, ..])
        || Change::decode(&without_envelope(change)).is_some_and(|change| has(&change))
}

fn level_of_write(write: &Write) -> ProtocolLevel {
    match (&write.payload, &write.retries) {
        (_, Some(retries)) if retries.repeated.is_some_and(|it| it.origin.is_some()) => ProtocolLevel::V10,
        (Payload::Value { typed: true, .. }, _) => V8,
        (_, Some(retries)) if retries.by_use => V5,
        _ => V2,
    }
}

fn level_of_straggler(message: &StragglerMessage) -> ProtocolLevel {
    match message {
        StragglerMessage::Ask | StragglerMessage::Waits(_) | StragglerMessage::Avoid { .. } => {
            ProtocolLevel::V9
        }
        StragglerMessage::Reach(_) => ProtocolLevel::V11,
        StragglerMessage::Verdict { .. } => ProtocolLevel::V12,
    }
}
