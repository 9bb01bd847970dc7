//! Transfers between ten accounts of one hash tag, by scripts and by `WATCH` and `MULTI`. Every read must find the same sum.
//!
//! Each transfer also increments a counter, so that a transfer that is lost or doubled as a whole shows too.

use super::{
    answer::Said,
    roaming::{Roaming, eval, words},
};
use clockwise_wire::resp::Reply;
use std::{collections::BTreeSet, time::Instant};

const ACCOUNTS: usize = 10;
/// The first balance of each account. A balance may become negative.
const BALANCE: i64 = 1_000;
const COUNTER: &str = "{bank}:transfers";

const OPEN: &str = "for at = 1, #KEYS - 1 do redis.call('SET', KEYS[at], ARGV[1], 'NX') end
redis.call('SET', KEYS[#KEYS], 0, 'NX') return 1";
/// The counter is not among the declared keys.
const TRANSFER: &str = "redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1])
return redis.call('INCR', ARGV[2])";
/// Makes a transfer a large change. Its keys all have the same value, unless such a change has taken effect in part.
const COUNT_MANY: &str = "local first = redis.call('INCR', '{bank}:many:0')
for at = 1, 1500 do if redis.call('INCR', '{bank}:many:' .. at) ~= first then return 'torn at ' .. at end end ";
/// One of so many transfers by script is large.
const LARGE_ONE_IN: u8 = 25;
const AUDIT: &str =
    "local all = {} for at, key in ipairs(KEYS) do all[at] = redis.call('GET', key) end return all";

/// What a client saw.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Sight {
    /// A confirmed transfer, with the value of the counter after it.
    Transferred {
        count: i64,
        by_script: bool,
    },
    /// A transfer that may take effect at any time after it began.
    Perhaps,
    Read {
        sum: i64,
        count: i64,
    },
    Wrong(String),
}

/// An operation that has had an effect or a result, or may have.
#[derive(Clone, Debug)]
pub struct Booking {
    began: Instant,
    ended: Instant,
    sight: Sight,
}

/// The accounts, and then the counter.
fn keys() -> Vec<String> {
    (0..ACCOUNTS).map(|account| format!("{{bank}}:{account}")).chain([COUNTER.to_owned()]).collect()
}

fn numbers(replies: &[Reply]) -> Option<Vec<i64>> {
    replies.iter().map(|reply| std::str::from_utf8(reply.as_bytes()?).ok()?.parse().ok()).collect()
}

/// Creates the accounts.
pub fn open(client: &mut Roaming) -> Result<(), String> {
    client.insist(|client| client.call(eval(OPEN, &keys(), &[BALANCE.to_string()]))).map(drop)
}

/// Makes a transfer or reads all accounts. `None` if that certainly had no effect.
pub fn act(client: &mut Roaming) -> Option<Booking> {
    let began = Instant::now();
    let mut accounts = keys();
    client.rng.shuffle(&mut accounts[..ACCOUNTS]);
    let amount = client.rng.i64(1..100);
    let sight = match client.rng.u8(..3) {
        0 => {
            let arguments = [amount.to_string(), COUNTER.to_owned()];
            let script =
                [if client.rng.u8(..LARGE_ONE_IN) == 0 { COUNT_MANY } else { "" }, TRANSFER].concat();
            transferred(client.call(eval(&script, &accounts[..2], &arguments)), true)
        }
        1 => watch_and_transfer(client, &accounts[0], &accounts[1], amount),
        _ => match audit(client) {
            Said::Done(reply) => Some(audited(&reply)),
            other => wrong(other),
        },
    }?;
    Some(Booking { began, ended: Instant::now(), sight })
}

/// The read after the faults.
pub fn close(client: &mut Roaming) -> Booking {
    let began = Instant::now();
    let sight = client.insist(audit).map_or_else(Sight::Wrong, |reply| audited(&reply));
    Booking { began, ended: Instant::now(), sight }
}

fn wrong(said: Said) -> Option<Sight> {
    if let Said::Wrong(what) = said { Some(Sight::Wrong(what)) } else { None }
}

fn watch_and_transfer(client: &mut Roaming, from: &str, to: &str, amount: i64) -> Option<Sight> {
    let reads = [format!("WATCH {from} {to}"), format!("GET {from}"), format!("GET {to}")];
    let reply = match client.read(&reads.map(|line| words(&line))) {
        Said::Done(reply) => reply,
        other => return wrong(other),
    };
    let Some(balances) = reply.as_elements().and_then(|replies| numbers(&replies[1..])) else {
        return Some(Sight::Wrong(format!("{from} and {to} hold {reply:?}")));
    };
    let writes = [
        format!("SET {from} {}", balances[0] - amount),
        format!("SET {to} {}", balances[1] + amount),
        format!("INCR {COUNTER}"),
    ];
    match client.transact(&writes.map(|line| words(&line))) {
        Said::Done(Reply::Null | Reply::NullArray) => None,
        Said::Done(Reply::Array(mut parts)) if parts.len() == 3 => {
            transferred(Said::Done(parts.remove(2)), false)
        }
        other => transferred(other, false),
    }
}

fn transferred(said: Said, by_script: bool) -> Option<Sight> {
    match said {
        Said::Done(Reply::Integer(count)) => Some(Sight::Transferred { count, by_script }),
        Said::Done(reply) => Some(Sight::Wrong(format!("a transfer answered {reply:?}"))),
        Said::Perhaps | Said::Nothing => Some(Sight::Perhaps),
        other => wrong(other),
    }
}

fn audit(client: &mut Roaming) -> Said {
    match client.rng.bool() {
        true => client.call(eval(AUDIT, &keys(), &[])),
        false => client.transact(&keys().iter().map(|key| words(&format!("GET {key}"))).collect::<Vec<_>>()),
    }
}

fn audited(reply: &Reply) -> Sight {
    match reply.as_elements().and_then(numbers).filter(|numbers| numbers.len() == ACCOUNTS + 1) {
        Some(numbers) => Sight::Read { sum: numbers[..ACCOUNTS].iter().sum(), count: numbers[ACCOUNTS] },
        None => Sight::Wrong(format!("a read of all accounts answered {reply:?}")),
    }
}

/// How many operations there were of each kind. All but the last kind are successes.
pub fn tally(bookings: &[Booking]) -> [(&'static str, usize); 4] {
    let count = |is: fn(&Sight) -> bool| bookings.iter().filter(|booking| is(&booking.sight)).count();
    [
        ("by script", count(|sight| matches!(sight, Sight::Transferred { by_script: true, .. }))),
        ("by WATCH", count(|sight| matches!(sight, Sight::Transferred { by_script: false, .. }))),
        ("reads", count(|sight| matches!(sight, Sight::Read { .. }))),
        ("unknown", count(|sight| *sight == Sight::Perhaps)),
    ]
}

/// The violations in the bookings of all clients.
pub fn check(bookings: &[Booking]) -> Vec<String> {
    let is_transfer =
        |booking: &&Booking| matches!(booking.sight, Sight::Transferred { .. } | Sight::Perhaps);
    let mut begins: Vec<Instant> = bookings.iter().filter(is_transfer).map(|booking| booking.began).collect();
    begins.sort_unstable();
    let mut by_end: Vec<&Booking> = bookings.iter().collect();
    by_end.sort_by_key(|booking| booking.ended);
    // For each end, the highest count that any client has seen until then.
    let mut highest: Vec<(Instant, i64)> = Vec::new();
    let (mut found, mut taken) = (Vec::new(), BTreeSet::new());
    for booking in by_end {
        let earlier = highest.partition_point(|(ended, _)| *ended < booking.began);
        let seen = highest[..earlier].last().map_or(0, |(_, count)| *count);
        let (count, least) = match &booking.sight {
            Sight::Perhaps => continue,
            Sight::Wrong(what) => {
                found.push(what.clone());
                continue;
            }
            Sight::Transferred { count, .. } => {
                if !taken.insert(*count) {
                    found.push(format!("two transfers have the number {count}"));
                }
                (*count, seen + 1)
            }
            Sight::Read { sum, count } => {
                if *sum != BALANCE * ACCOUNTS as i64 {
                    found.push(format!("the sum is {sum} after {count} transfers"));
                }
                (*count, seen)
            }
        };
        let most = begins.partition_point(|began| *began <= booking.ended) as i64;
        if !(least..=most).contains(&count) {
            found.push(format!("{:?}, but the count must be from {least} to {most}", booking.sight));
        }
        highest.push((booking.ended, highest.last().map_or(count, |(_, before)| count.max(*before))));
    }
    found
}

#[test]
fn wrong_sums_and_lost_or_doubled_transfers_are_found() {
    let start = Instant::now();
    let at = |ms: u64| start + std::time::Duration::from_millis(ms);
    let violations = |sights: &[(u64, u64, Sight)]| {
        let booking =
            |(began, ended, sight): (u64, u64, Sight)| Booking { began: at(began), ended: at(ended), sight };
        check(&sights.iter().cloned().map(booking).collect::<Vec<_>>()).len()
    };
    let done = |count| Sight::Transferred { count, by_script: true };
    let read = |count| Sight::Read { sum: 10_000, count };
    for count in [1, 2] {
        assert_eq!(violations(&[(0, 1, done(1)), (2, 3, Sight::Perhaps), (4, 5, read(count))]), 0);
    }
    assert_eq!(violations(&[(0, 5, done(2)), (1, 6, done(1)), (2, 7, read(0))]), 0);
    assert_eq!(violations(&[(0, 1, Sight::Read { sum: 9_999, count: 0 })]), 1);
    assert_eq!(violations(&[(0, 1, done(1)), (2, 3, read(0))]), 1, "lost");
    assert_eq!(violations(&[(0, 1, done(1)), (2, 3, read(2)), (4, 5, Sight::Perhaps)]), 1, "doubled");
    assert_eq!(violations(&[(0, 3, done(1)), (1, 4, done(1))]), 1, "both built on the same state");
    assert_eq!(violations(&[(0, 1, Sight::Perhaps), (2, 3, read(1)), (4, 5, read(0))]), 1, "taken back");
}
