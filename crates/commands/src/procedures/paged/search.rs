//! `LPOS`, `LREM` and `LINSERT` on a list that is too long to be searched in one change. Only the last step applies the command.

use crate::{
    Change, ChangeResult, PagedChange,
    collection::SearchCursor,
    command::division::ListSearch,
    limits::{MOST_SEARCH_BYTES, SEARCH_BYTES, SHARD_VALUE_BYTES, STALLED_SEARCHES},
    procedures::copies::ReadOnCopies,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
    table::list_search_of,
};
use bytes::Bytes;
use clockwise_wire::resp::Args;

const OUTRUN: &str =
    "TRYAGAIN other clients change the list faster than it can be searched; nothing was applied";

/// One command with its progress.
#[derive(Debug)]
pub(crate) struct LongSearch {
    key: Bytes,
    args: Args,
    cursor: SearchCursor,
    /// The fewest items that were left to search after any step, and the number of steps since.
    least_unsearched: usize,
    stalls: usize,
    budget_bytes: usize,
}

impl LongSearch {
    /// Goes on after a change that was too large. `None`: it is no search.
    pub(crate) fn of(key: &Bytes, change: &Change) -> Option<LongSearch> {
        let (args, cursor) = match change {
            Change::Command(args) => (args, SearchCursor::default()),
            Change::Paged(paged) => match &**paged {
                PagedChange::Search { args, cursor, .. } => (args, cursor.clone()),
                _ => return None,
            },
            _ => return None,
        };
        list_search_of(args).map(|_| LongSearch {
            key: key.clone(),
            args: args.clone(),
            cursor,
            least_unsearched: usize::MAX,
            stalls: 0,
            budget_bytes: SEARCH_BYTES.get(),
        })
    }

    /// The same for the encoded change in a result.
    pub(crate) fn of_echo(key: &Bytes, echo: &Bytes) -> Option<LongSearch> {
        LongSearch::of(key, &Change::decode(echo)?)
    }

    pub(crate) fn writes(&self) -> bool {
        list_search_of(&self.args).is_some_and(ListSearch::writes)
    }

    /// The next step.
    fn change(&self) -> Change {
        PagedChange::Search {
            budget_bytes: self.budget_bytes as u32,
            args: self.args.clone(),
            cursor: self.cursor.clone(),
        }
        .into()
    }

    /// Returns the result of the command when it is finished. It is too large if the command has too many matches.
    fn on_result(&mut self, mut result: ChangeResult) -> Option<ChangeResult> {
        // A change that is too large for another reason comes back as it was sent.
        if let ChangeResult::TooLarge(echo) = &result
            && let Some(next) = LongSearch::of_echo(&self.key, &echo.change)
            && next.cursor != self.cursor
        {
            self.advance(next.cursor);
            if self.stalls < STALLED_SEARCHES {
                return None;
            }
            result = ChangeResult::error(OUTRUN);
        }
        Some(result)
    }

    fn advance(&mut self, cursor: SearchCursor) {
        let unsearched = cursor.unsearched_items();
        if unsearched < self.least_unsearched {
            (self.least_unsearched, self.stalls) = (unsearched, 0);
        } else {
            self.stalls += 1;
            self.budget_bytes = (self.budget_bytes + SEARCH_BYTES.get()).min(MOST_SEARCH_BYTES.get());
        }
        self.cursor = cursor;
    }
}

impl Procedure for LongSearch {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        // Without a worker between them, the steps of a server that is alone would leave no time for other clients.
        cx.work_bytes = cx.work_bytes.max(SHARD_VALUE_BYTES + 1);
        cx.retries_overload = true;
        if let Event::Ended(_, ending) = event
            && let Some(result) = self.on_result(ending?.into_result()?)
        {
            return Ok(Next::Done(Answer::Result(result)));
        }
        Ok(match self.writes() {
            true => Next::change(&self.key, self.change(), Impact::Write),
            false => ReadOnCopies::start(&self.key, self.change(), None, ReadFor::Client, cx),
        })
    }

    fn memory_bytes(&self) -> usize {
        self.args.frame_bytes() + 32 * (self.cursor.unsearched.len() + self.cursor.matches.len())
    }
}
