//! A long link between data centres: the round trips until one that was cut off has everything, and what writes do if the link is congested.

use super::{
    cluster::{BLIND, Cluster, Sent},
    dcs::in_two_dcs,
};
use crate::cluster::kinds::is_write;
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Level, Need, Op},
    records::slot::Slot,
};
use std::collections::VecDeque;

/// One way between the data centres, in milliseconds.
const WAY_MS: u64 = 40;

/// Servers 1 and 2 are in one data centre, 4 and 5 in another one. All have every key.
struct Far {
    cluster: Cluster,
    /// Messages between the data centres, and when they arrive.
    under_way: VecDeque<(u64, Sent)>,
    /// How long those to the east queue on top of their way.
    queued_ms: u64,
    /// The copies of writes that have left for the east.
    copies: usize,
}

impl Far {
    fn new() -> Far {
        let mut cluster = Cluster::under(&in_two_dcs(&[1, 2, 4, 5], 4), 5, Bug::None);
        cluster.exchange(Bug::None);
        Far { cluster, under_way: VecDeque::new(), queued_ms: 0, copies: 0 }
    }

    /// Lets time pass in steps of 10 ms. Disks answer at once.
    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.cluster.mono_ms += 10;
            for number in [1, 2, 4, 5] {
                self.cluster.with(number, |shard, now, store, out| shard.on_tick(now, store, out));
            }
            self.deliver_near();
            while self.under_way.front().is_some_and(|(due_ms, _)| *due_ms <= self.cluster.mono_ms) {
                let (_, sent) = self.under_way.pop_front().expect("there is one");
                self.cluster.queue.push_front(sent);
                self.cluster.deliver();
                self.deliver_near();
            }
        }
    }

    fn deliver_near(&mut self) {
        loop {
            while let Some((from, to, _)) = self.cluster.queue.front() {
                if (from.0 <= 3) == (to.0 <= 3) {
                    self.cluster.deliver();
                } else if let Some(sent) = self.cluster.queue.pop_front() {
                    let goes_east = sent.1.0 > 3;
                    let is_copy = matches!(sent.2.body, Body::Write { .. } | Body::SharedWrite { .. });
                    self.copies += usize::from(goes_east && is_copy);
                    let due_ms = self.cluster.mono_ms + WAY_MS + if goes_east { self.queued_ms } else { 0 };
                    self.under_way
                        .insert(self.under_way.partition_point(|it| it.0 <= due_ms), (due_ms, sent));
                }
            }
            if ![1, 2, 4, 5].into_iter().any(|number| self.cluster.load(number)) {
                return;
            }
        }
    }

    fn are_the_same(&self) -> bool {
        let records = |number: usize| self.cluster.servers[number - 1].store.records();
        [2, 4, 5].into_iter().all(|number| records(number) == records(1))
    }
}

/// How many round trips it takes to bring so many keys to the other data centre.
fn trips(keys: usize) -> u64 {
    let mut far = Far::new();
    far.pass(1_000);
    far.cluster.lost = Some(|to, body| to.0 > 3 && is_write(body));
    for key in 0..keys {
        let level = Level { need: Need::LocalQuorum, strict: false };
        far.cluster.set(1, &format!("key-{key}"), "value", Basis::Plain, level);
    }
    far.cluster.lost = None;
    assert!(!far.are_the_same());
    let began_ms = far.cluster.mono_ms;
    while !far.are_the_same() {
        far.pass(100);
        assert!(far.cluster.mono_ms < began_ms + 600_000, "it comes to an end");
    }
    (far.cluster.mono_ms - began_ms) / (2 * WAY_MS)
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_data_centre_that_was_cut_off_has_everything_after_few_round_trips() {
    for (keys, most) in [(200, 150), (4_000, 300)] {
        let trips = trips(keys);
        println!("{keys} keys: {trips} round trips of {} ms", 2 * WAY_MS);
        assert!(trips <= most, "{keys} keys: {trips} round trips");
    }
}

#[test]
fn a_congested_link_gets_one_copy_of_each_write() {
    let mut far = Far::new();
    far.pass(2_000);
    for queued_ms in [300, 600, 900, 1_200] {
        far.queued_ms = queued_ms;
        far.pass(1_500);
    }
    for (key, need) in [("local", Need::LocalQuorum), ("distant", Need::Count(3))] {
        far.copies = 0;
        let ticket = far.cluster.begin(
            1,
            key,
            Op::Set { basis: BLIND, value: "v".into(), expires_ms: None },
            Level { need, strict: true },
        );
        far.pass(20);
        assert_eq!(far.cluster.replies.contains_key(&ticket), need == Need::LocalQuorum);
        far.pass(3_000);
        assert_eq!(far.copies, 1, "{need:?}");
        assert!(far.are_the_same());
    }
}

#[test]
fn a_write_needs_only_the_links_without_which_its_level_is_not_met() {
    let mut far = Far::new();
    far.pass(2_000);
    let needs = |peers: &[u32], need| {
        let peers = Vec::from_iter(peers.iter().copied().map(MemberNumber));
        far.cluster.servers[0].shard.needs_any(&peers, Slot::of(b"key"), need)
    };
    let levels = [Need::One, Need::LocalQuorum, Need::Quorum, Need::EachQuorum, Need::All];
    assert_eq!(levels.map(|need| needs(&[4], need)), [false, false, false, true, true]);
    assert_eq!(levels.map(|need| needs(&[4, 5], need)), [false, false, true, true, true]);
    assert_eq!(levels.map(|need| needs(&[2], need)), [false, true, false, true, true]);
}
