//! Limits the speed of a transfer, so that a cluster keeps capacity for its clients.

use std::{
    num::NonZeroU64,
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// Most time that a pause earns, and the least that is slept.
const BURST: Duration = Duration::from_millis(50);
/// The rest of a longer pause follows the next keys, so that a backup can renew its lease in between.
const LONGEST_SLEEP: Duration = Duration::from_secs(120);

/// A limit in bytes of names and values a second. Clones share the limit. The default has no limit.
#[derive(Clone, Default, Debug)]
pub struct Pace(Option<(NonZeroU64, Arc<Mutex<Instant>>)>);

impl Pace {
    /// A limit. `None` and 0 are no limit.
    pub fn new(bytes_per_second: Option<u64>) -> Pace {
        Pace(
            bytes_per_second
                .and_then(NonZeroU64::new)
                .map(|rate| (rate, Arc::new(Mutex::new(Instant::now())))),
        )
    }

    /// `u64::MAX` without a limit.
    pub(crate) fn bytes_per_second(&self) -> u64 {
        self.0.as_ref().map_or(u64::MAX, |(rate, _)| rate.get())
    }

    /// Counts bytes, and sleeps if the transfer is ahead of the limit.
    pub fn take(&self, bytes: usize) {
        let Some((rate, due)) = &self.0 else { return };
        let now = Instant::now();
        let ahead = {
            let mut due = due.lock().unwrap_or_else(PoisonError::into_inner);
            let earliest = now.checked_sub(BURST).unwrap_or(now);
            *due = (*due).max(earliest) + Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
            due.saturating_duration_since(now)
        };
        if ahead > BURST {
            thread::sleep(ahead.min(LONGEST_SLEEP));
        }
    }
}
