//! A consumer's place in a feed. `docs/internals/formats/feed.md` has the bytes.

use super::{
    change::FeedVersion,
    source::{Feed, FeedError},
};
use alloc::{string::String, vec, vec::Vec};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Malformed, Reader, put_u64},
    limits::CELLS,
    records::slot::Slot,
    requests::feed::CellPosition,
    time::hlc::Hlc,
};

const VERSION: u8 = 1;

/// How far a consumer has read some slots of a feed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedPosition {
    pub(super) feed: u64,
    /// The first and the last slot.
    pub(super) slots: (Slot, Slot),
    /// The consumer has not asked for the keys from before the feed.
    pub(super) skips_past: bool,
    /// The last flush that was delivered.
    pub(super) flushed: FeedVersion,
    /// One for each cell, or only that of the namespace.
    pub cells: Vec<CellPosition>,
}

impl FeedPosition {
    fn new(feed: &Feed, slots: (Slot, Slot), cell: CellPosition) -> FeedPosition {
        let count = if feed.namespace.is_some() { 1 } else { CELLS.into() };
        let (skips_past, flushed) = (!cell.is_at_start(), FeedVersion::default());
        FeedPosition { feed: feed.id, slots, skips_past, flushed, cells: vec![cell; count] }
    }

    /// Before the changes since the feed was added.
    pub fn first(feed: &Feed, slots: (Slot, Slot)) -> FeedPosition {
        FeedPosition::new(feed, slots, CellPosition::at(Hlc::from_wall_ms(feed.added_ms)))
    }

    /// Before all present keys.
    pub fn start(feed: &Feed, slots: (Slot, Slot), wall_ms: u64) -> FeedPosition {
        FeedPosition::new(feed, slots, CellPosition::start(Hlc::from_wall_ms(wall_ms)))
    }

    /// The position of a backup, which reads from snapshots and acknowledges only to hold GC back.
    pub fn of_backup(feed: u64, cells: Vec<CellPosition>) -> FeedPosition {
        let slots = Feed { id: feed, namespace: None, pattern: None, added_ms: 0 }.slots();
        FeedPosition { feed, slots, skips_past: false, flushed: FeedVersion::default(), cells }
    }

    /// Fails unless this is a position in that feed.
    pub fn of(self, feed: &Feed) -> Result<FeedPosition, FeedError> {
        let fits =
            self.feed == feed.id && self.cells.len() == FeedPosition::first(feed, self.slots).cells.len();
        let why = "the position is of another feed, or of an earlier one with this name. Empty the consumer's copy, and read from the start";
        if fits { Ok(self) } else { Err(FeedError::Lost(why.into())) }
    }

    /// The first and the last slot.
    pub fn slots(&self) -> (Slot, Slot) {
        self.slots
    }

    /// Whether further pages are known to follow.
    pub fn is_in_pass(&self) -> bool {
        self.cells.iter().any(CellPosition::is_in_pass)
    }

    /// The time up to which all acknowledged writes are delivered, in milliseconds since 1970.
    pub fn reached_ms(&self) -> u64 {
        self.cells.iter().map(|cell| cell.reached().wall_ms()).min().unwrap_or_default()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend([VERSION, self.skips_past.into(), self.cells.len() as u8]);
        out.extend(self.feed.to_le_bytes());
        let (high, low) = ((self.flushed.0 >> 64) as u64, self.flushed.0 as u64);
        [self.slots.0.number().into(), self.slots.1.number().into(), high, low]
            .into_iter()
            .for_each(|it| put_u64(out, it));
        for same in self.cells.chunk_by(PartialEq::eq) {
            out.push(same.len() as u8);
            same[0].encode(out);
        }
    }

    pub(super) fn decode(input: &mut Reader) -> Result<FeedPosition, Malformed> {
        let [VERSION, skips_past @ (0 | 1), count] = input.array()? else { return Err(Malformed) };
        let feed = u64::from_le_bytes(input.array()?);
        let mut slot = || u16::try_from(input.u64()?).ok().and_then(Slot::new).ok_or(Malformed);
        let (slots, mut cells) = ((slot()?, slot()?), Vec::new());
        let flushed = FeedVersion(u128::from(input.u64()?) << 64 | u128::from(input.u64()?));
        while cells.len() < usize::from(count).min(CELLS.into()) {
            let same = usize::from(input.u8()?).clamp(1, CELLS.into());
            cells.extend(core::iter::repeat_n(CellPosition::decode(input)?, same));
        }
        let position = FeedPosition { feed, slots, skips_past: skips_past == 1, flushed, cells };
        if slots.0 <= slots.1 { Ok(position) } else { Err(Malformed) }
    }

    /// The text that consumers keep. It fits into a URL.
    pub fn to_text(&self) -> String {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// The reverse of [`FeedPosition::to_text`]. `None`: the text is something else, or cut off.
    pub fn parse(text: &[u8]) -> Option<FeedPosition> {
        let input = &mut Reader::new(Bytes::from(URL_SAFE_NO_PAD.decode(text).ok()?));
        FeedPosition::decode(input).ok().filter(|_| input.end().is_ok())
    }
}
