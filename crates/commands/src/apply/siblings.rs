//! Which commands may run on a key with siblings. A command sees only the newest value, and must drop no other one by accident.

use super::Abort;
use crate::{Change, SetReply, SlotDraft};
use bytes::Bytes;

/// What a command does with the value of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueUse {
    /// Tests whether the key exists, or compares its state.
    Test,
    /// Answers the newest value, as `GET` does.
    Read,
    /// Changes the expiry, which holds for all siblings. `reads`: the command answers the value too.
    Expire { reads: bool },
    /// Replaces or deletes all values by its meaning.
    Replace,
    /// Changes, takes or copies the value.
    Edit,
}

impl ValueUse {
    /// The use by a command that stores something made of the value, or only answers it.
    pub(super) fn of_source(stores: bool) -> ValueUse {
        if stores { ValueUse::Edit } else { ValueUse::Read }
    }

    /// The use by `SET` and its relatives. The client of `GETSET` would take one value for all that it has replaced.
    pub(super) fn of_set(only_if: Option<bool>, reply: SetReply) -> ValueUse {
        match (only_if, reply) {
            (Some(false), SetReply::Old) => ValueUse::Read,
            (Some(false), _) => ValueUse::Test,
            (_, SetReply::Old) => ValueUse::Edit,
            _ => ValueUse::Replace,
        }
    }

    /// The use by a change that needs nothing but the value.
    #[inline]
    pub(super) fn of_change(change: &Change) -> ValueUse {
        match change {
            Change::Set { only_if, reply, .. } | Change::Put { only_if, reply, .. } => {
                ValueUse::of_set(*only_if, *reply)
            }
            Change::Delete => ValueUse::Replace,
            Change::Expire { .. } | Change::Persist => ValueUse::Expire { reads: false },
            Change::GetEx { .. } => ValueUse::Expire { reads: true },
            Change::Error { .. } => ValueUse::Test,
            _ => ValueUse::Edit,
        }
    }

    /// Fails if a key with siblings must not be used so. A script that reads a value and then replaces it is an edit.
    #[cold]
    pub(super) fn admit(self, key: &Bytes, slot: &SlotDraft<'_>, is_script: bool) -> Result<(), Abort> {
        if is_script && matches!(self, ValueUse::Read | ValueUse::Expire { reads: true }) {
            slot.partly_read().insert(key.clone());
        }
        let is_allowed = match self {
            ValueUse::Test | ValueUse::Read | ValueUse::Expire { .. } => true,
            ValueUse::Replace => !is_script || !slot.partly_read().contains(key),
            ValueUse::Edit => false,
        };
        if is_allowed { Ok(()) } else { Err(Abort::Siblings) }
    }
}
