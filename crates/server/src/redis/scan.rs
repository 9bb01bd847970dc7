//! `SCAN`, `CW.LIST`, `KEYS`, `RANDOMKEY`, `FLUSHDB` and `FLUSHALL`: go through the keys page by page, cell after cell.
//!
//! Nothing is kept between two calls of `SCAN`: the cursor says where to go on, on any server. The plain port has all
//! keys, the cluster port those in its [part](super::routing) of the slots. If the routing map has changed since
//! the scan began, the scan goes on over all slots: cluster clients then get some keys twice, but miss none that this
//! server would have listed.
//!
//! A page says which of its keys are strings. `SCAN … TYPE` reads the other keys that match, all together before it answers.
//!
//! A flush deletes the keys that it has listed before it goes on. These are deletes like any others, so a server
//! that was away learns of them.

use super::{
    connection::{Connection, Session},
    failure::Failure,
    gather::{Gather, GatherKind, KeysLeft, Requests},
    login::KeyRights,
    look_ahead::{FirstPage, LookAhead},
    resend::may_keep_retrying,
    routing::KeylessCommand,
};
use crate::{
    driver::{Driver, RequestPart, Requester},
    limits::{GATHER_BYTES, GATHER_WINDOW, SCAN_BYTES, SCAN_KEYS},
    shared::{ConnectionId, Port, Seq, map_history::Ranges},
};
use bytes::Bytes;
use clockwise_commands::{Cursor, Keys, collection::ValueType};
use clockwise_core::{
    key::{self, Database, StoredKey},
    limits::{CELLS, LIST_KEYS},
    point::Point,
    request::{KeyPage, Level, ListRequest, Outcome, Rejected},
    slot::Slot,
};
use clockwise_wire::{glob::Pattern, resp::ReplyWriter};

/// Keys among which `RANDOMKEY` chooses. If there are no more, each is as likely as the others.
const RANDOM_KEYS: u64 = 64;

/// The part number of a prefetched page is its cell plus this, ...
const AHEAD_PARTS: u32 = u32::MAX - CELLS as u32;
/// ... and that of any other page is its cell plus this. Deletes and reads have lower numbers.
const PAGE_PARTS: u32 = AHEAD_PARTS - CELLS as u32;

/// Whether a part of a scan is a request for a page.
pub(crate) fn is_page(part: u32) -> bool {
    part >= PAGE_PARTS
}

/// The beginning of a cell, if there is such a cell.
fn first_of(cell: u16) -> Option<Point> {
    Slot::new(cell).filter(|slot| slot.cell() == cell).map(Point::first)
}

/// The command that a scan serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScanGoal {
    /// `SCAN`: ends after examining about this many keys. Returns only keys of the type, if there is one.
    Some(u64, Option<ValueType>),
    /// `CW.LIST`: the same for all databases and slots, at strict quorum.
    List(u64),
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
pub(super) struct KeySelection {
    /// `None`: all databases.
    pub(super) database: Option<Database>,
    pub(super) pattern: Option<Pattern>,
    /// A listing has only keys that the user may read, and a flush only keys that the user may write.
    pub(super) rights: KeyRights,
}

impl KeySelection {
    /// Whether a listed key is selected. Lists have only the keys of the database.
    fn has(&self, name: &[u8], deletes: bool) -> bool {
        let is_allowed = if deletes { self.rights.may_write(name) } else { self.rights.may_read(name) };
        is_allowed && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(name))
    }
}

/// A command that goes through the keys.
#[derive(Debug)]
pub(crate) struct KeyScan {
    goal: ScanGoal,
    selection: KeySelection,
    ranges: Ranges,
    /// The digest of `ranges`, as the cursor carries it.
    part: u16,
    /// For `RANDOMKEY`: the cell in which the scan began, and whether the scan has wrapped around after the last cell.
    began: (u16, bool),
    /// The number of keys examined, whether they match or not.
    looked: u64,
    /// As they are stored.
    keys: Vec<Bytes>,
    /// For `SCAN … TYPE`: the keys whose type only a read can tell.
    unread: Vec<Bytes>,
    /// The length of all these keys.
    bytes: usize,
    /// The deletes of a flush or the reads of `SCAN … TYPE` in flight, ...
    pub(crate) requests: Option<Gather>,
    /// ... where the next page begins, ...
    after: Option<Point>,
    /// ... and the time of the last progress, in wall-clock milliseconds. `None` until something is deleted.
    progress_ms: Option<u64>,
    ahead: LookAhead,
}

impl KeyScan {
    pub(super) fn new(goal: ScanGoal, selection: KeySelection, ranges: Ranges, from: Cursor) -> KeyScan {
        KeyScan {
            goal,
            selection,
            ranges,
            part: from.part,
            began: (from.point.slot.cell(), false),
            looked: 0,
            keys: Vec::new(),
            unread: Vec::new(),
            bytes: 0,
            requests: None,
            after: None,
            progress_ms: None,
            ahead: LookAhead::default(),
        }
    }

    /// Whether it is `FLUSHDB` or `FLUSHALL`.
    pub(super) fn is_flush(&self) -> bool {
        matches!(self.goal, ScanGoal::Delete | ScanGoal::DeleteAll)
    }

    /// The cells after `cell` that will probably be needed, if each has as many `keys`.
    fn cells_after(&self, cell: u16, keys: usize) -> Vec<u16> {
        let cells = match self.goal {
            ScanGoal::Some(..) | ScanGoal::List(_) | ScanGoal::Random => {
                self.next_count().checked_div(keys).map_or(usize::MAX, |it| it + 1)
            }
            ScanGoal::All | ScanGoal::Delete | ScanGoal::DeleteAll => usize::MAX,
        };
        let wraps = self.goal == ScanGoal::Random && !self.began.1;
        let again = (0..=self.began.0).filter(|_| wraps);
        (cell + 1..CELLS).chain(again).take(cells).collect()
    }

    fn request(&self, from: Point, session: &Session) -> ListRequest {
        let (ranges, count) = (self.ranges.clone(), self.next_count());
        ListRequest {
            from,
            ranges,
            database: self.selection.database,
            wanted: count,
            level: if matches!(self.goal, ScanGoal::List(_)) { Level::MAJORITY } else { session.read },
            timeout_ms: session.timeout_ms,
        }
    }

    /// Memory of the keys.
    pub(crate) fn memory_bytes(&self) -> usize {
        let requests = self.requests.as_ref().map_or(0, Gather::memory_bytes);
        let pattern = self.selection.pattern.as_ref().map_or(0, Pattern::held);
        let keys = self.keys.len() + self.unread.len();
        self.bytes + keys * size_of::<Bytes>() + requests + self.ahead.memory_bytes() + pattern
    }

    /// Adds the matching keys of a page. Returns where the next page begins, if there is one.
    fn take(&mut self, page: KeyPage, cell: u16) -> Option<Point> {
        self.looked += page.keys.len() as u64;
        for (at, key) in page.keys.into_iter().enumerate() {
            if !self.selection.has(key::name(&key), self.is_flush()) {
                continue;
            }
            let keys = match self.goal {
                ScanGoal::Some(_, Some(_)) if at >= page.strings => &mut self.unread,
                ScanGoal::Some(_, Some(wanted)) if wanted != ValueType::String => continue,
                _ => &mut self.keys,
            };
            self.bytes += key.len();
            keys.push(key);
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
            ScanGoal::Some(count, _) | ScanGoal::List(count) => {
                self.looked >= count.min(SCAN_KEYS) || self.bytes > SCAN_BYTES
            }
            ScanGoal::All | ScanGoal::Delete | ScanGoal::DeleteAll => false,
            ScanGoal::Random => self.looked >= RANDOM_KEYS && !self.keys.is_empty(),
        }
    }

    /// How many keys the next page should have.
    fn next_count(&self) -> usize {
        let left = match self.goal {
            ScanGoal::Some(count, _) | ScanGoal::List(count) => {
                count.min(SCAN_KEYS).saturating_sub(self.looked)
            }
            ScanGoal::All | ScanGoal::Delete | ScanGoal::DeleteAll => LIST_KEYS as u64,
            ScanGoal::Random => RANDOM_KEYS,
        };
        left.clamp(1, LIST_KEYS as u64) as usize
    }

    fn write(&self, next: Option<Point>, random: u64, writer: &mut ReplyWriter<'_>) {
        if self.goal == ScanGoal::Random {
            let at = random.checked_rem(self.keys.len() as u64).map(|at| at as usize);
            return writer.optional(at.map(|at| key::name(&self.keys[at])));
        }
        if self.is_flush() {
            return writer.ok();
        }
        if let ScanGoal::Some(..) | ScanGoal::List(_) = self.goal {
            let cursor = next.map_or(0, |point| Cursor { point, part: self.part }.number());
            writer.array(2);
            writer.bulk(cursor.to_string().as_bytes());
        }
        writer.reserve(self.bytes + 16 * self.keys.len());
        if let ScanGoal::List(_) = self.goal {
            return self.write_with_databases(writer);
        }
        writer.array(self.keys.len());
        self.keys.iter().for_each(|key| writer.bulk(key::name(key)));
    }

    /// Writes the database and the name of each key, for the databases that the user may select.
    fn write_with_databases(&self, writer: &mut ReplyWriter<'_>) {
        let allowed: Vec<bool> = Database::all().map(|it| self.selection.rights.may_select(it)).collect();
        let keys = self.keys.iter().filter_map(|key| match StoredKey::parse(key) {
            StoredKey::Client(database, name) if allowed[usize::from(database.number())] => {
                Some((database, name))
            }
            StoredKey::Client(..) | StoredKey::Internal => None,
        });
        writer.array(2 * keys.clone().count());
        for (database, name) in keys {
            writer.integer(i64::from(database.number()));
            writer.bulk(name);
        }
    }
}

/// A digest of ranges of slots for the cursor.
fn part_of(ranges: &[(Slot, Slot)]) -> u16 {
    let mix = |hash: u64, slot: &Slot| (hash ^ u64::from(slot.number())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Cursor::part_of(ranges.iter().fold(1, |hash, (first, last)| mix(mix(hash, first).rotate_left(29), last)))
}

/// Without a source of random numbers the choice is always the same, which is allowed.
pub(super) fn random() -> u64 {
    getrandom::u64().unwrap_or(0)
}

/// What a scan needs to request pages.
pub(super) struct ScanContext<'a> {
    pub(super) driver: &'a mut Driver,
    pub(super) session: &'a Session,
    pub(super) connection: ConnectionId,
    pub(super) seq: Seq,
    /// The deadline that the client has set, if any.
    pub(super) deadline_ms: Option<u64>,
}

/// What the caller must do for a scan after an input.
pub(super) enum ScanStep {
    /// Wait for a requested page.
    Wait,
    /// Call [`KeyScan::resume`] with the next tick, because a server is overloaded.
    Retry,
    /// Start the [`KeyScan::requests`].
    Gather,
    /// Send this reply; the scan is finished.
    Reply(Vec<u8>),
}

impl ScanContext<'_> {
    fn list(&mut self, first_part: u32, request: ListRequest) {
        let part = first_part + u32::from(request.from.slot.cell());
        self.driver.submit_list(
            Requester::Client(RequestPart { connection: self.connection, seq: self.seq, part }),
            request,
        );
    }

    fn reply(&self, write: impl FnOnce(&mut ReplyWriter<'_>)) -> ScanStep {
        let mut bytes = Vec::new();
        write(&mut ReplyWriter::new(&mut bytes, self.session.protocol));
        ScanStep::Reply(bytes)
    }
}

impl KeyScan {
    /// Continues with the page that begins at `from`.
    pub(super) fn list_from(&mut self, cx: &mut ScanContext<'_>, from: Point) -> ScanStep {
        self.after = Some(from);
        let cell = from.slot.cell();
        match if first_of(cell) == Some(from) { self.ahead.take(cell) } else { FirstPage::Missing } {
            FirstPage::Here(page) => return self.on_page(cx, cell, Outcome::Listed(page)),
            FirstPage::Coming => {}
            FirstPage::Missing => cx.list(PAGE_PARTS, self.request(from, cx.session)),
        }
        ScanStep::Wait
    }

    /// Continues with the page that an overloaded server has refused, or that was prefetched.
    pub(super) fn resume(&mut self, cx: &mut ScanContext<'_>) -> ScanStep {
        self.after.map_or(ScanStep::Wait, |from| self.list_from(cx, from))
    }

    /// Continues after the [`KeyScan::requests`] have ended.
    pub(super) fn on_gathered(&mut self, cx: &mut ScanContext<'_>) -> ScanStep {
        let requests = self.requests.take().expect("the caller has seen them end");
        if self.is_flush() {
            return self.on_deleted(cx, &requests);
        }
        if let Some(failure) = requests.failure() {
            return cx.reply(|writer| writer.error(&failure.text()));
        }
        self.keys.extend(requests.found.iter().map(|number| self.unread[*number as usize].clone()));
        cx.reply(|writer| self.write(self.after, 0, writer))
    }

    /// Answers, unless the types of some keys must be read first. `next`: where the next call goes on.
    fn finish(&mut self, cx: &mut ScanContext<'_>, next: Option<Point>) -> ScanStep {
        match self.goal {
            ScanGoal::Some(_, Some(wanted)) if !self.unread.is_empty() => {
                let keys = KeysLeft::Get(Keys::from_vec(self.unread.clone()).into_iter());
                let reads = Requests { keys, level: cx.session.read, timeout_ms: cx.session.timeout_ms };
                (self.after, self.requests) = (next, Some(Gather::new(GatherKind::OfType(wanted), reads)));
                ScanStep::Gather
            }
            _ => cx.reply(|writer| self.write(next, random(), writer)),
        }
    }

    fn on_deleted(&mut self, cx: &mut ScanContext<'_>, deletes: &Gather) -> ScanStep {
        self.progress_ms = Some(cx.driver.reading.now.wall_ms);
        match (deletes.failure(), self.after) {
            (Some(failure), _) => {
                cx.reply(|writer| writer.error(&format!("{}; not all keys are deleted", failure.text())))
            }
            (None, Some(next)) => self.list_from(cx, next),
            (None, None) => cx.reply(|writer| writer.ok()),
        }
    }

    /// Prefetches the first pages of the cells after `cell`. `keys` is the number of keys in `cell`.
    fn look_ahead(&mut self, cx: &mut ScanContext<'_>, cell: u16, keys: usize) {
        let cells = self.cells_after(cell, keys);
        if self.ahead.begin(&cells, &cx.driver.shared.admin.look_ahead) {
            for from in cells.into_iter().filter_map(first_of) {
                cx.list(AHEAD_PARTS, self.request(from, cx.session));
            }
        }
    }

    /// The answer to a request for a page has arrived.
    pub(super) fn on_listed(&mut self, cx: &mut ScanContext<'_>, part: u32, outcome: Outcome) -> ScanStep {
        let Some(cell) = part.checked_sub(AHEAD_PARTS) else {
            return self.on_page(cx, (part - PAGE_PARTS) as u16, outcome);
        };
        if self.ahead.arrived(cell as u16, outcome) { self.resume(cx) } else { ScanStep::Wait }
    }

    /// Handles the page of `cell` that the scan is waiting for.
    fn on_page(&mut self, cx: &mut ScanContext<'_>, cell: u16, outcome: Outcome) -> ScanStep {
        let (wall_ms, deadline_ms) = (cx.driver.reading.now.wall_ms, cx.deadline_ms);
        let page = match (Failure::of(&outcome), outcome) {
            (None, Outcome::Listed(page)) => page,
            (Some(Failure::Rejected(Rejected::Overloaded)), _)
                if self
                    .progress_ms
                    .is_some_and(|progress_ms| may_keep_retrying(progress_ms, deadline_ms, wall_ms)) =>
            {
                return ScanStep::Retry;
            }
            (failure, _) => {
                let mut text =
                    failure.map_or_else(|| "ERR internal: not a list of keys".to_owned(), Failure::text);
                if self.progress_ms.is_some() {
                    text.push_str("; not all keys are deleted");
                }
                if let (ScanGoal::List(_), Some(from)) = (self.goal, self.after) {
                    text.push_str(&format!(" slot={}", from.slot.number()));
                }
                return cx.reply(|writer| writer.error(&text));
            }
        };
        let whole_cell = (page.next.is_none() && self.after == first_of(cell)).then_some(page.keys.len());
        let next = self.take(page, cell);
        self.progress_ms = self.progress_ms.map(|_| wall_ms);
        if self.memory_bytes() - self.ahead.memory_bytes() > GATHER_BYTES {
            let text = format!("TOOLARGE more than {GATHER_BYTES} bytes of keys match: use SCAN");
            return cx.reply(|writer| writer.error(&text));
        }
        // The keys of several small pages are deleted together.
        if self.is_flush() && self.keys.len() >= if next.is_some() { GATHER_WINDOW } else { 1 } {
            let keys = Keys::from_vec(std::mem::take(&mut self.keys));
            (self.after, self.bytes) = (next, 0);
            let keys = KeysLeft::Delete(keys.into_iter());
            let (level, timeout_ms) = (cx.session.write, cx.session.timeout_ms);
            let deletes =
                self.requests.insert(Gather::new(GatherKind::Present, Requests { keys, level, timeout_ms }));
            deletes.resend.progress_ms = self.progress_ms;
            return ScanStep::Gather;
        }
        match next.filter(|_| !self.is_done()) {
            Some(next) => {
                if let Some(keys) = whole_cell {
                    self.look_ahead(cx, cell, keys);
                }
                self.list_from(cx, next)
            }
            None => self.finish(cx, next),
        }
    }
}

/// Where `RANDOMKEY` begins.
pub(super) fn random_cursor() -> Cursor {
    let slot = Slot::new((random() % u64::from(Slot::LAST.number() + 1)) as u16)
        .expect("it is at most the last slot");
    Cursor { point: Point::first(slot), part: 0 }
}

/// The slots to go through, with the digest for the cursor.
pub(super) fn slots_of(
    client: &mut Connection,
    driver: &Driver,
    goal: ScanGoal,
    from: Cursor,
) -> Result<(Ranges, u16), String> {
    let all = || (vec![(Slot::FIRST, Slot::LAST)], from.part);
    if client.port == Port::Plain || matches!(goal, ScanGoal::List(_)) {
        return Ok(all());
    }
    let begins = from == Cursor::START || goal == ScanGoal::Random;
    let lists = begins && matches!(goal, ScanGoal::Some(..) | ScanGoal::All);
    let part = client.slot_part(driver, if lists { KeylessCommand::List } else { KeylessCommand::Other })?;
    let choices = part.covering.into_iter().chain([part.own]);
    let mut choices = choices.map(|ranges| (part_of(&ranges), ranges));
    let found = choices.find(|(digest, _)| begins || *digest == from.part);
    Ok(found.map_or_else(all, |(digest, ranges)| (ranges, digest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_scan(goal: ScanGoal, pattern: Option<&'static str>, cell: u16) -> KeyScan {
        let from = Cursor { point: first_of(cell).expect("a cell"), part: 0 };
        KeyScan::new(
            goal,
            KeySelection {
                database: None,
                pattern: pattern.map(|it| Pattern::new(it.into())),
                rights: KeyRights::all(),
            },
            Vec::new(),
            from,
        )
    }

    fn page(keys: &[&'static str]) -> KeyPage {
        KeyPage { keys: keys.iter().map(|key| Bytes::from(*key)).collect(), strings: 0, next: None }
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

    #[test]
    fn another_part_of_the_slots_has_another_digest() {
        let slot = |number| Slot::new(number).expect("a slot");
        let parts = [vec![], vec![(slot(0), slot(9))], vec![(slot(0), slot(8))], vec![(slot(1), slot(9))]];
        let digests: std::collections::BTreeSet<u16> = parts.iter().map(|part| part_of(part)).collect();
        assert_eq!(digests.len(), parts.len());
    }
}
