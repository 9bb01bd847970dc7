//! What an owner knows of the flushes of its namespaces, for reads and listings outside of batches (rule R88).

use super::{Context, proposals::loaded::load};
use crate::{
    bug::Bug,
    changes::flush::{FlushMarker, latest_origin},
    local::replica::places,
    local::replica::proposals::Acceptor,
    records::key,
    records::slot::Slot,
    records::version::Record,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use bytes::Bytes;

/// The flushes of a slot at one owner.
#[derive(Clone, Debug)]
pub(crate) enum KnownFlushes {
    None,
    Marker(Arc<FlushMarker>),
    /// The marker is not in memory, or a flush is proposed.
    Unknown,
}

/// The key of each slot's marker, and its decoded record. Only for slots with a namespace.
#[derive(Debug, Default)]
pub(crate) struct FlushMarkers(BTreeMap<Slot, (Bytes, KnownFlushes)>);

impl FlushMarkers {
    fn entry(&mut self, slot: Slot) -> &mut (Bytes, KnownFlushes) {
        self.0.entry(slot).or_insert_with(|| (key::flush_marker(slot.number()), KnownFlushes::Unknown))
    }

    /// The key of the slot's marker.
    pub(crate) fn key(slot: Slot, cx: &mut Context<'_>) -> Bytes {
        cx.replica.flushes.entry(slot).0.clone()
    }

    /// Lets [`FlushMarkers::unreclaimed`] include the flushes before a restart.
    pub(crate) fn track_all(cx: &mut Context<'_>) {
        let slots = places::summed_slots(0, cx)
            .map(|(_, slot)| slot)
            .filter(|slot| cx.storage().hidden(*slot).has_namespace());
        for slot in Vec::from_iter(slots) {
            cx.replica.flushes.entry(slot);
        }
    }

    /// The record of the marker changes.
    #[cold]
    pub(super) fn invalidate(&mut self, slot: Slot) {
        self.entry(slot).1 = KnownFlushes::Unknown;
    }

    pub(super) fn forget(&mut self, slot: Slot) {
        self.0.remove(&slot);
    }

    /// Whether a record is flushed, by the marker that [`KnownFlushes::of`] has last read. False if the marker has changed since.
    pub(super) fn deletes(&self, key: &[u8], record: &Record) -> bool {
        self.0
            .get(&Slot::of(key))
            .and_then(|(_, known)| known.marker())
            .is_some_and(|it| it.deletes(key, record))
    }

    /// Includes the slots that were flushed since the start, and whose space has not returned.
    pub(crate) fn unreclaimed<'a>(cx: &'a Context<'_>) -> impl Iterator<Item = Slot> + 'a {
        cx.replica.flushes.0.iter().filter_map(|(slot, (_, known))| match known {
            KnownFlushes::None => None,
            KnownFlushes::Marker(marker) => marker.unreclaimed().next().map(|_| *slot),
            KnownFlushes::Unknown => Some(*slot),
        })
    }
}

impl KnownFlushes {
    /// Begins to load the marker if it is not in memory.
    pub(crate) fn of(slot: Slot, cx: &mut Context<'_>) -> KnownFlushes {
        let (key, mut known) = cx.replica.flushes.entry(slot).clone();
        if let KnownFlushes::Unknown = known
            && let Ok(Ok(marker)) = load(slot, &key, cx).map(|it| FlushMarker::of(&it.record))
        {
            known = marker.map_or(KnownFlushes::None, |it| KnownFlushes::Marker(Arc::new(it)));
            cx.replica.flushes.entry(slot).1 = known.clone();
        }
        // The client of a proposed flush may have its answer (rule R36). Most proposals only change the counts.
        if let Some(proposed) = cx.acceptor().open_proposal(&key)
            && FlushMarker::of(&proposed.delta()).ok().flatten().and_then(|it| it.last_cutoff())
                != known.marker().and_then(FlushMarker::last_cutoff)
            && !cx.config.bug.is(Bug::ProposedFlushIgnored)
        {
            return KnownFlushes::Unknown;
        }
        if Acceptor::undecided_keys(slot, cx).is_none() { KnownFlushes::Unknown } else { known }
    }

    /// The keys of some databases of the slot that have a value, and that no flush has deleted.
    pub(crate) fn count_keys(&self, slot: Slot, databases: key::Databases, cx: &Context<'_>) -> u64 {
        // A key can enter the records before the count of its batch does.
        if let Some(marker) = self.marker()
            && cx.acceptor().open_proposal(&key::flush_marker(slot.number())).is_none()
        {
            return marker.discount(cx.storage().hidden(slot)).keys_in(cx.storage().live(slot), databases);
        }
        cx.storage().hidden(slot).keys_in(cx.storage().live(slot), databases)
    }

    pub(crate) fn marker(&self) -> Option<&FlushMarker> {
        if let KnownFlushes::Marker(marker) = self { Some(marker) } else { None }
    }

    /// Whether a flush may have deleted the value that a read finds, at this owner or at another one. `own`: this owner's record.
    #[inline]
    pub(crate) fn may_cover(slot: Slot, key: &[u8], own: &Record, cx: &mut Context<'_>) -> bool {
        key::is_namespaced(key)
            && match KnownFlushes::of(slot, cx) {
                KnownFlushes::None => false,
                KnownFlushes::Marker(marker) => marker.deletes_origin(key, latest_origin(own)),
                KnownFlushes::Unknown => true,
            }
    }
}
