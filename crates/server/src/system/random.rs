//! Random numbers that need not be secret.

use std::cell::Cell;

/// Without a source of random numbers the choice is always the same, which is allowed.
pub(crate) fn random() -> u64 {
    getrandom::u64().unwrap_or(0)
}

/// The reads of a pipeline share a reading of the clock, and must not share their random picks.
pub(crate) fn next_seed() -> u64 {
    thread_local!(static SEED: Cell<u64> = Cell::new(random()));
    SEED.set(SEED.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    SEED.get()
}
