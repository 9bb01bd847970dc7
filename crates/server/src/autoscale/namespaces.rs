//! Finds out which part of each server's load its largest namespace causes. Gossip does not carry that, so the members are asked,
//! and only while a target is exceeded.

use clockwise_admin::{
    client::Client,
    members::Members,
    view::{MetricGroup, NamespaceUsage},
};
use clockwise_core::{
    ids::MemberNumber,
    scale::{NamespaceShare, Resource, View},
    slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// The least time between two surveys. Every server makes them, so in a large cluster it is a second for each member.
const EVERY_S: u64 = 5;

/// The result of the last survey.
#[derive(Default)]
pub(super) struct LargestNamespaces {
    shares: Vec<NamespaceShare>,
    names: BTreeMap<Slot, String>,
    /// The namespaces whose shares include others.
    grouped: BTreeSet<Slot>,
    next_ms: u64,
}

impl LargestNamespaces {
    /// Adds the shares to `view`. If the members cannot be asked, the last shares stay.
    pub(super) fn complete(
        &mut self,
        view: &mut View,
        members: impl FnOnce() -> Option<Members>,
        now_ms: u64,
    ) {
        if now_ms >= self.next_ms {
            self.next_ms = now_ms + 1_000 * EVERY_S.max(view.servers.len() as u64);
            if let Some(members) = members() {
                self.survey(&members, view);
            }
        }
        view.largest_namespaces.clone_from(&self.shares);
    }

    pub(super) fn name(&self, slot: Slot) -> String {
        let others =
            if self.grouped.contains(&slot) { " (with those moved to the same servers)" } else { "" };
        self.names.get(&slot).cloned().unwrap_or_default() + others
    }

    fn survey(&mut self, members: &Members, view: &View) {
        let (statuses, layout) = (members.each(Client::status), members.record.layout());
        let all = NamespaceUsage::of_cluster(statuses.values().flatten()).into_values();
        let all = Vec::from_iter(all.filter_map(|it| Some((Slot::new(it.slot)?, it))));
        let rates = view.servers.iter().filter_map(|it| Some(it.report.load?.of(Resource::Operations)));
        let operations: u64 = rates.map(|it| u64::from(it.soon.min(it.peak))).sum();
        let sharded_rate = operations.saturating_sub(all.iter().map(|(_, it)| it.commands_per_s).sum())
            * layout.replicas() as u64
            / view.servers.len() as u64;
        let pins = layout.spec().pins();
        let is_manual = |slot: Slot| pins.get(&slot).is_some_and(|it| it.is_manual);
        self.grouped.clear();
        self.shares.clear();
        for (server, status) in statuses {
            let Ok(status) = status else { continue };
            let owned = || all.iter().filter(|(slot, _)| layout.owners(*slot).contains(&server));
            let beside = |total: u64, of: fn(&NamespaceUsage) -> u64| {
                total.saturating_sub(owned().map(|(_, it)| of(it)).sum())
            };
            let sharded_keys = beside(status.metrics.total(MetricGroup::Own, "live_keys"), |it| it.keys);
            // Without sharded keys, the rest of the tables is garbage of the namespaces.
            let table_bytes =
                if sharded_keys == 0 { 0 } else { status.metrics.total(MetricGroup::Engine, "table_bytes") };
            self.note_clients(
                server,
                &status.namespaces,
                sharded_rate + owned().map(|(_, it)| it.commands_per_s).sum::<u64>(),
            );
            for resource in Resource::ALL {
                let (of, sharded): (fn(&NamespaceUsage) -> u64, u64) = match resource {
                    Resource::Disk => (|it| it.bytes, beside(table_bytes, |it| it.bytes)),
                    Resource::Memory => (|it| it.keys, sharded_keys),
                    Resource::Cpu | Resource::Operations => (|it| it.commands_per_s, sharded_rate),
                };
                let whole = (sharded + owned().map(|(_, it)| of(it)).sum::<u64>()).max(1);
                let uses = Vec::from_iter(owned().map(|(slot, it)| (of(it), *slot)));
                let Some((used, slot)) = largest_unit(&uses, is_manual) else { continue };
                if !uses.contains(&(used, slot)) {
                    self.grouped.insert(slot);
                }
                let permille = (used.saturating_mul(1_000) / whole) as u32;
                self.shares.push(NamespaceShare { server, resource, slot, permille });
            }
        }
        self.names = all.into_iter().map(|(slot, it)| (slot, it.name)).collect();
    }

    /// Clients also load the server that they are connected to, which need not be an owner.
    fn note_clients(&mut self, server: MemberNumber, local: &[NamespaceUsage], other_rate: u64) {
        let Some(busiest) = local.iter().max_by_key(|it| it.commands_per_s) else { return };
        let Some(slot) = Slot::new(busiest.slot) else { return };
        let whole = (other_rate + local.iter().map(|it| it.commands_per_s).sum::<u64>()).max(1);
        let permille = (busiest.commands_per_s * 1_000 / whole) as u32;
        let share = |resource| NamespaceShare { server, resource, slot, permille };
        self.shares.extend([Resource::Cpu, Resource::Operations].map(share));
    }
}

/// The largest use of a server that no plan can divide, and the largest namespace in it. Plans leave all namespaces that an operator has
/// moved there, so these count as one.
fn largest_unit(uses: &[(u64, Slot)], is_manual: impl Fn(Slot) -> bool) -> Option<(u64, Slot)> {
    let manual = || uses.iter().copied().filter(|(_, slot)| is_manual(*slot));
    let together = manual().max().map(|(_, slot)| (manual().map(|(used, _)| used).sum::<u64>(), slot));
    uses.iter().copied().chain(together).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_that_an_operator_has_moved_count_as_one() {
        let [small, medium, large] = [1, 2, 3].map(|it| Slot::new(it).unwrap());
        let uses = [(20, small), (30, medium), (40, large)];
        assert_eq!(largest_unit(&uses, |slot| slot == small), Some((40, large)));
        assert_eq!(largest_unit(&uses, |slot| slot != large), Some((50, medium)));
    }
}
