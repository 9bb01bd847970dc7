//! Scans the cluster from a cursor on, until the budget is used: for the largest keys, keys with siblings, locks, or a search.
//!
//! A scan goes through the slots in *rounds*. In a round, each of the next slots is read by one of its owners, so each key is seen
//! once. A slot that its owner cannot read goes to the next owner. If no owner is left, but one was only busy or the
//! layout has changed, the round is dropped, and the cursor stays at its beginning.

use super::{
    local_scan::{LocalKeys, SCAN_TIMEOUT},
    members::MemberClients,
    prefixes::{GroupedKeys, PrefixTally},
    question::{QUESTION_SLOTS, Question},
    ranking::Ranking,
};
use clockwise_admin::view::{FoundKeyView, FoundKeysView};
use clockwise_commands::{KeyCursor, KeyQuery, KeyReport};
use clockwise_core::{base::ids::MemberNumber, limits::SLOTS, records::slot::Slot};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The slots of the first round. Nothing is known yet about their size.
const FIRST_SLOTS: usize = 16;
/// Rounds grow or shrink until they take about this long. So a scan overruns its budget by little.
const ROUND_TIME: Duration = Duration::from_millis(250);
/// The wait for a member. It is longer than the member tries, so that the member's reason arrives.
const ANSWER_TIMEOUT: Duration = SCAN_TIMEOUT.saturating_add(Duration::from_secs(2));

struct ClusterScan<'a> {
    question: Question,
    members: MemberClients<'a>,
    ranking: Ranking<FoundKeyView>,
    tally: PrefixTally,
    examined: u64,
    matched: u64,
    /// The slots that no owner could read.
    missing: Vec<Slot>,
}

pub(super) fn report(
    query: &KeyQuery,
    question: Question,
    members: MemberClients<'_>,
    namespaces_left_out: Vec<String>,
) -> GroupedKeys {
    let (until, is_search) =
        (Instant::now() + Duration::from_millis(query.budget_ms), query.report == KeyReport::Search);
    let (ranking, tally) = (Ranking::new(query.limit), PrefixTally::default());
    let mut scan =
        ClusterScan { question, members, ranking, tally, examined: 0, matched: 0, missing: Vec::new() };
    let (mut next, mut slots) = (query.from.slot.number(), FIRST_SLOTS);
    let only = query.namespace.map(|it| it.slot_number());
    if only.is_some() {
        slots = SLOTS.into();
    }
    let cursor = loop {
        let (began, end) = (Instant::now(), SLOTS.min(next + slots as u16));
        if !scan.round((next..end).filter(|slot| only.is_none_or(|it| it == *slot)).filter_map(Slot::new)) {
            // The next request asks these members again, so nothing of theirs is missing.
            scan.members.forget_busy();
            let is_first = next == query.from.slot.number();
            break if is_first { Some(query.from) } else { Slot::new(next).map(KeyCursor::first) };
        }
        (next, slots) = (end, next_size(slots, began.elapsed()));
        if is_search && let Some((slot, hash)) = scan.ranking.cut() {
            break u16::try_from(slot).ok().and_then(Slot::new).map(|slot| KeyCursor { slot, hash });
        }
        // After a change of the layout, the next request finds the new owners.
        if next == SLOTS || Instant::now() >= until || scan.members.has_new_layout() {
            break Slot::new(next).map(KeyCursor::first);
        }
    };
    let end = cursor.map_or(SLOTS, |cursor| cursor.slot.number());
    let keys: Vec<FoundKeyView> = scan.ranking.into_entries().map(|(_, key)| key).collect();
    let found = FoundKeysView {
        cursor: cursor.map(KeyCursor::text),
        progress: f64::from(end) / f64::from(SLOTS),
        examined: scan.examined,
        matched: if is_search { keys.len() as u64 } else { scan.matched },
        missing_slots: scan.missing.iter().filter(|slot| slot.number() < end).count() as u32,
        unanswered: scan.members.unanswered(),
        namespaces_left_out,
        keys,
    };
    GroupedKeys { found, sums: scan.question.grouping.map(|_| scan.tally.into_sums()) }
}

/// The number of slots for the next round, if a round of `slots` has taken this long.
fn next_size(slots: usize, took: Duration) -> usize {
    let fitting = slots as u128 * ROUND_TIME.as_micros() / took.as_micros().max(1);
    // Slots differ in size, so a round grows by steps. With far members, even the smallest round takes long.
    (fitting.min(4 * slots as u128) as usize).clamp(FIRST_SLOTS, QUESTION_SLOTS)
}

impl ClusterScan<'_> {
    /// Reads the slots. `false`: the round has added nothing, and a later request must repeat it.
    fn round(&mut self, slots: impl Iterator<Item = Slot>) -> bool {
        let (mut found, mut missing) = (Vec::new(), Vec::new());
        // Each slot with the owners that were asked for it.
        let mut open: BTreeMap<Slot, Vec<MemberNumber>> = slots.map(|slot| (slot, Vec::new())).collect();
        while !open.is_empty() {
            let mut questions = BTreeMap::new();
            open.retain(|slot, asked| {
                let Some(owner) = self.next_owner(*slot, asked) else {
                    missing.push(*slot);
                    return false;
                };
                asked.push(owner);
                questions.entry(owner).or_insert_with(|| self.question.clone()).slots.push(slot.number());
                true
            });
            if self.may_be_read_later(&missing) {
                return false;
            }
            let answers = self.members.ask::<LocalKeys>(questions.into_iter().collect(), ANSWER_TIMEOUT);
            open.retain(|slot, asked| {
                let answer = asked.last().and_then(|owner| answers.get(owner));
                answer.is_none_or(|answer| answer.lacking.contains(&slot.number()))
            });
            found.extend(answers.into_values());
        }
        self.missing.append(&mut missing);
        found.into_iter().for_each(|answer| self.merge(answer));
        true
    }

    /// Whether another request may find an owner for one of these slots.
    fn may_be_read_later(&self, missing: &[Slot]) -> bool {
        let mut owners = missing.iter().flat_map(|slot| self.members.layout.owners(*slot));
        !missing.is_empty() && self.members.has_new_layout()
            || owners.any(|owner| self.members.is_busy(*owner))
    }

    /// The first owner that is left. Owners in this server's data centre come first.
    fn next_owner(&self, slot: Slot, asked: &[MemberNumber]) -> Option<MemberNumber> {
        let (layout, own_dc) = (&self.members.layout, &self.members.shared.settings.dc);
        let owners = layout.owners(slot).iter().copied();
        let left = owners.filter(|owner| !asked.contains(owner) && !self.members.has_failed(*owner));
        left.min_by_key(|owner| layout.member(*owner).is_none_or(|member| member.dc != *own_dc))
    }

    fn merge(&mut self, answer: LocalKeys) {
        self.examined = self.examined.saturating_add(answer.examined);
        self.matched = self.matched.saturating_add(answer.matched);
        if let Some(sums) = answer.sums {
            self.tally.merge(sums);
        }
        if let Some(cut) = answer.cut {
            self.ranking.cut_at(cut);
        }
        for (rank, key) in answer.keys {
            self.ranking.offer(rank, key.key.name.bytes().len(), || key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_grow_by_steps_and_shrink_at_once() {
        let after = |slots, took_ms| next_size(slots, Duration::from_millis(took_ms));
        assert_eq!([after(16, 0), after(64, 125), after(1_024, 1)], [64, 128, QUESTION_SLOTS]);
        assert_eq!([after(2_048, 4_000), after(16, 20_000)], [128, FIRST_SLOTS]);
    }
}
