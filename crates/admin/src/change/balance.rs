//! Chooses owners and proposers for namespaces by simulated annealing. `docs/internals/namespace-placement.md` gives the costs.
//!
//! Servers are indexes. The search is seeded, so the same figures give the same plan.

use super::disks::FULL;
use fastrand::Rng;

/// A server may have this multiple of its share at no cost.
const TOLERATED: f64 = 1.08;
/// A full disk outweighs any imbalance.
const FILL_COST: f64 = 100.0;
/// The cost of each namespace on a full disk, where even the smallest gets its writes refused.
const REFUSAL_COST: f64 = 0.5;
/// The cost of copying all data of all namespaces.
const COPY_COST: f64 = 0.01;
/// The cost of changing all namespaces, whose clients may have to reconnect.
const CHANGE_COST: f64 = 0.001;
const STEPS_PER_NAMESPACE: usize = 3_000;
const MOST_STEPS: usize = 120_000;
/// The temperatures at the first and the last step.
const TEMPERATURES: [f64; 2] = [3e-2, 1e-5];

/// What a server offers.
#[derive(Clone, Debug)]
pub(super) struct Host {
    /// Its share of the cluster. All add up to 1.
    pub(super) share: f64,
    /// The bytes that it will hold beside namespaces.
    pub(super) other_bytes: f64,
    /// The bytes that it can hold.
    pub(super) capacity_bytes: f64,
    /// The part of them that it may hold at no cost.
    pub(super) tolerated_fill: f64,
    /// The bytes that it can receive. The data that it gives away stays until the change is complete.
    pub(super) free_bytes: f64,
}

/// What a namespace needs.
#[derive(Clone, Debug)]
pub(super) struct Demand {
    /// The bytes of one copy.
    pub(super) bytes: f64,
    /// The free space that a new owner needs.
    pub(super) most_bytes: f64,
    /// Its share of the bytes of all namespaces.
    pub(super) size: f64,
    /// Its shares of their commands and of their CPU time. In a mean of the two, one could hide an excess of the other.
    pub(super) load: [f64; 2],
    /// The servers that have its data.
    pub(super) holders: Vec<usize>,
    /// Its owners unless a move is worthwhile. The first one is the proposer.
    pub(super) owners: Vec<usize>,
    pub(super) may_move: bool,
}

/// The sums of a server's namespaces.
#[derive(Clone, Copy, Default)]
struct Burden {
    namespaces: f64,
    size: f64,
    replicated: [f64; 2],
    proposed: [f64; 2],
    bytes: f64,
    received_bytes: f64,
}

impl Burden {
    fn cost(&self, host: &Host) -> f64 {
        let excess = |used: f64, limit: f64| if used > limit { (used - limit) * (used - limit) } else { 0.0 };
        let share = host.share.max(1e-6);
        let uneven = |part: f64| share * excess(part / share, TOLERATED);
        let overloaded = |[commands, cpu]: [f64; 2]| 0.5 * (uneven(commands) + uneven(cpu));
        let fill = (host.other_bytes + self.bytes) / host.capacity_bytes.max(1.0);
        // The sums have rounding errors.
        let stalls = if self.received_bytes > host.free_bytes + 1.0 { 1.0 } else { 0.0 };
        let refusals = if fill > FULL { REFUSAL_COST * self.namespaces } else { 0.0 };
        refusals
            + uneven(self.size)
            + overloaded(self.replicated)
            + overloaded(self.proposed)
            + FILL_COST * (excess(fill.min(1e3), host.tolerated_fill) + stalls)
    }
}

/// An assignment and its cost.
struct Annealing<'a> {
    hosts: &'a [Host],
    demands: &'a [Demand],
    owners: Vec<Vec<usize>>,
    burdens: Vec<Burden>,
    cost: f64,
}

impl Annealing<'_> {
    /// Adds a namespace to the sums of its owners, or subtracts it.
    fn count(&mut self, at: usize, sign: f64) {
        let (demand, owners) = (&self.demands[at], &self.owners[at]);
        let part = sign / owners.len() as f64;
        let with_load = |sum: [f64; 2], by: f64| [sum[0] + by * demand.load[0], sum[1] + by * demand.load[1]];
        for &owner in owners {
            let (burden, host) = (&mut self.burdens[owner], &self.hosts[owner]);
            self.cost -= burden.cost(host);
            burden.namespaces += sign;
            burden.size += part * demand.size;
            burden.replicated = with_load(burden.replicated, part);
            burden.bytes += sign * demand.bytes;
            if owner == owners[0] {
                burden.proposed = with_load(burden.proposed, sign);
            }
            if !demand.holders.contains(&owner) {
                burden.received_bytes += sign * demand.most_bytes;
                self.cost += part * demand.size * COPY_COST;
            }
            self.cost += burden.cost(host);
        }
        if *owners != demand.owners {
            self.cost += sign * CHANGE_COST / self.demands.len() as f64;
        }
    }

    /// Exchanges the owners of a namespace with `owners`.
    fn swap(&mut self, at: usize, owners: &mut Vec<usize>) {
        self.count(at, -1.0);
        std::mem::swap(&mut self.owners[at], owners);
        self.count(at, 1.0);
    }

    /// Gives namespaces other owners, unless the cost rises by more than `slack`.
    fn attempt(&mut self, changes: &mut [(usize, Vec<usize>)], slack: f64) {
        let before = self.cost;
        changes.iter_mut().for_each(|(at, owners)| self.swap(*at, owners));
        if self.cost > before + slack {
            changes.iter_mut().rev().for_each(|(at, owners)| self.swap(*at, owners));
            self.cost = before;
        }
    }

    /// Two servers change places in one namespace or in two. That moves a copy or the proposer, or trades them.
    fn neighbour(&self, movable: &[usize], rng: &mut Rng) -> Vec<(usize, Vec<usize>)> {
        let (trades, any_host) = (rng.bool(), rng.usize(..self.hosts.len()));
        let mut pick = |from: &[usize]| from[rng.usize(..from.len())];
        let chosen = [pick(movable), pick(movable)];
        let one = pick(&self.owners[chosen[0]]);
        let other = if trades { pick(&self.owners[chosen[1]]) } else { any_host };
        let exchange = |it: &usize| {
            if *it == one {
                other
            } else if *it == other {
                one
            } else {
                *it
            }
        };
        chosen[..=usize::from(trades)]
            .iter()
            .map(|at| (*at, self.owners[*at].iter().map(exchange).collect()))
            .collect()
    }
}

/// The owners of each namespace. `allows` tells whether a namespace may have a list of owners.
pub(super) fn balance(
    hosts: &[Host],
    demands: &[Demand],
    allows: &dyn Fn(&Demand, &[usize]) -> bool,
) -> Vec<Vec<usize>> {
    let owners = Vec::from_iter(demands.iter().map(|it| it.owners.clone()));
    let burdens = vec![Burden::default(); hosts.len()];
    let mut state = Annealing { hosts, demands, owners: owners.clone(), burdens, cost: 0.0 };
    (0..demands.len()).for_each(|at| state.count(at, 1.0));
    let movable = Vec::from_iter((0..demands.len()).filter(|at| demands[*at].may_move));
    let (first_cost, mut rng) = (state.cost, Rng::with_seed(0));
    let (steps, [hot, cold]) = (MOST_STEPS.min(STEPS_PER_NAMESPACE * movable.len()), TEMPERATURES);
    for step in 0..steps {
        let temperature = hot * (cold / hot).powf(step as f64 / steps as f64) / movable.len() as f64;
        let mut changes = state.neighbour(&movable, &mut rng);
        if changes.iter().all(|(at, owners)| allows(&demands[*at], owners)) {
            state.attempt(&mut changes, -temperature * (1.0 - rng.f64()).ln());
        }
    }
    movable.iter().for_each(|at| state.attempt(&mut [(*at, owners[*at].clone())], 0.0));
    if state.cost < first_cost - CHANGE_COST { state.owners } else { owners }
}
