//! The random choices of commands.

use clockwise_commands::{ConnectionIds, Cursor, WriteNumber};
use clockwise_core::records::{point::Point, slot::Slot};
use std::cell::Cell;

/// Without a source of random numbers the choice is always the same, which is allowed.
fn random() -> u64 {
    getrandom::u64().unwrap_or(0)
}

/// Where `RANDOMKEY` begins.
pub(crate) fn random_cursor() -> Cursor {
    let slot = Slot::new((random() % u64::from(Slot::LAST.number() + 1)) as u16)
        .expect("it is at most the last slot");
    Cursor { point: Point::first(slot), part: 0 }
}

/// The reads of a pipeline share a reading of the clock, and must not share their random picks.
pub(crate) fn next_seed() -> u64 {
    thread_local!(static SEED: Cell<u64> = Cell::new(random()));
    SEED.set(SEED.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    SEED.get()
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
