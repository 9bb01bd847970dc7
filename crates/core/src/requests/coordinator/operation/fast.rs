//! The state of a fast operation, and its conversion into the equivalent slow-path operation.

use super::{Minted, Operation, OperationKind, ReadOp, ReplicaRead, WriteOp};
use crate::{
    base::ids::{Lsn, MemberNumber},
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
#[derive(Clone, Copy, Debug)]
pub(crate) enum FastState {
    /// The log position of this server's copy, whether the key had a value, and the first acknowledgement.
    Write { lsn: Lsn, existed: bool, first: Option<Ack> },
    /// The stamp of this server's record.
    Read { stamp: Stamp },
}

impl FastOp {
    pub(crate) fn is_write(&self) -> bool {
        matches!(self.state, FastState::Write { .. })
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
        let OperationKind::Fast(FastOp { ref record, me, others, state }) = self.kind else { return };
        self.kind = match state {
            FastState::Write { lsn, existed, first } => {
                let write = Write::from_record(self.key.clone(), record.clone(), self.epoch);
                let write = Arc::new(write.expect("this server has made the record of the write"));
                let owes = |owner: &MemberNumber| first.is_none_or(|ack| ack.member != *owner);
                let mut general = Box::new(WriteOp::new(Basis::Plain, write.payload.clone()));
                general.minted = Some(Minted { write, lsn, is_hint: false });
                general.acks.extend(first);
                general.outstanding.extend(others.into_iter().chain([me]).filter(owes));
                (general.existed, general.sent_ms) = (existed, self.began_ms);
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
