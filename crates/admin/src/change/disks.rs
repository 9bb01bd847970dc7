//! Estimates how full the disks will be after a change. Does no I/O.

use super::facts::ClusterFacts;
use crate::{amounts::size, view::NamespaceUsage};
use clockwise_core::{
    ids::MemberNumber,
    layout::{Layout, Member},
    limits::SLOTS,
};
use std::collections::BTreeMap;

/// From this share of its capacity on, a disk counts as full.
const FULL: f64 = 0.9;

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

    /// The sharded data in so many slots.
    pub(super) fn bytes_in(&self, slots: u32) -> f64 {
        self.sharded_bytes * f64::from(slots) / f64::from(SLOTS)
    }

    /// What a server can hold. Infinite if that is not known.
    pub(super) fn capacity(&self, member: &Member) -> f64 {
        let held = self.facts.members.get(&member.number).map_or(0, |it| it.bytes);
        self.facts.free_bytes(member).map_or(f64::INFINITY, |free| free as f64 + held as f64)
    }

    /// The servers whose disks will be full under a layout, each with a warning.
    pub(super) fn full(&self, next: &Layout) -> BTreeMap<MemberNumber, String> {
        let warn = |(member, (number, slots)): (&Member, (MemberNumber, u32))| {
            let owned =
                self.facts.namespaces.iter().filter(|(slot, _)| next.owners(**slot).contains(&number));
            let bytes = self.bytes_in(slots) + owned.clone().map(|(_, it)| self.bytes_of(it)).sum::<f64>();
            let capacity = Some(self.capacity(member)).filter(|capacity| bytes > FULL * capacity)?;
            let largest = owned.map(|(_, it)| it).max_by_key(|it| it.bytes);
            let cause =
                largest.map(|it| format!(". Its largest namespace is {}, with {}", it.name, size(it.bytes)));
            let (bytes, capacity, cause) =
                (size(bytes as u64), size(capacity as u64), cause.unwrap_or_default());
            Some((
                number,
                format!(
                    "the disk of {number} will be full after the change, with about {bytes} of {capacity}{cause}"
                ),
            ))
        };
        next.spec().members.iter().zip(next.shares()).filter_map(warn).collect()
    }
}
