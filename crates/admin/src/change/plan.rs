//! A planned change: what it leads to, what it costs, and what may go wrong.

use super::{
    disks::{DiskForecast, FULL},
    facts::ClusterFacts,
    moves::{Move, NamespaceMove, moves, namespace_moves, received},
    possible,
    request::ChangeRequest,
    target_layout::{TargetLayout, target_layout},
    warnings::warnings,
};
use crate::{
    error::{Result, err},
    members::Members,
    random::{FillRandom, os_random},
    tolerance::FaultTolerance,
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::InvalidStep,
    placement::{layout::Layout, scale::DiskFills},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes that a server copies per second on two cores under client load. Assumed until a member has measured its own rate.
const BYTES_PER_S: u64 = 30 << 20;
/// Small slots that a server copies per second, measured in the same way.
const SLOTS_PER_S: u64 = 4_000;

/// What a change leads to, and what it costs.
#[derive(Clone, Debug)]
pub struct ChangePlan {
    /// The layout after the change.
    pub target: TargetLayout,
    /// The data that is copied.
    pub moves: Vec<Move>,
    /// The namespaces that move.
    pub namespaces: Vec<NamespaceMove>,
    /// An estimate of how full the disks are before and after.
    pub disks: [DiskFills; 2],
    /// The members before and after.
    pub shares: Vec<Share>,
    /// Copies of every key, before and after.
    pub replicas: [u8; 2],
    /// The copies in each data centre, before and after; empty if they are spread evenly.
    pub by_dc: [BTreeMap<String, u8>; 2],
    /// The placement and the failures that it survives, before and after.
    pub tolerance: [FaultTolerance; 2],
    /// The expected time of the copying, in milliseconds.
    pub takes_ms: u64,
    /// The measured bytes per second on which that time rests. `None`: the rate is assumed.
    pub copy_rate: Option<u64>,
    /// A sentence for each risk.
    pub warnings: Vec<String>,
}

/// A member's share of the data. Each pair has the values before and after the change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Share {
    /// Its number.
    pub member: MemberNumber,
    /// Its cluster port.
    pub address: String,
    /// `stays`, `joins`, `leaves` or `dead`.
    pub part: &'static str,
    /// Its data centre.
    pub dc: String,
    /// The weight; 0 while the server is not a member.
    pub weight: [u16; 2],
    /// Slots that it owns.
    pub slots: [u32; 2],
    /// Its slots in thousandths of all replicas of all slots.
    pub share: [u32; 2],
}

/// Asks the members and the new servers, and plans the change. Changes nothing.
pub fn plan(members: &Members, request: &ChangeRequest) -> Result<ChangePlan> {
    plan_from(&ClusterFacts::ask(members, request.new_servers())?, request, &mut os_random)
}

pub(super) fn plan_from(
    facts: &ClusterFacts,
    request: &ChangeRequest,
    random: FillRandom<'_>,
) -> Result<ChangePlan> {
    let target = target_layout(facts, request, random)?;
    let copy = facts
        .record
        .begin(target.spec.clone(), target.dead.clone())
        .map_err(|error| err!(Invalid, "{}", InvalidStep::Layout(error)))?;
    facts.record.may_be_followed_by(&copy, &|_| true).map_err(|step| err!(Invalid, "{step}"))?;
    possible::check(facts, &copy)?;
    let moves = moves(facts, &copy);
    let next = &*copy.next().expect("the record begins a change").layout;
    let layouts = [&**facts.record.layout(), next];
    let disks = DiskForecast::new(facts);
    Ok(ChangePlan {
        namespaces: namespace_moves(facts, next),
        disks: layouts.map(|layout| disks.under(layout)),
        shares: shares(facts.record.layout(), next, &target.dead),
        replicas: layouts.map(|layout| layout.spec().replicas),
        by_dc: layouts.map(|layout| layout.spec().replicas_by_dc.clone()),
        tolerance: layouts.map(FaultTolerance::of),
        takes_ms: takes_ms(received(&moves).into_values(), facts.copy_rate, facts.pace),
        copy_rate: facts.copy_rate,
        warnings: warnings(facts, &copy, &moves),
        moves,
        target,
    })
}

fn shares(before: &Layout, after: &Layout, dead: &[MemberNumber]) -> Vec<Share> {
    let layouts = [before, after];
    let slots = layouts.map(|layout| layout.shares().into_iter().collect::<BTreeMap<_, _>>());
    let all = slots.each_ref().map(|slots| slots.values().sum::<u32>().max(1));
    let members = slots.iter().flat_map(BTreeMap::keys).copied().collect::<BTreeSet<_>>();
    let share = |number: MemberNumber| {
        let of = layouts.map(|layout| layout.member(number));
        let slots = slots.each_ref().map(|slots| slots.get(&number).copied().unwrap_or(0));
        let member = of[1].or(of[0]).expect("the number is from one of the layouts");
        Share {
            member: number,
            address: member.addresses.cluster.clone(),
            dc: member.dc.clone(),
            part: match of {
                [None, _] => "joins",
                [_, None] if dead.contains(&number) => "dead",
                [_, None] => "leaves",
                _ => "stays",
            },
            weight: of.map(|member| member.map_or(0, |member| member.weight)),
            slots,
            share: [0, 1].map(|at| (u64::from(slots[at]) * 1_000 / u64::from(all[at])) as u32),
        }
    };
    members.into_iter().map(share).collect()
}

impl ChangePlan {
    /// How full the fullest disk gets, in percent, if it gets full, and fuller than any was before. Such a change may never end, so
    /// nothing may begin it unless an operator has read the plan.
    pub fn overfill_percent(&self) -> Option<u32> {
        let [before, after] = self.disks.each_ref().map(DiskFills::fullest_permille);
        (after > before.clamp((FULL * 1e3) as u32, 1_000)).then_some(after / 10)
    }

    /// The total slots, keys and bytes to copy.
    pub fn total(&self) -> [u64; 3] {
        let sum = |part: fn(&Move) -> u64| self.moves.iter().map(part).sum();
        [sum(|moved| moved.slots), sum(|moved| moved.keys), sum(|moved| moved.bytes)]
    }

    /// The plan as `clockwise cluster plan --json` prints it.
    pub fn json(&self) -> Value {
        let before_after = |[before, after]: [Value; 2]| json!({ "before": before, "after": after });
        let share = |share: &Share| {
            json!({
                "member": share.member.to_string(),
                "part": share.part,
                "address": share.address,
                "dc": share.dc,
                "weight": before_after(share.weight.map(Value::from)),
                "slots": before_after(share.slots.map(Value::from)),
                "share": before_after(share.share.map(|share| json!(f64::from(share) / 1_000.0))),
            })
        };
        let moved = |moved: &Move| {
            json!({
                "from": moved.from.to_string(), "to": moved.to.to_string(),
                "slots": moved.slots, "keys": moved.keys, "bytes": moved.bytes,
            })
        };
        let namespace = |it: &NamespaceMove| {
            let owners = it.owners.each_ref().map(|owners| owners.iter().map(ToString::to_string).collect());
            json!({
                "name": it.name, "bytes": it.bytes, "commands_per_s": it.commands_per_s,
                "owners": before_after(owners), "proposer": it.proposer.map(|it| it.to_string()),
            })
        };
        let [slots, keys, bytes] = self.total();
        json!({
            "epoch": self.target.spec.epoch.0,
            "replicas": before_after(self.replicas.map(Value::from)),
            "replicas_by_dc": before_after(self.by_dc.each_ref().map(|by_dc| json!(by_dc))),
            "fault_tolerance": before_after(self.tolerance.each_ref().map(|tolerance| json!(tolerance))),
            "members": self.shares.iter().map(share).collect::<Vec<_>>(),
            "moves": self.moves.iter().map(moved).collect::<Vec<_>>(),
            "namespaces": self.namespaces.iter().map(namespace).collect::<Vec<_>>(),
            "slots": slots,
            "keys": keys,
            "bytes": bytes,
            "expected_ms": self.takes_ms,
            "measured_bytes_per_s": self.copy_rate,
            "warnings": self.warnings,
        })
    }
}

/// How long the copying takes, in milliseconds. Members copy concurrently. `pace` limits each, in bytes per second.
pub(super) fn takes_ms(
    received: impl Iterator<Item = (u64, u64)>,
    measured: Option<u64>,
    pace: Option<u64>,
) -> u64 {
    let bytes_per_s = measured.unwrap_or(BYTES_PER_S).min(pace.unwrap_or(u64::MAX)).max(1);
    let takes = |(slots, bytes): (u64, u64)| {
        (bytes.saturating_mul(1_000) / bytes_per_s).saturating_add(slots.saturating_mul(1_000) / SLOTS_PER_S)
    };
    received.map(takes).max().unwrap_or(0)
}
