//! A namespace against Redis with two replicas, `appendfsync always`, and `WAIT 1` after writes: latency and rate in three zones, and
//! CPU time on loopback.

use super::comparison::{Comparison, Figure, Side};
use crate::{
    data::{Data, Size},
    load::Kind,
    system::{Durability, Setup, Zoned},
};

const fn data(keys: u64, kinds: &'static [Kind]) -> Data {
    Data { size: Size::Memory, keys, value_bytes: 100, kinds }
}

const STRINGS: Data = data(20_000, &[Kind::Set, Kind::Eval]);
/// The name, the keys, the request and its depth, and the targets of the rate in three zones and of the operations per CPU second.
const WORKLOADS: [(&str, Data, Kind, u32, [f64; 2]); 8] = [
    ("SET", STRINGS, Kind::Set, 1, [1.1, 0.85]),
    ("pipelined SET", STRINGS, Kind::Set, 16, [0.8, 0.85]),
    ("GET", STRINGS, Kind::Get, 1, [0.29, 0.45]),
    ("pipelined GET", STRINGS, Kind::Get, 16, [0.3, 0.4]),
    ("limiter", STRINGS, Kind::EvalSha, 1, [1.1, 0.65]),
    ("XADD", STRINGS, Kind::XAdd, 1, [1.1, 0.85]),
    ("session", data(2_000, &[Kind::Session]), Kind::SessionWrite, 1, [0.7, 0.55]),
    ("ZADD", data(100_000, &[Kind::ZAdd]), Kind::ZAdd, 1, [0.5, 0.33]),
];

fn row(name: String, sides: [Side; 2], figure: Figure, depth: u32, target: Option<f64>) -> Comparison {
    Comparison { name, sides: sides.to_vec(), figure, depth, target, turn_s: 1.0, pairs: 5 }
}

/// The rows of the scenario `zones`.
pub fn in_zones() -> Vec<Comparison> {
    let [sharded, namespace, owner_down, redis] =
        [Zoned::Sharded, Zoned::Namespace, Zoned::OwnerDown, Zoned::Redis]
            .map(|it| Side::new(Setup::Zones(it), STRINGS, Kind::Set));
    let mut rows = vec![
        row(
            "one client's SET, namespace / sharded".into(),
            [namespace, sharded],
            Figure::OneClient,
            1,
            Some(1.25),
        ),
        row(
            "one client's SET, one owner down / sharded".into(),
            [owner_down, sharded],
            Figure::OneClient,
            1,
            Some(1.25),
        ),
        row("one client's SET, namespace / Redis".into(), [namespace, redis], Figure::OneClient, 1, None),
        row("rate of SET, sharded / Redis".into(), [sharded, redis], Figure::Rate, 1, None),
    ];
    rows.extend(WORKLOADS.map(|(name, data, kind, depth, [target, _])| {
        let sides = [namespace, redis].map(|side| Side::new(side.setup, data, kind));
        row(format!("rate of {name}, namespace / Redis"), sides, Figure::Rate, depth, Some(target))
    }));
    let collections = WORKLOADS.into_iter().filter(|it| matches!(it.2, Kind::SessionWrite | Kind::ZAdd));
    rows.extend(collections.map(|(name, data, kind, depth, _)| {
        let sides = [sharded, redis].map(|side| Side::new(side.setup, data, kind));
        row(format!("rate of {name}, sharded / Redis"), sides, Figure::Rate, depth, None)
    }));
    rows
}

/// The rows of the scenario `namespace`.
pub fn on_loopback() -> Vec<Comparison> {
    let setups = [Setup::ClockwiseNamespace, Setup::RedisReplicated(Durability::Sync)];
    Vec::from(WORKLOADS.map(|(name, data, kind, depth, [_, target])| {
        let sides = setups.map(|setup| Side::new(setup, data, kind));
        row(format!("{name} per CPU, namespace / Redis"), sides, Figure::PerCpu, depth, Some(target))
    }))
}
