//! The main ratios: `SET` and `GET` of keys in memory against Redis and another build, and the cost of TLS.

use super::comparison::{Comparison, Figure, Side};
use crate::{
    load::Kind,
    options::Options,
    system::{Durability, Setup},
};

const PERIODIC: Setup = Setup::Clockwise(Durability::Periodic);
const SYNC: Setup = Setup::Clockwise(Durability::Sync);

/// All rows.
pub fn rows(options: &Options) -> Vec<Comparison> {
    let set = Side::new(PERIODIC, options.in_memory(), Kind::Set);
    let synced = Side { setup: SYNC, ..set };
    let quorum = Side { workload: Kind::Get.into(), ..set };
    let one = Side { reads_one: true, ..quorum };
    let replicated = |setup| Side { setup, ..set };
    let alone = |setup| Side { setup, ..quorum };
    let baseline = |side, durability| [side, Side { setup: Setup::Baseline(durability), ..side }];
    let mut all = Vec::new();
    // There is one comparison for each target: without a pipeline, with one, and of latency.
    let mut add = |name: &str, sides: [Side; 2], targets: &[Option<f64>]| {
        let cpu = if name.starts_with("cost of") { Figure::Cost } else { Figure::PerCpu };
        for ((figure, depth), &target) in [(cpu, 1), (cpu, 16), (Figure::Tail, 1)].into_iter().zip(targets) {
            let name = match figure {
                Figure::PerCpu => format!("{name}, depth {depth}, per CPU"),
                Figure::Tail => format!("{name}, p99 at half rate"),
                _ => format!("{name}, depth {depth}"),
            };
            all.push(Comparison {
                name,
                sides: sides.to_vec(),
                figure,
                depth,
                target,
                turn_s: 1.0,
                pairs: 15,
            });
        }
    };
    add(
        "quorum SET / Redis SET + WAIT 1",
        [set, replicated(Setup::RedisReplicated(Durability::Periodic))],
        &[1.5, 1.6, 1.0].map(Some),
    );
    add("GET at R=1 / Redis GET", [one, alone(Setup::RedisAlone)], &[1.1, 1.2, 1.0].map(Some));
    add("quorum GET / Redis GET", [quorum, alone(Setup::RedisAlone)], &[None; 3]);
    add("cost of a quorum GET / GET at R=1", [quorum, one], &[2.2, 3.0].map(Some));
    add("durability sync / periodic", [synced, set], &[Some(0.7)]);
    let (tls_set, tls_one) =
        (Side { setup: Setup::ClockwiseTls, ..set }, Side { setup: Setup::ClockwiseTls, ..one });
    add(
        "cost of a quorum SET with TLS between servers / without",
        [Side { setup: Setup::Encrypted, ..set }, set],
        &[Some(1.1); 2],
    );
    add("TLS: quorum SET / Redis SET + WAIT 1", [tls_set, replicated(Setup::RedisReplicatedTls)], &[None; 2]);
    add("TLS: GET at R=1 / Redis GET", [tls_one, alone(Setup::RedisAloneTls)], &[None; 2]);
    add("cost of a GET at R=1 with TLS / without", [tls_one, one], &[None; 2]);
    add("quorum SET / baseline", baseline(set, Durability::Periodic), &[Some(0.97); 2]);
    add("GET at R=1 / baseline", baseline(one, Durability::Periodic), &[Some(0.97); 2]);
    add("quorum GET / baseline", baseline(quorum, Durability::Periodic), &[Some(0.97); 2]);
    add("durability sync / baseline", baseline(synced, Durability::Sync), &[Some(0.97)]);
    all
}
