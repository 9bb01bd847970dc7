//! The random choices of commands.

use crate::system::random::random;
use clockwise_commands::{ConnectionIds, Cursor, WriteNumber};
use clockwise_core::records::{point::Point, slot::Slot};
use std::cell::Cell;

/// Where `RANDOMKEY` begins.
pub(crate) fn random_cursor() -> Cursor {
    let slot = Slot::new((random() % u64::from(Slot::LAST.number() + 1)) as u16)
        .expect("it is at most the last slot");
    Cursor { point: Point::first(slot), part: 0 }
}

/// Numbers the commands of a connection in a namespace.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteNumbers(Cell<Option<WriteNumber>>);

impl WriteNumbers {
    pub(super) fn next(&self) -> WriteNumber {
        thread_local!(static IDS: std::cell::RefCell<ConnectionIds> = Default::default());
        let last = self.0.get().unwrap_or_else(|| {
            let half = || u128::from(std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ()));
            IDS.with_borrow_mut(|ids| ids.next(|| half() << 64 | half()))
        });
        self.0.set(Some(WriteNumber { command: last.command + 1, ..last }));
        last
    }
}
