//! `LPOS`, `LREM` and `LINSERT` on a list that is too long to be searched in one change. Only the last step applies the command.

use super::pieces::Pieces;
use crate::{
    Change, ChangeResult, PagedChange,
    collection::SearchCursor,
    limits::{MOST_SEARCH_BYTES, SEARCH_BYTES, STALLED_SEARCHES},
    lists::ListSearch,
};
use clockwise_wire::resp::{Args, Reply};

const OUTRUN: &str =
    "TRYAGAIN other clients change the list faster than it can be searched; nothing was applied";

/// One command with its progress.
#[derive(Debug)]
pub(super) struct LongSearch {
    args: Args,
    cursor: SearchCursor,
    /// The fewest items that were left to search after any step, and the number of steps since.
    least_unsearched: usize,
    stalls: usize,
    budget_bytes: usize,
    /// For an `LREM` whose matches do not fit into one change. Each piece goes on from the cursor.
    pieces: Option<Pieces>,
}

/// What follows from the result of a step.
#[derive(Debug)]
pub(super) enum SearchProgress {
    GoOn,
    Done(Reply),
    /// This command has more matches than one change may read, and has no pieces.
    TooManyMatches(Args),
}

impl LongSearch {
    /// Goes on after a change that was too large. `None`: it is no search.
    pub(super) fn of(change: &Change) -> Option<LongSearch> {
        let (args, cursor) = match change {
            Change::Command(args) => (args, SearchCursor::default()),
            Change::Paged(paged) => match &**paged {
                PagedChange::Search { args, cursor, .. } => (args, cursor.clone()),
                _ => return None,
            },
            _ => return None,
        };
        ListSearch::of(args).map(|_| LongSearch {
            args: args.clone(),
            cursor,
            least_unsearched: usize::MAX,
            stalls: 0,
            budget_bytes: SEARCH_BYTES,
            pieces: None,
        })
    }

    pub(super) fn writes(&self) -> bool {
        ListSearch::of(&self.args).is_some_and(ListSearch::writes)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.args.frame_bytes() + 32 * (self.cursor.unsearched.len() + self.cursor.matches.len())
    }

    /// The next step.
    pub(super) fn change(&mut self) -> Change {
        let args = match self.pieces.as_mut().map(Pieces::change) {
            Some(Change::Command(piece)) => piece,
            _ => self.args.clone(),
        };
        PagedChange::Search { budget_bytes: self.budget_bytes as u32, args, cursor: self.cursor.clone() }
            .into()
    }

    pub(super) fn on_result(&mut self, mut result: ChangeResult) -> SearchProgress {
        // A change that is too large for another reason comes back as it was sent.
        if let ChangeResult::TooLarge(echo) = &result
            && let Some(next) = Change::decode(echo).as_ref().and_then(LongSearch::of)
            && next.cursor != self.cursor
        {
            self.advance(next.cursor);
            if self.stalls < STALLED_SEARCHES {
                return SearchProgress::GoOn;
            }
            result = ChangeResult::error(OUTRUN);
        }
        (self.least_unsearched, self.stalls) = (usize::MAX, 0);
        match (&mut self.pieces, result) {
            (Some(pieces), result) => {
                pieces.on_result(result).map_or(SearchProgress::GoOn, SearchProgress::Done)
            }
            (None, ChangeResult::TooLarge(_)) => {
                self.pieces = Pieces::of(&self.args);
                match self.pieces {
                    Some(_) => SearchProgress::GoOn,
                    None => SearchProgress::TooManyMatches(self.args.clone()),
                }
            }
            (None, result) => SearchProgress::Done(result.into_reply()),
        }
    }

    fn advance(&mut self, cursor: SearchCursor) {
        let unsearched = cursor.unsearched_items();
        if unsearched < self.least_unsearched {
            (self.least_unsearched, self.stalls) = (unsearched, 0);
        } else {
            self.stalls += 1;
            self.budget_bytes = (self.budget_bytes + SEARCH_BYTES).min(MOST_SEARCH_BYTES);
        }
        self.cursor = cursor;
    }
}
