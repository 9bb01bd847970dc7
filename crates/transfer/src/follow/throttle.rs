//! Holds back large keys that change all the time. Each copy of one blocks the source, and delays all other keys.

use crate::redis::SourceKey;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

pub(super) const LARGE_BYTES: usize = 256 * 1024;
/// The rate at which one busy key is copied.
const BYTES_PER_MS: usize = 1024;
/// A key counts as quiet after this time without a change.
const QUIET: Duration = Duration::from_millis(1_500);
/// Most keys that are held back.
const KEYS: usize = 4_096;

struct ThrottledKey {
    next_copy: Instant,
    /// The cluster has its writes before the first moment. The second is that of its last change.
    changed: Option<(Instant, Instant)>,
}

#[derive(Default)]
pub(super) struct KeyThrottle {
    keys: BTreeMap<SourceKey, ThrottledKey>,
}

impl KeyThrottle {
    pub(super) fn note_read(&mut self, key: &SourceKey, bytes: usize, now: Instant) {
        if bytes >= LARGE_BYTES && self.keys.len() < KEYS {
            let next_copy = now + Duration::from_millis((bytes / BYTES_PER_MS) as u64);
            self.keys.insert(key.clone(), ThrottledKey { next_copy, changed: None });
        }
    }

    /// Whether a key that has changed after `since` is held back.
    pub(super) fn holds(&mut self, key: &SourceKey, since: Instant, now: Instant) -> bool {
        let Some(held) = self.keys.get_mut(key) else { return false };
        held.changed = Some((held.changed.map_or(since, |(first, _)| first.min(since)), now));
        true
    }

    /// Passes on the changed keys whose time has come, or all of them.
    pub(super) fn release(&mut self, now: Instant, all: bool, due: &mut impl Extend<SourceKey>) {
        self.keys.retain(|key, held| {
            let is_due =
                all || now >= held.next_copy || held.changed.is_some_and(|(_, last)| now >= last + QUIET);
            due.extend(held.changed.filter(|_| is_due).map(|_| key.clone()));
            !is_due
        });
    }

    /// The moment since which writes are held back.
    pub(super) fn since(&self) -> Option<Instant> {
        self.keys.values().filter_map(|held| held.changed).map(|(first, _)| first).min()
    }
}
