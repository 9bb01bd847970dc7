//! Makes the result of a read from the answers of its replicas.

use crate::{
    base::ids::MemberNumber,
    local::replica::Context,
    operations::roles::reaches_owners,
    operations::{IN_FLIGHT, Operation, OperationKind, ReadOp, ReplicaRead},
    protocol::request::Level,
    protocol::request::{Ack, Outcome, ReadAnswer},
    records::slot::Slot,
    records::tree,
    records::version::Record,
    time::hlc::Hlc,
};
use bytes::Bytes;

/// Treats a record as missing if any owner may have collected it, even if others still have it. A repair would bring
/// back what is being collected, and the owner with the higher GC watermark would refuse a record that was read under a
/// lower one.
pub(super) fn drop_collectable(read: &mut ReadOp) {
    let watermarks = read.answers.iter().filter_map(|answer| Some(answer.stamp?.watermark));
    let Some(collect) = watermarks.max().filter(|collect| *collect > Hlc::ZERO) else { return };
    let may_be_collected = |record: &Record| tree::is_collectable(record, collect);
    let own_may_be_collected = read.own.as_ref().is_some_and(may_be_collected);
    for answer in read.answers.iter_mut().filter(|answer| answer.stamp.is_some()) {
        match &mut answer.record {
            Some(record) if may_be_collected(record) => *record = Record::default(),
            None if own_may_be_collected => {}
            _ => continue,
        }
        answer.encoded = Bytes::new();
    }
    for record in read.own.iter_mut().chain(&mut read.joined).filter(|record| may_be_collected(record)) {
        *record = Record::default();
    }
}

/// The join of all answers.
pub(crate) fn join(read: &ReadOp) -> Record {
    let mut joined = read.own.clone().unwrap_or_default();
    for record in read.answers.iter().filter_map(|answer| answer.record.as_ref()) {
        joined.join(record);
    }
    joined
}

pub(crate) fn outcome(operation: &Operation, record: Record) -> Outcome {
    let OperationKind::Read(read) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
    let durable = operation.level.strict;
    let ack = |answer: &ReplicaRead| Ack { member: answer.member, owner: answer.stamp.is_some(), durable };
    let may_be_flushed = read.may_be_flushed && !record.versions.is_empty();
    Outcome::Read(ReadAnswer {
        record,
        receipt: operation.receipt(read.answers.iter().map(ack).collect()),
        may_be_flushed,
    })
}

impl ReadOp {
    pub(super) fn has_answer(&self, member: MemberNumber) -> bool {
        self.answers.iter().any(|answer| answer.member == member)
    }

    /// Whether a stand-in has answered.
    pub(crate) fn has_stand_in(&self) -> bool {
        self.answers.iter().any(|answer| answer.stamp.is_none())
    }

    /// The members whose answers count towards the level.
    #[inline]
    pub(super) fn counted<'a>(
        &'a self,
        slot: Slot,
        level: Level,
        cx: &Context<'_>,
    ) -> impl Iterator<Item = MemberNumber> + Clone + use<'a> {
        let all_count = self.lacked_owners || !self.has_stand_in() || !reaches_owners(slot, level, cx);
        self.answers
            .iter()
            .filter(move |answer| all_count || answer.stamp.is_some())
            .map(|answer| answer.member)
    }
}
