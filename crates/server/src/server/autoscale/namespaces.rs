//! Finds out which part of each server's load its largest namespace causes. Gossip does not carry that, so the members are asked,
//! and only while a target is exceeded.

use clockwise_admin::{
    client::Client,
    members::Members,
    view::{MetricGroup, NamespaceUsage, StatusView},
};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{NamespaceShare, Resource, View},
    records::slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// The least time between two surveys. Every server makes them, so in a large cluster it is a second for each member.
const EVERY_S: u64 = 5;
/// The most CPU time that the commit log, compactions and HTTP are taken to need for namespaces, as a multiple of their measured time.
const MOST_OVERHEAD: f64 = 3.0;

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
            let rate = sharded_rate + owned().map(|(_, it)| it.commands_per_s).sum::<u64>();
            let is_kept = |slot: Slot| is_manual(slot) && layout.owners(slot).contains(&server);
            let cores = process_cores(view, server, &status);
            let cpu = measured_cpu(&status.namespaces, cores, sharded_rate as f64 / rate.max(1) as f64);
            for resource in Resource::ALL {
                if let (Resource::Cpu, Some((uses, sharded))) = (resource, &cpu) {
                    self.note_largest(server, resource, uses, *sharded, is_kept);
                    continue;
                }
                if matches!(resource, Resource::Cpu | Resource::Operations) {
                    self.note_clients(server, resource, &status.namespaces, rate);
                }
                let (of, sharded): (fn(&NamespaceUsage) -> u64, u64) = match resource {
                    Resource::Disk => (|it| it.bytes, beside(table_bytes, |it| it.bytes)),
                    Resource::Memory => (|it| it.keys, sharded_keys),
                    Resource::Cpu | Resource::Operations => (|it| it.commands_per_s, sharded_rate),
                };
                let uses = Vec::from_iter(owned().map(|(slot, it)| (of(it), *slot)));
                self.note_largest(server, resource, &uses, sharded, is_kept);
            }
        }
        self.names = all.into_iter().map(|(slot, it)| (slot, it.name)).collect();
    }

    fn note_largest(
        &mut self,
        server: MemberNumber,
        resource: Resource,
        uses: &[(u64, Slot)],
        sharded: u64,
        is_manual: impl Fn(Slot) -> bool,
    ) {
        let Some((used, slot)) = largest_unit(uses, is_manual) else { return };
        if !uses.contains(&(used, slot)) {
            self.grouped.insert(slot);
        }
        let whole = (sharded + uses.iter().map(|(used, _)| used).sum::<u64>()).max(1);
        let permille = (used.saturating_mul(1_000) / whole) as u32;
        self.shares.push(NamespaceShare { server, resource, slot, permille });
    }

    /// Clients also load the server that they are connected to, which need not be an owner.
    fn note_clients(
        &mut self,
        server: MemberNumber,
        resource: Resource,
        local: &[NamespaceUsage],
        other_rate: u64,
    ) {
        let Some(busiest) = local.iter().max_by_key(|it| it.commands_per_s) else { return };
        let Some(slot) = Slot::new(busiest.slot) else { return };
        let whole = (other_rate + local.iter().map(|it| it.commands_per_s).sum::<u64>()).max(1);
        let permille = (busiest.commands_per_s * 1_000 / whole) as u32;
        self.shares.push(NamespaceShare { server, resource, slot, permille });
    }
}

/// The cores that a server's process uses. It reports a share of at most one core for each shard.
fn process_cores(view: &View, server: MemberNumber, status: &StatusView) -> f64 {
    let load = view.servers.iter().find(|it| it.number == server).and_then(|it| it.report.load);
    let cpu = load.unwrap_or_default().of(Resource::Cpu);
    let machine = status.identity.capacity.as_ref().map(|it| it.millicores).filter(|it| *it > 0);
    let millicores = machine.unwrap_or(1_000).min(u64::from(status.shards) * 1_000);
    f64::from(cpu.soon.min(cpu.peak)) * millicores as f64 / 1e6
}

/// The CPU microseconds a second of each namespace at one server, and of the sharded keyspace. `None` if nothing is measured.
///
/// The sharded keyspace has no counter. Of the unmeasured time it gets its share of the commands, or all that is too much for overhead.
fn measured_cpu(
    local: &[NamespaceUsage],
    process_cores: f64,
    sharded_share: f64,
) -> Option<(Vec<(u64, Slot)>, u64)> {
    let micros = |cores: f64| (cores * 1e6).round() as u64;
    let measured: f64 = local.iter().map(|it| it.cpu_cores).sum();
    let rest = (process_cores - measured).max(0.0);
    let sharded = (rest * sharded_share).max(rest - measured * MOST_OVERHEAD);
    let uses = local.iter().filter_map(|it| Some((micros(it.cpu_cores), Slot::new(it.slot)?)));
    (measured > 0.0).then(|| (uses.collect(), micros(sharded)))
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
    fn cpu_is_attributed_by_measured_time_not_by_commands() {
        let largest = |cores: [f64; 3], process_cores, sharded_share| {
            let local = [(0_u16, 20), (1, 200), (2, 200)].map(|(slot, commands_per_s)| NamespaceUsage {
                slot,
                commands_per_s,
                cpu_cores: cores[usize::from(slot)],
                ..NamespaceUsage::default()
            });
            let (uses, sharded) = measured_cpu(&local, process_cores, sharded_share)?;
            let mut found = LargestNamespaces::default();
            found.note_largest(MemberNumber(1), Resource::Cpu, &uses, sharded, |_| false);
            found.shares.pop().map(|it| (it.slot.number(), it.permille))
        };
        let scripts = [0.36, 0.02, 0.02];
        assert_eq!(largest(scripts, 0.9, 0.0), Some((0, 900)), "overhead dilutes no share");
        assert_eq!(largest(scripts, 0.1, 0.5), Some((0, 900)), "the load of the process lags");
        assert_eq!(largest(scripts, 0.9, 0.8), Some((0, 450)), "many sharded commands");
        assert_eq!(largest([0.0, 0.02, 0.0], 0.86, 0.005), Some((1, 25)), "few heavy sharded commands");
        assert_eq!(largest([0.0; 3], 0.9, 0.0), None, "nothing is measured");
    }

    #[test]
    fn namespaces_that_an_operator_has_moved_count_as_one() {
        let [small, medium, large] = [1, 2, 3].map(|it| Slot::new(it).unwrap());
        let uses = [(20, small), (30, medium), (40, large)];
        assert_eq!(largest_unit(&uses, |slot| slot == small), Some((40, large)));
        assert_eq!(largest_unit(&uses, |slot| slot != large), Some((50, medium)));
    }
}
