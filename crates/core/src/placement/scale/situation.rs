//! The cluster as the decision sees it, and the load of each data centre.
//!
//! The replicas of a data centre are on its own servers, so a new server relieves only its own data centre.

use super::{
    decision::Pressure,
    load::{Resource, ResourceLoad, ScaleReport, Usage},
    policy::Policy,
};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    records::slot::Slot,
};
use alloc::{collections::BTreeSet, vec::Vec};
use core::cmp::Reverse;

/// A member of the layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScaledServer {
    /// Its number.
    pub number: MemberNumber,
    /// A number for its data centre, as [`Layout::dc`](crate::placement::layout::Layout::dc) gives it.
    pub dc: u16,
    /// A number for its rack.
    pub rack: u16,
    /// Its weight.
    pub weight: u16,
    /// The member answers, and its heartbeat increases.
    pub up: bool,
    /// An operator has moved a namespace to the member, so it stays.
    pub is_chosen: bool,
    /// The member's last report.
    pub report: ScaleReport,
}

/// The part that one namespace has in a server's use of a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NamespaceShare {
    /// The server.
    pub server: MemberNumber,
    /// The resource.
    pub resource: Resource,
    /// The slot of the namespace.
    pub slot: Slot,
    /// Its part.
    pub permille: u32,
}

/// What a decision depends on, besides the policy.
#[derive(Clone, Debug)]
pub struct Situation {
    /// The members of the layout, by number.
    pub servers: Vec<ScaledServer>,
    /// N.
    pub replicas: u8,
    /// The replicas in each data centre, if the layout has such numbers.
    pub replicas_by_dc: Vec<(u16, u8)>,
    /// What the largest namespace causes at each server. Needed only while a target is exceeded.
    pub largest_namespaces: Vec<NamespaceShare>,
    /// A layout change is under way.
    pub changing: bool,
    /// The time since the last change, from [`History`](super::History).
    pub calm_ms: u64,
    /// How long the layout must be unchanged before the cluster shrinks, from [`History`](super::History).
    pub shrink_after_ms: u64,
    /// What a new server adds to the CPU capacity of each data centre, relative to a present one, if a [`GainMeter`](super::GainMeter) knows that.
    pub gains_permille: SmallMap<u16, u32>,
}

/// The servers of one data centre.
pub(super) struct DataCentre<'a> {
    pub(super) dc: u16,
    pub(super) servers: Vec<&'a ScaledServer>,
    /// In the order of `servers`.
    loads: Vec<ResourceLoad>,
}

impl Situation {
    /// The data centres with their servers; or a server whose load is not known.
    pub(super) fn dcs(&self) -> Result<Vec<DataCentre<'_>>, MemberNumber> {
        let numbers: BTreeSet<u16> = self.servers.iter().map(|server| server.dc).collect();
        let dc = |dc| {
            let servers: Vec<_> = self.servers.iter().filter(|server| server.dc == dc).collect();
            let loads = servers.iter().map(|server| server.report.load.ok_or(server.number));
            Ok(DataCentre { dc, loads: loads.collect::<Result<_, _>>()?, servers })
        };
        numbers.into_iter().map(dc).collect()
    }

    /// The expected load of each resource that has a target, in each data centre. Empty while the load of a server is not
    /// known.
    pub fn pressures(&self, policy: &Policy) -> Vec<Pressure> {
        let dcs = self.dcs().unwrap_or_default();
        dcs.iter().flat_map(|dc| dc.pressures(policy, |it| it.soon)).collect()
    }
}

impl DataCentre<'_> {
    /// The resource that is used most, relative to its target.
    pub(super) fn pressure(&self, policy: &Policy, value: fn(Usage) -> u32) -> Pressure {
        let nothing = Pressure { dc: self.dc, resource: Resource::Cpu, permille: 0 };
        let used = self.pressures(policy, value);
        used.fold(nothing, |most, next| if next.permille > most.permille { next } else { most })
    }

    /// The expected use of a resource by all servers together.
    pub(super) fn expected_sum(&self, resource: Resource) -> u64 {
        self.loads.iter().map(|load| u64::from(load.of(resource).soon)).sum()
    }

    /// The use of each resource that has a target, relative to that target.
    fn pressures(&self, policy: &Policy, value: fn(Usage) -> u32) -> impl Iterator<Item = Pressure> {
        Resource::ALL.into_iter().filter_map(move |resource| {
            let values = self.loads.iter().map(|load| u64::from(value(load.of(resource))));
            let used = match resource.holds_data() {
                true => values.max().unwrap_or(0),
                false => values.sum::<u64>() / self.loads.len().max(1) as u64,
            };
            let permille =
                u32::try_from(used * 1_000 / u64::from(policy.target(resource)?)).unwrap_or(u32::MAX);
            Some(Pressure { dc: self.dc, resource, permille })
        })
    }

    /// The servers that may leave, the cheapest first: from the rack with the most servers, because replicas are spread over
    /// racks; then with the lowest weight, and so the least data; then the newest.
    pub(super) fn cheapest_first(&self) -> Vec<&ScaledServer> {
        let in_rack = |rack| self.servers.iter().filter(|server| server.rack == rack).count();
        let mut servers = self.servers.clone();
        servers.retain(|it| !it.is_chosen);
        servers.sort_by_cached_key(|it| (Reverse(in_rack(it.rack)), it.weight, Reverse(it.number)));
        servers
    }

    /// The pressure after removing this server, whose data and clients move to the other servers.
    pub(super) fn without(&self, server: &ScaledServer, now: Pressure) -> Pressure {
        let all: u64 = self.servers.iter().map(|server| u64::from(server.weight)).sum();
        let rest = all.saturating_sub(u64::from(server.weight));
        let more = (u64::from(now.permille) * all).checked_div(rest);
        let permille = more.and_then(|more| u32::try_from(more).ok()).unwrap_or(u32::MAX);
        Pressure { permille, ..now }
    }
}
