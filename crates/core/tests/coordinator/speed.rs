//! Measures what a SET and a GET at a quorum cost in `core` alone: three servers that store in maps, without encoding
//! and sockets. Prints nanoseconds for each operation, all three servers together:
//! `cargo test --release -p clockwise-core --test coordinator speed -- --ignored --nocapture`

use crate::{Cluster, level};
use clockwise_core::{
    bug::Bug,
    request::{Basis, Level, Op},
};
use std::time::Instant;

const OPERATIONS: u32 = 200_000;
const KEYS: u32 = 20_000;

#[test]
#[ignore = "a measurement, to be run with --release"]
fn operations_cost_little_processor_time_by_hand() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let set = |_: u32| Op::Set { basis: Basis::Plain, value: vec![7; 100].into(), expires_ms: None };
    measure(&mut cluster, "SET W=2 (new keys and overwrites)", Level::DEFAULT, set);
    measure(&mut cluster, "SET W=2 (overwrites)", Level::DEFAULT, set);
    measure(&mut cluster, "GET R=2", Level::DEFAULT, |_| Op::Get);
    measure(&mut cluster, "GET R=1", level(1, false), |_| Op::Get);
}

fn measure(cluster: &mut Cluster, name: &str, level: Level, op: impl Fn(u32) -> Op) {
    let started = Instant::now();
    for number in 0..OPERATIONS {
        let key = format!("key:{}", number.wrapping_mul(2_654_435_761) % KEYS);
        cluster.begin(number % 3 + 1, &key, op(number), level);
        cluster.settle();
        assert_eq!(cluster.replies.len(), 1, "it is answered");
        cluster.replies.clear();
    }
    println!("{name}: {} ns", started.elapsed().as_nanos() / u128::from(OPERATIONS));
}
