//! The events of a server that is short of space: a full disk or namespace, and eviction.

use crate::limits::HISTORY_EVENTS;
use clockwise_admin::view::{EventKind, EventView};
use std::collections::{BTreeMap, VecDeque};

/// A full cache evicts all the time. So eviction is an event only after this long without any.
const QUIET_MS: u64 = 600_000;

/// Turns observations into events.
#[derive(Debug, Default)]
pub(crate) struct SpaceEvents {
    is_full: bool,
    evicted_keys: u64,
    /// The latest eviction for each namespace, and for the disk.
    evicted_ms: BTreeMap<Option<String>, u64>,
    pub(super) events: VecDeque<EventView>,
    /// Apart from the others, so that no application displaces the events of the disk.
    pub(super) of_namespaces: VecDeque<EventView>,
}

impl SpaceEvents {
    /// `evicted_keys`: those for disk space, since the start.
    pub(super) fn note_disk(&mut self, is_full: bool, evicted_keys: u64, time_ms: u64) {
        self.evicted_ms.retain(|_, last| last.abs_diff(time_ms) <= QUIET_MS);
        if std::mem::replace(&mut self.is_full, is_full) != is_full {
            push(
                &mut self.events,
                if is_full { EventKind::DiskFull } else { EventKind::DiskFreed },
                None,
                time_ms,
            );
        }
        if std::mem::replace(&mut self.evicted_keys, evicted_keys) < evicted_keys {
            self.note_eviction(None, time_ms);
        }
    }

    /// Keys were evicted for the limit of a namespace, or else for disk space.
    pub(crate) fn note_eviction(&mut self, namespace: Option<&str>, time_ms: u64) {
        if self.evicted_ms.insert(namespace.map(str::to_owned), time_ms).is_none() {
            let (events, why) = match namespace {
                None => (&mut self.events, "disk space is short".to_owned()),
                Some(name) => (&mut self.of_namespaces, format!("the namespace {name} is at its size limit")),
            };
            push(events, EventKind::Eviction, Some(why), time_ms);
        }
    }

    pub(crate) fn note_namespace(&mut self, name: &str, is_full: bool, time_ms: u64) {
        let kind = if is_full { EventKind::NamespaceFull } else { EventKind::NamespaceFreed };
        push(&mut self.of_namespaces, kind, Some(name.to_owned()), time_ms);
    }
}

fn push(events: &mut VecDeque<EventView>, kind: EventKind, summary: Option<String>, time_ms: u64) {
    let event = EventView { time_ms, kind, member: None, epoch: None, summary };
    super::recent::push(events, event, HISTORY_EVENTS);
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
