//! Uses keys of a transaction in pieces without changing them. That adds each key to the read set, or compares it if it is there.

use crate::{
    Change, ChangeResult,
    limits::PIECE_BYTES,
    procedures::paged::PieceSize,
    reply::ok,
    runner::{Event, Failure, Impact, Next, Procedure, RunContext},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_wire::resp::Args;

#[derive(Debug)]
pub(super) struct Validation {
    /// The last `sent` ones are under way.
    keys: Vec<Bytes>,
    sent: usize,
    size: PieceSize,
}

impl Validation {
    pub(super) fn new(keys: Vec<Bytes>) -> Validation {
        Validation { keys, sent: 0, size: PieceSize::below(usize::MAX) }
    }
}

impl Procedure for Validation {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event {
            match ending?.into_result()? {
                ChangeResult::Transaction(_) => {
                    self.keys.truncate(self.keys.len() - self.sent);
                    self.size.grow();
                }
                ChangeResult::TooLarge(_) if self.size.shrink(self.sent) => {}
                error => return Err(Failure::of_error(error)),
            }
        }
        let Some(anchor) = self.keys.last() else { return Ok(Next::reply(ok())) };
        let (exists, mut bytes) = (Change::Command(Args::from_slices(&[b"exists", b""])), 0);
        let keys = self.keys.iter().rev().take(self.size.items()).take_while(|key| {
            // A piece always takes its first key, or a long key would never be sent.
            let has_room = bytes < PIECE_BYTES.get();
            bytes += key.len();
            has_room
        });
        let changes: Vec<Change> = keys.map(|key| exists.clone().on(key, anchor)).collect();
        self.sent = changes.len();
        Ok(Next::change(anchor, Change::Transaction(changes), Impact::Read))
    }

    fn memory_bytes(&self) -> usize {
        size_of_val(&self.keys[..])
    }
}
