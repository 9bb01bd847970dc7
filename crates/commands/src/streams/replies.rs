//! The parts of replies and the errors that commands on streams share.

use super::open::leading;
use crate::{
    args::answer,
    reply::bulk,
    stream_form::{StreamEntry, StreamId},
};
use alloc::{format, string::ToString, vec};
use bytes::Bytes;
use clockwise_core::{Knob, knob};
use clockwise_wire::{
    error::{WireError, echo},
    resp::{Args, Reply},
};
use core::ops::Range;

pub(super) fn id_reply(id: StreamId) -> Reply {
    Reply::Bulk(id.to_string().into())
}

pub(super) fn copied(bytes: &[u8]) -> Reply {
    Reply::Bulk(Bytes::copy_from_slice(bytes))
}

pub(super) fn entry_reply(entry: StreamEntry<'_>) -> Reply {
    Reply::Array(vec![id_reply(entry.id), Reply::Array(entry.strings().map(copied).collect())])
}

pub(super) fn map(pairs: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    Reply::Map(pairs.into_iter().map(|(name, value)| (bulk(name), value)).collect())
}

/// Limits the memory of a reply that may end early.
#[derive(Debug)]
pub(crate) struct ReplyBudget {
    most_bytes: usize,
    pub(crate) used_bytes: usize,
    entries: usize,
}

impl ReplyBudget {
    /// What an entry takes beside its strings. It also limits the pending entries that one command changes.
    const ENTRY_BYTES: usize = 256;
    /// So many entries are read before their size is known.
    const FIRST_ENTRIES: Knob = knob!(FIRST_ENTRIES, 4, 1..=2);

    pub(crate) fn new(most_bytes: usize) -> ReplyBudget {
        ReplyBudget { most_bytes, used_bytes: 0, entries: 0 }
    }

    /// Counts an entry, which may be deleted, for a consumer. Returns false if there is no room for it. The first one always has room.
    pub(super) fn take(&mut self, entry: Option<StreamEntry<'_>>, consumer: &[u8]) -> bool {
        let has_room = self.used_bytes < self.most_bytes;
        if has_room {
            let strings =
                entry.map_or(0, |entry| entry.value.len() + entry.string_count * size_of::<Bytes>());
            self.used_bytes += ReplyBudget::ENTRY_BYTES + strings + consumer.len();
            self.entries += 1;
        }
        has_room
    }

    /// Splits off the ranks to read next: more each time, but not many more than are likely to fit.
    pub(super) fn next_part(&self, ranks: &mut Range<usize>) -> Option<Range<usize>> {
        let count = match self.used_bytes.checked_div(self.entries) {
            Some(each) => {
                self.most_bytes.saturating_sub(self.used_bytes).div_ceil(each).min(4 * self.entries)
            }
            None => ReplyBudget::FIRST_ENTRIES.get(),
        };
        let part = leading(ranks.clone(), count);
        ranks.start = part.end;
        (!part.is_empty()).then_some(part)
    }
}

#[cold]
pub(super) fn no_key_or_group(key: &[u8], group: &[u8], context: &str) -> WireError {
    answer(format!("NOGROUP No such key '{}' or consumer group '{}'{context}", echo(key), echo(group)))
}

/// For a subcommand, which is followed by key and group.
#[cold]
pub(super) fn no_group(args: &Args) -> WireError {
    let [key, group] = [2, 3].map(|index| echo(args.get(index).unwrap_or_default()));
    answer(format!("NOGROUP No such consumer group '{group}' for key name '{key}'"))
}

#[cold]
pub(super) fn subcommand_syntax(args: &Args, container: &str) -> WireError {
    let name = echo(args.get(1).unwrap_or_default());
    answer(format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP."))
}
