//! One check for every kind of trouble: while a majority is healthy, its requests succeed in time, its disks and memory stay bounded,
//! and every transfer ends.

use super::{Lab, set_noise};
use clockwise_core::{bug::Bug, protocol::request::Op};
use clockwise_sim::{bottleneck::Bottleneck, client::ClientAnswer, profile::RunPlan, server::Stop};
use std::collections::BTreeMap;

const TROUBLE_S: u64 = 120;
const WRITE_EVERY_MS: u64 = 40;
const EXPIRES_MS: u64 = 3_000;
/// In this time the others notice the trouble.
const NOTICED_MS: u64 = 2_000;
const LONGEST_MS: u64 = 250;
/// What a key may take on a disk once its value has expired.
const MARKER_BYTES: u64 = 300;
/// The most that may wait in a server for the link of one other.
const QUEUED_BYTES: usize = 64 << 20;
const REPAIRED_S: u64 = 90;

#[derive(Clone, Copy, Debug)]
enum Trouble {
    Down,
    /// The link into the troubled servers carries a fifth of the writes.
    Slow,
    Full,
    /// Their clocks are so many hours ahead.
    WrongClock(i64),
}

/// Three servers, or six in three sites.
struct Case {
    lab: Lab,
    trouble: Trouble,
    troubled: Vec<usize>,
    healthy: Vec<usize>,
    value_bytes: usize,
    name: String,
}

impl Case {
    fn new(trouble: Trouble, servers: usize, value_bytes: usize) -> Case {
        let plan = RunPlan { anti_entropy: true, gc: true, places: 3, ..RunPlan::quiet(servers, Bug::None) };
        let mut lab = Lab::planned(plan);
        lab.wait_ms(4_000);
        let (troubled, healthy) = (1..=servers).partition(|server| server % 3 == 0);
        let name = format!("{trouble:?} at {troubled:?} of {servers}, values of {value_bytes} bytes");
        Case { lab, trouble, troubled, healthy, value_bytes, name }
    }

    fn switch(&mut self, is_on: bool) {
        let lab = &mut self.lab;
        for &server in &self.troubled {
            match (self.trouble, is_on) {
                (Trouble::Down, true) => lab.stop(server, Stop::Power),
                (Trouble::Down, false) => lab.start(server),
                (Trouble::Full, _) => lab.world.servers[server - 1].disk.files.fill(is_on),
                (Trouble::WrongClock(hours), _) => {
                    lab.skew_ms(server, if is_on { hours * 3_600_000 } else { 0 })
                }
                (Trouble::Slow, true) => {
                    let inside = Vec::from_iter(self.troubled.iter().map(|server| server - 1));
                    let bytes_per_s = (self.value_bytes as u64 + 200) * 1_000 / WRITE_EVERY_MS / 5;
                    lab.world.bottleneck = Some(Bottleneck::new(&inside, bytes_per_s));
                }
                (Trouble::Slow, false) => lab.world.bottleneck.as_mut().unwrap().bytes_per_s = 100 << 20,
            }
        }
    }

    /// Writes keys that expire, and a few that stay, and reads them. Returns the size of the largest healthy disk in each second.
    fn load(&mut self) -> Vec<u64> {
        let (mut open, mut disks, mut rng) = (BTreeMap::new(), Vec::new(), fastrand::Rng::with_seed(1));
        let began_ms = self.lab.now_ms();
        for number in 0..TROUBLE_S * 1_000 / WRITE_EVERY_MS {
            let (lab, server) = (&mut self.lab, self.healthy[number as usize % self.healthy.len()]);
            let (key, write) = match number % 50 {
                0 => (format!("stays:{}", number % 500), set_noise(self.value_bytes, None, &mut rng)),
                _ => (format!("expires:{number}"), set_noise(self.value_bytes, Some(EXPIRES_MS), &mut rng)),
            };
            open.insert(lab.send_for(server, &key, write), lab.now_ms());
            open.insert(
                lab.send_for(server, &format!("expires:{}", number.saturating_sub(9)), Op::Get),
                lab.now_ms(),
            );
            lab.wait_ms(WRITE_EVERY_MS);
            for (number, answer) in std::mem::take(&mut lab.world.inbox) {
                let is_early = open.remove(&number).unwrap() < began_ms + NOTICED_MS;
                let is_done = matches!(answer, ClientAnswer::Written { .. } | ClientAnswer::Read { .. });
                assert!(
                    is_done || is_early,
                    "{}: {answer:?} after {} ms",
                    self.name,
                    lab.now_ms() - began_ms
                );
            }
            let is_late = |at_ms: &u64| *at_ms >= began_ms + NOTICED_MS && at_ms + LONGEST_MS < lab.now_ms();
            assert!(
                !open.values().any(is_late),
                "{}: a request waits at {} ms",
                self.name,
                lab.now_ms() - began_ms
            );
            if number % (1_000 / WRITE_EVERY_MS) == 0 {
                self.check_memory();
                let servers = self.healthy.iter().map(|server| &self.lab.world.servers[server - 1]);
                disks.extend(servers.map(|server| server.disk.files.bytes()).max());
            }
        }
        disks
    }

    fn check_memory(&self) {
        for server in &self.healthy {
            let tasks: usize =
                self.lab.world.servers[server - 1].stats().map(|it| it.operations + it.loading).sum();
            assert!(tasks < 1_000, "{}: s{server} holds {tasks} operations and lookups", self.name);
        }
        let queued = self.lab.world.bottleneck.as_ref().map_or(0, |link| link.peak_bytes);
        assert!(queued <= QUEUED_BYTES * self.troubled.len(), "{}: {queued} bytes wait for links", self.name);
    }

    fn check(mut self) {
        self.switch(true);
        let disks = self.load();
        // Tables and the log grow and shrink, so the peaks of two periods are compared.
        let [_, before, after] =
            [0, 1, 2].map(|third| disks.chunks(disks.len() / 3).nth(third).unwrap().iter().max().unwrap());
        let markers = TROUBLE_S / 3 * 1_000 / WRITE_EVERY_MS * MARKER_BYTES;
        assert!(
            *after <= before + before / 4 + markers,
            "{}: a disk grows from {before} to {after} bytes",
            self.name
        );
        self.switch(false);
        let ended_ms = self.lab.now_ms();
        while !self.lab.is_repaired(ended_ms) {
            assert!(
                self.lab.now_ms() < ended_ms + REPAIRED_S * 1_000,
                "{}: the repair does not end: {:?}",
                self.name,
                self.lab.repair_figures()
            );
            self.lab.wait_ms(1_000);
        }
        for number in (0..500).step_by(50) {
            self.lab.use_key(&format!("stays:{number}"));
            assert!(self.lab.all_hold_the_same(), "{}: key {number}", self.name);
        }
        assert_eq!((&self.lab.world.broken, &self.lab.world.mismatch), (&None, &None), "{}", self.name);
    }
}

fn check(trouble: Trouble) {
    for (servers, value_bytes) in [(3, 100), (3, 20_000), (6, 100), (6, 20_000)] {
        Case::new(trouble, servers, value_bytes).check();
    }
}

#[test]
#[ignore = "long: minutes of virtual time under load"]
fn a_server_or_site_is_down() {
    check(Trouble::Down);
}

#[test]
#[ignore = "long: minutes of virtual time under load"]
fn a_server_or_site_is_slow() {
    check(Trouble::Slow);
}

#[test]
#[ignore = "long: minutes of virtual time under load"]
fn a_server_or_site_is_full() {
    check(Trouble::Full);
}

#[test]
#[ignore = "long: minutes of virtual time under load"]
fn a_server_or_site_has_wrong_clocks() {
    check(Trouble::WrongClock(8));
    check(Trouble::WrongClock(-8));
}
