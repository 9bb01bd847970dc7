//! Keys in tables: against keys in memory, against Kvrocks and Cassandra, and against ten times as many.
//!
//! Reads come before writes in each list, so that reads do not pay for merges that writes have left.

use super::comparison::{Comparison, Figure, Side};
use crate::{
    data::Data,
    load::{Distribution, Kind, Workload},
    options::Options,
    system::{Durability, Setup},
};

/// The servers that have the keys in tables.
pub const CLOCKWISE: Setup = Setup::Clockwise(Durability::Periodic);
const DEPTH: u32 = 16;
const READ_TURN_S: f64 = 2.0;
/// Long enough for the memtables to fill in each turn.
const WRITE_TURN_S: f64 = 5.0;

/// The cost of requests with the first data over that with the second. The targets are in the order of the rows.
fn costs(what: &str, data: [Data; 2], pairs: u32, targets: [f64; 3]) -> Vec<Comparison> {
    let requests =
        [("quorum GET", Kind::Get, false), ("GET at R=1", Kind::Get, true), ("quorum SET", Kind::Set, false)];
    let rows = requests.into_iter().zip(targets).map(|((name, kind, reads_one), target)| Comparison {
        name: format!("cost of a {name}, {what}"),
        sides: data.map(|data| Side { reads_one, ..Side::new(CLOCKWISE, data, kind) }).to_vec(),
        figure: Figure::Cost,
        depth: DEPTH,
        target: Some(target),
        turn_s: if kind == Kind::Get { READ_TURN_S } else { WRITE_TURN_S },
        pairs,
    });
    rows.collect()
}

/// Keys in tables and in the page cache against keys in memory.
pub fn beyond_memory(options: &Options) -> Vec<Comparison> {
    let memory = Data { value_bytes: options.table_value, ..options.in_memory() };
    costs("tables / memory", [options.in_page_cache(), memory], 7, [5.0, 6.0, 4.5])
}

/// The keys of the scenario `large` against keys in the page cache.
pub fn large(options: &Options) -> Vec<Comparison> {
    costs("large / tables", [options.on_disk(), options.in_page_cache()], 5, [1.5; 3])
}

/// Clockwise against Cassandra. Uniform reads are workload C with uniform keys.
pub fn cassandra(options: &Options) -> Vec<Comparison> {
    let row = |name: &str, write_percent, distribution, target| {
        let workload = Workload { kind: Kind::Get, beside: Some((Kind::Set, write_percent)), distribution };
        Comparison {
            name: format!("{name} / Cassandra"),
            sides: [CLOCKWISE, Setup::Cassandra]
                .map(|setup| Side::new(setup, options.in_page_cache(), workload))
                .to_vec(),
            figure: Figure::PerCpu,
            depth: DEPTH,
            target,
            turn_s: if write_percent < 50 { 3.0 } else { WRITE_TURN_S },
            pairs: 5,
        }
    };
    vec![
        row("uniform reads (YCSB C)", 0, Distribution::Uniform, Some(7.0)),
        row("Zipfian YCSB C", 0, Distribution::Zipfian, None),
        row("uniform writes", 100, Distribution::Uniform, Some(2.5)),
        row("Zipfian YCSB A", 50, Distribution::Zipfian, None),
        row("Zipfian YCSB B", 5, Distribution::Zipfian, None),
        row("uniform YCSB A", 50, Distribution::Uniform, None),
        row("uniform YCSB B", 5, Distribution::Uniform, None),
    ]
}

/// Both keyspaces against Kvrocks, without pipelines.
pub fn kvrocks(options: &Options) -> Vec<Comparison> {
    let data =
        Data { keys: options.keys.unwrap_or(1_000_000), value_bytes: 1_000, ..options.in_page_cache() };
    let [sharded, namespace] =
        [Setup::ClockwisePlain, Setup::ClockwiseNamespace].map(|it| Side::new(it, data, Kind::Get));
    let cold = |side, kind: Kind| Side { is_cold: true, workload: kind.into(), ..side };
    let rows = [
        ("sharded GET, page cache", sharded, 1.7),
        ("sharded GET, cold", cold(sharded, Kind::Get), 1.0),
        ("sharded GET at R=1, cold", Side { reads_one: true, ..cold(sharded, Kind::Get) }, 2.0),
        ("namespace GET, page cache", namespace, 1.0),
        ("namespace GET, cold", cold(namespace, Kind::Get), 0.7),
        ("sharded SET, cold", cold(sharded, Kind::Set), 1.8),
        ("namespace SET, cold", cold(namespace, Kind::Set), 1.0),
    ];
    Vec::from(rows.map(|(name, side, target)| Comparison {
        name: format!("{name} / Kvrocks"),
        sides: vec![side, Side { setup: Setup::Kvrocks, reads_one: false, ..side }],
        figure: Figure::PerCpu,
        depth: 1,
        target: Some(target),
        turn_s: 1.0,
        pairs: 5,
    }))
}
