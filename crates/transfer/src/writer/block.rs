//! Blocks: neighbouring entries of one slot and database, which one `CW.PUT` writes.

use crate::{Entry, Kind, Sibling, Value, error::strange_reply, pipelines::Pipeline, retry::Setback};
use clockwise_commands::rdb;
use clockwise_wire::resp::Reply;
use std::{borrow::Cow, collections::VecDeque};

/// A block ends with this many keys, which one small batch takes beside the records that a namespace adds, ...
const BLOCK_KEYS: usize = 1_000;
/// ... or with this many bytes.
const BLOCK_BYTES: usize = 512 * 1024;
/// Fewer keys are cheaper as plain writes, which need no consensus.
const LEAST_KEYS: usize = 4;
/// A larger entry gains nothing from sharing a command.
const ENTRY_BYTES: usize = 16 * 1024;

/// The last entries, while further ones may join their blocks.
#[derive(Default, Debug)]
pub(super) struct SlotEntries {
    entries: Vec<Entry>,
    bytes: usize,
}

impl SlotEntries {
    /// Moves the entries to `backlog` when their slot ends, or they fill a block.
    pub(super) fn push(&mut self, entry: Entry, backlog: &mut VecDeque<Entry>) {
        if self.entries.last().is_some_and(|last| last.key.rank() != entry.key.rank()) {
            self.end(backlog);
        }
        self.bytes += entry.bytes();
        self.entries.push(entry);
        if self.entries.len() == BLOCK_KEYS || self.bytes >= BLOCK_BYTES {
            self.end(backlog);
        }
    }

    pub(super) fn end(&mut self, backlog: &mut VecDeque<Entry>) {
        // A backup mixes the databases of a slot. The sort is stable, so the entries of a key keep their order.
        self.entries.sort_by_key(|it| it.key.database());
        backlog.extend(self.entries.drain(..));
        self.bytes = 0;
    }
}

/// How many entries at the front make a block, of at most `most`. `None`: the first is written by itself.
pub(super) fn leading_block(backlog: &VecDeque<Entry>, most: usize) -> Option<usize> {
    let (first, mut bytes) = (&backlog.front()?.key, 0);
    let joins = |entry: &&Entry| {
        let has_room = bytes < BLOCK_BYTES;
        bytes += entry.bytes();
        has_room
            && (entry.key.rank(), entry.key.database()) == (first.rank(), first.database())
            && entry.bytes() <= ENTRY_BYTES
            && matches!(
                entry.siblings[..],
                [Sibling { kind: Kind::Register, value: Value::String(_) | Value::Collection(_), .. }]
            )
    };
    Some(backlog.iter().take(most.min(BLOCK_KEYS)).take_while(joins).count()).filter(|it| *it >= LEAST_KEYS)
}

pub(super) fn push_block<'a>(
    pipeline: &mut Pipeline,
    entries: impl Iterator<Item = &'a Entry>,
    only_missing: bool,
) -> Result<(), Setback> {
    let word = |text: &'static str| Cow::Borrowed(text.as_bytes());
    let mut arguments = vec![word("CW.PUT"), word(if only_missing { "NX" } else { "REPLACE" })];
    for Entry { key, siblings } in entries {
        let expiry = siblings[0].expires_ms.map_or(word("0"), |at_ms| at_ms.to_string().into_bytes().into());
        let (form, value) = match &siblings[0].value {
            Value::String(value) => ("STRING", Cow::Borrowed(&value[..])),
            Value::Collection(collection) => ("DUMP", rdb::encode_collection(collection).into()),
            Value::Spooled(_) => unreachable!("a block has only small values"),
        };
        arguments.extend([Cow::Borrowed(&key.name()[..]), expiry, word(form), value]);
    }
    pipeline.push(&Vec::from_iter(arguments.iter().map(|it| &it[..])))
}

/// Takes the reply to a block: the ascending positions of the keys that were there already.
pub(super) fn receive_kept(pipeline: &mut Pipeline) -> Result<Vec<usize>, Setback> {
    let position = |it: &Reply| if let Reply::Integer(at) = it { usize::try_from(*at).ok() } else { None };
    let kept = pipeline.receive()?.as_elements().and_then(|all| all.iter().map(position).collect());
    kept.ok_or_else(|| strange_reply(pipeline.address(), "CW.PUT").into())
}
