//! The clean stop of the log.

use super::{Log, LogBatch};
use crate::{
    error::LogError,
    limits::{SPARE_AFTER_STOP_BYTES, SPARE_PIECE_BYTES},
    spare,
};
use clockwise_core::{Knob, knob};
use std::sync::PoisonError;

/// A longer last segment is worth replacing at a clean stop, in bytes.
const LONG_SEGMENT_BYTES: Knob<u64> = knob!(LONG_SEGMENT_BYTES, 1 << 20, 16_384..=32_768);

impl Log {
    /// Syncs everything and writes the clean-stop marker, which the next recovery reports. On a full disk it takes the
    /// necessary space from the [`spare`] file, but fails rather than spend that of the next start on unacknowledged batches.
    pub fn close(mut self) -> Result<(), LogError> {
        self.most_unused = 0;
        self.remove_unused(0);
        self.sync_with_spare(SPARE_AFTER_STOP_BYTES)?;
        self.drop_flushed_segment()?;
        self.pending.push_back(LogBatch { last: self.highest(), closes: true, ..LogBatch::default() });
        self.sync_with_spare(0)
    }

    /// Recovery reads each file of the log whole. So a long last segment that no cell needs gives way to a short one.
    fn drop_flushed_segment(&mut self) -> Result<(), LogError> {
        let is_flushed = self.current.last.iter().zip(&self.flushed).all(|(last, flushed)| last <= flushed);
        if !is_flushed || !self.old.is_empty() || self.current.length <= LONG_SEGMENT_BYTES.get() {
            return Ok(());
        }
        let prepared = self.next.lock().unwrap_or_else(PoisonError::into_inner).blank.take();
        if let Some(blank) = prepared {
            self.remove(blank.number);
        }
        self.turn_over().map(drop)
    }

    fn sync_with_spare(&mut self, floor_bytes: u64) -> Result<(), LogError> {
        loop {
            self.shortage.defer_repayment();
            match self.sync() {
                Err(error)
                    if error.waits && spare::give_back(&*self.disk, SPARE_PIECE_BYTES, floor_bytes) => {}
                other => return other,
            }
        }
    }
}
