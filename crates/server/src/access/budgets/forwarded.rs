//! Limits the memory of the long changes that other servers have forwarded to this one, until they are answered.

use crate::system::sync::Mutex;
use clockwise_core::{
    base::ids::MemberNumber, limits::MAX_TIMEOUT_MS, protocol::message::OpId, records::slot::Slot,
};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The sender, the slot and the sender's operation. Two shards of a sender may use the same number.
pub(crate) type ForwardId = (MemberNumber, Option<Slot>, OpId);

#[derive(Debug)]
struct OpenForward {
    id: ForwardId,
    bytes: usize,
    /// Without an answer the entry ends at this time, in monotonic milliseconds.
    until_ms: u64,
}

/// The unanswered long changes of all shards.
#[derive(Debug, Default)]
pub(crate) struct ForwardedChanges {
    open: Mutex<Vec<OpenForward>>,
    has_any: AtomicBool,
}

impl ForwardedChanges {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Relaxed)
    }

    /// Counts a change, unless all would exceed `most_bytes`. A single change always fits.
    pub(crate) fn admit(&self, id: ForwardId, bytes: usize, most_bytes: usize, now_ms: u64) -> bool {
        let mut open = self.open.lock();
        let fits = open.is_empty() || open.iter().map(|it| it.bytes).sum::<usize>() + bytes <= most_bytes;
        if fits {
            open.push(OpenForward { id, bytes, until_ms: now_ms + MAX_TIMEOUT_MS });
        }
        self.has_any.store(true, Relaxed);
        fits
    }

    /// Forgets the changes that are answered or past every deadline.
    pub(crate) fn release(&self, is_answered: impl Fn(ForwardId) -> bool, now_ms: u64) {
        let mut open = self.open.lock();
        open.retain(|it| now_ms < it.until_ms && !is_answered(it.id));
        self.has_any.store(!open.is_empty(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_counts_until_its_answer_or_the_longest_deadline() {
        let (changes, id) = (ForwardedChanges::default(), |op| (MemberNumber(1), None, OpId(op)));
        assert!(changes.admit(id(1), 150, 100, 0) && !changes.admit(id(2), 1, 100, 0));
        changes.release(|it| it == id(1), 0);
        assert_eq!([3, 4, 5].map(|op| changes.admit(id(op), 50, 100, 0)), [true, true, false]);
        changes.release(|_| false, MAX_TIMEOUT_MS - 1);
        assert!(changes.has_any());
        changes.release(|_| false, MAX_TIMEOUT_MS);
        assert!(!changes.has_any());
    }
}
