//! The streams of the source. No feed tells of changes to their groups, so they are read again after such commands.

use crate::redis::{SourceKey, changes::Untold};
use std::collections::BTreeMap;

/// Memory of a stream here besides its name.
const OVERHEAD_BYTES: usize = 96;

pub(super) struct KnownStreams {
    /// Whether each has groups.
    streams: BTreeMap<SourceKey, bool>,
    free_bytes: usize,
    /// Only a scan finds all streams.
    pub(super) has_overflowed: bool,
}

impl KnownStreams {
    pub(super) fn new(most_bytes: usize) -> KnownStreams {
        KnownStreams { streams: BTreeMap::new(), free_bytes: most_bytes, has_overflowed: false }
    }

    /// `has_groups` is `None` if the key is no stream.
    pub(super) fn note(&mut self, key: &SourceKey, has_groups: Option<bool>) {
        let bytes = key.name.len() + OVERHEAD_BYTES;
        if self.streams.remove(key).is_some() {
            self.free_bytes += bytes;
        }
        match has_groups {
            Some(_) if self.free_bytes < bytes => self.has_overflowed = true,
            Some(has_groups) => {
                self.free_bytes -= bytes;
                self.streams.insert(key.clone(), has_groups);
            }
            None => {}
        }
    }

    pub(super) fn affected_by(&self, untold: Untold) -> impl Iterator<Item = SourceKey> {
        self.streams
            .iter()
            .filter(move |(_, has_groups)| **has_groups || untold > Untold::StreamsWithGroups)
            .map(|(key, _)| key.clone())
    }
}
