//! Change feeds (rules R150 to R152). Each scenario leaves the consumer's copy right, and wrong with its bug.

use super::{ALL, Lab, ONE, QUORUM};
use clockwise_core::{
    bug::Bug,
    protocol::request::Level,
    records::{key::Namespace, slot::Slot},
    shard::Capacity,
};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    profile::{Profile, RunPlan},
    server::Stop,
    world::feeds::FeedConsumers,
};

/// Longer than the fence, and the passes that make it a floor.
const FINAL_MS: u64 = 16_000;

#[track_caller]
fn check(servers: usize, bug: Bug, scenario: fn(&mut Lab)) {
    let difference = |bug| {
        let mut lab = Lab::planned(RunPlan {
            profile: Profile::NamespacesThree,
            anti_entropy: true,
            gc: true,
            capacity: Capacity { large_slot_keys: 100, ..Capacity::default() },
            ..RunPlan::quiet(servers, bug)
        });
        // The profile is only for the commands that its servers know.
        lab.world.apps = None;
        scenario(&mut lab);
        lab.world.heal();
        lab.wait_ms(3_000);
        lab.world.drain_hints();
        assert_eq!(lab.world.broken, None);
        FeedConsumers::finish(&mut lab.world)
    };
    assert_eq!(difference(Bug::None), None);
    assert!(difference(bug).is_some(), "{bug:?} is not caught");
}

impl Lab {
    /// Adds a feed whose consumer uses one server.
    fn consume(&mut self, server: usize, namespace: Option<Namespace>) {
        FeedConsumers::add(&mut self.world, namespace, false);
        self.world.feeds.all[0].through = Some(server - 1);
        self.wait_ms(2_000);
    }

    /// The consumer is away during these steps.
    fn unread(&mut self, steps: impl FnOnce(&mut Lab)) {
        self.world.feeds.all[0].due_us = u64::MAX / 2;
        self.wait_ms(500);
        steps(self);
        self.world.feeds.all[0].due_us = 0;
    }

    fn others(&self) -> Vec<usize> {
        (1..=self.world.servers.len()).filter(|it| !self.owners().contains(it)).collect()
    }

    /// Leaves a write at the third server alone, and stops that.
    fn hide_write(&mut self) {
        self.unread(|lab| {
            [1, 2].into_iter().for_each(|server| lab.stop(server, Stop::Kill));
            lab.set(3, ONE);
            lab.stop(3, Stop::Clean);
            [1, 2].into_iter().for_each(|server| lab.start(server));
        });
    }

    /// Writes twice through the first of these servers. The second write stays in their memory while they sync the first.
    fn write_unsynced(&mut self, servers: &[usize]) {
        self.wait_ms(100);
        servers.iter().for_each(|server| self.world.servers[server - 1].disk_slowness = 10_000);
        for _ in 0..2 {
            self.send(servers[0], super::causal(), ALL, None);
            self.wait_ms(50);
        }
    }

    fn run(&mut self, namespace: Option<Namespace>, pipeline: &str) {
        let mut calls = Calls::new(fastrand::Rng::with_seed(self.world.queue.now_us()));
        let to =
            ProbeTarget { server: 0, namespace, level: Level::DEFAULT, slots: (Slot::FIRST, Slot::FIRST) };
        let call = calls.send(&mut self.world, to, pipeline);
        while !calls.replies.contains_key(&call) && calls.step(&mut self.world) {}
        let replies = format!("{:?}", calls.replies[&call]);
        assert!(!replies.contains("Error"), "{replies}");
        self.wait_ms(2_000);
    }
}

#[test]
fn a_write_that_arrives_late_is_delivered() {
    check(5, Bug::TimeTakenForArrival, hint_waits);
}

#[test]
fn a_time_is_not_final_while_a_stand_in_holds_a_write() {
    check(5, Bug::FeedIgnoresHeldWrites, hint_waits);
}

fn hint_waits(lab: &mut Lab) {
    let (reader, stand_in) = (lab.others()[0], lab.others()[1]);
    lab.consume(reader, None);
    lab.unread(|lab| {
        lab.stop(reader, Stop::Clean);
        for owner in lab.owners() {
            lab.cut(stand_in, owner);
            lab.cut(owner, stand_in);
        }
        lab.wait_ms(8_000);
        lab.set(stand_in, ONE);
        lab.start(reader);
    });
    lab.wait_ms(2 * FINAL_MS);
}

#[test]
fn a_time_is_not_final_while_a_member_is_away() {
    check(3, Bug::FeedFinalAtMajority, |lab| {
        lab.consume(1, None);
        lab.hide_write();
        lab.wait_ms(2 * FINAL_MS);
    });
}

#[test]
fn arrivals_that_a_restart_has_forgotten_are_found() {
    check(3, Bug::FeedIgnoresRestarts, |lab| {
        lab.consume(1, None);
        lab.unread(|lab| {
            lab.set(1, ALL);
            for server in 1..=3 {
                lab.stop(server, Stop::Kill);
                lab.start(server);
            }
        });
    });
}

#[test]
fn a_write_is_found_after_its_slot_has_moved_to_other_servers() {
    check(6, Bug::FeedTrustsCopies, |lab| {
        lab.consume(lab.others()[0], None);
        lab.unread(|lab| {
            lab.set(1, ALL);
            let (owners, mut wanted) = (lab.owners(), lab.world.record.layout().spec().clone());
            wanted.members.retain(|it| !owners.contains(&(it.number.0 as usize)));
            lab.change(wanted, &[]);
        });
    });
}

#[test]
fn a_delete_waits_for_a_consumer_that_is_away() {
    check(3, Bug::FeedWithoutHold, |lab| {
        lab.consume(1, None);
        lab.set(1, ALL);
        lab.wait_ms(FINAL_MS);
        lab.unread(|lab| {
            lab.delete(1, QUORUM);
            lab.wait_ms(3 * FINAL_MS);
        });
    });
}

#[test]
fn a_write_from_below_the_floor_is_refused() {
    check(4, Bug::FeedWithoutFence, |lab| {
        let (owners, reader) = (lab.owners(), lab.others()[0]);
        let (writer, late) = (owners[0], owners[1]);
        lab.consume(reader, None);
        let mut frames = Vec::new();
        lab.unread(|lab| {
            lab.set(writer, ALL);
            let cuts = [late, owners[2], reader].map(|to| (to, lab.cut(writer, to)));
            lab.write_unsynced(&[writer]);
            [frames, _, _] = cuts.map(|(to, cut)| lab.world.network.heal(writer - 1, to - 1, cut, 0).1);
            lab.stop(writer, Stop::Power);
            lab.world.servers[writer - 1].disk_slowness = 1;
            lab.start(writer);
        });
        lab.wait_ms(3 * FINAL_MS);
        let session = lab.world.network.session(writer - 1, late - 1).unwrap();
        frames
            .into_iter()
            .for_each(|(_, frame)| lab.world.frame_arrives(writer - 1, late - 1, session, frame));
    });
}

#[test]
fn a_write_that_one_disk_has_is_repaired_before_it_is_delivered() {
    check(4, Bug::FeedOfMinorityWrites, |lab| {
        let (owners, reader) = (lab.owners(), lab.others()[0]);
        lab.consume(reader, None);
        lab.unread(|lab| {
            lab.stop(reader, Stop::Clean);
            let _ = [owners[1], owners[2]].map(|to| lab.cut(owners[0], to));
            lab.set(owners[0], ONE);
            lab.wait_ms(3_000);
            lab.start(reader);
        });
        lab.wait_ms(3_000);
        lab.stop(owners[0], Stop::Kill);
        lab.world.replace_disk(owners[0] - 1);
    });
}

#[test]
fn a_write_is_delivered_only_when_it_is_synced() {
    check(3, Bug::FeedOfUnsyncedWrites, |lab| {
        lab.consume(1, None);
        lab.set(1, ALL);
        lab.write_unsynced(&[1, 2, 3]);
        lab.wait_ms(900);
        (1..=3).for_each(|server| lab.stop(server, Stop::Power));
    });
}

#[test]
fn a_flush_of_a_namespace_is_delivered() {
    check(3, Bug::FeedWithoutFlushes, |lab| {
        let namespace = Namespace::new(1, Slot::FIRST.number());
        lab.consume(2, namespace);
        lab.run(namespace, &Vec::from_iter((0..600).map(|at| format!("SET k{at} v"))).join("; "));
        lab.run(namespace, "FLUSHDB; SET k1 new");
        lab.wait_ms(4 * FINAL_MS);
        assert!(lab.world.feeds.all[0].changes < 610, "the flush has left tombstones");
    });
}

#[test]
fn a_collection_that_is_renamed_comes_with_all_its_pages() {
    check(3, Bug::FeedIgnoresRenames, |lab| {
        let namespace = Namespace::new(1, Slot::FIRST.number());
        lab.run(
            namespace,
            &format!("RPUSH draft{}", String::from_iter((0..400).map(|at| format!(" {at:0100}")))),
        );
        lab.consume(2, namespace);
        lab.run(namespace, "RENAME draft live");
    });
}
