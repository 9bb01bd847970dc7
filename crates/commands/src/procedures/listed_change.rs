//! A script or a transaction in a namespace that lists keys: it is sent again with each [listing](crate::listing) that it asks for.

use super::{
    KeySelection, Permits, ScanGoal,
    scan::{AllKeys, KeyScan},
};
use crate::{
    Change, ChangeResult, Cursor, Exceeded,
    apply::database_of,
    limits::{ENCODING_BYTES, LISTING_RUNS},
    listing::{FlushScope, ListedNames, ListingQuery, Listings},
    runner::{Answer, Event, Failure, Impact, Next, Procedure, RunContext},
};
use alloc::{boxed::Box, format, string::ToString, sync::Arc, vec};
use bytes::Bytes;
use clockwise_core::{
    records::key::{self, Database, Databases},
    records::slot::Slot,
};
use clockwise_wire::{
    decimal,
    glob::Pattern,
    resp::{Args, Reply},
};

const NEEDS_ALL_KEYS: &str = "NOPERM only a user with the right to all keys and databases may list keys in a script or a transaction; nothing was applied";

#[derive(Debug)]
pub(super) struct ListedChange {
    key: Bytes,
    change: Change,
    listings: Arc<Listings>,
    /// `None` while the change is under way.
    query: Option<ListingQuery>,
    runs: u32,
    /// The server knows of the flushes already.
    is_logged: bool,
    /// The pages of `SCAN` so far, and how many of them there are to be before the next run. That number doubles, so that a loop over all keys needs few runs.
    pages: (usize, usize),
}

impl ListedChange {
    pub(super) fn new(key: Bytes, change: Change, query: ListingQuery) -> ListedChange {
        ListedChange {
            key,
            change,
            listings: Arc::default(),
            query: Some(query),
            runs: 0,
            is_logged: false,
            pages: (0, 0),
        }
    }

    /// `FLUSHDB` or `FLUSHALL` by itself.
    pub(super) fn of_flush(databases: Databases) -> ListedChange {
        let (name, database, scope): (&[u8], _, _) = match databases {
            Databases::One(database) => (b"flushdb", database, FlushScope::Database(database.number())),
            Databases::All(namespace) => (b"flushall", Database::ZERO.within(namespace), FlushScope::All),
        };
        let change = Change::Command(Args::from_slices(&[name]));
        ListedChange {
            is_logged: true,
            ..ListedChange::new(key::stored(database, Bytes::new()), change, ListingQuery::of_marker(scope))
        }
    }

    fn list(&mut self, query: ListingQuery, cx: &RunContext) -> Result<Next, Failure> {
        if query.flush.is_some() {
            return self.on_listed(query, Reply::Array(vec![]), cx);
        }
        let slot = Slot::of(&self.key);
        let selection = KeySelection {
            ranges: vec![(slot, slot)],
            databases: Databases::One(query.database.within(database_of(&self.key).namespace())),
            pattern: Some(Pattern::new(query.pattern.clone())),
            rights: Box::new(AllKeys),
        };
        let from =
            Cursor::parse(query.cursor.to_string().as_bytes()).flatten().ok_or_else(Failure::mismatch)?;
        let goal = if query.count == 0 { ScanGoal::All } else { ScanGoal::Some(query.count, None) };
        self.query = Some(query);
        Ok(Next::run(KeyScan::new(goal, selection, from, Permits::default())))
    }

    fn on_listed(&mut self, query: ListingQuery, reply: Reply, cx: &RunContext) -> Result<Next, Failure> {
        let listing = listing_of(reply).ok_or_else(Failure::mismatch)?;
        let next = ListingQuery { cursor: listing.next, ..query.clone() };
        Arc::make_mut(&mut self.listings).insert(query, listing);
        let parts = if let Change::Transaction(parts) = &self.change { parts.len() } else { 1 };
        if self.memory_bytes() + parts * ENCODING_BYTES > cx.env.limits().echo_bytes() {
            return Err(Failure::Refused(Exceeded::RequestBytes(cx.env.limits().change_bytes).text().into()));
        }
        self.pages.0 += 1;
        if next.cursor != 0 && self.pages.0 < self.pages.1 {
            return self.list(next, cx);
        }
        (self.runs, self.pages.1) = (self.runs + 1, 2 * self.pages.0);
        let mut change = self.change.clone();
        let first = match &mut change {
            Change::Transaction(parts) => &mut parts[0],
            script => script,
        };
        *first = Change::Listed { listings: Arc::clone(&self.listings), change: Box::new(first.clone()) };
        Ok(Next::change(&self.key, change, Impact::Write))
    }
}

/// Reads the reply of `KEYS` or `SCAN`.
fn listing_of(reply: Reply) -> Option<ListedNames> {
    let Reply::Array(parts) = &reply else { return None };
    let (next, names) = match &parts[..] {
        [Reply::Bulk(cursor), Reply::Array(names)] => (decimal::parse_u64(cursor)?, names),
        _ => (0, parts),
    };
    let name = |name: &Reply| if let Reply::Bulk(name) = name { Some(name.clone()) } else { None };
    Some(ListedNames { next, names: names.iter().map(name).collect::<Option<_>>()? })
}

impl Procedure for ListedChange {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match (event, self.query.take()) {
            _ if !cx.env.has_all_keys => Err(Failure::Refused(NEEDS_ALL_KEYS.into())),
            (Event::Ready, query) => self.list(query.expect("a procedure begins once"), cx),
            (Event::Ended(_, ending), Some(query)) => {
                self.on_listed(query, ending?.into_success()?.into_reply(), cx)
            }
            (Event::Ended(_, Ok(Answer::Result(ChangeResult::TooLarge(oversized)))), None) => {
                match ListingQuery::of_error(&oversized.error) {
                    Some(query) if self.runs < LISTING_RUNS => self.list(query, cx),
                    Some(_) => {
                        let what = format!("list keys with at most {LISTING_RUNS} patterns");
                        Err(Failure::Refused(
                            format!("{} may {what}; nothing was applied", Exceeded::PREFIX).into(),
                        ))
                    }
                    None => Err(Failure::Refused(oversized.error)),
                }
            }
            (Event::Ended(_, ending), None) => {
                // Errors count too: a script that fails keeps its writes, and an outcome may be unknown.
                if !matches!(&ending, Ok(Answer::Result(ChangeResult::Conflict))) && !self.is_logged {
                    cx.flushes.extend(self.listings.flushes());
                }
                ending.map(Next::Done)
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        self.change.value_bytes() + self.listings.encoded_bytes()
    }
}
