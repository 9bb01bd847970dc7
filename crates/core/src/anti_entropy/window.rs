//! How many slots a session looks into at a time.
//!
//! With a near owner it is a fixed, small number. With one in another data centre each question takes a long round trip, so
//! more are under way: the more, the better the other owner keeps up. If it is busy, or more data arrives than the budget
//! allows, they become fewer.

use crate::limits::{EXCHANGE_FAR_WINDOW, EXCHANGE_WINDOW};

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) slots: usize,
    most: usize,
}

impl Window {
    /// At the beginning of a session.
    pub(super) fn new(is_near: bool) -> Window {
        match is_near {
            true => Window { slots: EXCHANGE_WINDOW, most: EXCHANGE_WINDOW },
            false => Window { slots: 4 * EXCHANGE_WINDOW, most: EXCHANGE_FAR_WINDOW },
        }
    }

    /// A slot was compared.
    pub(super) fn widen(&mut self) {
        self.slots = (self.slots + 1).min(self.most);
    }

    /// Questions or answers wait.
    pub(super) fn narrow(&mut self) {
        self.slots = (self.slots / 2).max(EXCHANGE_WINDOW);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_far_owners_are_asked_more_at_a_time() {
        let (mut near, mut far) = (Window::new(true), Window::new(false));
        for _ in 0..1_000 {
            near.widen();
            far.widen();
        }
        assert_eq!((near.slots, far.slots), (EXCHANGE_WINDOW, EXCHANGE_FAR_WINDOW));
        for _ in 0..10 {
            near.narrow();
            far.narrow();
        }
        assert_eq!((near.slots, far.slots), (EXCHANGE_WINDOW, EXCHANGE_WINDOW));
    }
}
