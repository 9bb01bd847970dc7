//! One server is slow: it answers, but needs a hundred times as long as the others for each message. Or it is frozen. What the
//! others can do without it does not wait for it.

use super::{Lab, QUORUM, STRICT, plain};
use clockwise_core::{
    bug::Bug,
    limits::{HEDGE_READ_MS, PING_MS, SLOW_MS},
    protocol::request::{Level, Need, Op},
};
use clockwise_sim::{client::ClientAnswer, history::value_of, server::ProcessState};
use std::collections::BTreeMap;

/// How long the slow server needs for a message, in microseconds. A real one needs less than 50. So it cannot keep up with
/// the writes, and its links fill up.
const HANDLING_US: u64 = 5_000;
/// In this time after requests have begun to wait, the others notice that it is slow, in milliseconds.
const NOTICED_MS: usize = (PING_MS + SLOW_MS + 50) as usize;
/// The longest time that 99 % of the requests may take, in milliseconds. A read that still asks the slow server asks another
/// one after `HEDGE_READ_MS`.
const P99_MS: u64 = HEDGE_READ_MS + 10;
/// The longest time that any request may take, in milliseconds.
const LONGEST_MS: u64 = 2 * HEDGE_READ_MS;
/// The longest time that a frozen server may cost a read, in milliseconds.
const FROZEN_MS: u64 = 50;
/// Requests of each kind.
const REQUESTS: usize = 4_000;
/// So many keys that every server is the first owner of some.
const KEYS: usize = 64;

/// Makes the operation with a number.
type MakeOp<'a> = &'a dyn Fn(u64) -> Op;

/// Sends a request each millisecond, in turn through each server but the first. Returns how long they took, in milliseconds
/// and sorted, without those at the beginning and the writes that must wait for these.
fn latencies(lab: &mut Lab, level: Level, op: &dyn Fn(u64) -> Op) -> Vec<u64> {
    let (servers, mut open, mut took) = (lab.world.servers.len(), Vec::new(), Vec::new());
    for number in 0..REQUESTS + 2_000 {
        if number < REQUESTS {
            lab.use_key(&format!("page:{}", number % KEYS));
            let next = lab.world.history.operations.len() as u64;
            let at_us = lab.world.queue.now_us();
            let (op, server) = (op(next), 2 + number % (servers - 1));
            // A `SET` must not overtake one of its key that went to the slow server before anybody noticed.
            let is_before = |(_, other, ..): &(u64, usize, u64, bool)| {
                *other < NOTICED_MS && other % KEYS == number % KEYS && 2 + other % (servers - 1) == server
            };
            let is_behind = op.may_overlap() && open.iter().any(is_before);
            open.push((lab.send(server, op, level, None), number, at_us, is_behind));
        }
        lab.wait_ms(1);
        for (answered, answer) in std::mem::take(&mut lab.world.inbox) {
            let at = open.iter().position(|(number, ..)| *number == answered).expect("it was asked");
            let (_, number, began_us, is_behind) = open.swap_remove(at);
            if number >= NOTICED_MS && !is_behind {
                let done = matches!(
                    answer,
                    ClientAnswer::Written { .. } | ClientAnswer::Read { .. } | ClientAnswer::Changed(_)
                );
                assert!(done, "request {number}: {answer:?}");
                took.push((lab.world.queue.now_us() - began_us) / 1_000);
            }
        }
    }
    assert!(open.is_empty(), "{open:?}");
    took.sort_unstable();
    took
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_slow_server_delays_no_request_that_others_can_serve() {
    // With five servers some requests are forwarded to an owner.
    for servers in [3, 5] {
        let mut lab = Lab::new(servers, Bug::None);
        lab.wait_ms(2_000);
        lab.world.network.busy(0, HANDLING_US);
        let set = |_| plain();
        let append = |number| Op::Rmw { change: value_of(number, 0) };
        let kinds: [(&str, Level, MakeOp<'_>); 5] = [
            ("SET", QUORUM, &set),
            ("strict SET", STRICT, &set),
            ("GET", QUORUM, &|_| Op::Get),
            ("strict GET", STRICT, &|_| Op::Get),
            ("change", QUORUM, &append),
        ];
        for (name, level, op) in kinds {
            let took = latencies(&mut lab, level, op);
            let (p99, longest) = (took[took.len() * 99 / 100], took[took.len() - 1]);
            println!("{servers} servers, {name}: p99 {p99} ms, longest {longest} ms");
            let is_fast = p99 <= P99_MS && longest <= LONGEST_MS;
            assert!(is_fast, "{servers} servers, {name}: p99 {p99} ms, longest {longest} ms");
        }
    }
}

/// Reads through each server but the first, with pauses in between. The first one freezes half-way. Returns the longest time
/// that a read took, in milliseconds.
fn longest_read(servers: usize, level: Level, pause_ms: u64) -> u64 {
    let mut lab = Lab::new(servers, Bug::None);
    lab.wait_ms(4_000);
    for key in 0..KEYS {
        lab.use_key(&format!("page:{key}"));
        lab.set(2, STRICT);
    }
    let (mut asked_ms, mut longest) = (BTreeMap::new(), 0);
    for now_ms in 0..1_200 {
        if now_ms == 300 {
            lab.world.servers[0].state = ProcessState::Paused;
        }
        if now_ms < 700 && now_ms % pause_ms == 0 {
            let number = (now_ms / pause_ms) as usize;
            lab.use_key(&format!("page:{}", number / (servers - 1) % KEYS));
            asked_ms.insert(lab.send(2 + number % (servers - 1), Op::Get, level, None), now_ms);
        }
        lab.wait_ms(1);
        for (number, answer) in std::mem::take(&mut lab.world.inbox) {
            assert!(matches!(&answer, ClientAnswer::Read { seen, .. } if seen.len() == 1), "{answer:?}");
            longest = longest.max(now_ms + 1 - asked_ms.remove(&number).expect("it was asked"));
        }
    }
    assert!(asked_ms.is_empty(), "{asked_ms:?}");
    longest
}

#[test]
fn a_frozen_server_costs_no_read_more_than_50_ms() {
    // With five servers some reads are forwarded to the frozen one.
    for servers in [3, 5] {
        for level in [Level { need: Need::One, strict: false }, QUORUM, STRICT] {
            // At a low rate the servers that run are silent too.
            for pause_ms in [1, 3, 9] {
                let longest = longest_read(servers, level, pause_ms);
                println!("{servers} servers, {level:?}, a read each {pause_ms} ms: longest {longest} ms");
                assert!(longest <= FROZEN_MS, "{servers} servers, {level:?}, {pause_ms} ms: {longest} ms");
            }
        }
    }
}
