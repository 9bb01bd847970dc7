//! The state of a fast operation, and its conversion into the equivalent slow-path operation.

use super::{LocalCopy, Minted, Offer, Operation, OperationKind, ReadOp, ReplicaRead, WriteOp, WriteStage};
use crate::{
    base::ids::{Lsn, MemberNumber},
    local::replica::Overwrite,
    local::replica::proposals::loaded::SlotVersion,
    protocol::message::Stamp,
    protocol::request::{Ack, Basis},
    records::version::{Record, Write},
};
use alloc::{boxed::Box, sync::Arc};
use bytes::Bytes;

/// A read or plain write on the fast path.
#[derive(Debug)]
pub(crate) struct FastOp {
    /// This server's record in its stored form. For a write it holds nothing but the write.
    pub(crate) record: Bytes,
    pub(crate) me: MemberNumber,
    /// The other owners. A read asks the first and keeps the second in reserve.
    pub(crate) others: [MemberNumber; 2],
    pub(crate) state: FastState,
}

/// The progress of a [`FastOp`].
#[derive(Debug)]
pub(crate) enum FastState {
    /// Both other owners have the write as an offer. With the record, the first two fields are its [`Overwrite`].
    Offered { over: Bytes, change: u128, version: SlotVersion, existed: bool },
    /// An owner has accepted: the log position of this server's copy, whether the key had a value, and the first acknowledgement.
    Stored { lsn: Lsn, existed: bool, first: Option<Ack> },
    /// The stamp of this server's record.
    Read { stamp: Stamp },
}

impl FastOp {
    pub(crate) fn is_write(&self) -> bool {
        !matches!(self.state, FastState::Read { .. })
    }

    /// The owner that a read has asked.
    pub(crate) fn asked(&self) -> MemberNumber {
        self.others[0]
    }
}

impl Operation {
    /// Converts a fast operation into the equivalent slow-path operation.
    #[cold]
    pub(crate) fn expand(&mut self) {
        let OperationKind::Fast(FastOp { ref record, me, others, ref state }) = self.kind else { return };
        let general = |existed| {
            let write = Write::from_record(self.key.clone(), record.clone(), self.epoch);
            let write = Arc::new(write.expect("this server has made the record of the write"));
            let general = WriteOp::new(Basis::Plain, write.payload.clone());
            (
                write,
                Box::new(WriteOp {
                    existed,
                    sent_ms: self.began_ms,
                    offered_to: others[..].into(),
                    ..general
                }),
            )
        };
        self.kind = match *state {
            FastState::Offered { ref over, change, existed, .. } => {
                let (write, mut general) = general(existed);
                general.stage = Offer::stage(
                    write,
                    Some(Overwrite { over: over.clone(), change, record: record.clone() }),
                );
                OperationKind::Write(general)
            }
            FastState::Stored { lsn, existed, first } => {
                let (write, mut general) = general(existed);
                let owes = |owner: &MemberNumber| first.is_none_or(|ack| ack.member != *owner);
                general.stage = WriteStage::Sent(Minted { write, copy: LocalCopy::Record(lsn) });
                general.acks.extend(first);
                general.outstanding.extend(others.into_iter().chain([me]).filter(owes));
                general.offered_to.retain(|owner| owes(owner));
                OperationKind::Write(general)
            }
            FastState::Read { stamp } => {
                let mut general = Box::new(ReadOp { asked: true, ..ReadOp::default() });
                // If the local record cannot be decoded, it does not count as an answer, and neither does a peer's "same digest".
                if let Ok(own) = Record::decode(record.clone()) {
                    general.own = Some(own);
                    general.answers.push(ReplicaRead {
                        member: me,
                        stamp: Some(stamp),
                        encoded: record.clone(),
                        record: None,
                    });
                    general.outstanding.push(others[0]);
                }
                general.reserve.push(others[1]);
                OperationKind::Read(general)
            }
        };
    }
}
