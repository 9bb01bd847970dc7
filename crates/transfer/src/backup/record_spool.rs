//! Records that wait in a temporary file.

use super::{
    error::Result,
    record::{self, Content},
    stream::{TARGET_BYTES, join_parts},
};
use crate::{Key, parts::take_leading_parts, spooled::Spool};
use bytes::Bytes;

/// Records that are appended, and read in the same order.
#[derive(Default)]
pub(super) struct RecordSpool {
    blocks: Spool,
    last: Vec<u8>,
}

impl RecordSpool {
    pub(super) fn push(&mut self, key: &Key, mut content: Content) -> Result<()> {
        let mut push = |content: &Content| {
            record::encode(&mut self.last, key, content);
            if self.last.len() > TARGET_BYTES / 8 {
                self.blocks.push(&std::mem::take(&mut self.last));
            }
            Result::Ok(())
        };
        if let Content::Siblings(siblings) = &mut content {
            take_leading_parts(siblings, TARGET_BYTES, |part| push(&Content::LeadingItems(part)))?;
        }
        push(&content)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Result<(Key, Content)>> {
        let last = std::iter::once_with(|| Ok(Bytes::copy_from_slice(&self.last)));
        let (mut blocks, mut block) =
            ((0..self.blocks.len()).map(|at| self.blocks.get(at)).chain(last), Bytes::new());
        let mut next = move || {
            while block.is_empty() {
                let Some(next) = blocks.next() else { return Ok(None) };
                block = next?;
            }
            Ok(Some(record::decode(&mut block).expect("this process has encoded it")))
        };
        std::iter::from_fn(move || join_parts(&mut next).transpose())
    }
}
