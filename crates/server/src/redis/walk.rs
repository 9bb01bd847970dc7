//! `SCAN`, `KEYS`, `RANDOMKEY` and `FLUSHALL`: go through the keys page by page, cell after cell.
//!
//! Nothing is kept between two calls of `SCAN`: the cursor says where to go on, on any server. The plain port has all
//! keys, the cluster port those in its [part](super::routing) of the slots. If the routing map has changed since
//! the scan began, the scan goes on over all slots: cluster clients then get some keys twice, but miss none that this
//! server would have listed.
//!
//! `FLUSHALL` deletes the keys that it has listed before it goes on. These are deletes like any others, so a server
//! that was away learns of them.

use super::{
    Failure, Gather, GatherKind, KeysLeft, Pending, PendingWork, Ready, Requests, Session,
    execute::Start,
    look_ahead::{FirstPage, LookAhead},
    resend::has_patience,
    routing::KeylessCommand,
};
use crate::{
    limits::{GATHER_BYTES, GATHER_WINDOW, SCAN_BYTES, SCAN_KEYS},
    shard::{Requester, ShardState},
    shared::{ConnectionId, Port, Seq, map_history::Ranges},
};
use bytes::Bytes;
use clockwise_core::{
    gossip::ProtocolLevel,
    limits::{CELLS, LIST_KEYS},
    point::Point,
    request::{KeyPage, ListRequest, Outcome, Rejected},
    slot::Slot,
};
use clockwise_wire::{
    command::{Cursor, Scan},
    glob::Pattern,
    resp::ReplyWriter,
};

/// Keys among which `RANDOMKEY` chooses. If there are no more, each is as likely as the others.
const RANDOM_KEYS: u64 = 64;

/// Requests for pages have the number of their cell as their part, plus this if they are asked for ahead, ...
const AHEAD_PARTS: u32 = u32::MAX - CELLS as u32;
/// ... and plus this otherwise. Deletes have lower numbers.
const PAGE_PARTS: u32 = AHEAD_PARTS - CELLS as u32;

/// Whether a part of a walk is a request for a page.
pub(crate) fn is_page(part: u32) -> bool {
    part >= PAGE_PARTS
}

/// The beginning of a cell, if there is such a cell.
fn first_of(cell: u16) -> Option<Point> {
    Slot::new(cell).filter(|slot| slot.cell() == cell).map(Point::first)
}

/// Which keys a command wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wanted {
    /// `SCAN`: after about this many keys it ends.
    Some(u64),
    /// `KEYS`.
    All,
    /// `RANDOMKEY`.
    Any,
    /// `FLUSHALL`.
    Delete,
}

/// A command that goes through the keys.
#[derive(Debug)]
pub(crate) struct Walk {
    wanted: Wanted,
    pattern: Option<Pattern>,
    ranges: Ranges,
    /// As in the cursor.
    part: u16,
    /// For `RANDOMKEY`: the cell in which it began, and whether it has reached the last one and begun again.
    began: (u16, bool),
    /// Keys that were looked at, whether they match or not.
    looked: u64,
    keys: Vec<Bytes>,
    bytes: usize,
    /// For `FLUSHALL`: the deletes in flight, ...
    pub(crate) deletes: Option<Gather>,
    /// ... where the next page begins, ...
    after: Option<Point>,
    /// ... and when it last got on, in wall-clock milliseconds. `None` until it has deleted something.
    progress_ms: Option<u64>,
    ahead: LookAhead,
}

impl Walk {
    fn new(wanted: Wanted, pattern: Option<Bytes>, ranges: Ranges, from: Cursor) -> Walk {
        Walk {
            wanted,
            pattern: pattern.map(Pattern::new),
            ranges,
            part: from.part,
            began: (from.point.slot.cell(), false),
            looked: 0,
            keys: Vec::new(),
            bytes: 0,
            deletes: None,
            after: None,
            progress_ms: None,
            ahead: LookAhead::default(),
        }
    }

    /// Whether it is `FLUSHALL`.
    pub(super) fn is_flush(&self) -> bool {
        self.wanted == Wanted::Delete
    }

    /// The cells after `cell` that will probably be needed, if each has as many `keys`.
    fn cells_after(&self, cell: u16, keys: usize) -> Vec<u16> {
        let wanted = match self.wanted {
            Wanted::Some(_) | Wanted::Any => {
                self.next_count().checked_div(keys).map_or(usize::MAX, |it| it + 1)
            }
            Wanted::All | Wanted::Delete => usize::MAX,
        };
        let wraps = self.wanted == Wanted::Any && !self.began.1;
        let again = (0..=self.began.0).filter(|_| wraps);
        (cell + 1..CELLS).chain(again).take(wanted).collect()
    }

    fn request(&self, from: Point, session: &Session) -> ListRequest {
        let (ranges, wanted) = (self.ranges.clone(), self.next_count());
        ListRequest { from, ranges, wanted, level: session.read, timeout_ms: session.timeout_ms }
    }

    /// Memory of the keys.
    pub(crate) fn held(&self) -> usize {
        let deletes = self.deletes.as_ref().map_or(0, Gather::held);
        let pattern = self.pattern.as_ref().map_or(0, Pattern::held);
        self.bytes + self.keys.len() * size_of::<Bytes>() + deletes + self.ahead.held() + pattern
    }

    /// Takes a page. Returns where the next one begins, if there is one.
    fn take(&mut self, page: KeyPage, cell: u16) -> Option<Point> {
        self.looked += page.keys.len() as u64;
        for key in page.keys {
            if self.pattern.as_ref().is_none_or(|pattern| pattern.matches(&key)) {
                self.bytes += key.len();
                self.keys.push(key);
            }
        }
        let next = page.next.or_else(|| first_of(cell + 1));
        match self.wanted {
            Wanted::Any if next.is_none() && !self.began.1 => {
                self.began.1 = true;
                Some(Point::first(Slot::FIRST))
            }
            // All cells have been looked at.
            Wanted::Any if self.began.1 && next.is_some_and(|next| next.slot.cell() > self.began.0) => None,
            _ => next,
        }
    }

    fn is_done(&self) -> bool {
        match self.wanted {
            Wanted::Some(count) => self.looked >= count.min(SCAN_KEYS) || self.bytes > SCAN_BYTES,
            Wanted::All | Wanted::Delete => false,
            Wanted::Any => self.looked >= RANDOM_KEYS,
        }
    }

    /// How many keys the next page should have.
    fn next_count(&self) -> usize {
        let left = match self.wanted {
            Wanted::Some(count) => count.min(SCAN_KEYS).saturating_sub(self.looked),
            Wanted::All | Wanted::Delete => LIST_KEYS as u64,
            Wanted::Any => RANDOM_KEYS,
        };
        left.clamp(1, LIST_KEYS as u64) as usize
    }

    fn write(&self, next: Option<Point>, random: u64, writer: &mut ReplyWriter<'_>) {
        if self.wanted == Wanted::Any {
            let at = random.checked_rem(self.keys.len() as u64).map(|at| at as usize);
            return writer.optional(at.map(|at| &self.keys[at][..]));
        }
        if self.wanted == Wanted::Delete {
            return writer.ok();
        }
        if let Wanted::Some(_) = self.wanted {
            let cursor = next.map_or(0, |point| Cursor { point, part: self.part }.number());
            writer.array(2);
            writer.bulk(cursor.to_string().as_bytes());
        }
        writer.reserve(self.bytes + 16 * self.keys.len());
        writer.array(self.keys.len());
        self.keys.iter().for_each(|key| writer.bulk(key));
    }
}

impl ShardState {
    /// `SCAN`.
    pub(super) fn scan(&mut self, start: Start, scan: Scan) {
        match scan.from.filter(|_| scan.strings) {
            Some(from) => self.walk(start, Wanted::Some(scan.count), from, scan.pattern),
            // Nothing follows, or no key has this type.
            None => self.say(start, |writer| {
                writer.array(2);
                writer.bulk(b"0");
                writer.array(0);
            }),
        }
    }

    /// `KEYS`.
    pub(super) fn all_keys(&mut self, start: Start, pattern: Bytes) {
        self.walk(start, Wanted::All, Cursor::START, Some(pattern));
    }

    /// `RANDOMKEY`.
    pub(super) fn random_key(&mut self, start: Start) {
        let random = random();
        let slot = Slot::new((random % u64::from(Slot::LAST.number() + 1)) as u16).unwrap_or(Slot::FIRST);
        let from = Cursor { point: Point::first(slot), part: 0 };
        self.walk(start, Wanted::Any, from, None);
    }

    /// `FLUSHALL`.
    pub(super) fn delete_all(&mut self, start: Start) {
        let Some(client) = self.connections.get(start.connection) else { return };
        let level = client.session.write;
        if !self.refuses_level(start, level) {
            self.walk(start, Wanted::Delete, Cursor::START, None);
        }
    }

    /// The keys of a page are deleted.
    pub(crate) fn on_deleted(&mut self, connection: ConnectionId, seq: Seq) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Walk(walk), .. }) = client.replies.get_mut(seq) else { return };
        walk.progress_ms = Some(self.reading.now.wall_ms);
        let failure = walk.deletes.take().and_then(|deletes| deletes.failure());
        match (failure, walk.after) {
            (Some(failure), _) => {
                let text = format!("{}; not all keys are deleted", failure.text());
                self.answer_walk(connection, seq, |_, writer| writer.error(&text));
            }
            (None, Some(next)) => self.list_from(connection, seq, next),
            (None, None) => self.answer_walk(connection, seq, |_, writer| writer.ok()),
        }
    }

    fn walk(&mut self, start: Start, wanted: Wanted, from: Cursor, pattern: Option<Bytes>) {
        if let Err(text) = self.shared.membership().require(ProtocolLevel::V2, "cannot list its keys") {
            return self.say(start, |writer| writer.error(&text));
        }
        let Some(client) = self.connections.get(start.connection) else { return };
        if self.refuses_level(start, client.session.read) {
            return;
        }
        let (ranges, part) = match self.slots_of(start.connection, wanted, from) {
            Ok(slots) => slots,
            Err(text) => return self.say(start, |writer| writer.error(&text)),
        };
        let walk = Walk::new(wanted, pattern, ranges, Cursor { part, ..from });
        let pending = Pending::new(start.kind, self.reading.mono_us, PendingWork::Walk(Box::new(walk)));
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        client.barrier = Some(seq);
        self.list_from(start.connection, seq, from.point);
    }

    /// The slots to go through, with the digest for the cursor.
    fn slots_of(
        &mut self,
        connection: ConnectionId,
        wanted: Wanted,
        from: Cursor,
    ) -> Result<(Ranges, u16), String> {
        let all = || (vec![(Slot::FIRST, Slot::LAST)], from.part);
        if self.port(connection) == Port::Plain {
            return Ok(all());
        }
        let begins = from == Cursor::START || wanted == Wanted::Any;
        let lists = begins && matches!(wanted, Wanted::Some(_) | Wanted::All);
        let part = self.part(connection, if lists { KeylessCommand::List } else { KeylessCommand::Other })?;
        let choices = part.covering.into_iter().chain([part.own]);
        let mut choices = choices.map(|ranges| (part_of(&ranges), ranges));
        let found = choices.find(|(digest, _)| begins || *digest == from.part);
        Ok(found.map_or_else(all, |(digest, ranges)| (ranges, digest)))
    }

    /// Goes on with the page that an overloaded server has refused, or that was asked for ahead.
    pub(super) fn list_again(&mut self, connection: ConnectionId, seq: Seq) {
        let pending = self.connections.get(connection).and_then(|client| client.replies.get(seq));
        let Some(Pending { work: PendingWork::Walk(walk), .. }) = pending else { return };
        if let Some(from) = walk.after {
            self.list_from(connection, seq, from);
        }
    }

    fn list_from(&mut self, connection: ConnectionId, seq: Seq, from: Point) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Walk(walk), .. }) = client.replies.get_mut(seq) else { return };
        walk.after = Some(from);
        let cell = from.slot.cell();
        match if first_of(cell) == Some(from) { walk.ahead.take(cell) } else { FirstPage::Missing } {
            FirstPage::Here(page) => self.on_page(connection, seq, cell, Outcome::Listed(page)),
            FirstPage::Coming => {}
            FirstPage::Missing => {
                let request = walk.request(from, &client.session);
                self.submit_list(
                    Requester::Client { connection, seq, part: PAGE_PARTS + u32::from(cell) },
                    request,
                );
            }
        }
    }

    /// Asks for the first pages of the cells after `cell`, which has so many `keys`.
    fn look_ahead(&mut self, connection: ConnectionId, seq: Seq, cell: u16, keys: usize) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Walk(walk), .. }) = client.replies.get_mut(seq) else { return };
        let cells = walk.cells_after(cell, keys);
        if !walk.ahead.begin(&cells, &self.shared.admin.look_ahead) {
            return;
        }
        let points = cells.into_iter().filter_map(first_of);
        let requests: Vec<ListRequest> = points.map(|from| walk.request(from, &client.session)).collect();
        for request in requests {
            let part = AHEAD_PARTS + u32::from(request.from.slot.cell());
            self.submit_list(Requester::Client { connection, seq, part }, request);
        }
    }

    /// The answer to a request for a page has arrived.
    pub(crate) fn on_listed(&mut self, connection: ConnectionId, seq: Seq, part: u32, outcome: Outcome) {
        let Some(cell) = part.checked_sub(AHEAD_PARTS) else {
            return self.on_page(connection, seq, (part - PAGE_PARTS) as u16, outcome);
        };
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Walk(walk), .. }) = client.replies.get_mut(seq) else { return };
        if walk.ahead.arrived(cell as u16, outcome) {
            self.list_again(connection, seq);
        }
        self.account(connection);
    }

    /// Takes the page that the walk waits for, of this cell.
    fn on_page(&mut self, connection: ConnectionId, seq: Seq, cell: u16, outcome: Outcome) {
        let (wall_ms, deadline_ms) = (self.reading.now.wall_ms, self.named_deadline_ms(connection, None));
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Walk(walk), .. }) = client.replies.get_mut(seq) else { return };
        let page = match (Failure::of(&outcome), outcome) {
            (None, Outcome::Listed(page)) => page,
            (Some(Failure::Rejected(Rejected::Overloaded)), _)
                if walk
                    .progress_ms
                    .is_some_and(|progress_ms| has_patience(progress_ms, deadline_ms, wall_ms)) =>
            {
                return self.resting.push((connection, seq));
            }
            (failure, _) => {
                let mut text =
                    failure.map_or_else(|| "ERR internal: not a list of keys".to_owned(), Failure::text);
                if walk.progress_ms.is_some() {
                    text.push_str("; not all keys are deleted");
                }
                return self.answer_walk(connection, seq, |_, writer| writer.error(&text));
            }
        };
        let whole_cell = (page.next.is_none() && walk.after == first_of(cell)).then_some(page.keys.len());
        let next = walk.take(page, cell);
        walk.progress_ms = walk.progress_ms.map(|_| wall_ms);
        if walk.held() - walk.ahead.held() > GATHER_BYTES {
            let text = format!("TOOLARGE more than {GATHER_BYTES} bytes of keys match: use SCAN");
            return self.answer_walk(connection, seq, |_, writer| writer.error(&text));
        }
        // The keys of several small pages are deleted together.
        if walk.is_flush() && walk.keys.len() >= if next.is_some() { GATHER_WINDOW } else { 1 } {
            let keys = clockwise_wire::command::Keys::from_vec(std::mem::take(&mut walk.keys));
            (walk.after, walk.bytes) = (next, 0);
            let keys = KeysLeft::Delete(keys.into_iter());
            let (level, timeout_ms) = (client.session.write, client.session.timeout_ms);
            let deletes =
                walk.deletes.insert(Gather::new(GatherKind::Present, Requests { keys, level, timeout_ms }));
            deletes.resend.progress_ms = walk.progress_ms;
            return self.start_parts(connection, seq);
        }
        match next.filter(|_| !walk.is_done()) {
            Some(next) => {
                if let Some(keys) = whole_cell {
                    self.look_ahead(connection, seq, cell, keys);
                }
                self.account(connection);
                self.list_from(connection, seq, next);
            }
            None => self.answer_walk(connection, seq, |walk, writer| walk.write(next, random(), writer)),
        }
    }

    fn answer_walk(
        &mut self,
        connection: ConnectionId,
        seq: Seq,
        write: impl FnOnce(&Walk, &mut ReplyWriter<'_>),
    ) {
        let now_us = self.reading.mono_us;
        let Some(client) = self.connections.get_mut(connection) else { return };
        let (protocol, remote) = (client.session.protocol, client.remote);
        let Some(pending) = client.replies.get_mut(seq) else { return };
        let PendingWork::Walk(walk) = &pending.work else { return };
        let mut bytes = Vec::new();
        write(walk, &mut ReplyWriter::new(&mut bytes, protocol));
        self.shared.admin.slow_log.note(
            pending.command,
            &pending.key,
            now_us.saturating_sub(pending.started_us),
            remote,
            &client.session.name,
        );
        if client.barrier == Some(seq) {
            client.barrier = None;
        }
        let next = client.replies.finish(seq, client.takes_reply(bytes.len()), bytes.len(), |pending| {
            self.metrics.commands[pending.command].done.one();
            self.ended.push((pending.command, pending.started_us));
            Ready::Bytes(bytes)
        });
        self.render(connection, next);
    }
}

/// A digest of ranges of slots for the cursor.
fn part_of(ranges: &[(Slot, Slot)]) -> u16 {
    let mix = |hash: u64, slot: &Slot| (hash ^ u64::from(slot.number())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Cursor::part_of(ranges.iter().fold(1, |hash, (first, last)| mix(mix(hash, first).rotate_left(29), last)))
}

/// Without a source of random numbers the choice is always the same, which is allowed.
fn random() -> u64 {
    getrandom::u64().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(wanted: Wanted, pattern: Option<&'static str>, cell: u16) -> Walk {
        let from = Cursor { point: first_of(cell).expect("a cell"), part: 0 };
        Walk::new(wanted, pattern.map(Bytes::from), Vec::new(), from)
    }

    fn page(keys: &[&'static str]) -> KeyPage {
        KeyPage { keys: keys.iter().map(|key| Bytes::from(*key)).collect(), next: None }
    }

    #[test]
    fn a_scan_counts_the_keys_that_it_looked_at_and_goes_from_cell_to_cell() {
        let mut scan = walk(Wanted::Some(3), Some("a*"), 0);
        let next = scan.take(page(&["ab", "b"]), 0).expect("more cells");
        assert_eq!((next.slot.cell(), scan.keys.len(), scan.is_done()), (1, 1, false));
        assert!(scan.take(page(&["c"]), CELLS - 1).is_none());
        assert!(scan.is_done());
    }

    #[test]
    fn a_random_key_is_looked_for_in_every_cell_once() {
        let mut any = walk(Wanted::Any, None, 5);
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
        assert_eq!(walk(Wanted::All, None, 0).cells_after(12, 100), [13, 14, 15]);
        assert_eq!(walk(Wanted::Some(10), None, 0).cells_after(0, 4), [1, 2, 3]);
        assert_eq!(walk(Wanted::Some(10), None, 0).cells_after(0, 0).len(), 15);
        assert_eq!(walk(Wanted::Any, None, 2).cells_after(13, 0), [14, 15, 0, 1, 2]);
    }

    #[test]
    fn another_part_of_the_slots_has_another_digest() {
        let slot = |number| Slot::new(number).expect("a slot");
        let parts = [vec![], vec![(slot(0), slot(9))], vec![(slot(0), slot(8))], vec![(slot(1), slot(9))]];
        let digests: std::collections::BTreeSet<u16> = parts.iter().map(|part| part_of(part)).collect();
        assert_eq!(digests.len(), parts.len());
    }
}
