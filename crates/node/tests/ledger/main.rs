//! Clients write to real servers with default settings, and keep a ledger of what they were told. Meanwhile data moves in every way.
//! In the end, the folder of each owner must hold exactly what the ledger says. `docs/contributing/testing.md` has the variables.
//!
//! | module | job |
//! |---|---|
//! | `ledger` | the contents that each key may have |
//! | `workload` | chooses writes, and predicts their replies and results |
//! | `clients` | sends the writes, and enters their outcomes |
//! | `fleet` | the servers, and what an operator does with them |
//! | `folder` | reads the keys of a stopped server |
//! | `audit` | compares the folders with the ledger |
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod audit;
mod clients;
mod fleet;
mod folder;
#[path = "../harness/mod.rs"]
mod harness;
mod ledger;
mod workload;

use clients::Clients;
use fastrand::Rng;
use fleet::Fleet;
use harness::{HANG_GUARD, TestCluster};
use ledger::Ledger;
use std::{
    env, thread,
    time::{Duration, Instant},
};
use workload::Share;

/// The namespace that moves. Failures hit its owners.
const MOVED: &str = "moved";

/// One for each client. In 2 GB, the shares of 3 % stay below the size from which slots are compared by ranges.
const SHARES: [Share; 8] = [
    Share { namespace: Some(MOVED), prefix: "", percent: 15, has_blocks: true },
    Share { namespace: Some("first"), prefix: "", percent: 16, has_blocks: false },
    Share { namespace: Some("second"), prefix: "", percent: 16, has_blocks: false },
    Share { namespace: Some("small"), prefix: "", percent: 3, has_blocks: false },
    Share { namespace: None, prefix: "{large}", percent: 13, has_blocks: false },
    Share { namespace: None, prefix: "{small}", percent: 3, has_blocks: true },
    Share { namespace: None, prefix: "first:", percent: 17, has_blocks: false },
    Share { namespace: None, prefix: "second:", percent: 17, has_blocks: false },
];

fn setting(name: &str, default: u64) -> u64 {
    let value = env::var(name).map_or(default, |text| text.parse().expect("a number"));
    println!("{name}={value}");
    value
}

struct Run {
    clients: Clients,
    fleet: Fleet,
    rng: Rng,
    absence: Duration,
    began: Instant,
}

impl Run {
    fn start(servers: usize, megabytes: u64, absence: Duration) -> Run {
        let mut rng = Rng::with_seed(setting("CLOCKWISE_LEDGER_SEED", 1));
        // Beside clients, servers copy little more than a megabyte a second.
        let fleet = Fleet::start(servers, 2 * HANG_GUARD + Duration::from_secs(megabytes / 2));
        for name in SHARES.iter().filter_map(|share| share.namespace) {
            harness::add_namespace(fleet.cluster.plain(0), name);
        }
        let clients = Clients::start(&SHARES, fleet.addresses(), megabytes < 100, &mut rng);
        Run { clients, fleet, rng, absence, began: Instant::now() }
    }

    fn finish(&mut self) {
        // Deleted keys can only return once their tombstones are gone.
        self.fleet.wait_until("tombstones are collected", Fleet::has_collected);
        self.announce("the clients stop");
        let ledger = self.clients.finish();
        audit::stop_and_compare(&mut self.fleet, &ledger).assert_clean("the cluster");
    }

    fn announce(&self, step: &str) {
        println!("{:5} s  {step} (so far {})", self.began.elapsed().as_secs(), self.clients.outcomes());
    }

    fn fill(&mut self, bytes: u64) {
        self.announce(&format!("clients add {} MB", bytes / 1_000_000));
        self.clients.add(bytes);
        self.fleet.wait_until("the data is written", |_| self.clients.have_added());
    }

    /// No step counts unless every client has written at its end.
    fn await_writes(&mut self) {
        let before = self.clients.acknowledged();
        self.fleet.wait_until("every client writes", |_| {
            self.clients.acknowledged().iter().zip(&before).all(|(now, before)| now > before)
        });
    }

    fn some_owner(&mut self) -> usize {
        self.rng.choice(self.fleet.owners(MOVED)).unwrap()
    }

    fn stay_away(&mut self, end: fn(&mut TestCluster, usize)) {
        let server = self.some_owner();
        self.announce(&format!("s{} stays away", server + 1));
        end(&mut self.fleet.cluster, server);
        thread::sleep(self.absence);
        self.await_writes();
        self.fleet.restart(server);
    }

    fn lose_disk(&mut self) {
        let server = self.some_owner();
        self.announce(&format!("s{} loses its disk", server + 1));
        self.fleet.lose_disk(server);
        self.await_writes();
    }

    fn join(&mut self) {
        self.announce("three servers join");
        self.fleet.add(3);
        self.clients.use_servers(self.fleet.addresses());
        self.await_writes();
    }

    fn leave(&mut self) {
        let server = self.some_owner();
        self.announce(&format!("s{} leaves", server + 1));
        self.fleet.remove(server);
        self.clients.use_servers(self.fleet.addresses());
        self.await_writes();
    }

    /// No old owner stays, so none can repair what the move leaves out.
    fn move_namespace(&mut self) {
        let (old, mut new) = (self.fleet.owners(MOVED), self.fleet.running());
        new.retain(|server| !old.contains(server));
        self.rng.shuffle(&mut new);
        let names = Vec::from_iter(new.iter().map(|server| format!("s{}", server + 1))).join(",");
        self.announce(&format!("a namespace moves to {names}"));
        self.fleet.run(&["namespace", "move", MOVED, "--to", &names]);
        assert_eq!(self.fleet.owners(MOVED), new);
        self.await_writes();
    }

    /// Returns the location, and what the backup may hold.
    fn back_up(&mut self) -> (String, Ledger) {
        self.announce("a backup begins");
        let location = self.fleet.cluster.folder.path().join("backup").display().to_string();
        self.clients.begin_backup();
        self.fleet.run(&["backup", "--to", &location]);
        (location, self.clients.end_backup())
    }
}

/// Rebuilds, joins and backups visit all 16,384 slots, which takes unoptimised servers minutes.
#[test]
#[ignore = "long: six servers for about a minute"]
fn every_owner_has_what_the_ledger_says_after_a_move() {
    let mut run = Run::start(6, 4, Duration::from_secs(3));
    run.fill(4_000_000);
    run.stay_away(TestCluster::kill);
    run.move_namespace();
    run.finish();
}

#[test]
#[ignore = "long: moves gigabytes, and needs a release build"]
fn soak_every_owner_has_what_the_ledger_says() {
    let megabytes = setting("CLOCKWISE_LEDGER_MB", 2_000);
    let absence = Duration::from_secs(setting("CLOCKWISE_LEDGER_AWAY_SECONDS", 120));
    let mut run = Run::start(3, megabytes, absence);
    let patience = run.fleet.patience;
    let mut absences: [fn(&mut Run); 2] =
        [|run| run.stay_away(TestCluster::kill), |run| run.stay_away(TestCluster::stop)];
    run.rng.shuffle(&mut absences);

    // Three servers have no stand-ins, so no hints help the one that returns.
    run.fill(megabytes * 500_000);
    absences[0](&mut run);
    run.lose_disk();
    run.join();
    run.fill(megabytes * 500_000);
    let (location, backed_up) = run.back_up();

    thread::scope(|scope| {
        scope.spawn(|| {
            let mut elsewhere = Fleet::start(3, patience);
            elsewhere.run(&["restore", "--from", &location]);
            audit::stop_and_compare(&mut elsewhere, &backed_up).assert_clean("the restored cluster");
        });
        let mut steps = [absences[1], Run::lose_disk, Run::move_namespace];
        run.rng.shuffle(&mut steps);
        steps.iter().for_each(|step| step(&mut run));
        run.leave();
        run.finish();
    });
}
