//! What a load asks for: kinds of request, their mix, and the source of keys and values.

use super::zipfian::Zipfian;
use fastrand::Rng;

/// Bytes of random letters from which values are taken. With fewer, values in one block would overlap, and compress.
const VALUE_POOL_BYTES: usize = 1_048_576;

/// A kind of request. Plain values, values that expire, counters, locks and hashes each have keys of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `SET`.
    Set,
    /// `GET`.
    Get,
    /// `SET … EX`.
    SetEx,
    /// `SET`. The next request of the connection is [`Kind::Expire`] of the key.
    SetBeforeExpire,
    /// `EXPIRE`.
    Expire,
    /// `SET` of a counter to 0.
    Zero,
    /// `INCR`.
    Incr,
    /// `SET … NX PX`. The next request of the connection is [`Kind::Unlock`] of the key.
    Lock,
    /// `DEL`.
    Unlock,
    /// `HMSET` of a hash with three fields.
    Hash,
    /// `HSET` of its last field.
    HSet,
    /// `HGET` of that field.
    HGet,
    /// `MGET` of ten plain values.
    MGet,
    /// `HMSET` of a hash with 10 fields.
    Profile,
    /// `HGETALL` of that hash.
    ProfileRead,
    /// `HMSET` of a hash with 50 fields.
    Session,
    /// `HGETALL` of that hash.
    SessionRead,
    /// A transaction with `HSET` of one of its fields, and `EXPIRE`.
    SessionWrite,
    /// `EVAL` of a rate limiter: `INCR`, and `EXPIRE` if the key is new.
    Eval,
    /// `EVALSHA` of that script.
    EvalSha,
    /// A transaction with `INCR` and `DECR` of two keys with one hash tag.
    Transfer,
    /// `LPUSH`, `LMOVE` and `RPOP` on the one queue.
    Job,
    /// `LPUSH` on that queue.
    Push,
    /// `ZADD` of a member with a random score to the one sorted set.
    ZAdd,
    /// `ZREVRANK` of a member.
    ZRevRank,
    /// `XADD` to the one stream, which is capped.
    XAdd,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Kind; 26] = [
        Kind::Set,
        Kind::Get,
        Kind::SetEx,
        Kind::SetBeforeExpire,
        Kind::Expire,
        Kind::Zero,
        Kind::Incr,
        Kind::Lock,
        Kind::Unlock,
        Kind::Hash,
        Kind::HSet,
        Kind::HGet,
        Kind::MGet,
        Kind::Profile,
        Kind::ProfileRead,
        Kind::Session,
        Kind::SessionRead,
        Kind::SessionWrite,
        Kind::Eval,
        Kind::EvalSha,
        Kind::Transfer,
        Kind::Job,
        Kind::Push,
        Kind::ZAdd,
        Kind::ZRevRank,
        Kind::XAdd,
    ];

    /// Whether the request writes nothing.
    pub fn is_read(self) -> bool {
        matches!(
            self,
            Kind::Get | Kind::HGet | Kind::MGet | Kind::ProfileRead | Kind::SessionRead | Kind::ZRevRank
        )
    }

    /// The request that must follow on the same key.
    pub fn follower(self) -> Option<Kind> {
        match self {
            Kind::SetBeforeExpire => Some(Kind::Expire),
            Kind::Lock => Some(Kind::Unlock),
            _ => None,
        }
    }
}

/// How keys are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distribution {
    /// All keys are equally likely.
    Uniform,
    /// As in YCSB.
    Zipfian,
    /// One key after the other, from this key on.
    InOrder(u64),
}

/// The requests of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The usual request.
    pub kind: Kind,
    /// Another request, and its chance in percent.
    pub beside: Option<(Kind, u8)>,
    /// How keys are chosen.
    pub distribution: Distribution,
}

impl From<Kind> for Workload {
    fn from(kind: Kind) -> Self {
        Self { kind, beside: None, distribution: Distribution::Uniform }
    }
}

/// The source of requests, keys and values.
pub struct Source {
    /// The present requests.
    pub workload: Workload,
    rng: Rng,
    zipfian: Zipfian,
    keys: u64,
    pool: Vec<u8>,
    value_bytes: usize,
}

impl Source {
    /// A source of keys below `keys`, and of values with `value_bytes` random letters.
    pub fn new(seed: u64, keys: u64, value_bytes: usize) -> Self {
        let mut rng = Rng::with_seed(seed);
        let pool = (0..VALUE_POOL_BYTES + value_bytes).map(|_| rng.alphabetic() as u8).collect();
        Self { workload: Kind::Get.into(), rng, zipfian: Zipfian::new(), keys, pool, value_bytes }
    }

    /// The next request and its key.
    pub fn next_request(&mut self) -> (Kind, u64) {
        let kind = match self.workload.beside {
            Some((other, percent)) if self.rng.u8(0..100) < percent => other,
            _ => self.workload.kind,
        };
        let key = match &mut self.workload.distribution {
            Distribution::Uniform => self.rng.u64(0..self.keys),
            Distribution::Zipfian => self.zipfian.key(self.rng.f64(), self.keys),
            Distribution::InOrder(next) => std::mem::replace(next, *next + 1) % self.keys,
        };
        (kind, key)
    }

    /// A random number below `end`, or else below the number of keys.
    pub fn next_number(&mut self, end: Option<u64>) -> u64 {
        self.rng.u64(0..end.unwrap_or(self.keys))
    }

    /// The next value.
    pub fn next_value(&mut self) -> &[u8] {
        let from = self.rng.usize(0..VALUE_POOL_BYTES);
        &self.pool[from..from + self.value_bytes]
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, Source};

    #[test]
    fn a_mix_has_its_shares() {
        let mut source = Source::new(1, 50, 7);
        source.workload.beside = Some((Kind::Set, 5));
        let writes = (0..10_000).filter(|_| source.next_request().0 == Kind::Set).count();
        assert!((420..580).contains(&writes), "{writes}");
        assert!(Kind::ALL.iter().enumerate().all(|(number, &kind)| kind as usize == number));
    }
}
