//! Counts the keys of all cells, for `DBSIZE` and `INFO`.

use crate::runner::{Answer, Event, Failure, Next, Procedure, Query, RunContext};
use alloc::boxed::Box;
use clockwise_core::{limits::CELLS, records::counts::DatabaseCounts};

#[derive(Debug, Default)]
pub(super) struct KeyCount {
    /// One for each cell, and perhaps a second one for its keys that expire.
    queries: u16,
    started: u16,
    ended: u16,
    sums: Box<(DatabaseCounts, DatabaseCounts)>,
}

impl KeyCount {
    pub(super) fn new(with_expiring: bool) -> KeyCount {
        KeyCount { queries: if with_expiring { 2 * CELLS } else { CELLS }, ..KeyCount::default() }
    }
}

impl Procedure for KeyCount {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        Ok(match event {
            Event::Ended(expiring, ending) => {
                let Answer::Counts(counts) = ending? else { return Err(Failure::mismatch()) };
                *(if expiring == 1 { &mut self.sums.1 } else { &mut self.sums.0 }) += &counts.0;
                self.ended += 1;
                Next::Continue
            }
            Event::Ready if self.started < self.queries => {
                let (cell, expiring) = (self.started % CELLS, self.started >= CELLS);
                self.started += 1;
                Next::Start(expiring.into(), Query::Count { cell, expiring })
            }
            Event::Ready if self.ended < self.queries => Next::Wait,
            Event::Ready => Next::Done(Answer::Counts(core::mem::take(&mut self.sums))),
        })
    }
}
