//! Measures rings: how even the load is, and how much moves when a server joins or leaves. The test and
//! `examples/ring_table.rs` both use it, so that the table in the documentation shows what the test checks.
//!
//! The **ideal** is the most even load that the placement rule allows. It is proportional to weight, but a server holds
//! a slot at most once, and a data centre holds at most its fair part of the replicas.
//!
//! A **perfect ring** differs from the ideal. The first N different servers clockwise are like a draw without
//! replacement. After a heavy server is drawn, light ones get more than their part of the rest. So with weights 1:2:4
//! in one data centre, a server of weight 1 expects more than its ideal load. No number of virtual nodes changes that.
//! The load on a perfect ring is computed exactly here, and the measured load is compared with it.

use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Addresses, Layout, LayoutSpec, Member},
    records::slot::Slot,
    records::version::{DigestKey, TokenKey},
};
use std::collections::BTreeMap;

/// The number of replicas in all measurements.
pub const REPLICAS: u8 = 3;

/// A cluster to measure.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Servers.
    pub members: u32,
    /// Weights 1, 2, 4 in turn, or all 1.
    pub mixed: bool,
    /// Data centres.
    pub dcs: u32,
}

impl Shape {
    /// All 20 shapes of the table.
    pub fn all() -> Vec<Shape> {
        let mut shapes = Vec::new();
        for members in [3, 6, 12, 30, 99] {
            for mixed in [false, true] {
                shapes.extend([1, 3].map(|dcs| Shape { members, mixed, dcs }));
            }
        }
        shapes
    }

    /// Member `index` of the cluster with this seed. Each data centre gets both light and heavy members.
    pub fn member(self, index: u32, seed: u64) -> Member {
        let mut random = fastrand::Rng::with_seed(seed << 32 | u64::from(index));
        let weight = if self.mixed { [1, 2, 4][index as usize % 3] } else { 1 };
        Member {
            number: MemberNumber(index + 1),
            node: NodeId(core::array::from_fn(|_| random.u8(..))),
            token_seed: random.u64(..),
            positions: Vec::new(),
            weight,
            dc: format!("dc{}", (index + index / 3) % self.dcs),
            rack: String::new(),
            addresses: Addresses::default(),
        }
    }

    /// The cluster with this seed.
    pub fn layout(self, seed: u64) -> Layout {
        layout((0..self.members).map(|index| self.member(index, seed)).collect(), REPLICAS)
    }
}

/// A layout of these members.
pub fn layout(members: Vec<Member>, replicas: u8) -> Layout {
    let spec = LayoutSpec {
        cluster: [7; 16],
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: BTreeMap::new(),
        token_key: TokenKey([1; 16]),
        digest_key: DigestKey([2; 16]),
        members,
    };
    Layout::new(spec).expect("a well-formed layout")
}

/// The results for one seed. All loads are ratios to the planned load.
#[derive(Clone, Copy, Debug)]
pub struct Seed {
    /// Load of the most loaded server, relative to the ideal.
    pub most: f64,
    /// Load of the least loaded server, relative to the ideal.
    pub least: f64,
    /// Load of the most loaded server, relative to the ideal or the perfect ring, whichever is larger.
    pub most_of_possible: f64,
    /// Replicas that a join moves, relative to the new server's part.
    pub join: f64,
    /// Replicas that a leave moves, relative to the leaving server's part.
    pub leave: f64,
    /// How many replicas of one slot a join or a leave changed at most.
    pub changed: usize,
}

/// Measures the cluster, a join of one more member and a leave of one.
pub fn measure(shape: Shape, seed: u64) -> Seed {
    let layout = shape.layout(seed);
    let (ideal, perfect) = (ideal(&layout), perfect(&layout));
    let loads: Vec<f64> = layout.shares().iter().map(|&(_, slots)| f64::from(slots) / 16384.0).collect();
    let against =
        |part: &[f64]| -> Vec<f64> { loads.iter().zip(part).map(|(load, part)| load / part).collect() };
    let possible: Vec<f64> = ideal.iter().zip(&perfect).map(|(ideal, perfect)| ideal.max(*perfect)).collect();
    let newcomer = shape.members;
    let mut members = layout.spec().members.clone();
    members.push(shape.member(newcomer, seed));
    let larger = self::layout(members, REPLICAS);
    let (join, join_changed) = movement(&larger, &layout, newcomer as usize);
    let leaver = seed as usize * 7 % shape.members as usize;
    let mut members = layout.spec().members.clone();
    members.remove(leaver);
    let smaller = self::layout(members, REPLICAS);
    let (leave, leave_changed) = movement(&layout, &smaller, leaver);
    Seed {
        most: against(&ideal).into_iter().fold(0.0, f64::max),
        least: against(&ideal).into_iter().fold(f64::MAX, f64::min),
        most_of_possible: against(&possible).into_iter().fold(0.0, f64::max),
        join,
        leave,
        changed: join_changed.max(leave_changed),
    }
}

/// What moves between two clusters that differ in one server. Returns the replicas that change their server, relative
/// to that server's part on a perfect ring, and how many of one slot do so at most. The result is the same for a join
/// and a leave.
fn movement(larger: &Layout, smaller: &Layout, server: usize) -> (f64, usize) {
    let part = perfect(larger)[server] * 16384.0;
    let (mut moved, mut most) = (0, 0);
    for slot in Slot::all() {
        let (more, fewer) = (larger.owners(slot), smaller.owners(slot));
        let changed = more.iter().filter(|owner| !fewer.contains(owner)).count();
        moved += changed;
        most = most.max(changed);
    }
    (moved as f64 / part, most)
}

/// The most even load that the rule allows, in replicas per slot for each member.
pub fn ideal(layout: &Layout) -> Vec<f64> {
    let members = &layout.spec().members;
    let mut dcs: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    members.iter().enumerate().for_each(|(at, member)| dcs.entry(&member.dc).or_default().push(at));
    let owners = members.len().min(usize::from(layout.spec().replicas));
    let fair = owners.div_ceil(dcs.len());
    let weight_of = |at: &usize| f64::from(members[*at].weight);
    let weights: Vec<f64> = dcs.values().map(|dc| dc.iter().map(weight_of).sum()).collect();
    let caps: Vec<f64> = dcs.values().map(|dc| dc.len().min(fair) as f64).collect();
    let mut parts = vec![0.0; members.len()];
    for (dc, part) in dcs.values().zip(pour(owners as f64, &weights, &caps)) {
        let weights: Vec<f64> = dc.iter().map(weight_of).collect();
        for (&at, part) in dc.iter().zip(pour(part, &weights, &vec![1.0; dc.len()])) {
            parts[at] = part;
        }
    }
    parts
}

/// Splits `total` in proportion to the weights, but gives none more than its cap.
pub fn pour(total: f64, weights: &[f64], caps: &[f64]) -> Vec<f64> {
    let mut full = vec![false; weights.len()];
    loop {
        let capped: f64 = caps.iter().zip(&full).filter(|&(_, full)| *full).map(|(cap, _)| cap).sum();
        let open: f64 = weights.iter().zip(&full).filter(|&(_, full)| !full).map(|(weight, _)| weight).sum();
        let part = |at: usize| if full[at] { caps[at] } else { (total - capped) * weights[at] / open };
        let parts: Vec<f64> = (0..weights.len()).map(part).collect();
        let over: Vec<usize> =
            (0..parts.len()).filter(|&at| !full[at] && parts[at] > caps[at] + 1e-9).collect();
        if over.is_empty() {
            return parts;
        }
        over.into_iter().for_each(|at| full[at] = true);
    }
}

/// The expected load on a perfect ring, where the next server clockwise is drawn from the rest in proportion to weight.
/// Exact for one data centre, and for as many data centres as replicas, where each draws one of its own servers.
pub fn perfect(layout: &Layout) -> Vec<f64> {
    let members = &layout.spec().members;
    let owners = members.len().min(usize::from(layout.spec().replicas));
    let mut dcs: BTreeMap<&str, BTreeMap<u16, u32>> = BTreeMap::new();
    for member in members {
        *dcs.entry(&member.dc).or_default().entry(member.weight).or_default() += 1;
    }
    assert!(dcs.len() == 1 || dcs.len() == owners, "no exact answer for this many data centres");
    let expected: BTreeMap<&str, BTreeMap<u16, f64>> = dcs
        .iter()
        .map(|(&dc, classes)| {
            let mut drawn = BTreeMap::new();
            draw(classes, owners / dcs.len(), 1.0, &mut drawn);
            (dc, drawn.into_iter().map(|(weight, sum)| (weight, sum / f64::from(classes[&weight]))).collect())
        })
        .collect();
    members.iter().map(|member| expected[member.dc.as_str()][&member.weight]).collect()
}

/// Draws `count` servers without replacement. Adds to `drawn` how many of each weight are expected.
fn draw(classes: &BTreeMap<u16, u32>, count: usize, chance: f64, drawn: &mut BTreeMap<u16, f64>) {
    let total: f64 = classes.iter().map(|(&weight, &left)| f64::from(weight) * f64::from(left)).sum();
    for (&weight, &left) in classes.iter().filter(|&(_, &left)| count > 0 && left > 0) {
        let chance = chance * f64::from(weight) * f64::from(left) / total;
        *drawn.entry(weight).or_default() += chance;
        let mut rest = classes.clone();
        rest.insert(weight, left - 1);
        draw(&rest, count - 1, chance, drawn);
    }
}

/// The mean of some figure over seeds.
pub fn mean(seeds: &[Seed], figure: impl Fn(&Seed) -> f64) -> f64 {
    seeds.iter().map(figure).sum::<f64>() / seeds.len() as f64
}

/// The largest of some figure over seeds.
pub fn highest(seeds: &[Seed], figure: impl Fn(&Seed) -> f64) -> f64 {
    seeds.iter().map(figure).fold(f64::MIN, f64::max)
}

/// The smallest of some figure over seeds.
pub fn lowest(seeds: &[Seed], figure: impl Fn(&Seed) -> f64) -> f64 {
    seeds.iter().map(figure).fold(f64::MAX, f64::min)
}
