//! Deletes the listed keys of a flush of the sharded keyspace: in pages, and then one by one the keys that no page could delete.

use super::fan_out::{EachKey, FanOut};
use crate::{
    Keys,
    runner::{Answer, Event, Failure, Next, Procedure, Query, RunContext},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    limits::LISTED_DELETES,
    protocol::request::{Need, Op},
};
use core::{mem::take, ops::Range};

/// Further pages wait while so many keys are in flight, because each key may need a disk read.
pub(super) fn most_keys() -> usize {
    4 * LISTED_DELETES.get()
}

#[derive(Debug)]
pub(super) struct ListedDelete {
    /// The keys with their groups and digests. Those before `started` have been sent.
    keys: Vec<(u64, (Bytes, u64))>,
    started: usize,
    open_keys: usize,
    left: Vec<Bytes>,
    is_finishing: bool,
    failure: Option<Failure>,
}

impl ListedDelete {
    /// Takes the parts of a [`KeyPage`](clockwise_core::protocol::request::KeyPage).
    pub(super) fn new(
        keys: Vec<Bytes>,
        digests: Vec<u64>,
        groups: Vec<u64>,
        cx: &RunContext,
    ) -> ListedDelete {
        // The listing must have met every quorum that has acknowledged a write at the level of the deletes.
        let (read, write) = (cx.env.read.need, cx.env.write.need);
        let is_checked = read == write || matches!(read, Need::Quorum | Need::All) && !write.is_by_dc();
        let all = groups.into_iter().zip(keys.into_iter().zip(digests));
        let (mut keys, left): (Vec<_>, Vec<_>) = all.partition(|(_, (_, digest))| is_checked && *digest != 0);
        keys.sort_by_key(|(group, _)| *group);
        let left = left.into_iter().map(|(_, (key, _))| key).collect();
        ListedDelete { keys, started: 0, open_keys: 0, left, is_finishing: false, failure: None }
    }

    /// The keys of the page that begins at this index.
    fn page(&self, first: usize) -> Range<usize> {
        let alike = self.keys[first..].iter().take_while(|(group, _)| *group == self.keys[first].0);
        first..first + alike.take(LISTED_DELETES.get()).count()
    }
}

impl Procedure for ListedDelete {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        match event {
            Event::Ended(_, ending) if self.is_finishing => ending.map(Next::Done),
            Event::Ended(first, ending) => {
                let deleted = match ending {
                    Ok(Answer::Encoded(deleted)) => deleted,
                    // `DEL` may get through with stand-ins, and otherwise names the cause.
                    Err(Failure::Rejected(_)) => Bytes::new(),
                    other => {
                        self.failure = Some(other.err().unwrap_or_else(Failure::mismatch));
                        Bytes::new()
                    }
                };
                let page = &self.keys[self.page(first)];
                self.open_keys -= page.len();
                let left = page.iter().enumerate().filter(|(at, _)| deleted.get(*at) != Some(&1));
                self.left.extend(left.map(|(_, (_, (key, _)))| key.clone()));
                Ok(Next::Continue)
            }
            Event::Ready
                if self.failure.is_none()
                    && self.started < self.keys.len()
                    && self.open_keys < most_keys() =>
            {
                let page = self.page(self.started);
                let keys: Vec<_> = self.keys[page.clone()].iter().map(|(_, key)| key.clone()).collect();
                (self.started, self.open_keys) = (page.end, self.open_keys + keys.len());
                Ok(Next::Start(page.start, Query::Write(keys[0].0.clone(), Op::DeleteListed { keys })))
            }
            Event::Ready if self.open_keys > 0 => Ok(Next::Wait),
            Event::Ready => {
                self.is_finishing = true;
                let rest = FanOut::new(Keys::from_vec(take(&mut self.left)), EachKey::Delete);
                self.failure.take().map_or_else(|| Ok(Next::run(rest)), Err)
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        self.keys.iter().map(|(_, (key, _))| key.len()).sum()
    }
}
