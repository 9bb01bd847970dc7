//! Loads the records of a run, within its budget.

use crate::{
    base::ids::Lsn,
    changes::{change::Unavailable, transaction::AttemptId},
    limits::{BATCH_BYTES, SMALL_BATCH_BYTES, SMALL_RUN_BYTES, UNNEEDED_BYTES},
    local::replica::Context,
    local::replica::proposals::loaded::{NotLoaded, load_for},
    local::replica::proposals::placeholders::ValueNeed,
    operations::expiry::{has_outrun_clock, is_expiry_in_doubt, needs_tombstone},
    protocol::message::Batch,
    protocol::request::Rejected,
    records::slot::Slot,
    records::version::{Entry, Record},
};
use alloc::sync::Arc;
use bytes::Bytes;

/// Why a run has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NotRun {
    /// Records are being loaded for the first so many requests.
    Loading(usize),
    /// The first request is large, and must wait for its turn.
    Large,
    /// The first request must wait until this attempt has released this key.
    Locked(Bytes, AttemptId),
    /// The first request cannot run.
    Rejected(Rejected),
}

/// What the first request of a run may use.
#[derive(Clone)]
pub(crate) struct Budget {
    pub(crate) keys: usize,
    pub(crate) written_bytes: usize,
    pub(crate) read_bytes: usize,
    /// What becomes of a request that needs more.
    pub(crate) on_excess: NotRun,
}

impl Budget {
    pub(crate) fn of(is_large: bool, cx: &Context<'_>) -> Budget {
        let refused = NotRun::Rejected(Rejected::RecordTooLarge);
        let (keys, written_bytes, read_bytes, on_excess) = match is_large {
            true => (crate::limits::BATCH_KEYS, BATCH_BYTES, BATCH_BYTES, refused),
            false => (cx.config.capacity.small_batch_keys, SMALL_BATCH_BYTES, SMALL_RUN_BYTES, NotRun::Large),
        };
        Budget { keys, written_bytes, read_bytes, on_excess }
    }
}

/// Loads the records of a run.
pub(crate) struct Source<'a, 'b> {
    pub(crate) slot: Slot,
    pub(crate) cx: &'a mut Context<'b>,
    /// The run assumes that this batch will be decided.
    pub(crate) undecided: Option<&'a Batch>,
    pub(crate) budget: Budget,
    /// Bytes that were read or answered. They stand for the time that the run has taken.
    pub(crate) work: usize,
    /// See `View::note_time`.
    pub(crate) spent_us: u64,
    /// The present request has exceeded the budget, and gets no further record.
    pub(crate) is_over_budget: bool,
    pub(crate) missing: Option<NotLoaded>,
}

impl Source<'_, '_> {
    /// The value that the run sees in a record.
    #[inline]
    pub(crate) fn value(&self, record: &Record) -> Option<Entry> {
        let value = record.lock().or_else(|| record.value(self.cx.now.wall_ms))?;
        (value.expires_ms.is_none() || !self.has_outrun_clock(record)).then_some(value)
    }

    /// Whether a slower clock would find a value in a record that has none.
    pub(crate) fn needs_tombstone(&self, key: &[u8], record: &Record) -> bool {
        needs_tombstone(key, record, self.cx) || !record.versions.is_empty() && self.has_outrun_clock(record)
    }

    fn has_outrun_clock(&self, record: &Record) -> bool {
        has_outrun_clock(self.cx.watermarks(self.slot).watermark, record, self.cx)
    }

    /// Unless the value is required, a large change of a namespace may get a placeholder for it (rule R89).
    pub(crate) fn load(&mut self, key: &Bytes, need: ValueNeed) -> Result<(Arc<Record>, Lsn), Unavailable> {
        self.is_over_budget |= self.work > self.budget.read_bytes;
        if self.is_over_budget {
            return Err(Unavailable);
        }
        let is_small = self.budget.read_bytes < BATCH_BYTES;
        let need = if need == ValueNeed::Required || is_small || !crate::records::key::is_namespaced(key) {
            ValueNeed::Required
        } else if self.work < UNNEEDED_BYTES.get() {
            ValueNeed::Optional
        } else {
            ValueNeed::Unwanted
        };
        let loaded = load_for(need, self.slot, key, self.cx).and_then(|it| {
            match is_expiry_in_doubt(&it.record.versions, self.cx) {
                true => Err(NotLoaded::Failed(Rejected::NotReady)),
                false => Ok(it),
            }
        });
        let mut current = loaded.map_err(|why| {
            self.missing = self.missing.filter(|first| *first != NotLoaded::Pending).or(Some(why));
            Unavailable
        })?;
        self.work += current.encoded.len();
        if let Some(write) = self.undecided.and_then(|batch| batch.write_of(key)) {
            if self.cx.config.bug.is(crate::bug::Bug::EarlyRunOnOldValues) {
                let payload = super::draft::register(&current.record, self.cx);
                current.record.join_write(&crate::records::version::Write { payload, ..(**write).clone() });
            } else {
                current.record.join_write(write);
            }
            self.work += write.value_bytes().saturating_sub(current.encoded.len());
        }
        Ok((Arc::new(current.record), current.lsn))
    }
}
