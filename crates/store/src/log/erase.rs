//! Erases removed keys from the disk: the log begins a new segment, and the earlier ones are removed, not reused, once no cell needs them.

use super::Log;
use crate::error::{LogError, is_full_or_read_only};
use std::sync::{Arc, PoisonError};

/// Length of the segment that follows, in bytes, unless one is prepared. It is short, because there may be no further writes.
const TURNED_BYTES: u64 = 256 * 1024;

impl Log {
    /// Whether a key whose records may still be in the log was removed since the last call.
    pub fn take_forgotten(&mut self) -> bool {
        std::mem::take(&mut self.forgotten)
    }

    /// Begins a new segment because keys were removed. Once every cell has flushed what it has at this moment, no file of the
    /// log contains anything that was logged before. False if the disk has no space for that.
    pub fn turn_over(&mut self) -> Result<bool, LogError> {
        let mut turned = false;
        self.unless_failed(|log| {
            log.write()?;
            // The memory that the log keeps for its next frames may contain values that were deleted.
            log.frames = Vec::new();
            log.erased_below = log.current.number + 1;
            let next = Arc::clone(&log.next);
            let mut next = next.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(blank) = next.blank.take_if(|blank| blank.recycled) {
                log.remove(blank.number);
            }
            log.remove_spares(0);
            match next.make(&*log.disk, log.segment_bytes.min(TURNED_BYTES)) {
                Err(error) if is_full_or_read_only(error.kind()) => return Ok(()),
                made => made.map_err(LogError::of("making the file of a segment"))?,
            }
            drop(next);
            match log.rotate(0) {
                Err(error) if error.waits => Ok(()),
                other => {
                    turned = other.is_ok();
                    other
                }
            }
        })?;
        Ok(turned)
    }
}
