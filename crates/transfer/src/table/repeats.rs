//! Finds two rows with the same key, of which an import would lose one. The keys are sorted in a temporary file.

use crate::{
    Result,
    entry::Quoted,
    err,
    spooled::{ItemSpooler, sorted_with_repeats},
};
use bytes::Bytes;
use clockwise_commands::collection::{Collection, Item, ValueType};

/// Keys that are written to the file at a time.
const BLOCK_KEYS: usize = 1_024;

/// The keys so far, as a hash of their lines.
#[derive(Default)]
pub(super) struct SeenKeys {
    block: Vec<(Bytes, [u8; 8])>,
    spooler: ItemSpooler,
}

impl SeenKeys {
    pub(super) fn add(&mut self, key: Bytes, line: u64) {
        if self.block.len() == BLOCK_KEYS {
            self.write_block();
        }
        self.block.push((key, line.to_be_bytes()));
    }

    fn write_block(&mut self) {
        let items = self.block.iter().map(|(key, value)| Item { key, value });
        self.spooler.push(&Collection::pack(ValueType::Hash, items).expect("keys are short"));
        self.block.clear();
    }

    /// Fails if a key was added twice.
    pub(super) fn check(mut self) -> Result<()> {
        self.write_block();
        let refuse = |key: &[u8], lines: [&[u8]; 2]| {
            let [first, second] = lines.map(|it| u64::from_be_bytes(it.try_into().expect("`add` wrote it")));
            let advice = "add a column to --key-template, or give --last-wins";
            Err(err!(Invalid, "line {second}: line {first} has the key {} too: {advice}", Quoted(key)))
        };
        sorted_with_repeats(&self.spooler.finish(ValueType::Hash), refuse).map(drop)
    }
}
