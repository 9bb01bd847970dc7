//! Counts the keys of all cells, for `DBSIZE` and `INFO`.

use super::{
    look_ahead::Permits,
    namespace_count::SMALL_KEYS,
    scan::{AllKeys, KeyScan, KeySelection, ScanGoal},
};
use crate::{
    Cursor,
    reply::integer,
    runner::{Answer, Event, Failure, Next, Procedure, Query, RunContext},
};
use alloc::{boxed::Box, vec::Vec};
use clockwise_core::{
    limits::CELLS,
    records::key::{Database, Databases},
    records::{counts::DatabaseCounts, slot::Slot},
};

/// What `DBSIZE` counts. A few keys are listed, because the owners' counters include expired ones.
#[derive(Debug)]
pub struct CountedKeys {
    /// Their database.
    pub database: Database,
    /// First and last slot of each range, ascending.
    pub ranges: Vec<(Slot, Slot)>,
    /// For the listing.
    pub permits: Permits,
}

#[derive(Debug, Default)]
pub(super) struct KeyCount {
    /// One for each cell, and perhaps a second one for its keys that expire.
    queries: u16,
    started: u16,
    ended: u16,
    sums: Box<(DatabaseCounts, DatabaseCounts)>,
    counted: Option<CountedKeys>,
}

impl KeyCount {
    /// `None`: for `INFO`, which also tells how many keys expire.
    pub(super) fn new(counted: Option<CountedKeys>) -> KeyCount {
        KeyCount {
            queries: if counted.is_none() { 2 * CELLS } else { CELLS },
            counted,
            ..KeyCount::default()
        }
    }

    fn list_or_finish(&mut self) -> Next {
        let keys_of =
            |it: &CountedKeys| self.sums.0.numbers().get(usize::from(it.database.number())).copied();
        let is_small =
            |it: &CountedKeys| keys_of(it).is_some_and(|keys| (1..=SMALL_KEYS.get()).contains(&keys));
        let Some(CountedKeys { database, ranges, permits }) = self.counted.take().filter(is_small) else {
            return Next::Done(Answer::Counts(core::mem::take(&mut self.sums)));
        };
        let (databases, rights) = (Databases::One(database), Box::new(AllKeys));
        let selection = KeySelection { ranges, databases, pattern: None, rights };
        Next::run(KeyScan::new(ScanGoal::All, selection, Cursor::START, permits))
    }
}

impl Procedure for KeyCount {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        Ok(match event {
            Event::Ended(_, listing) if self.ended == self.queries => {
                Next::reply(integer(listing?.into_result()?.into_reply().as_elements().map_or(0, <[_]>::len)))
            }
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
            Event::Ready => self.list_or_finish(),
        })
    }
}
