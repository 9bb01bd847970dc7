//! `SCAN`, `CW.LIST`, `KEYS`, `RANDOMKEY`, `FLUSHDB` and `FLUSHALL`: go through the keys page by page, cell after cell.
//!
//! Nothing is kept between two calls of `SCAN`: the cursor says where to go on, on any server.
//!
//! A page says which of its keys are strings. `SCAN … TYPE` reads the other keys that match, all together before it answers.
//!
//! A flush deletes the keys that it has listed before it goes on. Each gets an ordinary tombstone, so a server
//! that was away learns of the flush.
//!
//! A namespace has one slot, which a strict majority lists. A flush that cannot use a marker deletes many keys in one batch.

use super::{
    batch_delete::{BatchDelete, DELETED_KEYS},
    fan_out::{EachKey, FanOut},
    listed_delete::{self, ListedDelete},
    look_ahead::{FirstPage, LookAhead, Permits},
};
use crate::{
    Cursor, Keys,
    collection::ValueType,
    limits::{GATHER_BYTES, SCAN_BYTES, SCAN_KEYS},
    reply::{integer, ok},
    runner::{Answer, Ending, Event, Failure, Next, Procedure, Query, ReadFor, RunContext},
};
use alloc::{boxed::Box, format, string::ToString, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob, knob,
    limits::{CELLS, LIST_KEYS, LIST_SLOTS},
    protocol::request::{KeyPage, Level, ListKind, ListRequest, ListScope, NameFilter},
    records::key::{self, Database, Databases, StoredKey},
    records::point::{POINT_HASH_BITS, Point},
    records::slot::Slot,
};
use clockwise_wire::{glob::Pattern, resp::Reply};
use core::{fmt::Debug, mem::take};

/// Keys among which `RANDOMKEY` chooses. If there are no more, each is as likely as the others.
const RANDOM_KEYS: Knob<u64> = knob!(RANDOM_KEYS, 64, 1..=4);

/// The rights of a user.
pub trait KeyFilter: Debug + Send {
    /// Whether the user may list the key with this name, or delete it.
    fn allows(&self, name: &[u8], deletes: bool) -> bool;
    /// Whether the user may select a database.
    fn allows_database(&self, database: Database) -> bool;
}

/// Rights to all keys.
#[derive(Debug)]
pub(crate) struct AllKeys;

impl KeyFilter for AllKeys {
    fn allows(&self, _: &[u8], _: bool) -> bool {
        true
    }

    fn allows_database(&self, _: Database) -> bool {
        true
    }
}

/// The beginning of a cell, if there is such a cell.
fn first_of(cell: u16) -> Option<Point> {
    Slot::new(cell).filter(|slot| slot.cell() == cell).map(Point::first)
}

/// The command that a scan serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScanGoal {
    /// `SCAN`: ends after examining about this many keys. Returns only keys of the type, if there is one.
    Some(u64, Option<ValueType>),
    /// `CW.LIST`: the same for all databases and slots, at strict quorum. True: with digests.
    List(u64, bool),
    /// `KEYS`.
    All,
    /// `RANDOMKEY`.
    Random,
    /// `FLUSHDB`.
    Delete,
    /// `FLUSHALL`.
    DeleteAll,
}

/// The keys that a scan returns or deletes.
#[derive(Debug)]
pub struct KeySelection {
    /// First and last slot of each range, ascending. Ignored in a namespace.
    pub ranges: Vec<(Slot, Slot)>,
    /// Their databases.
    pub databases: Databases,
    /// `None`: all names.
    pub pattern: Option<Pattern>,
    /// A listing has only keys that the user may read, and a flush only keys that the user may write.
    pub rights: Box<dyn KeyFilter>,
}

impl KeySelection {
    /// Whether a listed key is selected. Lists have only the keys of the database.
    fn has(&self, name: &[u8], deletes: bool) -> bool {
        self.rights.allows(name, deletes) && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(name))
    }
}

/// A command that goes through the keys.
#[derive(Debug)]
pub(crate) struct KeyScan {
    goal: ScanGoal,
    selection: KeySelection,
    /// The digest of the slots, as the cursor carries it.
    part: u16,
    /// For `RANDOMKEY`: the cell in which the scan began, and whether the scan has wrapped around after the last cell.
    began: (u16, bool),
    /// For `RANDOMKEY`: whether the scan has moved to a random point within a slot.
    has_jumped: bool,
    /// The number of keys examined, whether they match or not.
    looked: u64,
    /// As they are stored.
    keys: Vec<Bytes>,
    /// For `CW.LIST` and a flush: one for each key.
    digests: Vec<u64>,
    /// For a flush: see [`KeyPage::groups`].
    groups: Vec<u64>,
    /// For `SCAN … TYPE`: the keys that may be no strings, or on which the owners disagree.
    unsure: Vec<Bytes>,
    /// The length of all these keys.
    bytes: usize,
    /// Where the next page begins.
    after: Option<Point>,
    /// For `KEYS` in a namespace: replaces `after`, which stays at the start of the slot.
    names: Option<Box<NameFilter>>,
    /// The deletes of a flush or the reads of `SCAN … TYPE` are under way.
    is_fanning_out: bool,
    has_deleted: bool,
    /// The scan goes on with the next page when there is room.
    is_due: bool,
    /// The cells whose first pages are yet to be prefetched. The tag of such a query is its cell plus 1.
    prefetches: Vec<u16>,
    permits: Permits,
    ahead: LookAhead,
}

impl KeyScan {
    pub(super) fn new(
        goal: ScanGoal,
        mut selection: KeySelection,
        from: Cursor,
        permits: Permits,
    ) -> KeyScan {
        let mut after = Some(from.point);
        if let Some(slot) = selection.databases.namespace().map(Slot::from) {
            selection.ranges = vec![(slot, slot)];
            let is_before = (from.point.slot.cell(), from.point.slot) < (slot.cell(), slot);
            after = if is_before || goal == ScanGoal::Random {
                Some(Point::first(slot))
            } else {
                after.filter(|it| it.slot == slot)
            };
        }
        KeyScan {
            goal,
            selection,
            part: from.part,
            began: (from.point.slot.cell(), false),
            has_jumped: false,
            looked: 0,
            keys: Vec::new(),
            digests: Vec::new(),
            groups: Vec::new(),
            unsure: Vec::new(),
            bytes: 0,
            after,
            names: None,
            is_fanning_out: false,
            has_deleted: false,
            is_due: true,
            prefetches: Vec::new(),
            permits,
            ahead: LookAhead::default(),
        }
    }

    /// Whether it is `FLUSHDB` or `FLUSHALL`.
    pub(super) fn is_flush(&self) -> bool {
        matches!(self.goal, ScanGoal::Delete | ScanGoal::DeleteAll)
    }

    /// The only slot, in a namespace.
    fn only_slot(&self) -> Option<Slot> {
        self.selection.databases.namespace().map(Slot::from)
    }

    /// The cells after `cell` that will probably be needed, if each has as many `keys`.
    fn cells_after(&self, cell: u16, keys: usize) -> Vec<u16> {
        let cells = match self.goal {
            ScanGoal::Some(..) | ScanGoal::List(..) | ScanGoal::Random => {
                self.next_count().checked_div(keys).map_or(usize::MAX, |it| it + 1)
            }
            // So many long lists at once would be late.
            ScanGoal::Delete | ScanGoal::DeleteAll if keys > LIST_SLOTS.real => 0,
            ScanGoal::All | ScanGoal::Delete | ScanGoal::DeleteAll => usize::MAX,
        };
        let wraps = self.goal == ScanGoal::Random && !self.began.1;
        let again = if wraps { 0..self.began.0 + 1 } else { 0..0 };
        (cell + 1..CELLS).chain(again).take(cells).collect()
    }

    fn list(&self, from: Point) -> Query {
        let KeySelection { ranges, databases, .. } = &self.selection;
        let kind = if self.is_flush() { ListKind::Stored } else { ListKind::Live };
        let list = ListRequest {
            from,
            ranges: ranges.clone(),
            scope: ListScope { databases: *databases, kind },
            names: self.names.clone(),
            wanted: self.next_count(),
            level: Level::SLOPPY,
            timeout_ms: 0,
        };
        Query::List(
            list,
            if matches!(self.goal, ScanGoal::List(..)) || self.only_slot().is_some() {
                ReadFor::Transfer
            } else {
                ReadFor::Client
            },
        )
    }

    fn key_bytes(&self) -> usize {
        self.bytes
            + (self.keys.len() + self.unsure.len()) * size_of::<Bytes>()
            + size_of_val(&self.digests[..])
    }

    /// Adds the matching keys of a page. Returns where the next page begins, if there is one.
    fn take(&mut self, page: KeyPage, cell: u16) -> Option<Point> {
        // A page that ends within a slot has examined records, even if all were deleted. There may be millions more of those.
        let least = match self.goal {
            _ if page.next.is_none_or(|next| next.hash == 0) => 0,
            // Standalone clients expect a few keys in one reply, so a namespace goes through several such pages.
            ScanGoal::Some(count, _) | ScanGoal::List(count, _) if self.only_slot().is_some() => {
                count.min(LIST_KEYS.get() as u64).div_ceil(16) as usize
            }
            _ if page.keys.is_empty() => self.next_count(),
            _ => 0,
        };
        self.looked += page.keys.len().max(least) as u64;
        for (at, key) in page.keys.into_iter().enumerate() {
            if !self.selection.has(key::name(&key), self.is_flush()) {
                continue;
            }
            let keys = match self.goal {
                ScanGoal::Some(_, Some(_)) if at >= page.strings => &mut self.unsure,
                ScanGoal::Some(_, Some(wanted)) if wanted != ValueType::String => continue,
                _ => &mut self.keys,
            };
            self.bytes += key.len();
            keys.push(key);
            if matches!(self.goal, ScanGoal::List(..)) || self.is_flush() {
                self.digests.push(page.digests.get(at).copied().unwrap_or(0));
            }
            if self.is_flush() {
                self.groups.push(page.groups.get(at).copied().unwrap_or(0));
            }
        }
        if let Some(names) = &mut self.names {
            names.after = page.last?;
            return self.after;
        }
        if let Some(slot) = self.only_slot() {
            return page.next.filter(|next| next.slot == slot);
        }
        let next = page.next.or_else(|| first_of(cell + 1));
        match self.goal {
            ScanGoal::Random if next.is_none() && !self.began.1 => {
                self.began.1 = true;
                Some(Point::first(Slot::FIRST))
            }
            // All cells have been scanned.
            ScanGoal::Random if self.began.1 && next.is_some_and(|next| next.slot.cell() > self.began.0) => {
                None
            }
            _ => next,
        }
    }

    fn is_done(&self) -> bool {
        match self.goal {
            ScanGoal::Some(count, _) | ScanGoal::List(count, _) => {
                self.looked >= count.min(SCAN_KEYS.get()) || self.bytes > SCAN_BYTES.get()
            }
            ScanGoal::All | ScanGoal::Delete | ScanGoal::DeleteAll => false,
            ScanGoal::Random => self.looked >= RANDOM_KEYS.get() && !self.keys.is_empty(),
        }
    }

    /// How many keys the next page should have.
    fn next_count(&self) -> usize {
        let left = match self.goal {
            ScanGoal::Some(count, _) | ScanGoal::List(count, _) => {
                count.min(SCAN_KEYS.get()).saturating_sub(self.looked)
            }
            ScanGoal::All | ScanGoal::Delete | ScanGoal::DeleteAll => LIST_KEYS.get() as u64,
            ScanGoal::Random => RANDOM_KEYS.get(),
        };
        left.clamp(1, LIST_KEYS.get() as u64) as usize
    }

    fn reply(&mut self, random: u64) -> Reply {
        let name = |key: &Bytes| Reply::Bulk(key.slice_ref(key::name(key)));
        let keys = match self.goal {
            ScanGoal::Random => {
                return random
                    .checked_rem(self.keys.len() as u64)
                    .map_or(Reply::Null, |at| name(&self.keys[at as usize]));
            }
            ScanGoal::Delete | ScanGoal::DeleteAll => return ok(),
            ScanGoal::All => return Reply::Array(self.keys.iter().map(name).collect()),
            ScanGoal::Some(..) => self.keys.iter().map(name).collect(),
            ScanGoal::List(_, with_digests) => {
                let allowed: Vec<bool> =
                    Database::all().map(|it| self.selection.rights.allows_database(it)).collect();
                let row = |(key, digest): (&Bytes, &u64)| match StoredKey::parse(key) {
                    StoredKey::Client(database, _) if allowed[usize::from(database.number())] => {
                        let all =
                            [integer(database.number()), name(key), Reply::Integer(digest.cast_signed())];
                        Some(all.into_iter().take(2 + usize::from(with_digests)))
                    }
                    StoredKey::Client(..) | StoredKey::Internal => None,
                };
                self.keys.iter().zip(&self.digests).filter_map(row).flatten().collect()
            }
        };
        let cursor = self.after.map_or(0, |point| Cursor { point, part: self.part }.number());
        Reply::Array(vec![Reply::Bulk(cursor.to_string().into()), Reply::Array(keys)])
    }

    /// `RANDOMKEY` has seen only the first keys of a large slot: goes on at a random point of that slot.
    fn jump(&mut self, cx: &mut RunContext) {
        let Some(after) = self.after.as_mut().filter(|after| after.hash > 0) else { return };
        after.hash = (cx.random() % (1 << POINT_HASH_BITS)) as u32;
        // One key stays, in case none follows.
        let kept = self.keys.swap_remove((cx.random() % self.keys.len() as u64) as usize);
        (self.bytes, self.looked, self.has_jumped) = (kept.len(), 0, true);
        self.keys = vec![kept];
    }

    /// Deletes what is listed, asks for the next page, or answers.
    fn go_on(&mut self, cx: &mut RunContext) -> Result<Next, Failure> {
        if self.goal == ScanGoal::All && self.names.is_none() && self.only_slot().is_some() {
            let (prefix, infix) = self.selection.pattern.as_ref().map(Pattern::literals).unwrap_or_default();
            self.names = Some(Box::new(NameFilter { prefix, infix, after: Bytes::new() }));
        }
        // The keys of several small pages are deleted together.
        let together =
            if self.only_slot().is_some() { DELETED_KEYS.get() } else { listed_delete::most_keys() };
        let least = if self.after.is_some() { together } else { 1 };
        if self.is_flush() && self.keys.len() >= least {
            let (keys, digests, groups) =
                (take(&mut self.keys), take(&mut self.digests), take(&mut self.groups));
            self.bytes -= keys.iter().map(Bytes::len).sum::<usize>();
            (self.has_deleted, self.is_fanning_out) = (true, true);
            return Ok(match self.only_slot() {
                Some(_) => Next::run(BatchDelete::new(keys)),
                None => Next::run(ListedDelete::new(keys, digests, groups, cx)),
            });
        }
        if self.goal == ScanGoal::Random && self.is_done() && !self.has_jumped {
            self.jump(cx);
        }
        let next = if self.looked > 0 && self.is_done() { None } else { self.after };
        let Some(from) = next else {
            return Ok(match (self.goal, take(&mut self.unsure)) {
                (ScanGoal::Some(_, Some(wanted)), unsure) if !unsure.is_empty() => {
                    self.is_fanning_out = true;
                    Next::run(FanOut::new(Keys::from_vec(unsure), EachKey::HasType(wanted)))
                }
                _ => Next::reply(self.reply(cx.random())),
            });
        };
        let cell = from.slot.cell();
        match if first_of(cell) == Some(from) { self.ahead.take(cell) } else { FirstPage::Missing } {
            FirstPage::Here(page) => self.on_page(page),
            FirstPage::Coming => Ok(Next::Wait),
            FirstPage::Missing => Ok(Next::Ask(self.list(from))),
        }
    }

    /// Takes the page that the scan is waiting for.
    fn on_page(&mut self, page: KeyPage) -> Result<Next, Failure> {
        let cell = self.after.expect("the page begins there").slot.cell();
        let (is_whole_cell, keys) = (page.next.is_none() && self.after == first_of(cell), page.keys.len());
        self.after = self.take(page, cell);
        if self.key_bytes() > GATHER_BYTES {
            return Err(Failure::Refused(
                format!("TOOLARGE more than {GATHER_BYTES} bytes of keys match: use SCAN").into(),
            ));
        }
        if is_whole_cell && self.only_slot().is_none() && self.after.is_some() && !self.is_done() {
            let cells = self.cells_after(cell, keys);
            if self.ahead.begin(&cells, &self.permits) {
                self.prefetches = cells.into_iter().rev().collect();
            }
        }
        self.is_due = true;
        Ok(Next::Continue)
    }

    fn on_ended(&mut self, ending: Ending) -> Result<Next, Failure> {
        let answer = ending.map_err(|failure| match (self.goal, self.after) {
            (ScanGoal::List(..), Some(from)) => {
                Failure::Refused(format!("{} slot={}", failure.text(), from.slot.number()).into())
            }
            _ if self.has_deleted => {
                Failure::Refused(format!("{}; not all keys are deleted", failure.text()).into())
            }
            _ => failure,
        })?;
        if !take(&mut self.is_fanning_out) {
            return if let Answer::Page(page) = answer {
                self.on_page(page)
            } else {
                Err(Failure::mismatch())
            };
        }
        if let Reply::Array(found) = answer.into_result()?.into_reply() {
            self.keys.extend(
                found.into_iter().filter_map(|key| if let Reply::Bulk(key) = key { Some(key) } else { None }),
            );
        }
        self.is_due = true;
        Ok(Next::Continue)
    }
}

impl Procedure for KeyScan {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match event {
            Event::Ended(0, ending) => self.on_ended(ending),
            Event::Ended(tag, ending) => {
                let page = if let Ok(Answer::Page(page)) = ending { Some(page) } else { None };
                self.is_due |= self.ahead.arrived(tag as u16 - 1, page);
                Ok(Next::Continue)
            }
            Event::Ready => match self.prefetches.pop().and_then(first_of) {
                Some(from) => Ok(Next::Start(usize::from(from.slot.cell()) + 1, self.list(from))),
                None if take(&mut self.is_due) => self.go_on(cx),
                None => Ok(Next::Wait),
            },
        }
    }

    fn memory_bytes(&self) -> usize {
        self.key_bytes()
            + self.ahead.memory_bytes()
            + self.selection.pattern.as_ref().map_or(0, Pattern::held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_scan(goal: ScanGoal, pattern: Option<&'static str>, cell: u16) -> KeyScan {
        let from = Cursor { point: first_of(cell).expect("a cell"), part: 0 };
        KeyScan::new(
            goal,
            KeySelection {
                databases: Databases::All(None),
                pattern: pattern.map(|it| Pattern::new(it.into())),
                rights: Box::new(AllKeys),
                ranges: Vec::new(),
            },
            from,
            Permits::default(),
        )
    }

    fn page(keys: &[&'static str]) -> KeyPage {
        KeyPage { keys: keys.iter().map(|key| Bytes::from(*key)).collect(), ..KeyPage::default() }
    }

    #[test]
    fn a_scan_counts_the_keys_that_it_looked_at_and_goes_from_cell_to_cell() {
        let mut scan = key_scan(ScanGoal::Some(3, None), Some("a*"), 0);
        let next = scan.take(page(&["ab", "b"]), 0).expect("more cells");
        assert_eq!((next.slot.cell(), scan.keys.len(), scan.is_done()), (1, 1, false));
        assert!(scan.take(page(&["c"]), CELLS - 1).is_none());
        assert!(scan.is_done());
    }

    #[test]
    fn a_random_key_is_looked_for_in_every_cell_once() {
        let mut any = key_scan(ScanGoal::Random, None, 5);
        let mut cell = 5;
        let mut seen = vec![cell];
        while let Some(next) = any.take(page(&[]), cell) {
            cell = next.slot.cell();
            seen.push(cell);
        }
        let expected: Vec<u16> = (5..CELLS).chain(0..=5).collect();
        assert_eq!(seen, expected);
    }

    #[test]
    fn a_walk_looks_as_far_ahead_as_it_will_probably_go() {
        assert_eq!(key_scan(ScanGoal::All, None, 0).cells_after(12, 100), [13, 14, 15]);
        assert_eq!(key_scan(ScanGoal::Some(10, None), None, 0).cells_after(0, 4), [1, 2, 3]);
        assert_eq!(key_scan(ScanGoal::Some(10, None), None, 0).cells_after(0, 0).len(), 15);
        assert_eq!(key_scan(ScanGoal::Random, None, 2).cells_after(13, 0), [14, 15, 0, 1, 2]);
    }
}
