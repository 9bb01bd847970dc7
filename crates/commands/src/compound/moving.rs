//! The steps of a move whose keys are in different slots, with the checks of Redis in their order.

use super::{Step, StepOutcome};
use crate::{Change, items::moves::Move, reply::integer};
use bytes::Bytes;
use clockwise_core::records::key;
use clockwise_wire::resp::{Args, Reply};

/// A move with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Moving {
    /// Source and destination.
    pub(crate) keys: [Bytes; 2],
    item: Move,
    /// How many steps have begun.
    steps: usize,
    taken: Reply,
}

impl Moving {
    pub(crate) fn new(keys: [Bytes; 2], item: Move) -> Moving {
        Moving { keys, item, steps: 0, taken: Reply::Null }
    }

    /// Answers how many items the source has.
    pub(crate) fn probe(&self) -> Change {
        self.command(0, self.item.length, None)
    }

    fn command(&self, key: usize, name: &str, item: Option<&Bytes>) -> Change {
        let words = [name.as_bytes(), key::name(&self.keys[key]), item.map_or(&[], |item| item)];
        Change::Command(Args::from_slices(&words[..2 + usize::from(item.is_some())]))
    }

    pub(super) fn next(&mut self, outcome: StepOutcome) -> Step {
        let reply =
            if let StepOutcome::Changed(result) = outcome { result.into_reply() } else { Reply::Null };
        let Move { ref member, length, take, add, .. } = self.item;
        self.steps += 1;
        let (key, change) = match (self.steps, &reply, member) {
            (1, ..) => (0, self.probe()),
            (2, Reply::Integer(0), _) => {
                return Step::Reply(if member.is_some() { integer(0) } else { Reply::Null });
            }
            (2, ..) => (1, self.command(1, length, None)),
            (3, ..) => (0, self.command(0, take, member.as_ref())),
            (4, Reply::Bulk(item), _) | (4, Reply::Integer(1), Some(item)) => {
                (1, self.command(1, add, Some(item)))
            }
            (4, ..) => return Step::Reply(reply),
            _ => return Step::Reply(self.taken.clone()),
        };
        self.taken = reply;
        Step::Change(self.keys[key].clone(), change)
    }
}
