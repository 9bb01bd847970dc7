//! Limits how fast one address can guess the password of one user.
//!
//! To delay only the refusal would not help: a client that gets no immediate `OK` knows that its guess was wrong. So after
//! a burst of failures the comparison itself waits for its turn, for right and wrong passwords alike. Three things spare
//! correct clients behind the same address:
//!
//! - Failures count for the pair of address and user name.
//! - A wrong password that the address has just sent is no new guess. A client with an outdated password delays nobody.
//! - Turns are given in order, so a correct client is not starved by one that retries faster.

use crate::system::sync::Mutex;
use clockwise_policy::PasswordHash;
use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, RandomState},
    net::{IpAddr, Ipv6Addr},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// The time that one wrong guess costs, in milliseconds.
const GUESS_MS: u64 = 250;
/// The cost of the wrong guesses that are answered without delay, in milliseconds: that of 20 guesses.
const BURST_MS: u64 = 20 * GUESS_MS;
/// A login whose turn is further away is refused, in milliseconds.
const WAIT_MOST_MS: u64 = 5_000;
/// The most addresses in the table.
const ADDRESSES: usize = 4_096;
/// The names of an address share this many counters, so that invented names take no memory.
const NAME_BUCKETS: usize = 64;
/// How many wrong passwords of an address are recognised when they come again.
const REMEMBERED: usize = 8;

/// The recent failed logins of all addresses.
#[derive(Debug, Default)]
pub(crate) struct LoginThrottle {
    addresses: Mutex<HashMap<IpAddr, Failures>>,
    /// No login waits after this time, so a right password needs no lock. Like all times here, in monotonic milliseconds.
    slowed_until_ms: AtomicU64,
    /// Has a random key, so that nobody can choose names or passwords that collide.
    hasher: RandomState,
}

/// The failed logins of one address.
#[derive(Debug)]
struct Failures {
    /// For each bucket of names, when the cost of its guesses will have run out.
    paid_until_ms: [u64; NAME_BUCKETS],
    /// The largest value that `paid_until_ms` has had.
    latest_ms: u64,
    /// The fingerprints of the last wrong guesses.
    wrong: VecDeque<u64>,
}

/// The permission to compare one password, from `due_ms` on.
#[derive(Debug)]
pub(crate) struct LoginTurn {
    pub(crate) due_ms: u64,
    address: IpAddr,
    bucket: usize,
    fingerprint: u64,
    /// The cost of a wrong guess is already counted.
    is_paid: bool,
}

/// The part of an address that identifies a machine: an IPv6 host can choose its last 64 bits.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

impl LoginThrottle {
    /// Gives a login its turn. `None`: too many logins of this address and name wait.
    pub(crate) fn begin(
        &self,
        address: IpAddr,
        name: &[u8],
        password: &PasswordHash,
        now_ms: u64,
    ) -> Option<LoginTurn> {
        let mut turn = self.turn(address, name, self.hasher.hash_one((name, password)), now_ms);
        if now_ms >= self.slowed_until_ms.load(Relaxed) {
            return Some(turn);
        }
        let mut addresses = self.addresses.lock();
        if let Some(failures) = addresses.get_mut(&turn.address)
            && !failures.wrong.contains(&turn.fingerprint)
            && failures.due_ms(turn.bucket) > now_ms
        {
            turn.due_ms = failures.due_ms(turn.bucket);
            if turn.due_ms > now_ms + WAIT_MOST_MS {
                return None;
            }
            // Paid in advance, so that logins on other connections get later turns.
            self.charge(failures, turn.bucket, now_ms);
            turn.is_paid = true;
        }
        Some(turn)
    }

    /// Notes whether the password of a turn was right.
    pub(crate) fn end(&self, turn: &LoginTurn, is_right: bool, now_ms: u64) {
        if is_right && !turn.is_paid {
            return;
        }
        let mut addresses = self.addresses.lock();
        if addresses.len() >= ADDRESSES && !addresses.contains_key(&turn.address) {
            make_room(&mut addresses, now_ms);
        }
        let failures = addresses.entry(turn.address).or_insert_with(Failures::new);
        if is_right {
            let paid_until_ms = &mut failures.paid_until_ms[turn.bucket];
            *paid_until_ms = paid_until_ms.saturating_sub(GUESS_MS);
        } else if !failures.wrong.contains(&turn.fingerprint) {
            failures.wrong.truncate(REMEMBERED - 1);
            failures.wrong.push_front(turn.fingerprint);
            if !turn.is_paid {
                self.charge(failures, turn.bucket, now_ms);
            }
        }
    }

    /// Whether a login that cannot wait for a turn must be refused without a comparison.
    pub(crate) fn is_slowed(&self, address: IpAddr, name: &[u8], now_ms: u64) -> bool {
        let turn = self.turn(address, name, 0, now_ms);
        self.addresses.lock().get(&turn.address).is_some_and(|failures| failures.due_ms(turn.bucket) > now_ms)
    }

    /// Counts a failed login that had no turn.
    pub(crate) fn note_failure(&self, address: IpAddr, name: &[u8], now_ms: u64) {
        self.end(&self.turn(address, name, RandomState::new().hash_one(name), now_ms), false, now_ms);
    }

    fn turn(&self, address: IpAddr, name: &[u8], fingerprint: u64, now_ms: u64) -> LoginTurn {
        let bucket = self.hasher.hash_one(name) as usize % NAME_BUCKETS;
        LoginTurn { due_ms: now_ms, address: network(address), bucket, fingerprint, is_paid: false }
    }

    fn charge(&self, failures: &mut Failures, bucket: usize, now_ms: u64) {
        let paid_until_ms = failures.paid_until_ms[bucket].max(now_ms) + GUESS_MS;
        failures.paid_until_ms[bucket] = paid_until_ms;
        failures.latest_ms = failures.latest_ms.max(paid_until_ms);
        self.slowed_until_ms.fetch_max(failures.due_ms(bucket), Relaxed);
    }
}

impl Failures {
    fn new() -> Failures {
        Failures { paid_until_ms: [0; NAME_BUCKETS], latest_ms: 0, wrong: VecDeque::new() }
    }

    /// When the next guess of a name in this bucket may be compared.
    fn due_ms(&self, bucket: usize) -> u64 {
        (self.paid_until_ms[bucket] + GUESS_MS).saturating_sub(BURST_MS)
    }
}

/// Forgets the addresses whose guesses are paid for, or else the address that owes the least.
fn make_room(addresses: &mut HashMap<IpAddr, Failures>, now_ms: u64) {
    addresses.retain(|_, failures| failures.latest_ms > now_ms);
    let least = addresses.iter().min_by_key(|(_, failures)| failures.latest_ms).map(|(address, _)| *address);
    if addresses.len() >= ADDRESSES
        && let Some(address) = least
    {
        addresses.remove(&address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
    const BURST: u64 = BURST_MS / GUESS_MS;

    fn begin(throttle: &LoginThrottle, address: IpAddr, guess: u64, now_ms: u64) -> Option<LoginTurn> {
        throttle.begin(address, b"shop", &PasswordHash::of(&guess.to_le_bytes()), now_ms)
    }

    /// Makes a wrong guess, and returns when it was compared.
    fn guess(throttle: &LoginThrottle, address: IpAddr, guess: u64, now_ms: u64) -> u64 {
        let turn = begin(throttle, address, guess, now_ms).expect("one login waits at a time");
        throttle.end(&turn, false, turn.due_ms);
        turn.due_ms
    }

    fn slowed(address: IpAddr) -> LoginThrottle {
        let throttle = LoginThrottle::default();
        (0..BURST).for_each(|number| assert_eq!(guess(&throttle, address, number, 0), 0));
        throttle
    }

    #[test]
    fn login_throttle_delays_then_recovers() {
        let throttle = slowed(HERE);
        let end_ms = (100..200).fold(0, |now_ms, number| guess(&throttle, HERE, number, now_ms));
        assert_eq!(end_ms, 100 * GUESS_MS);
        let later_ms = end_ms + BURST_MS;
        (0..BURST).for_each(|number| assert_eq!(guess(&throttle, HERE, number, later_ms), later_ms));
    }

    #[test]
    fn many_connections_get_turns_in_order_and_the_rest_is_refused() {
        let throttle = slowed(HERE);
        let turns = (100..1_000).filter_map(|number| begin(&throttle, HERE, number, 0));
        let expected = (1..=WAIT_MOST_MS / GUESS_MS).map(|place| place * GUESS_MS);
        assert_eq!(turns.map(|turn| turn.due_ms).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }

    #[test]
    fn a_correct_password_is_delayed_and_leaves_the_throttle_unchanged() {
        let throttle = slowed(HERE);
        for _ in 0..3 {
            let turn = begin(&throttle, HERE, 100, 0).expect("nobody waits");
            assert_eq!(turn.due_ms, GUESS_MS);
            throttle.end(&turn, true, 0);
        }
    }

    #[test]
    fn a_client_with_an_outdated_password_delays_nobody() {
        let throttle = LoginThrottle::default();
        (0..1_000).for_each(|_| assert_eq!(guess(&throttle, HERE, 1, 0), 0));
        assert_eq!(begin(&throttle, HERE, 2, 0).map(|turn| turn.due_ms), Some(0));
    }

    #[test]
    fn other_addresses_and_other_names_do_not_wait() {
        let address = |text: &str| text.parse::<IpAddr>().expect("an address");
        let throttle = slowed(HERE);
        assert!(throttle.is_slowed(address("::ffff:192.0.2.1"), b"shop", 0));
        assert!(!throttle.is_slowed(address("192.0.2.2"), b"shop", 0));
        let slowed_names = (0..1_000u32).filter(|name| throttle.is_slowed(HERE, &name.to_le_bytes(), 0));
        assert!(slowed_names.count() < 100);
        let throttle = slowed(address("2001:db8::1"));
        assert!(throttle.is_slowed(address("2001:db8::2"), b"shop", 0));
        assert!(!throttle.is_slowed(address("2001:db8:0:1::1"), b"shop", 0));
    }

    #[test]
    fn failures_without_a_turn_count() {
        let throttle = LoginThrottle::default();
        for _ in 0..BURST {
            assert!(!throttle.is_slowed(HERE, b"shop", 0));
            throttle.note_failure(HERE, b"shop", 0);
        }
        assert!(throttle.is_slowed(HERE, b"shop", 0));
    }

    #[test]
    fn a_full_table_keeps_the_address_that_guesses_most() {
        let throttle = slowed(HERE);
        for number in 0..ADDRESSES as u32 + 50 {
            guess(&throttle, std::net::Ipv4Addr::from_bits(number).into(), 0, 0);
        }
        assert_eq!(throttle.addresses.lock().len(), ADDRESSES);
        assert!(throttle.is_slowed(HERE, b"shop", 0));
    }
}
