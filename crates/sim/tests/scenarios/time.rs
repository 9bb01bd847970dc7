//! Wrong wall clocks: on a minority of servers, on one of three, and on all of them; from the start or later; and set
//! right again. In every case every server takes writes, a later write wins, and a session expires when it should.

use super::{ALL, Lab, QUORUM, STRICT, causal, plain};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    limits::{CLOCK_MEMORY_MS, CLOCK_SKEW_MS},
    protocol::request::{Basis, Op},
    time::timekeeper::Standing,
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

const HOUR_MS: i64 = 3_600_000;

/// Servers that also run anti-entropy and collect, as in production.
fn lab(servers: usize) -> Lab {
    let plan = RunPlan { anti_entropy: true, gc: true, ..RunPlan::quiet(servers, Bug::None) };
    let mut lab = Lab::planned(plan);
    lab.wait_ms(500);
    lab
}

impl Lab {
    /// Sends a plain write through each of these servers. Each write must replace the previous one, also when another
    /// server is read.
    fn serves(&mut self, servers: &[usize]) {
        for (at, &server) in servers.iter().enumerate() {
            let reader = servers[(at + 1) % servers.len()];
            let written = self.set(server, QUORUM);
            assert_eq!(self.values(reader, STRICT), [written], "s{server} writes, s{reader} reads");
        }
    }

    /// Writes a session through a server, with this time to live.
    fn session(&mut self, server: usize, name: &str, ttl_ms: u64) {
        self.use_key(name);
        let op = Op::Set { basis: Basis::Plain, value: Bytes::new(), expires_ms: Some(ttl_ms) };
        let end = self.ask(server, op, QUORUM, None);
        assert!(matches!(end, Some(ClientAnswer::Written { .. })), "{name} through s{server}: {end:?}");
    }

    /// Whether clients of a server see the key's value.
    fn shows(&mut self, server: usize) -> bool {
        self.get(server, QUORUM).0.iter().any(|seen| !seen.expired)
    }

    /// Lets time pass with fewer ticks, which is cheaper to simulate. Meanwhile the cluster can collect deleted and
    /// expired records.
    fn idle(&mut self, span_ms: u64) {
        self.world.idle = true;
        self.wait_ms(span_ms);
        self.world.idle = false;
    }

    fn standing(&self, server: usize) -> Standing {
        let process = self.world.servers[server - 1].process.as_ref().expect("it runs");
        process.timekeeper.judgement().standing
    }

    /// How far the time that a server uses is ahead of the true time.
    fn off_ms(&self, server: usize) -> i64 {
        let at_us = self.world.queue.now_us();
        let true_ms = clockwise_sim::clock::WALL_BASE_MS + at_us / 1_000;
        self.world.servers[server - 1].clock.now(at_us).wall_ms as i64 - true_ms as i64
    }
}

#[test]
fn two_of_five_clocks_are_wrong_and_all_servers_take_writes() {
    let mut lab = lab(5);
    lab.session(1, "session", 60_000);
    lab.skew_ms(4, 600);
    lab.skew_ms(5, 600);
    lab.wait_ms(2_000);
    let standings: Vec<Standing> = (1..=5).map(|server| lab.standing(server)).collect();
    assert_eq!(standings[..3], [Standing::Right; 3]);
    assert_eq!(standings[3..], [Standing::Wrong; 2]);
    assert!((1..=5).all(|server| lab.shows(server)));
    lab.serves(&[4, 1, 5, 2, 3]);
}

/// Sets one of three clocks wrong by this much, before its server starts or while it runs. Sessions must expire when
/// they should, through every server. The clock must count again after it is set right.
fn one_of_three(off_ms: i64, at_start: bool) {
    let mut lab = lab(3);
    lab.session(1, "before", 10_000);
    if at_start {
        lab.stop(3, Stop::Kill);
        lab.skew_ms(3, off_ms);
        lab.start(3);
    } else {
        lab.skew_ms(3, off_ms);
    }
    for _ in 0..10 {
        assert!(lab.shows(3), "it answers a live session as expired, {off_ms} ms off");
        lab.wait_ms(100);
    }
    assert_eq!(lab.standing(3), Standing::Wrong);
    assert!(lab.off_ms(3).unsigned_abs() <= CLOCK_SKEW_MS / 2, "{}", lab.off_ms(3));
    lab.use_key("cart");
    lab.serves(&[3, 1, 2, 3]);
    lab.session(3, "through it", 5_000);
    lab.wait_ms(4_000);
    assert!((1..=3).all(|server| lab.shows(server)));
    lab.wait_ms(1_600);
    assert!(!(1..=3).any(|server| lab.shows(server)));
    // The server forwards its requests, so another server creates the write.
    lab.use_key("theirs");
    let (number, _) = lab.put(3, None);
    let seen = lab.get(1, ALL).0;
    assert_eq!(
        seen.iter().map(|seen| (seen.value, seen.dot.actor.member.0 == 3)).collect::<Vec<_>>(),
        [(Some(number), false)]
    );
    lab.skew_ms(3, 0);
    lab.wait_ms(1_000);
    assert_eq!((lab.standing(3), lab.off_ms(3).abs() <= 1), (Standing::Right, true));
    lab.use_key("its own");
    lab.put(3, None);
    assert_eq!(lab.get(1, ALL).0[0].dot.actor.member.0, 3, "it is back on full duty");
}

#[test]
fn one_of_three_clocks_is_wrong_by_seconds_minutes_and_an_hour() {
    for off_ms in [2_000, -2_000, 600_000, -HOUR_MS] {
        one_of_three(off_ms, false);
    }
}

#[test]
fn a_server_starts_with_a_wrong_clock() {
    for off_ms in [600_000, -600_000, 300 * 24 * HOUR_MS] {
        one_of_three(off_ms, true);
    }
}

#[test]
fn after_a_start_with_a_clock_a_year_ahead_no_write_is_of_the_future() {
    let mut lab = lab(3);
    for _ in 0..2 {
        lab.stop(3, Stop::Kill);
        lab.skew_ms(3, 365 * 24 * HOUR_MS);
        lab.start(3);
        lab.skew_ms(3, 0);
        lab.wait_ms(1_000);
    }
    lab.put(3, None);
    let seen = lab.get(1, ALL).0;
    let true_ms = clockwise_sim::clock::WALL_BASE_MS + lab.world.queue.now_us() / 1_000;
    assert_eq!(seen[0].dot.actor.member.0, 3);
    assert!(seen[0].time.wall_ms() < true_ms + 10_000, "{}", seen[0].time);
}

/// Steps all clocks to `to_ms` ahead of the true time. Then writes through all servers in turn, every few milliseconds.
/// No write may be refused or lose to an older one.
fn all_step(lab: &mut Lab, to_ms: i64) {
    lab.use_key("cart");
    let at_us = lab.world.queue.now_us();
    lab.world.servers.iter_mut().for_each(|server| server.clock.jump(to_ms * 1_000, at_us));
    for turn in 0..120 {
        let server = turn % 3 + 1;
        let written = lab.set(server, QUORUM);
        assert_eq!(lab.values((turn + 1) % 3 + 1, STRICT), [written], "turn {turn}");
        lab.wait_ms(10);
    }
    for server in 1..=3 {
        let off_ms = lab.off_ms(server) - to_ms;
        assert!(
            lab.standing(server) == Standing::Right && off_ms.abs() <= 1,
            "s{server}: {off_ms} ms off {to_ms}"
        );
    }
}

#[test]
fn all_clocks_step_by_an_hour_and_back_and_nothing_is_lost() {
    let mut lab = lab(3);
    lab.session(1, "session", 1_800_000);
    lab.use_key("kept");
    let (kept, _) = lab.put(2, None);
    all_step(&mut lab, HOUR_MS);
    // All servers believe that the session has expired, and nothing can correct them. But the session stays on the
    // disks.
    lab.idle(30_000);
    all_step(&mut lab, 0);
    lab.idle(30_000);
    lab.session(2, "session 2", 30_000);
    assert!((1..=3).all(|server| lab.shows(server)));
    let first = lab.world.history.keys.iter().position(|key| key.name == "session").expect("it was used");
    lab.key = first;
    assert!((1..=3).all(|server| lab.shows(server)), "the clocks are right again, and the session lives");
    lab.use_key("kept");
    assert_eq!(lab.values(1, ALL), [kept]);
    all_step(&mut lab, -HOUR_MS);
}

#[test]
fn one_of_three_is_down_and_a_clock_steps() {
    let mut lab = lab(3);
    lab.session(1, "session", 120_000);
    lab.stop(2, Stop::Kill);
    lab.idle(CLOCK_MEMORY_MS + 1_000);
    lab.skew_ms(3, 600_000);
    lab.wait_ms(3_000);
    assert_eq!([lab.standing(1), lab.standing(3)], [Standing::Apart; 2], "no majority tells who is wrong");
    assert!(lab.shows(1) && lab.shows(3), "both keep the time that they had");
    lab.use_key("cart");
    lab.serves(&[3, 1, 3, 1]);
    // The server whose clock is wrong starts again. It knows only what the other server's clock shows.
    lab.stop(3, Stop::Kill);
    lab.start(3);
    lab.wait_ms(2_000);
    lab.serves(&[3, 1, 3, 1]);
    lab.session(3, "session 3", 20_000);
    assert!(lab.shows(1) && lab.shows(3));
    lab.start(2);
    lab.wait_ms(1_000);
    assert_eq!(
        [1, 2, 3].map(|server| lab.standing(server)),
        [Standing::Right, Standing::Right, Standing::Wrong]
    );
    assert!([1, 2, 3].into_iter().all(|server| lab.shows(server)));
}

#[test]
fn a_machine_that_was_suspended_finds_the_time_of_the_others() {
    let mut lab = lab(3);
    lab.session(1, "session", 30_000);
    lab.world.servers[2].state = clockwise_sim::server::ProcessState::Paused;
    lab.idle(20_000);
    // Its clock stood still while it was suspended.
    lab.skew_ms(3, -20_000);
    lab.world.resume(2);
    lab.wait_ms(1_000);
    assert_eq!(lab.standing(3), Standing::Wrong);
    lab.idle(10_000);
    assert!(!lab.shows(3), "what has expired meanwhile is gone there too");
    lab.use_key("cart");
    let old = lab.ask(3, causal(), QUORUM, None);
    assert!(matches!(old, Some(ClientAnswer::Written { .. })));
    let end = lab.ask(3, plain(), QUORUM, None);
    assert!(matches!(end, Some(ClientAnswer::Written { .. })));
}
