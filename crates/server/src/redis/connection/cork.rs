//! Holds the first replies of a pipeline back until the others are ready, as `TCP_CORK` would.
//!
//! The keys of a pipeline belong to several servers or shards, which answer at different times. One write for each of them would cost
//! more than the commands. Only `GET`s wait for `GET`s and `SET`s for `SET`s, only if they arrived together, and at most until the next tick.

use super::pending::{Pending, PendingWork};
use crate::limits::CORKED_BYTES;
use clockwise_commands::Metric;

/// Decides whether the output of one connection waits.
#[derive(Debug, Default)]
pub(crate) struct Cork {
    /// The command of the oldest reply in the output, and when it started.
    oldest: Option<(Metric, u64)>,
    /// The connection is in the list for the next tick.
    is_listed: bool,
}

impl Cork {
    /// A reply has gone into an empty output.
    #[inline]
    pub(super) fn note_first(&mut self, command: &Pending) {
        self.oldest = Some((command.metric, command.started_us));
    }

    /// Whether an output of so many bytes waits for the reply to `next`.
    #[inline]
    pub(crate) fn holds(&self, next: &Pending, bytes: usize) -> bool {
        self.oldest == Some((next.metric, next.started_us))
            && matches!((next.metric, &next.work), (Metric::Get | Metric::Set, PendingWork::One(_)))
            && (1..CORKED_BYTES).contains(&bytes)
    }

    /// Whether the connection must be added to the list for the next tick.
    pub(crate) fn enlist(&mut self) -> bool {
        !std::mem::replace(&mut self.is_listed, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::render::ReplyKind;

    #[test]
    fn only_small_replies_wait_and_only_for_the_same_command_of_the_same_read() {
        let command =
            |metric, started_us| Pending::new(metric, started_us, PendingWork::One(ReplyKind::Value));
        let mut cork = Cork::default();
        assert!(!cork.holds(&command(Metric::Get, 1), 5));
        cork.note_first(&command(Metric::Get, 1));
        assert!(cork.holds(&command(Metric::Get, 1), 5));
        assert!(!cork.holds(&command(Metric::Get, 1), CORKED_BYTES));
        assert!(!cork.holds(&command(Metric::Get, 2), 5));
        assert!(!cork.holds(&command(Metric::Set, 1), 5));
        assert!(!cork.holds(&Pending::new(Metric::Get, 1, PendingWork::Run), 5));
    }
}
