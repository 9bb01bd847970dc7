//! Measures allocated layouts through random joins and leaves. The tests and `examples/ring_table.rs` both use it.

use super::measure::{REPLICAS, Shape, layout, pour};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::{Layout, LayoutSpec, Member, Placement},
    records::slot::Slot,
};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

/// A cluster in one data centre whose members change.
pub struct Churn {
    /// The newest layout.
    pub layout: Layout,
    /// The highest ratio of a server's load to its possible share so far.
    pub most: f64,
    /// For each step: the replicas that moved, relative to the least possible.
    moved: Vec<f64>,
    newcomers: Box<dyn Iterator<Item = Member>>,
    rng: Rng,
}

impl Churn {
    /// A new cluster. Each server gets a random one of the weights and of the racks.
    pub fn new(servers: usize, weights: &'static [u16], racks: u32, seed: u64) -> Churn {
        let mut rng = Rng::with_seed(seed);
        let mut draws = rng.fork();
        let mut newcomers = Box::new((0..).map(move |index| Member {
            weight: weights[draws.usize(..weights.len())],
            rack: draws.u32(..racks).to_string(),
            ..Shape { members: 0, mixed: false, dcs: 1 }.member(index, seed)
        }));
        let spec = layout(newcomers.by_ref().take(servers).collect(), REPLICAS).spec().clone();
        let layout = spec.placed(Placement::Allocated).and_then(Layout::new).expect("a layout");
        Churn { most: most_loaded(&layout), layout, moved: Vec::new(), newcomers, rng }
    }

    /// Makes steps, of which this percentage are joins. At least three servers stay.
    pub fn run(mut self, steps: usize, join_percent: u32) -> Churn {
        for _ in 0..steps {
            let mut members = self.layout.spec().members.clone();
            if members.len() <= 3 || self.rng.u32(..100) < join_percent {
                members.extend(self.newcomers.next());
            } else {
                members.remove(self.rng.usize(..members.len()));
            }
            let spec = LayoutSpec { members, ..self.layout.spec().clone() };
            let next = spec.placed_after(&self.layout, &[]).and_then(Layout::new).expect("a layout");
            let before = possible(&self.layout);
            let growth = possible(&next)
                .into_iter()
                .map(|(member, share)| share - before.get(&member).unwrap_or(&0.0));
            let least: f64 = growth.filter(|growth| *growth > 0.0).sum();
            self.moved.push(gains(&self.layout, &next).count() as f64 / least);
            self.most = self.most.max(most_loaded(&next));
            self.layout = next;
        }
        self
    }

    /// What a step has moved on average, relative to the least possible.
    pub fn moved(&self) -> f64 {
        self.moved.iter().sum::<f64>() / self.moved.len().max(1) as f64
    }

    /// The percentage of all sets of three servers that alone hold some slot.
    pub fn triples(&self) -> f64 {
        let sets: BTreeSet<BTreeSet<_>> =
            Slot::all().map(|slot| self.layout.owners(slot).iter().collect()).collect();
        let servers = self.layout.spec().members.len();
        (100 * sets.len() * 6) as f64 / (servers * (servers - 1) * (servers - 2)) as f64
    }
}

/// Each member once for every slot that it gains.
pub fn gains<'a>(before: &'a Layout, after: &'a Layout) -> impl Iterator<Item = MemberNumber> + 'a {
    Slot::all().flat_map(move |slot| {
        after.owners(slot).iter().copied().filter(move |it| !before.owners(slot).contains(it))
    })
}

fn most_loaded(layout: &Layout) -> f64 {
    let possible = possible(layout);
    layout.shares().iter().map(|(member, slots)| f64::from(*slots) / possible[member]).fold(0.0, f64::max)
}

/// The possible share of each member, in slots. A rack has at most one of the three replicas; of two racks, each has at most two.
fn possible(layout: &Layout) -> BTreeMap<MemberNumber, f64> {
    let mut racks: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
    layout.spec().members.iter().for_each(|member| racks.entry(&member.rack).or_default().push(member));
    let cap = 4usize.saturating_sub(racks.len()).max(1) as f64;
    let divide = |total: f64, members: &[&Member]| {
        let weights = Vec::from_iter(members.iter().map(|member| f64::from(member.weight)));
        BTreeMap::from_iter(members.iter().map(|member| member.number).zip(pour(
            total,
            &weights,
            &vec![1.0; weights.len()],
        )))
    };
    let (mut open, mut left, mut shares) =
        (Vec::from_iter(racks.into_values()), f64::from(REPLICAS), BTreeMap::new());
    loop {
        shares.extend(divide(left, &open.concat()));
        let is_over =
            |rack: &Vec<&Member>| rack.iter().map(|member| shares[&member.number]).sum::<f64>() > cap + 1e-9;
        let Some(over) = open.iter().position(is_over) else { break };
        shares.extend(divide(cap, &open.remove(over)));
        left -= cap;
    }
    shares.into_iter().map(|(member, share)| (member, share * 16384.0)).collect()
}
