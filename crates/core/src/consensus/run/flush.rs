//! The flush marker as the requests of one run see and change it (rule R88).

use crate::{
    bug::Bug,
    changes::change::Entry,
    changes::flush::{DatabaseSet, FlushMarker},
    local::replica::{Context, size},
    records::counts::DatabaseUsage,
    records::key::{Databases, Namespace},
    records::version::Record,
};
use bytes::Bytes;

/// Exists from the first key of a namespace on.
#[derive(Clone, Debug)]
pub(crate) struct RunFlushes {
    /// The key of the marker.
    pub(crate) key: Bytes,
    /// `None`: nothing was ever flushed.
    pub(crate) marker: Option<FlushMarker>,
    /// A request has changed the marker.
    pub(crate) is_changed: bool,
}

impl RunFlushes {
    #[inline]
    pub(crate) fn deletes(&self, key: &[u8], record: &Record) -> bool {
        self.marker.as_ref().is_some_and(|marker| marker.deletes(key, record))
    }

    /// Replaces the marker of an earlier namespace in the slot, whose keys were purged before the slot was used again.
    pub(crate) fn flush(&mut self, namespace: Namespace, databases: DatabaseSet) {
        self.marker.take_if(|marker| marker.namespace != namespace);
        self.marker.get_or_insert_with(|| FlushMarker::new(namespace)).flush(databases);
        self.is_changed = true;
    }

    /// The size of the flushed keys that this owner still counts.
    pub(crate) fn flushed_bytes(&self, cx: &Context<'_>) -> i64 {
        let Some(marker) = self.marker.as_ref().filter(|it| it.unreclaimed().next().is_some()) else {
            return 0;
        };
        let counts = cx.storage().hidden(marker.namespace.into());
        (counts.bytes_of(marker.namespace) - marker.discount(counts).bytes_of(marker.namespace)) as i64
    }

    /// The value of the marker after a batch that replaces these records.
    ///
    /// A flush gets its cutoff from its decision, and Paxos may decide it again under a higher dot. So the next batch writes the cutoff
    /// into the value, which also overtakes the flush.
    pub(crate) fn after<'a>(
        self,
        writes: impl Iterator<Item = (&'a Bytes, &'a Record, Option<&'a Entry>)>,
        bug: Bug,
    ) -> Option<Entry> {
        let mut marker = self.marker.filter(|it| self.is_changed || it.unreclaimed().next().is_some())?;
        if bug.is(Bug::CutoffNotFixed) {
            marker.clone().unreclaimed().for_each(|it| marker.flush(Databases::One(it).into()));
        }
        for (key, record, value) in writes {
            let old = match marker.deletes(key, record) {
                true => DatabaseUsage::default(),
                false => DatabaseUsage::of_key(
                    size::of_record(key, record),
                    record.versions.iter().any(|it| it.expires_ms.is_some()),
                ),
            };
            if let Some(usage) = marker.usage_mut(key) {
                usage.replace(
                    old,
                    DatabaseUsage::of_key(
                        size::of_entry(key, value),
                        value.is_some_and(|it| it.expires_ms.is_some()),
                    ),
                );
            }
        }
        Some(marker.to_entry())
    }
}
