//! How many slots a session compares concurrently.
//!
//! The number follows additive increase, multiplicative decrease: it grows with each compared slot, and halves when
//! the peer is busy or replies exceed the budget. With a near peer it stays small.

use crate::limits::{EXCHANGE_FAR_WINDOW, EXCHANGE_WINDOW};

/// The current and the maximum number of slots that are compared concurrently.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) slots: usize,
    max: usize,
}

impl Window {
    /// The window at the start of a session.
    pub(super) fn new(is_near: bool) -> Window {
        match is_near {
            true => Window { slots: EXCHANGE_WINDOW.get(), max: EXCHANGE_WINDOW.get() },
            false => Window { slots: 4 * EXCHANGE_WINDOW.get(), max: EXCHANGE_FAR_WINDOW.get() },
        }
    }

    /// Additive increase, after a slot was compared.
    pub(super) fn widen(&mut self) {
        self.slots = (self.slots + 1).min(self.max);
    }

    /// Backpressure: halves the window.
    pub(super) fn narrow(&mut self) {
        self.slots = (self.slots / 2).max(EXCHANGE_WINDOW.get().min(self.slots));
    }

    /// A near peer is busy, and serves only the `active` slots.
    pub(super) fn narrow_to(&mut self, active: usize) {
        self.slots = active.max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_only_for_remote_owners() {
        let (mut near, mut far) = (Window::new(true), Window::new(false));
        for _ in 0..1_000 {
            near.widen();
            far.widen();
        }
        assert_eq!((near.slots, far.slots), (EXCHANGE_WINDOW.real, EXCHANGE_FAR_WINDOW.real));
        for _ in 0..10 {
            near.narrow();
            far.narrow();
        }
        assert_eq!((near.slots, far.slots), (EXCHANGE_WINDOW.real, EXCHANGE_WINDOW.real));
        near.narrow_to(2);
        near.narrow();
        assert_eq!(near.slots, 2);
    }
}
