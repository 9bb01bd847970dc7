//! Places the namespaces in the layout of a plan. Does no I/O.

use super::{
    balance::{Demand, Host, balance},
    disks::{DiskForecast, FULL},
    facts::ClusterFacts,
    request::{ChangeRequest, NamespaceTarget},
};
use crate::{
    address::without_password,
    amounts::size,
    error::{Result, bail, ensure, err},
    names::{find_member, listed},
    view::NamespaceUsage,
};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::{SCALE_AIM_PERMILLE, SLOTS},
    placement::layout::{Layout, LayoutSpec, Member, OwnerRule, Placement, SlotPin},
    records::slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// A namespace with less than this part of a server's share follows the ring.
const LEAST_WEIGHED: f64 = 0.01;
/// The most namespaces that one plan weighs. Each pin splits a row of the routing map.
const MOST_WEIGHED: usize = 256;
/// Less load than this, in all namespaces together, is not worth a move.
const IDLE_COMMANDS_PER_S: f64 = 50.0;
const IDLE_CORES: f64 = 0.05;
/// Nor are bytes, if all namespaces together have less than this part of the sharded keyspace.
const NEGLIGIBLE_SIZE: f64 = 0.05;
/// A disk may be this full at no cost. Less than the default target of automatic scaling.
const TOLERATED_FILL: f64 = 0.6;

/// Why namespaces cannot have owners of their own in this layout.
pub(super) fn obstacle(next: &LayoutSpec) -> Option<&'static str> {
    (next.placement() == Placement::Hashed)
        .then_some("the cluster has hashed virtual nodes: convert it with `clockwise cluster plan --placement allocated`")
}

/// Pins the namespaces that the request moves, and those that matter for an even load.
pub(super) fn place(facts: &ClusterFacts, request: &ChangeRequest, next: LayoutSpec) -> Result<LayoutSpec> {
    if let Some(why) = obstacle(&next) {
        ensure!(!request.concerns_namespaces(), Incompatible, "namespaces cannot move, because {why}");
        return Ok(next);
    }
    // A replacement inherits the pins with the other virtual nodes.
    if request.keeps_shares() && !request.concerns_namespaces() {
        return Ok(next);
    }
    let invalid = |error| err!(Invalid, "the layout is not valid: {error}");
    let ring = next.with_pins(&BTreeMap::new()).and_then(Layout::new).map_err(invalid)?;
    let aim =
        request.disk_target_permille.map_or(1.0, |it| f64::from(it) * f64::from(SCALE_AIM_PERMILLE) / 1e6);
    let mut planner = PinPlanner::new(facts, &ring, TOLERATED_FILL.min(aim));
    match &request.namespace {
        Some(target) => planner.move_one(target)?,
        None => planner.rebalance(None),
    }
    ring.spec().clone().with_pins(&planner.pins).map_err(invalid)
}

struct PinPlanner<'a> {
    facts: &'a ClusterFacts,
    /// The next layout without pins.
    ring: &'a Layout,
    rule: OwnerRule<'a>,
    disks: DiskForecast<'a>,
    tolerated_fill: f64,
    pins: BTreeMap<Slot, SlotPin>,
}

impl<'a> PinPlanner<'a> {
    /// Begins with the present pins of the namespaces that still exist or have keys.
    fn new(facts: &'a ClusterFacts, ring: &'a Layout, tolerated_fill: f64) -> PinPlanner<'a> {
        let (rule, disks) = (OwnerRule::of(ring), DiskForecast::new(facts));
        let mut planner = PinPlanner { facts, ring, rule, disks, tolerated_fill, pins: BTreeMap::new() };
        for (slot, pin) in facts.record.layout().spec().pins() {
            if facts.namespaces.contains_key(&slot) || facts.slots_in_use.contains(&slot) {
                let (owners, chosen) = (planner.unmoved(slot), planner.successors(&pin.owners));
                // The operator's choice ends when the layout no longer allows it.
                let lasts = chosen.len() == pin.owners.len()
                    && owners.iter().zip(&chosen).all(|(one, other)| one == other);
                planner.pins.insert(slot, SlotPin { is_manual: pin.is_manual && lasts, owners });
            }
        }
        planner
    }

    /// The members that continue present ones in the next layout.
    fn successors(&self, members: &[MemberNumber]) -> Vec<MemberNumber> {
        let seeds = members.iter().filter_map(|it| Some(self.facts.record.layout().member(*it)?.token_seed));
        seeds
            .filter_map(|seed| Some(self.ring.spec().members.iter().find(|it| it.token_seed == seed)?.number))
            .collect()
    }

    /// The allowed owners that are closest to the present ones.
    fn unmoved(&self, slot: Slot) -> Vec<MemberNumber> {
        let present = self.facts.record.layout();
        let mut preferred = self.successors(present.owners(slot));
        let proposer = present.pinned_proposer(slot).or_else(|| self.facts.proposers.get(&slot).copied());
        preferred.sort_by_key(|it| Some(*it) != proposer);
        let others = self.ring.owners(slot).iter().chain(self.ring.stand_ins(slot));
        preferred.extend(others.filter(|it| !self.is_down(**it)));
        self.rule.choose(&preferred)
    }

    fn is_down(&self, member: MemberNumber) -> bool {
        self.facts.members.get(&member).is_some_and(|it| !it.up)
    }

    fn move_one(&mut self, NamespaceTarget { name, servers }: &NamespaceTarget) -> Result<()> {
        let Some((&slot, namespace)) = self.facts.namespaces.iter().find(|(_, it)| it.name == *name) else {
            bail!(NotFound, "there is no namespace {name}: see `clockwise namespace list`");
        };
        if servers.is_empty() {
            self.pins.insert(slot, SlotPin { owners: self.unmoved(slot), is_manual: false });
            self.rebalance(Some(slot));
            return Ok(());
        }
        let wanted = self.named(servers)?;
        let owners = self.rule.choose(&[&wanted[..], &self.unmoved(slot)].concat());
        if !owners.starts_with(&wanted) {
            let places = wanted.iter().filter_map(|it| self.ring.member(*it));
            bail!(
                Invalid,
                "{name} cannot move to {}: its copies must be spread over data centres and racks like those of all keys. \
                 The closest choice is {}",
                listed(places.map(|it| format!("{} (rack {} in {})", it.number, it.rack, it.dc))),
                listed(&owners)
            );
        }
        let (bytes, holders) =
            (self.disks.most_bytes_of(slot, namespace), self.facts.record.layout().owners(slot));
        for member in owners.iter().filter(|it| !holders.contains(it)).filter_map(|it| self.ring.member(*it))
        {
            if let Some(free) = self.facts.free_bytes(member).filter(|free| *free <= bytes) {
                let (number, bytes, free) = (member.number, size(bytes), size(free));
                bail!(
                    Invalid,
                    "the disk of {number} has no room for {name}: it needs up to {bytes}, and {free} are free for data"
                );
            }
        }
        self.pins.insert(slot, SlotPin { owners, is_manual: true });
        Ok(())
    }

    /// The members with these names or cluster ports.
    fn named(&self, servers: &[String]) -> Result<Vec<MemberNumber>> {
        let (members, copies, mut found) = (&self.ring.spec().members, self.ring.replicas(), Vec::new());
        for server in servers {
            let by_address = || Some(members.iter().find(|it| it.addresses.cluster == *server)?.number);
            let Some(member) = find_member(members, server).or_else(by_address) else {
                let (server, all) = (without_password(server), listed(members.iter().map(|it| it.number)));
                bail!(Invalid, "there is no member {server}. The members are {all}");
            };
            ensure!(!found.contains(&member), Invalid, "--to names {member} twice");
            ensure!(
                !self.is_down(member),
                Unavailable,
                "{member} is down: start it, or choose another server"
            );
            found.push(member);
        }
        ensure!(
            found.len() <= copies,
            Invalid,
            "--to names {} servers, but a namespace has {copies} copies",
            found.len()
        );
        Ok(found)
    }

    /// Moves the namespaces that matter, or `only` one.
    fn rebalance(&mut self, only: Option<Slot>) {
        let members = &self.ring.spec().members;
        let numbers = |owners: &[usize]| Vec::from_iter(owners.iter().map(|at| members[*at].number));
        let allows = |demand: &Demand, owners: &[usize]| {
            let (chosen, first) = (numbers(owners), demand.owners[0]);
            let gets_work = |at: &usize| !demand.owners.contains(at) || *at == owners[0] && *at != first;
            !owners.iter().any(|at| gets_work(at) && self.is_down(members[*at].number))
                && self.rule.choose(&chosen) == chosen
        };
        let demands = self.demands(only);
        let balanced = balance(&self.hosts(), &demands, &allows);
        for ((slot, demand), owners) in self.facts.namespaces.keys().zip(demands).zip(balanced) {
            if demand.may_move {
                self.pins.insert(*slot, SlotPin { owners: numbers(&owners), is_manual: false });
            }
        }
    }

    fn hosts(&self) -> Vec<Host> {
        let before = BTreeMap::from_iter(self.facts.record.layout().shares());
        let host = |(member, (number, slots)): (&Member, (MemberNumber, u32))| {
            let gained = self.disks.bytes_in(slots.saturating_sub(before.get(&number).copied().unwrap_or(0)));
            Host {
                share: f64::from(slots) / f64::from(SLOTS) / self.ring.replicas() as f64,
                other_bytes: self.disks.bytes_in(slots),
                capacity_bytes: self.disks.capacity(member),
                tolerated_fill: self.tolerated_fill,
                free_bytes: self
                    .facts
                    .free_bytes(member)
                    .map_or(f64::INFINITY, |free| (free as f64 - gained).max(0.0)),
            }
        };
        self.ring.spec().members.iter().zip(self.ring.shares()).map(host).collect()
    }

    /// In the order of the slots.
    fn demands(&self, only: Option<Slot>) -> Vec<Demand> {
        let (all, members) = (&self.facts.namespaces, &self.ring.spec().members);
        let total = |of: fn(&NamespaceUsage) -> f64| all.values().map(of).sum::<f64>();
        let bytes = total(|it| it.bytes as f64).max(NEGLIGIBLE_SIZE * self.disks.sharded_bytes).max(1.0);
        let commands = total(|it| it.mean_commands_per_s).max(IDLE_COMMANDS_PER_S);
        let cores = total(|it| it.cpu_cores);
        // CPU time shows what commands cost, but their rate is steadier. Small CPU figures are mostly noise.
        let load = |it: &NamespaceUsage| {
            let by_rate = it.mean_commands_per_s / commands;
            [by_rate, if cores < IDLE_CORES { by_rate } else { it.cpu_cores / cores }]
        };
        let shares = |it: &NamespaceUsage| (it.bytes as f64 / bytes, load(it));
        // On a full disk even an idle namespace gets its writes refused.
        let has_full_disk =
            f64::from(self.disks.under(self.facts.record.layout()).fullest_permille()) > 1e3 * FULL;
        let mut weights = Vec::from_iter(
            all.iter().map(|(slot, it)| (load(it).into_iter().fold(shares(it).0, f64::max), *slot)),
        );
        weights.retain(|(weight, slot)| {
            self.pins
                .get(slot)
                .map_or(has_full_disk || weight * members.len() as f64 >= LEAST_WEIGHED, |pin| !pin.is_manual)
        });
        weights.sort_by(|one, other| other.0.total_cmp(&one.0));
        let weighed = BTreeSet::from_iter(weights.iter().take(MOST_WEIGHED).map(|(_, slot)| *slot));
        let indexes = |owners: &[MemberNumber]| {
            owners
                .iter()
                .filter_map(|owner| members.binary_search_by_key(owner, |it| it.number).ok())
                .collect()
        };
        let demand = |(slot, namespace): (&Slot, &NamespaceUsage)| {
            let (may_move, (size, load)) =
                (only.map_or(weighed.contains(slot), |it| it == *slot), shares(namespace));
            let stays = may_move || only.is_some() || self.pins.contains_key(slot);
            let owners = if stays { indexes(&self.unmoved(*slot)) } else { indexes(self.ring.owners(*slot)) };
            let holders = indexes(self.facts.record.layout().owners(*slot));
            Demand {
                most_bytes: self.disks.most_bytes_of(*slot, namespace) as f64,
                bytes: self.disks.bytes_of(namespace),
                size,
                load,
                holders,
                owners,
                may_move,
            }
        };
        all.iter().map(demand).collect()
    }
}
