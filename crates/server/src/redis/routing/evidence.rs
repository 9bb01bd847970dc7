//! Finds out from the keys of a connection which routing map its client has.
//!
//! A cluster client sends a server only keys of the slots for which its map names the server. The keys of any other client are
//! spread over all slots, so each different slot makes it less likely that they fit a map by chance. Clients that do not know
//! `MOVED` must never get it, so only overwhelming evidence counts.

use crate::{
    limits::{MAP_EVIDENCE_COMMANDS, MAP_REDIRECTS},
    state::cluster::map_history::MapHistory,
};
use clockwise_core::{limits::SLOTS, records::slot::Slot};

/// The chance that keys fit an outdated map by accident, below which the client gets `MOVED`, ...
const CERTAIN: f32 = 1e-6;
/// ... and below which commands without a key cover the newcomers.
const LIKELY: f32 = 0.01;
/// A client has dropped a map if this many keys were expected in the slots that this server has lost, and none arrived.
const MISSING_KEYS: f32 = 6.0;
/// Before a client counts as having the current map, this many of its recent slots must be linearly independent.
const INDEPENDENT_SLOTS: i32 = 10;
/// [`CERTAIN`] if only independent slots count, ...
const CERTAIN_IF_NUMBERED: f32 = 2e-4;
/// ... and if the client's program has also fetched a map.
const CERTAIN_IF_FETCHED: f32 = 4e-3;

/// An approximate set of slots: slots with the same remainder modulo 512 count as one.
#[derive(Debug, Default)]
struct SlotSet {
    bits: [u64; 8],
    /// A basis over GF(2) of the slots with a leading 1, by the highest bit.
    basis: [u16; 15],
}

impl SlotSet {
    /// Returns whether the slot is new.
    fn insert(&mut self, slot: Slot) -> bool {
        let mut rest = slot.number() | SLOTS;
        while let Some(bit) = rest.checked_ilog2() {
            let known = &mut self.basis[bit as usize];
            if *known == 0 {
                *known = rest;
            }
            rest ^= *known;
        }
        let number = usize::from(slot.number());
        let (word, bit) = (number / 64 % self.bits.len(), 1 << (number % 64));
        let is_new = self.bits[word] & bit == 0;
        self.bits[word] |= bit;
        is_new
    }

    /// The number of linearly independent slots. A slot is a CRC, which is linear: the slots of keys that differ only
    /// in a few digits are not random, and a long run of such keys may fall into one half of all slots.
    fn independent(&self) -> i32 {
        self.basis.iter().map(|vector| i32::from(*vector != 0)).sum()
    }
}

/// An outdated map that the client may have.
#[derive(Debug)]
struct Candidate {
    /// The index of the map in [`MapHistory::outdated`].
    at: usize,
    /// The chance that the keys so far fit this map by accident. `None`: a key does not fit.
    chance: Option<f32>,
    /// The evidence against this map from the keys since the last stray key; see [`MISSING_KEYS`].
    against: f32,
}

/// The conclusion after a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Finding {
    /// Nothing yet.
    Open,
    /// A cluster client has sent the key to the wrong server.
    Misrouted,
    /// The client has the present map.
    Current,
    /// Further keys are not worth checking.
    Undecided,
}

/// What the keys of a connection show about its client's map. Valid only while this server's own map does not change.
#[derive(Debug, Default)]
pub(super) struct KeyEvidence {
    /// The number of this server's map.
    pub(super) number: u64,
    candidates: Vec<Candidate>,
    seen: SlotSet,
    /// The slots since the last *stray* key: one for which the present map names another server.
    seen_lately: SlotSet,
    has_strayed: bool,
    /// The same library on the same host has fetched a map from this server.
    has_fetched: bool,
    /// The map that a cluster client has certainly had.
    proven: Option<u64>,
    /// Keys since the last misrouted one.
    idle_keys: u32,
    redirects: u32,
}

impl KeyEvidence {
    /// For a client whose map is no older than `since`. `None` if no such map is outdated.
    pub(super) fn new(history: &MapHistory, since: u64, has_fetched: bool) -> Option<KeyEvidence> {
        let places = history.outdated.iter().enumerate().filter(|(_, old)| old.until > since);
        let candidates: Vec<Candidate> =
            places.map(|(at, _)| Candidate { at, chance: Some(1.0), against: 0.0 }).collect();
        (!candidates.is_empty()).then(|| KeyEvidence {
            number: history.number,
            candidates,
            has_fetched,
            ..KeyEvidence::default()
        })
    }

    /// Adds the slot of the next key to the evidence.
    pub(super) fn note(&mut self, history: &MapHistory, slot: Slot) -> Finding {
        let is_stray = !history.is_mine(slot);
        if is_stray {
            (self.has_strayed, self.seen_lately) = (true, SlotSet::default());
        }
        let (is_new, is_new_lately) = (self.seen.insert(slot), self.seen_lately.insert(slot));
        for candidate in &mut self.candidates {
            let old = &history.outdated[candidate.at];
            let fits = history.was_mine(old, slot);
            let factor = if is_new { old.share } else { 1.0 };
            candidate.chance = if fits { candidate.chance.map(|chance| chance * factor) } else { None };
            if is_stray {
                candidate.against = 0.0;
            } else if is_new_lately {
                candidate.against += if fits { old.lost } else { 1.0 };
            }
        }
        // No cluster client sends a key that fits no map.
        let fits_any = !is_stray || history.outdated.iter().any(|old| history.was_mine(old, slot));
        let if_numbered = if self.has_fetched { CERTAIN_IF_FETCHED } else { CERTAIN_IF_NUMBERED };
        let found = || self.oldest_fitting(history, CERTAIN, if_numbered);
        self.proven = if fits_any { self.proven.or_else(found) } else { None };
        let has_left = self.seen_lately.independent() >= INDEPENDENT_SLOTS
            && self.candidates.iter().all(|it| it.against >= MISSING_KEYS);
        self.idle_keys = if is_stray && self.proven.is_some() { 0 } else { self.idle_keys + 1 };
        match () {
            () if has_left => Finding::Current,
            () if self.idle_keys > MAP_EVIDENCE_COMMANDS || self.redirects >= MAP_REDIRECTS => {
                Finding::Undecided
            }
            () if is_stray && self.proven.is_some() => Finding::Misrouted,
            () => Finding::Open,
        }
    }

    /// Counts a `MOVED`. Their number is limited, because the client may get its old map again from a server that disagrees.
    pub(super) fn redirected(&mut self) {
        self.redirects += 1;
    }

    /// The number of the outdated map that the client probably has.
    pub(super) fn suspected(&self, history: &MapHistory) -> Option<u64> {
        match self.proven {
            None if self.number == history.number => self.oldest_fitting(history, LIKELY, 1.0),
            proven => proven,
        }
    }

    /// The oldest map whose chance of an accidental fit is below `most` for all slots, and below `most_if_numbered` for independent ones.
    fn oldest_fitting(&self, history: &MapHistory, most: f32, most_if_numbered: f32) -> Option<u64> {
        let fits = |it: &&Candidate| self.has_strayed && it.chance.is_some_and(|chance| chance < most);
        let fitting = self.candidates.iter().filter(fits).filter_map(|it| history.outdated.get(it.at));
        let fitting = fitting.filter(|old| old.share.powi(self.seen.independent()) < most_if_numbered);
        fitting.map(|old| old.until - 1).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::cluster::map_history::tests::history;

    /// The findings for the keys `key:0`, `key:1` and so on whose slots are below `end`.
    fn findings(end: u16, keys: impl Iterator<Item = u32>) -> Vec<Finding> {
        let history = history(&[&[1, 2, 3], &[1, 2, 3, 4]]);
        let mut evidence = KeyEvidence::new(&history, 0, false).expect("the first map is outdated");
        let slots = keys.map(|key| Slot::of(format!("key:{key}").as_bytes()));
        slots.filter(|slot| slot.number() < end).map(|slot| evidence.note(&history, slot)).collect()
    }

    #[test]
    fn a_stale_routing_map_is_detected_after_a_few_keys() {
        let found = findings(5461, 0..300);
        assert!(found[..12].iter().all(|it| *it == Finding::Open) && !found.contains(&Finding::Current));
        assert!(found.contains(&Finding::Misrouted), "{found:?}");
    }

    #[test]
    fn a_current_routing_map_is_recognised() {
        let found = findings(4096, 0..300);
        assert!(found.contains(&Finding::Current) && !found.contains(&Finding::Misrouted));
    }

    #[test]
    fn numbered_keys_cause_few_false_positives() {
        let history = history(&[&[1, 2], &[1, 2, 3]]);
        let ends_with = |family: u32, end: u16, wrong: Finding| {
            let mut evidence = KeyEvidence::new(&history, 0, false).expect("the first map is outdated");
            let suffix = "x".repeat(family as usize % 200);
            let slots = (100..400).map(|key| Slot::of(format!("{family}:{key}{suffix}").as_bytes()));
            slots.filter(|slot| slot.number() < end).any(|slot| evidence.note(&history, slot) == wrong)
        };
        let misled = |end, wrong| (0..1_000).filter(|family| ends_with(*family, end, wrong)).count();
        let (plain, outdated) = (misled(u16::MAX, Finding::Misrouted), misled(8192, Finding::Current));
        assert!(plain <= 2 && outdated <= 20, "{plain} {outdated}");
    }

    #[test]
    fn a_client_without_a_map_is_never_redirected() {
        for first in (0..200_000).step_by(100) {
            assert!(!findings(u16::MAX, first..first + 100).contains(&Finding::Misrouted), "{first}");
        }
        // The same few keys prove nothing, however often they come.
        let found = findings(5461, (0..20).cycle().take(10_000));
        assert!(!found.contains(&Finding::Misrouted) && found.last() == Some(&Finding::Undecided));
    }
}
