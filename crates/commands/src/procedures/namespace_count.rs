//! Counts the keys of a namespace, for `DBSIZE` and `INFO` (rule R64).
//!
//! The owners' counters answer if a majority agrees on them. Until then the keys are listed, a page between two questions.

use crate::runner::{Answer, Event, Failure, Next, Procedure, Query, ReadFor, RunContext};
use alloc::{boxed::Box, vec, vec::Vec};
use clockwise_core::{
    Knob,
    base::{ids::MemberNumber, small_map::SmallMap},
    knob,
    limits::LIST_KEYS,
    protocol::request::{Level, ListKind, ListRequest, ListScope},
    records::counts::{DatabaseCounts, KeyTally},
    records::key::{Databases, Namespace, StoredKey},
    records::point::Point,
    time::hlc::Hlc,
};

/// A keyspace with at most so many keys and bytes is cheap to list, which leaves out expired keys.
pub(super) const SMALL_KEYS: Knob<u64> = knob!(SMALL_KEYS, 1_024, 1..=4);
const SMALL_BYTES: Knob<u64> = knob!(SMALL_BYTES, 4 << 20, 1..=512);
/// How often the owners of a larger namespace are asked before its first page is listed.
const FIRST_ROUNDS: u32 = 4;
/// `INFO` takes the highest counters after so many rounds. Clients send it when they connect.
const INFO_ROUNDS: u32 = 8;

/// What one owner has answered so far.
#[derive(Debug)]
struct OwnerCounts {
    /// The first answer. Proposals that were open then may have been acknowledged before the command.
    first: KeyTally,
    /// The lowest and highest numbers since the writes of those proposals are counted.
    span: Option<(DatabaseCounts, DatabaseCounts)>,
}

#[derive(Debug)]
pub(super) struct NamespaceCount {
    namespace: Namespace,
    is_info: bool,
    rounds: u32,
    owners: SmallMap<MemberNumber, OwnerCounts>,
    /// The answer with the most keys in the last round.
    highest: KeyTally,
    /// The keys before `from`.
    listed: DatabaseCounts,
    from: Point,
}

impl NamespaceCount {
    pub(super) fn new(namespace: Namespace, is_info: bool) -> NamespaceCount {
        let (rounds, owners, highest, listed) = Default::default();
        NamespaceCount {
            namespace,
            is_info,
            rounds,
            owners,
            highest,
            listed,
            from: Point::first(namespace.into()),
        }
    }

    fn ask(&self, kind: ListKind) -> Next {
        let (from, scope) = (self.from, ListScope { databases: Databases::All(Some(self.namespace)), kind });
        let list = ListRequest {
            from,
            ranges: vec![(from.slot, from.slot)],
            scope,
            names: None,
            wanted: LIST_KEYS.get(),
            level: Level::MAJORITY,
            timeout_ms: 0,
        };
        Next::Ask(Query::List(list, ReadFor::Transfer))
    }

    fn is_small(&self) -> bool {
        self.highest.keys.total() <= SMALL_KEYS.get() && self.highest.bytes <= SMALL_BYTES.get()
    }

    /// Takes the answers of a majority. Returns the numbers if it agrees on them.
    fn agreed(&mut self, tallies: &[(MemberNumber, KeyTally)]) -> Option<DatabaseCounts> {
        self.rounds += 1;
        self.highest = tallies.iter().map(|(_, tally)| tally).max_by_key(|it| it.keys.total())?.clone();
        let (mut spans, mut is_busy) = (Vec::new(), true);
        for (member, tally) in tallies {
            let owner = self
                .owners
                .entry(*member)
                .or_insert_with(|| OwnerCounts { first: tally.clone(), span: None });
            let awaited = owner.first.open.map_or(Hlc::ZERO, |(_, latest)| latest);
            if tally.digest.is_some() && tally.open.is_none_or(|(earliest, _)| earliest > awaited) {
                let (low, high) =
                    owner.span.as_ref().map_or((&tally.keys, &tally.keys), |(low, high)| (low, high));
                owner.span =
                    Some((low.combined(&tally.keys, u64::min), high.combined(&tally.keys, u64::max)));
                spans.extend(owner.span.clone());
            }
            is_busy &= tally.digest != owner.first.digest;
        }
        // Among many deleted or flushed keys, even a few live ones take long to list.
        let is_listed = self.is_small() && self.highest.expiring.total() > 0 && self.rounds < INFO_ROUNDS;
        if spans.len() < tallies.len() || is_listed {
            return None;
        }
        if tallies.iter().all(|(_, tally)| tally.digest == self.highest.digest) {
            return Some(self.highest.keys.clone());
        }
        // Under steady writes the owners never answer from the same moment. A number that each has passed through is enough.
        let (low, high) =
            spans.into_iter().reduce(|a, b| (a.0.combined(&b.0, u64::max), a.1.combined(&b.1, u64::min)))?;
        (is_busy && !self.is_small() && low.combined(&high, u64::min) == low).then_some(high)
    }

    fn finish(&self, keys: DatabaseCounts) -> Next {
        let lasting = self.highest.keys.combined(&self.highest.expiring, u64::saturating_sub);
        let expiring =
            keys.combined(&lasting, u64::saturating_sub).combined(&self.highest.expiring, u64::min);
        Next::Done(Answer::Tally(Box::new(KeyTally { keys, expiring, ..self.highest })))
    }
}

impl Procedure for NamespaceCount {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else { return Ok(self.ask(ListKind::Tally)) };
        let Answer::Page(page) = ending? else { return Err(Failure::mismatch()) };
        if !page.tallies.is_empty() {
            return Ok(match self.agreed(&page.tallies) {
                Some(keys) => self.finish(keys),
                None if self.is_info && self.rounds >= INFO_ROUNDS => self.finish(self.highest.keys.clone()),
                None if self.is_small() || self.rounds >= FIRST_ROUNDS => self.ask(ListKind::Live),
                None if self.rounds == 1 => Next::Continue,
                None => Next::Sleep,
            });
        }
        page.keys
            .iter()
            .filter_map(|key| StoredKey::parse(key).database())
            .for_each(|it| self.listed.add(it, 1));
        let Some(next) = page.next.filter(|next| next.slot == self.from.slot) else {
            return Ok(self.finish(self.listed.clone()));
        };
        self.from = next;
        Ok(Next::Continue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each owner has its keys, its digest, and the time of an open proposal or 0.
    fn agreed(rounds: &[[(u64, u128, u64); 2]]) -> Vec<Option<u64>> {
        let mut count = NamespaceCount::new(Namespace::new(1, 1).unwrap(), false);
        let tally = |(keys, digest, open)| KeyTally {
            keys: DatabaseCounts::new(&[keys]),
            digest: Some(digest),
            open: (open > 0).then_some((Hlc(open), Hlc(open))),
            ..KeyTally::default()
        };
        let rounds = rounds.iter().map(|[a, b]| [(MemberNumber(1), tally(*a)), (MemberNumber(2), tally(*b))]);
        rounds.map(|round| count.agreed(&round).map(|keys| keys.total())).collect()
    }

    #[test]
    fn a_count_waits_for_the_proposals_that_were_open_at_its_start() {
        let rounds = [[(5, 1, 7), (5, 1, 0)], [(5, 1, 7), (5, 1, 0)], [(6, 2, 8), (6, 2, 0)]];
        assert_eq!(agreed(&rounds), [None, None, Some(6)]);
    }

    #[test]
    fn different_copies_agree_only_on_a_number_that_both_have_passed() {
        assert_eq!(agreed(&[[(5_000, 1, 0), (5_000, 2, 0)]; 2]), [None; 2]);
        let rounds =
            [[(5_000, 1, 0), (4_000, 2, 0)], [(5_100, 3, 0), (4_100, 4, 0)], [(5_200, 5, 0), (5_150, 6, 0)]];
        assert_eq!(agreed(&rounds), [None, None, Some(5_150)]);
    }
}
