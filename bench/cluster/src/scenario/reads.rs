//! Reads of a namespace in three zones, against a Redis primary. The clients use the Sentinel master, or are spread over the servers.

use super::comparison::{Comparison, Figure, Side};
use crate::{
    data::{Data, Size},
    load::{Distribution, Kind, Workload},
    system::{Setup, Zoned},
};

const STRINGS: Data = Data { size: Size::Memory, keys: 20_000, value_bytes: 100, kinds: &[Kind::Set] };
const HASHES: Data = Data { keys: 2_000, kinds: &[Kind::Profile], ..STRINGS };
const PIPELINE: u32 = 16;

/// A load, which has a row for CPU time and one for the rate.
struct Case {
    name: String,
    clients: Zoned,
    data: Data,
    workload: Workload,
    depth: u32,
    /// Of the operations per CPU second, and of the rate.
    targets: [Option<f64>; 2],
}

impl Case {
    fn at_master(name: &str, workload: impl Into<Workload>, depth: u32) -> Case {
        let (name, workload) = (format!("{name} at the master"), workload.into());
        Case { name, clients: Zoned::Master, data: STRINGS, workload, depth, targets: [None; 2] }
    }

    fn spread(name: &str, depth: u32) -> Case {
        let case = Case::at_master(name, Kind::Get, depth);
        Case { name: format!("{name} at all servers"), clients: Zoned::Namespace, ..case }
    }

    fn local(name: &str, workload: impl Into<Workload>, depth: u32) -> Case {
        let case = Case::at_master(name, workload, depth);
        Case { name: format!("{name} with local reads"), clients: Zoned::LocalReads, ..case }
    }

    fn with_targets(self, per_cpu: f64, rate: f64) -> Case {
        Case { targets: [Some(per_cpu), Some(rate)], ..self }
    }

    fn row(&self, name: String, figure: Figure, target: Option<f64>) -> Comparison {
        let sides =
            [self.clients, Zoned::Redis].map(|it| Side::new(Setup::Zones(it), self.data, self.workload));
        let name = format!("{name} / Redis");
        Comparison { name, sides: sides.to_vec(), figure, depth: self.depth, target, turn_s: 1.0, pairs: 3 }
    }
}

/// `GET` and `SET`, with this share of reads in percent.
fn mix(reads: u8, (name, distribution): (&str, Distribution)) -> Case {
    let workload = Workload { kind: Kind::Get, beside: Some((Kind::Set, 100 - reads)), distribution };
    Case::at_master(&format!("{reads} % reads, {name},"), workload, 1)
}

/// The rows of the scenario `reads`, except those of BullMQ.
pub fn rows() -> Vec<Comparison> {
    let (uniform, zipfian) = (("uniform", Distribution::Uniform), ("Zipfian", Distribution::Zipfian));
    let cases = [
        Case::at_master("GET", Kind::Get, 1).with_targets(0.4, 0.23),
        Case::at_master("pipelined GET", Kind::Get, PIPELINE).with_targets(0.45, 0.45),
        mix(100, zipfian),
        mix(95, uniform),
        mix(95, zipfian),
        mix(50, uniform),
        mix(50, zipfian),
        Case::at_master("SET", Kind::Set, 1).with_targets(0.76, 1.07),
        Case::spread("GET", 1),
        Case::spread("pipelined GET", PIPELINE),
        Case { data: HASHES, ..Case::at_master("HGETALL", Kind::ProfileRead, 1) }.with_targets(0.45, 0.32),
        Case::local("GET", Kind::Get, 1).with_targets(0.7, 0.8),
        Case::local("pipelined GET", Kind::Get, PIPELINE).with_targets(0.7, 0.7),
        Case::local("95 % reads, uniform,", mix(95, uniform).workload, 1),
        Case::local("SET", Kind::Set, 1).with_targets(0.76, 1.07),
        Case { data: HASHES, ..Case::local("HGETALL", Kind::ProfileRead, 1) }.with_targets(0.7, 0.7),
    ];
    let mut rows = Vec::new();
    for case in &cases {
        if case.name.starts_with("GET") && case.clients != Zoned::Namespace {
            let target = (case.clients == Zoned::LocalReads).then_some(2.0);
            rows.push(case.row(format!("one client's {}", case.name), Figure::OneClient, target));
        }
        rows.push(case.row(format!("{} per CPU", case.name), Figure::PerCpu, case.targets[0]));
        rows.push(case.row(format!("rate of {}", case.name), Figure::Rate, case.targets[1]));
    }
    rows
}
