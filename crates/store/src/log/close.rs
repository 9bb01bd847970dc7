//! The clean stop of the log.

use super::{Log, LogBatch};
use crate::{
    error::LogError,
    limits::{SPARE_AFTER_STOP_BYTES, SPARE_PIECE_BYTES},
    spare,
};

impl Log {
    /// Syncs everything and writes the clean-stop marker, which the next recovery reports. On a full disk it takes the
    /// necessary space from the [`spare`] file, but fails rather than spend that of the next start on unacknowledged batches.
    pub fn close(mut self) -> Result<(), LogError> {
        self.most_unused = 0;
        self.remove_unused(0);
        self.sync_with_spare(SPARE_AFTER_STOP_BYTES)?;
        self.pending.push_back(LogBatch { last: self.highest(), closes: true, ..LogBatch::default() });
        self.sync_with_spare(0)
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
