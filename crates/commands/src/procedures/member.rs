//! A command as a part of a larger change: of a transaction, or of the shared round of a pipeline.

use crate::{
    Call, Change, Command, Exceeded,
    limits::{ChangeLimits, ENCODING_BYTES},
    runner::{CommandResult, Failure},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::protocol::request::Rejected;

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) key: Bytes,
    pub(crate) change: Change,
    /// The command, if by itself it needs no majority.
    pub(crate) plain: Option<Command>,
    pub(crate) writes: bool,
    /// It may add to a queue, which many clients do at once.
    pub(crate) enqueues: bool,
}

impl Member {
    /// `change`: the call as a change of `key`.
    pub(crate) fn new(call: &Call, key: Bytes, change: Change) -> Member {
        Member { key, change, plain: None, writes: call.may_write(), enqueues: call.spec.enqueues }
    }

    /// A guard, or a part of a transaction on `anchor` that may write.
    pub(crate) fn of_change(anchor: &Bytes, change: Change) -> Member {
        let (key, change) =
            if let Change::On { key, change } = change { (key, *change) } else { (anchor.clone(), change) };
        Member { key, writes: !change.is_condition(), change, plain: None, enqueues: false }
    }

    /// A read has no effect that could be unknown.
    pub(super) fn result(&self, result: CommandResult) -> CommandResult {
        match result {
            Err(Failure::Unknown { required, acked }) if !self.writes => {
                Err(Failure::Rejected(Rejected::ReadTimeout { required, acked }))
            }
            result => result,
        }
    }
}

/// Members of one slot as a change of the first one's key.
pub(crate) fn as_transaction(members: Vec<Member>) -> (Bytes, Change) {
    let key = members[0].key.clone();
    let changes = members.into_iter().map(|member| member.change.on(&member.key, &key)).collect();
    (key, Change::Transaction(changes))
}

/// How many members at the front fit into the request of one change, and the limit that the next one would exceed.
pub(crate) fn fitting<'a>(
    members: impl Iterator<Item = &'a Member>,
    limits: &ChangeLimits,
) -> (usize, Option<Exceeded>) {
    let (mut count, mut bytes, mut anchor) = (0, 0, None);
    for Member { key, change, .. } in members {
        bytes += change.value_bytes()
            + ENCODING_BYTES
            + if *anchor.get_or_insert(key) == key { 0 } else { key.len() };
        if count == limits.commands {
            return (count, Some(Exceeded::Commands(limits.commands)));
        } else if bytes > limits.echo_bytes() {
            return (count, Some(Exceeded::RequestBytes(limits.change_bytes)));
        }
        count += 1;
    }
    (count, None)
}
