//! The events of a server that is short of space: a full disk, and eviction.

use crate::limits::HISTORY_EVENTS;
use clockwise_admin::view::{EventKind, EventView};
use std::collections::VecDeque;

/// A full cache evicts all the time. So eviction is an event only after this long without any.
const QUIET_MS: u64 = 600_000;

/// Why keys are evicted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum EvictionCause {
    Disk,
    Namespace,
}

/// Turns observations into events.
#[derive(Debug, Default)]
pub(crate) struct SpaceEvents {
    is_full: bool,
    evicted_keys: u64,
    /// The latest eviction for each cause.
    evicted_ms: [Option<u64>; 2],
    pub(super) events: VecDeque<EventView>,
}

impl SpaceEvents {
    /// `evicted_keys`: those for disk space, since the start.
    pub(super) fn note_disk(&mut self, is_full: bool, evicted_keys: u64, time_ms: u64) {
        if std::mem::replace(&mut self.is_full, is_full) != is_full {
            self.push(if is_full { EventKind::DiskFull } else { EventKind::DiskFreed }, None, time_ms);
        }
        if std::mem::replace(&mut self.evicted_keys, evicted_keys) < evicted_keys {
            self.note_eviction(EvictionCause::Disk, time_ms);
        }
    }

    pub(crate) fn note_eviction(&mut self, cause: EvictionCause, time_ms: u64) {
        if self.evicted_ms[cause as usize]
            .replace(time_ms)
            .is_none_or(|last| last.abs_diff(time_ms) > QUIET_MS)
        {
            let why = match cause {
                EvictionCause::Disk => "disk space is short",
                EvictionCause::Namespace => "a namespace is at its size limit",
            };
            self.push(EventKind::Eviction, Some(why.to_owned()), time_ms);
        }
    }

    fn push(&mut self, kind: EventKind, summary: Option<String>, time_ms: u64) {
        if self.events.len() == HISTORY_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back(EventView { time_ms, kind, member: None, epoch: None, summary });
    }
}

#[cfg(test)]
mod tests {
    use super::{EventKind::*, *};

    #[test]
    fn a_lasting_shortage_is_one_event() {
        let mut space = SpaceEvents::default();
        let seen =
            [(false, 0, 0), (true, 0, 1), (true, 5, 2), (false, 9, 9), (false, 10, 18), (false, 11, 30)];
        seen.into_iter().for_each(|(is_full, keys, minute)| space.note_disk(is_full, keys, minute * 60_000));
        let events = Vec::from_iter(space.events.iter().map(|it| (it.kind, it.time_ms / 60_000)));
        assert_eq!(events, [(DiskFull, 1), (Eviction, 2), (DiskFreed, 9), (Eviction, 30)]);
    }
}
