//! Requests that reach servers right after their start.

use super::{Lab, QUORUM, STRICT, plain};
use clockwise_core::{bug::Bug, protocol::request::Op};
use clockwise_sim::{client::ClientAnswer, server::Stop};

/// Stops all servers, starts all but `stay_down` of them, and immediately sends requests to each running one.
fn all_start(servers: usize, stay_down: usize, seeds: u64) {
    for seed in 0..seeds {
        let mut lab = Lab::new(servers, Bug::None);
        lab.wait_ms(3_000 + 7 * seed);
        (1..=servers).for_each(|server| lab.stop(server, Stop::Kill));
        lab.wait_ms(5_000);
        let live = 1..=servers - stay_down;
        live.clone().for_each(|server| lab.world.start_server(server - 1));
        for server in live {
            let write = lab.send(server, plain(), STRICT, None);
            let read = lab.send(server, Op::Get, QUORUM, None);
            let (write, read) = (lab.answer(write), lab.answer(read));
            assert!(matches!(write, Some(ClientAnswer::Written { .. })), "s{server} of {servers}: {write:?}");
            assert!(matches!(read, Some(ClientAnswer::Read { .. })), "s{server} of {servers}: {read:?}");
        }
    }
}

#[test]
fn the_first_requests_after_a_restart_of_all_are_answered() {
    all_start(3, 0, 5);
    all_start(5, 0, 3);
}

#[test]
fn the_first_requests_are_answered_while_one_server_stays_down() {
    all_start(3, 1, 5);
    all_start(5, 1, 3);
}
