//! What applications send: large values, sessions, transactions, scripts, a queue and a leaderboard. Clockwise has its
//! defaults. Redis has two replicas, `appendfsync always`, and `WAIT 1` after writes.

use super::comparison::{Comparison, Figure, Side};
use crate::{
    data::{Data, Size},
    load::Kind,
    system::{Durability, Setup},
};

/// All rows. A transaction is one operation, and so are the three commands of a job.
pub fn rows() -> Vec<Comparison> {
    let data = |keys, value_bytes, kinds| Data { size: Size::Memory, keys, value_bytes, kinds };
    let large = data(5_000, 8_192, &[Kind::Set]);
    let sessions = data(2_000, 100, &[Kind::Session]);
    let board = data(100_000, 0, &[Kind::ZAdd]);
    let rows = [
        ("SET of 8 KB", large, Kind::Set, None),
        ("GET of 8 KB", large, Kind::Get, None),
        ("HGETALL of 50 fields", sessions, Kind::SessionRead, None),
        ("MULTI with HSET and EXPIRE", sessions, Kind::SessionWrite, Some(0.6)),
        ("MGET of 10 keys", data(20_000, 100, &[Kind::Set]), Kind::MGet, Some(0.4)),
        ("script of a rate limiter", data(20_000, 0, &[Kind::Eval]), Kind::EvalSha, Some(0.6)),
        ("MULTI with INCR and DECR", data(20_000, 0, &[]), Kind::Transfer, Some(0.5)),
        ("one queue", data(1, 200, &[]), Kind::Job, Some(0.7)),
        ("one queue with a backlog", data(1_000, 200, &[Kind::Push]), Kind::Job, Some(0.7)),
        ("ZADD on 100,000 members", board, Kind::ZAdd, Some(0.3)),
        ("ZREVRANK on 100,000 members", board, Kind::ZRevRank, Some(0.3)),
    ];
    let against = |other, label: &str, has_target: bool| {
        rows.map(|(name, data, kind, target)| Comparison {
            name: format!("{name} / {label}"),
            sides: [Setup::ClockwisePlain, other].map(|setup| Side::new(setup, data, kind)).to_vec(),
            figure: Figure::PerCpu,
            depth: 1,
            target: target.filter(|_| has_target),
            turn_s: 1.0,
            pairs: 5,
        })
    };
    let redis = against(Setup::RedisReplicated(Durability::Sync), "Redis", true);
    redis.into_iter().zip(against(Setup::BaselinePlain, "baseline", false)).flat_map(<[_; 2]>::from).collect()
}
