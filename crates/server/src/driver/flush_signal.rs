//! Wakes the task that carries out a shard's effects, once for all inputs of a wake-up.

use std::task::{Context, Poll, Waker};

#[derive(Default)]
pub(crate) struct FlushSignal {
    is_due: bool,
    flusher: Option<Waker>,
}

impl FlushSignal {
    /// Schedules the flush for the end of this wake-up.
    #[inline]
    pub(crate) fn schedule(&mut self) {
        if !self.is_due {
            self.is_due = true;
            if let Some(flusher) = &self.flusher {
                flusher.wake_by_ref();
            }
        }
    }

    /// Ready when the flush is due.
    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.is_due {
            return Poll::Ready(());
        }
        if !self.flusher.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.flusher = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Marks the start of a flush. Later effects need another flush, unless this flush still carries them out.
    pub(crate) fn begin(&mut self) {
        self.is_due = false;
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }
}
