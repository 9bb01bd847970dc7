//! Sends random requests through the layout and the routing map of a new cluster, and counts the writes to its links.

use anyhow::Result;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    limits::SLOTS,
    placement::layout::{Addresses, Layout, LayoutSpec, Member, Placement, RoutingMap},
    records::slot::Slot,
    records::version::{DigestKey, TokenKey},
};
use std::collections::{BTreeMap, HashSet};

/// The least number of requests behind a figure.
const REQUESTS: u32 = 50_000;

/// What the clients send.
#[derive(Clone, Copy)]
pub struct Requests {
    /// `SET` instead of `GET`.
    pub writes: bool,
    /// The length of a pipeline.
    pub depth: u32,
    /// Whether a key goes to its master instead of any server.
    pub is_routed: bool,
}

impl Requests {
    /// The name of the command.
    pub fn command(self) -> &'static str {
        if self.writes { "SET" } else { "GET" }
    }
}

/// Equal servers in one rack, with three replicas.
pub struct Cluster {
    /// Their number.
    pub servers: u32,
    layout: Layout,
    map: RoutingMap,
}

fn member(number: u32) -> Member {
    Member {
        number: MemberNumber(number),
        node: NodeId(std::array::from_fn(|at| number.to_le_bytes()[at % 4])),
        token_seed: number.into(),
        positions: Vec::new(),
        weight: 1,
        dc: "dc".into(),
        rack: "rack".into(),
        addresses: Addresses::default(),
    }
}

impl Cluster {
    /// Places the servers as `clockwise init` does.
    pub fn new(servers: u32) -> Result<Self> {
        let spec = LayoutSpec {
            cluster: [7; 16],
            epoch: Epoch(1),
            replicas: 3,
            replicas_by_dc: BTreeMap::new(),
            token_key: TokenKey([1; 16]),
            digest_key: DigestKey([2; 16]),
            members: (1..=servers).map(member).collect(),
        };
        let layout = Layout::new(spec.placed(Placement::Allocated)?)?;
        Ok(Self { servers, map: RoutingMap::new(&layout, "dc", &|_| true), layout })
    }

    /// The slots of the fullest server over the mean.
    pub fn imbalance(&self) -> f64 {
        let slots = self.layout.shares().into_iter().map(|(_, slots)| f64::from(slots));
        slots.clone().fold(0.0, f64::max) * f64::from(self.servers) / slots.sum::<f64>()
    }

    /// TCP segments between servers for one request, if each server takes `batch` requests at a time. Their messages share
    /// a segment if they cross the same link in the same step.
    pub fn segments(&self, requests: Requests, batch: f64) -> f64 {
        let mut random = fastrand::Rng::with_seed(1);
        let together = (batch * f64::from(self.servers)).ceil() as u32;
        let count = REQUESTS.next_multiple_of(together);
        let mut written = HashSet::new();
        for request in 0..count {
            let slot = Slot::new(random.u16(..SLOTS)).expect("it is below the number of slots");
            let (owners, master) = (self.layout.owners(slot), self.map.row(slot).master);
            let entry = if requests.is_routed { master } else { MemberNumber(random.u32(1..=self.servers)) };
            let place = |server| owners.iter().position(|owner| *owner == server);
            let at = place(entry).or(place(master)).unwrap_or(0);
            let [first, second, third] = [0, 1, 2].map(|next| owners[(at + next) % owners.len()]);
            let messages: &[_] = match requests.writes {
                true => &[(0, entry, first), (1, first, second), (1, first, third)],
                false => &[(0, entry, first), (0, entry, second)],
            };
            written.extend(
                messages
                    .iter()
                    .filter(|(_, from, to)| from != to)
                    .map(|&(step, from, to)| (request / together, step, from.0, to.0)),
            );
        }
        // Each has its answer.
        2.0 * written.len() as f64 / f64::from(count)
    }

    /// The batch with which the simulation comes nearest to these segments for a request.
    pub fn batch_for(&self, requests: Requests, segments: f64) -> f64 {
        let (mut low, mut high) = (0.1_f64, 1_000.0);
        while high > low * 1.01 {
            let middle = (low * high).sqrt();
            if self.segments(requests, middle) > segments { low = middle } else { high = middle }
        }
        high
    }
}

#[cfg(test)]
mod tests {
    use super::{Cluster, Requests};

    #[test]
    fn batches_save_segments_until_there_are_too_many_peers() {
        let [small, large] = [3, 300].map(|servers| Cluster::new(servers).unwrap());
        let get = Requests { writes: false, depth: 1, is_routed: false };
        assert_eq!([get, Requests { writes: true, ..get }].map(|it| small.segments(it, 0.1)), [2.0, 4.0]);
        assert!((small.batch_for(get, 0.2) - 10.0).abs() < 0.5);
        assert!((3.7..4.0).contains(&large.segments(get, 10.0)));
        assert!(large.segments(Requests { is_routed: true, ..get }, 10.0) < 1.0);
    }
}
