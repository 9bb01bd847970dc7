//! The pages of a large value: joined into the value, or kept as pages, so that a continuous backup stores only the changed ones.

use crate::{Result, Value, err, parts::PartJoiner, spooled::Spool};
use bytes::Bytes;
use clockwise_commands::collection::{Collection, Item, LeafWalk, Root, ValueType, page_entry};
use std::collections::HashMap;

/// A page is kept in pieces of at most this many bytes.
const PIECE_BYTES: usize = 64 * 1024;

/// The generation, the number and the version of a page. The root has the number 0.
type PageName = [u64; 3];

/// Joins the leaves of a large value, in their order.
#[derive(Default)]
pub(crate) struct LeafJoiner {
    segments: Vec<Collection>,
    parts: PartJoiner,
}

impl LeafJoiner {
    pub(crate) fn push(&mut self, items: Collection) {
        if items.kind() == ValueType::String { self.segments.push(items) } else { self.parts.push(items) }
    }

    pub(crate) fn finish(self) -> Result<Option<Value>> {
        if let Some(all) = Collection::concat(&self.segments) {
            drop(self.segments);
            return Ok(Some(Value::of_items(all)));
        }
        self.parts.finish_pages()
    }
}

/// Makes a list of pages, which a backup stores like any other list. An element is a page's name, the number of a piece, and the piece.
#[derive(Default)]
pub(crate) struct PageList(PartJoiner);

impl PageList {
    pub(crate) fn push(&mut self, name: PageName, page: &[u8]) {
        for (number, piece) in (0_u64..).zip(page.chunks(PIECE_BYTES)) {
            let element = [name.map(u64::to_le_bytes).as_flattened(), &number.to_le_bytes(), piece].concat();
            self.0
                .push(Collection::pack(ValueType::List, [Item::member(&element)]).expect("a piece is short"));
        }
    }

    /// The root comes last.
    pub(crate) fn finish(mut self, root: &[u8]) -> Option<Value> {
        self.push([0; 3], root);
        self.0.finish()
    }
}

/// The pages of one key, from any number of [lists](PageList). They wait in a temporary file.
#[derive(Default)]
pub(crate) struct PageShelf {
    spool: Spool,
    pieces: HashMap<PageName, std::ops::Range<usize>>,
}

impl PageShelf {
    pub(crate) fn add(&mut self, list: &Value) -> Result<()> {
        for block in list.blocks() {
            for item in &block? {
                let (head, piece) =
                    item.key.split_first_chunk::<32>().ok_or_else(|| err!(Invalid, "a page is damaged"))?;
                let [generation, number, version, at] =
                    std::array::from_fn(|word| u64::from_le_bytes(head.as_chunks().0[word]));
                let (pieces, next) =
                    (self.pieces.entry([generation, number, version]).or_default(), self.spool.len());
                *pieces = if at == 0 { next } else { pieces.start }..next + 1;
                self.spool.push(piece);
            }
        }
        Ok(())
    }

    fn page(&self, name: PageName) -> Result<Bytes> {
        let pieces = self.pieces.get(&name).cloned().unwrap_or_default().map(|at| self.spool.get(at));
        Ok(pieces.collect::<Result<Vec<_>>>()?.concat().into())
    }

    /// The value of the last root. `None`: a page is missing.
    pub(crate) fn value(&self) -> Result<Option<Value>> {
        let root = Root::of(&page_entry(self.page([0; 3])?));
        let Some((mut walk, root)) = root.and_then(|root| Some((LeafWalk::new(&root)?, root))) else {
            return Ok(None);
        };
        let mut leaves = LeafJoiner::default();
        let next = |walk: &LeafWalk| walk.wanted_versions().next();
        while let Some((number, version)) = next(&walk) {
            let Some(items) = walk.take(&self.page([root.generation(), number, version])?) else {
                return Ok(None);
            };
            leaves.push(items);
        }
        leaves.finish()
    }
}
