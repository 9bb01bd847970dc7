//! `WATCH`: reads each key from a majority of its owners.
//!
//! A key that cannot be read still gets a watch, which never holds. So a client that overlooks the error cannot commit unguarded.

use crate::{
    Keys, Observation, Watch, Watched,
    limits::WATCH_WINDOW,
    runner::{Answer, Event, Failure, Next, Procedure, Query, ReadFor, RunContext},
};
use alloc::vec::Vec;
use bytes::Bytes;

#[derive(Debug)]
pub(super) struct WatchKeys {
    keys: Keys,
    /// For each read that has started, when it did.
    asked_ms: Vec<u64>,
    open: usize,
    watched: Watched,
    failure: Option<Failure>,
}

impl WatchKeys {
    pub(super) fn new(keys: Keys) -> WatchKeys {
        // A slice would keep the command's whole input buffer alive.
        let keys = keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
        WatchKeys { keys, asked_ms: Vec::new(), open: 0, watched: Watched::new(), failure: None }
    }
}

impl Procedure for WatchKeys {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(at, ending) = event {
            self.open -= 1;
            match ending.and_then(Answer::into_record) {
                Ok(record) => self
                    .watched
                    .add(&self.keys[at], Watch::new(Observation::of(&record, self.asked_ms[at], cx.wall_ms))),
                Err(failure) => self.failure = Some(failure),
            }
            return Ok(Next::Continue);
        }
        let at = self.asked_ms.len();
        if self.failure.is_none()
            && self.open < WATCH_WINDOW.get()
            && let Some(key) = self.keys.get(at)
        {
            self.asked_ms.push(cx.wall_ms);
            self.open += 1;
            return Ok(Next::Start(at, Query::Read(key.clone(), ReadFor::Write)));
        }
        if self.open > 0 {
            return Ok(Next::Wait);
        }
        self.keys.iter().for_each(|key| self.watched.add(key, Watch::unread()));
        // A connection with sloppy reads goes on reading without a majority, and only its `EXEC` fails.
        let error = self.failure.take().filter(|failure| cx.env.read.strict || !failure.lacks_majority());
        Ok(Next::Done(Answer::Watched(core::mem::take(&mut self.watched), error)))
    }
}
