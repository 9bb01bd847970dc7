//! Counters, expiry, locks, hashes, and the default durability, against Redis with two replicas and `WAIT 1`.

use super::comparison::{Comparison, Figure, Side};
use crate::{
    data::Data,
    load::Kind,
    options::Options,
    system::{Durability, Setup},
};

/// All rows. Each command is one operation, so a lock is two.
pub fn rows(options: &Options) -> Vec<Comparison> {
    let data = |kinds| Data { kinds, ..options.in_memory() };
    let (plain, counters, expiring) = (data(&[Kind::Set]), data(&[Kind::Zero]), data(&[Kind::SetEx]));
    let row = |name: &str, sides, figure, depth, target| {
        let name = format!("{name}, depth {depth}");
        Comparison { name, sides, figure, depth, target, turn_s: 1.0, pairs: 9 }
    };
    let redis = |name: &str, durability, data, kind: Kind, depth, target| {
        let setups = [Setup::Clockwise(durability), Setup::RedisReplicated(durability)];
        let sides = setups.map(|setup| Side::new(setup, data, kind)).to_vec();
        row(&format!("{name} / Redis"), sides, Figure::PerCpu, depth, target)
    };
    let hashes = data(&[Kind::Hash]);
    let field_read = |depth| {
        let both = data(&[Kind::Set, Kind::Hash]);
        let sides =
            [Kind::HGet, Kind::Get].map(|kind| Side::new(Setup::Clockwise(Durability::Periodic), both, kind));
        row("cost of HGET / GET", sides.to_vec(), Figure::Cost, depth, Some(1.3))
    };
    let (periodic, sync) = (Durability::Periodic, Durability::Sync);
    vec![
        redis("periodic INCR", periodic, counters, Kind::Incr, 1, Some(0.6)),
        redis("periodic INCR", periodic, counters, Kind::Incr, 16, Some(0.4)),
        redis("SET EX", periodic, expiring, Kind::SetEx, 1, None),
        redis("SET EX", periodic, expiring, Kind::SetEx, 16, None),
        redis("SET then EXPIRE", periodic, expiring, Kind::SetBeforeExpire, 16, Some(0.5)),
        redis("SET NX PX then DEL", periodic, data(&[]), Kind::Lock, 1, Some(0.35)),
        redis("periodic HSET", periodic, hashes, Kind::HSet, 1, Some(0.5)),
        redis("periodic HSET", periodic, hashes, Kind::HSet, 16, None),
        field_read(1),
        field_read(16),
        redis("sync HSET", sync, hashes, Kind::HSet, 1, Some(0.5)),
        redis("sync HSET", sync, hashes, Kind::HSet, 16, None),
        redis("sync SET", sync, plain, Kind::Set, 1, None),
        redis("sync SET", sync, plain, Kind::Set, 16, None),
        redis("sync INCR", sync, counters, Kind::Incr, 1, None),
        redis("sync INCR", sync, counters, Kind::Incr, 16, None),
    ]
}
