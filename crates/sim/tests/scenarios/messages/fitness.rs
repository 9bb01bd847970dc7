//! The first owner of a namespace is unfit: all shards agree on that, and its proposals and duties move (rules R106 and R107).

use super::cluster::{Cluster, SECOND_US};
use clockwise_core::{
    bug::Bug,
    changes::events::EventFlags,
    protocol::message::{
        Fitness::{self, Behind, Fit, HungDisk, PacketLoss},
        FitnessReport,
    },
    protocol::request::Level,
    records::slot::Slot,
};
use clockwise_sim::{
    Profile,
    event::FaultEnd,
    lasting::{Hang, LastingFault},
    probes::ProbeTarget,
    profile::RunPlan,
    server::ProcessState,
};

struct FitnessScene {
    cluster: Cluster,
    /// The usual proposer comes first. The client uses the last.
    owners: Vec<usize>,
    /// The verdicts of each owner on itself, in order.
    verdicts: [Vec<Fitness>; 3],
    count: u64,
}

impl Drop for FitnessScene {
    /// Prints the trace, if `CLOCKWISE_TRACE` is set.
    fn drop(&mut self) {
        self.cluster.world.trace.take_text().iter().for_each(|line| println!("{line}"));
    }
}

impl FitnessScene {
    fn new(shards: [u16; 3]) -> FitnessScene {
        let quiet = RunPlan::quiet(3, Bug::None);
        let plan =
            RunPlan { profile: Profile::NamespacesThree, anti_entropy: true, shards: shards.into(), ..quiet };
        let cluster = Cluster::without_events(plan);
        let mut scene =
            FitnessScene { owners: cluster.owners(), cluster, verdicts: Default::default(), count: 0 };
        scene.cluster.events = EventFlags::parse(b"Ex").unwrap();
        scene.cluster.subscribe(scene.owners[2]);
        scene.work(500);
        scene
    }

    fn begin(&mut self, owner: usize, fault: LastingFault) {
        self.cluster.world.begin_lasting(self.owners[owner], fault);
    }

    fn end(&mut self, owner: usize) {
        self.cluster.world.end_fault(FaultEnd::Lasting { server: self.owners[owner] });
    }

    fn ask(&mut self, command: &str) -> Vec<String> {
        self.cluster.ask(self.owners[2], command).unwrap()
    }

    fn wait(&mut self, ms: u64) {
        self.cluster.wait(ms * 1_000);
        for (owner, verdicts) in self.owners.iter().zip(&mut self.verdicts) {
            let server = &self.cluster.world.servers[*owner];
            verdicts.extend(server.fitness_of(server.number).flatten().next().map(|it| it.fitness));
            verdicts.dedup();
        }
    }

    /// Counts, which must never fail or skip a number. Returns the longest wait in milliseconds.
    fn work(&mut self, for_ms: u64) -> u64 {
        let (until_us, mut longest_us) = (self.cluster.now_us() + for_ms * 1_000, 0);
        while self.cluster.now_us() < until_us {
            let began_us = self.cluster.now_us();
            self.count += 1;
            assert_eq!(self.ask("INCR n"), [self.count.to_string()]);
            let took_us = self.cluster.now_us() - began_us;
            self.cluster.world.note(|| format!("INCR took {took_us} us"));
            longest_us = longest_us.max(took_us);
            self.wait(50);
        }
        longest_us / 1_000
    }

    /// What all shards of all servers know of the first owner.
    fn reports(&self) -> Vec<Option<FitnessReport>> {
        let servers = &self.cluster.world.servers;
        servers.iter().flat_map(|it| it.fitness_of(servers[self.owners[0]].number)).collect()
    }

    fn work_until_all_know(&mut self, fitness: Fitness, within_ms: u64) {
        let until_us = self.cluster.now_us() + within_ms * 1_000;
        while !self.reports().iter().all(|report| report.is_some_and(|it| it.fitness == fitness)) {
            assert!(self.cluster.now_us() < until_us, "not {fitness:?}: {:?}", self.reports());
            self.work(1);
        }
    }

    fn first_owner_proposes(&mut self) -> bool {
        let batches =
            |it: &Self| it.cluster.world.servers[it.owners[0]].stats().map(|it| it.batches).sum::<u64>();
        let before = batches(self);
        self.work(100);
        batches(self) > before
    }

    fn assert_expiry_is_announced(&mut self) {
        let before = self.cluster.expired_events();
        self.ask("SET token 1 PX 100");
        self.work(1_500);
        assert_eq!(self.cluster.expired_events(), before + 1);
    }

    fn assert_recovery_from(&mut self, fitness: Fitness, within_ms: u64) {
        self.end(0);
        self.work_until_all_know(Fit, within_ms);
        // It may still count as slow: for the first hold, or for the second if lost packets have made it relapse.
        self.work(1_000 + if fitness == PacketLoss { 20_000 } else { 5_000 });
        assert!(self.first_owner_proposes());
        assert!(self.reports().iter().all(|it| *it == Some(FitnessReport::default())));
        assert_eq!(self.verdicts, [vec![Fit, fitness, Fit], vec![Fit], vec![Fit]]);
    }

    fn write_kilobytes(&mut self, count: usize) {
        let mut rng = fastrand::Rng::with_seed(1);
        for key in 0..count {
            self.ask(&format!("SET k{key} {}", String::from_iter((0..1_000).map(|_| rng.alphabetic()))));
        }
    }
}

#[test]
fn a_hung_disk_loses_its_proposals_and_duties() {
    for hang in [Hang::Writes, Hang::Everything] {
        let mut scene = FitnessScene::new([1; 3]);
        scene.begin(0, LastingFault::Disk(hang));
        scene.work_until_all_know(HungDisk, 2_500);
        scene.assert_expiry_is_announced();
        assert!(scene.work(6_000) < 50);
        scene.assert_recovery_from(HungDisk, 5_500);
    }
}

#[test]
fn hung_flushes_of_one_shard_are_known_to_all_shards() {
    let mut scene = FitnessScene::new([2, 3, 4]);
    scene.begin(0, LastingFault::Disk(Hang::Tables));
    scene.write_kilobytes(150);
    scene.work_until_all_know(HungDisk, 5_500);
    assert!(scene.work(1_000) < 50 && !scene.first_owner_proposes());
    scene.assert_recovery_from(HungDisk, 6_000);
}

#[test]
fn a_slow_disk_loses_its_duties_as_a_straggler() {
    for shards in [[1, 1, 1], [2, 1, 1], [3, 2, 4]] {
        let mut scene = FitnessScene::new(shards);
        // A sync takes 90 ms, and a read up to 1.5 s.
        scene.cluster.world.servers[scene.owners[0]].disk_slowness = 300;
        scene.work(2_500);
        (0..5).for_each(|_| scene.assert_expiry_is_announced());
        assert!(!scene.first_owner_proposes());
    }
}

#[test]
fn a_hung_disk_keeps_no_slot_reserved() {
    for hang in [Hang::Tables, Hang::Writes, Hang::Everything] {
        let mut scene = FitnessScene::new([1; 3]);
        scene.begin(0, LastingFault::Disk(hang));
        let pairs: String = (0..1_100).map(|key| format!(" k{key} v")).collect();
        scene.cluster.send(scene.owners[2], &format!("MSET{pairs}"));
        scene.wait(12_000);
        assert!(scene.work(500) < 500, "{hang:?}");
    }
}

#[test]
fn packet_loss_is_blamed_on_its_server_without_flapping() {
    let mut scene = FitnessScene::new([1; 3]);
    scene.begin(0, LastingFault::PacketLoss);
    scene.work_until_all_know(PacketLoss, 20_000);
    scene.work(20_000);
    scene.assert_expiry_is_announced();
    scene.assert_recovery_from(PacketLoss, 13_000);
}

#[test]
fn a_server_proposes_only_after_its_resync_or_rebuild() {
    for loses_disk in [true, false] {
        let mut scene = FitnessScene::new([1; 3]);
        let first = scene.owners[0];
        scene.begin(0, LastingFault::Absence);
        scene.write_kilobytes(300);
        scene.work(10_000);
        if loses_disk {
            scene.cluster.world.replace_disk(first);
        }
        scene.cluster.world.start_server(first);
        scene.work_until_all_know(Behind, 3_000);
        assert!(!scene.first_owner_proposes());
        scene.assert_expiry_is_announced();
        scene.work_until_all_know(Fit, 60_000);
        scene.assert_expiry_is_announced();
        assert_eq!(scene.verdicts, [vec![Fit, Behind, Fit], vec![Fit], vec![Fit]]);
        assert_eq!(scene.cluster.ask(first, "DBSIZE").unwrap(), ["301"]);
    }
}

#[test]
fn where_all_are_unfit_the_first_owner_does_the_work() {
    let mut scene = FitnessScene::new([1; 3]);
    (0..3).for_each(|owner| scene.begin(owner, LastingFault::Disk(Hang::Writes)));
    // A coordinator writes to its own disk only after another owner has answered.
    for server in [0, 1] {
        let sharded =
            ProbeTarget { server, namespace: None, level: Level::SLOPPY, slots: (Slot::FIRST, Slot::LAST) };
        scene.cluster.calls.send(&mut scene.cluster.world, sharded, &format!("SET waits{server} 1"));
    }
    scene.wait(13_000);
    (0..3).for_each(|owner| scene.end(owner));
    scene.work(1_000);
    scene.assert_expiry_is_announced();
    assert_eq!(scene.verdicts, [[Fit, HungDisk]; 3]);
}

#[test]
fn busy_threads_and_slow_disks_are_no_verdict() {
    for busy in 1..=3 {
        let mut scene = FitnessScene::new([1; 3]);
        let mut rng = fastrand::Rng::with_seed(1);
        scene.cluster.world.servers.iter_mut().for_each(|server| server.disk_slowness = 100);
        while scene.cluster.now_us() < 25 * SECOND_US {
            for _ in 0..3 {
                scene.cluster.send(scene.owners[2], "INCR n");
                scene.wait(100);
            }
            let server = scene.owners[rng.usize(..busy)];
            scene.cluster.world.servers[server].state = ProcessState::Paused;
            scene.wait(rng.u64(200..600));
            scene.cluster.world.resume(server);
        }
        assert_eq!(scene.verdicts, [[Fit]; 3], "{busy} servers are busy");
    }
}
