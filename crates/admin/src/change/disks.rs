//! Estimates how full the disks will be after a change. Does no I/O.

use super::facts::ClusterFacts;
use crate::{amounts::size, view::NamespaceUsage};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::SLOTS,
    placement::layout::{Layout, Member},
    placement::scale::DiskFills,
    records::slot::Slot,
};
use std::collections::BTreeMap;

/// From this share of its capacity on, a disk counts as full.
pub(super) const FULL: f64 = 0.9;

/// The data of the cluster, divided into namespaces and an even rest.
pub(super) struct DiskForecast<'a> {
    facts: &'a ClusterFacts,
    /// Bytes on disk for each byte of a namespace.
    scale: f64,
    /// One copy of the sharded keyspace.
    pub(super) sharded_bytes: f64,
}

impl<'a> DiskForecast<'a> {
    pub(super) fn new(facts: &'a ClusterFacts) -> DiskForecast<'a> {
        let copies = facts.record.layout().replicas() as f64;
        let stored = facts.members.values().map(|it| it.bytes as f64).sum::<f64>() / copies;
        let counted = facts.namespaces.values().map(|it| it.bytes as f64).sum::<f64>();
        // Tables are compressed, so the namespaces may count more bytes than the servers have.
        DiskForecast {
            facts,
            scale: (stored / counted.max(1.0)).min(1.0),
            sharded_bytes: (stored - counted).max(0.0),
        }
    }

    /// One copy of a namespace.
    pub(super) fn bytes_of(&self, namespace: &NamespaceUsage) -> f64 {
        namespace.bytes as f64 * self.scale
    }

    /// The room that a new owner of a namespace must have. The namespace may compress less than the others.
    pub(super) fn most_bytes_of(&self, slot: Slot, namespace: &NamespaceUsage) -> u64 {
        let holders =
            self.facts.record.layout().owners(slot).iter().filter_map(|it| self.facts.members.get(it));
        holders.map(|it| it.bytes).max().unwrap_or(0).min(namespace.bytes)
    }

    /// The sharded data in so many slots.
    pub(super) fn bytes_in(&self, slots: u32) -> f64 {
        self.sharded_bytes * f64::from(slots) / f64::from(SLOTS)
    }

    /// What a server can hold. Infinite if that is not known.
    pub(super) fn capacity(&self, member: &Member) -> f64 {
        let held = self.facts.members.get(&member.number).map_or(0, |it| it.bytes);
        self.facts.free_bytes(member).map_or(f64::INFINITY, |free| free as f64 + held as f64)
    }

    /// The share of its capacity that each member fills under a layout.
    fn fills<'b>(&self, layout: &'b Layout) -> impl Iterator<Item = (&'b Member, f64)> {
        layout.spec().members.iter().zip(layout.shares()).map(|(member, (_, slots))| {
            let bytes = self.bytes_in(slots)
                + self.owned(layout, member.number).map(|it| self.bytes_of(it)).sum::<f64>();
            (member, bytes / self.capacity(member).max(1.0))
        })
    }

    fn owned(&self, layout: &Layout, member: MemberNumber) -> impl Iterator<Item = &NamespaceUsage> {
        self.facts
            .namespaces
            .iter()
            .filter(move |(slot, _)| layout.owners(**slot).contains(&member))
            .map(|(_, it)| it)
    }

    /// How full the disks are under a layout.
    pub(super) fn under(&self, layout: &Layout) -> DiskFills {
        let full = self.fills(layout).filter(|(_, fill)| *fill > FULL);
        let copies = full.map(|(member, _)| self.owned(layout, member.number).count()).sum();
        DiskFills::new(self.fills(layout).map(|(_, fill)| (1e3 * fill) as u32).collect(), copies)
    }

    /// A warning for each disk that is full under a layout.
    pub(super) fn warnings(&self, layout: &Layout) -> BTreeMap<MemberNumber, String> {
        let warn = |(member, fill): (&Member, f64)| {
            let largest = self.owned(layout, member.number).max_by_key(|it| it.bytes);
            let cause =
                largest.map(|it| format!(". Its largest namespace is {}, with {}", it.name, size(it.bytes)));
            let [bytes, capacity] = [fill, 1.0].map(|part| size((part * self.capacity(member)) as u64));
            let (number, cause) = (member.number, cause.unwrap_or_default());
            format!(
                "the disk of {number} will be full after the change, with about {bytes} of {capacity}{cause}"
            )
        };
        self.fills(layout).filter(|(_, fill)| *fill > FULL).map(|it| (it.0.number, warn(it))).collect()
    }
}
