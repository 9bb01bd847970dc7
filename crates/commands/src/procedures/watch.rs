//! `WATCH`: reads each key from a majority of its owners.
//!
//! A key that cannot be read still gets a watch, which never holds. So a client that overlooks the error cannot commit unguarded.

use crate::{
    Keys, Observation, Watch, Watched,
    runner::{Answer, Event, Failure, Next, Procedure, ReadFor, RunContext},
};
use bytes::Bytes;

#[derive(Debug)]
pub(super) struct WatchKeys {
    /// The keys that have no watch yet. The last one is being read.
    keys: Keys,
    asked_ms: u64,
    watched: Watched,
}

impl WatchKeys {
    pub(super) fn new(keys: Keys) -> WatchKeys {
        WatchKeys { keys, asked_ms: 0, watched: Watched::new() }
    }

    fn watch_last(&mut self, watch: Watch) {
        // A slice would keep the command's whole input buffer alive.
        let key = Bytes::copy_from_slice(&self.keys.pop().expect("the caller has seen a key"));
        self.watched.entry(key).or_insert(watch);
    }
}

impl Procedure for WatchKeys {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let mut error = None;
        if let Event::Ended(_, ending) = event {
            match ending.and_then(Answer::into_record) {
                Ok(record) => {
                    self.watch_last(Watch::new(Observation::of(&record, self.asked_ms, cx.wall_ms)))
                }
                Err(failure) => {
                    (0..self.keys.len()).for_each(|_| self.watch_last(Watch::unread()));
                    // A connection with sloppy reads goes on reading without a majority, and only its `EXEC` fails.
                    error = (cx.env.read.strict || !failure.lacks_majority()).then_some(failure);
                }
            }
        }
        self.asked_ms = cx.wall_ms;
        Ok(match self.keys.last() {
            Some(key) => Next::read(key, ReadFor::Write),
            None => Next::Done(Answer::Watched(core::mem::take(&mut self.watched), error)),
        })
    }
}
