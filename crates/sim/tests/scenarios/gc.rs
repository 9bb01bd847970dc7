//! Collection of deleted records: it waits for every server that it needs, and nothing comes back. Tests in core cover
//! the single rules.

use super::{ALL, Lab, ONE, QUORUM, STRICT};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Level, Op, Rejected},
    records::slot::Slot,
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

/// Longer than a bucket, the safety margin, reading through all slots and some GC rounds take together.
const COLLECTED_MS: u64 = 28_000;

fn lab(servers: usize, bug: Bug) -> Lab {
    Lab::planned(RunPlan { anti_entropy: true, gc: true, ..RunPlan::quiet(servers, bug) })
}

/// Servers that collect, but run no anti-entropy: only GC rounds find differences.
fn without_exchange(seed: u64, bug: Bug) -> Lab {
    Lab::planned(RunPlan { seed, gc: true, ..RunPlan::quiet(3, bug) })
}

impl Lab {
    pub(super) fn delete(&mut self, server: usize, level: Level) {
        let end = self.ask(server, Op::Delete { basis: Basis::Plain }, level, None);
        assert!(matches!(end, Some(ClientAnswer::Written { .. })), "{end:?}");
    }

    /// Records collected by the running processes.
    pub(super) fn collected(&self) -> u64 {
        let stats = self.world.servers.iter().flat_map(|server| server.stats());
        stats.map(|stats| stats.collect.collected).sum()
    }

    fn rounds_void(&self) -> u64 {
        let stats = self.world.servers.iter().flat_map(|server| server.stats());
        stats.map(|stats| stats.collect.rounds_void).sum()
    }

    /// The owners of the key, in the order of the preference list.
    pub(super) fn owners(&self) -> Vec<usize> {
        let slot = Slot::of(&self.world.history.keys[self.key].name);
        self.world.record.layout().owners(slot).iter().map(|owner| owner.0 as usize).collect()
    }

    fn pass_s(&mut self, seconds: u64) {
        self.wait_ms(seconds * 1_000);
    }
}

/// An owner that has the old value is away for long, while the key is deleted. Then it comes back. Returns how many
/// records were collected before that, and the values that are read in the end.
fn away_with_the_old_value(bug: Bug) -> (u64, Vec<u64>) {
    let mut lab = lab(3, bug);
    lab.set(1, ALL);
    lab.stop(3, Stop::Kill);
    lab.wait_ms(100);
    lab.delete(1, QUORUM);
    lab.wait_ms(COLLECTED_MS);
    let collected = lab.collected();
    lab.start(3);
    lab.wait_ms(2 * COLLECTED_MS);
    (collected, lab.values(3, STRICT))
}

#[test]
fn a_collection_waits_for_the_owner_that_has_the_old_value() {
    let (collected, values) = away_with_the_old_value(Bug::None);
    assert_eq!((collected, values), (0, vec![]));
}

#[test]
fn what_is_deleted_leaves_every_file_although_nothing_is_written() {
    let mut lab = lab(3, Bug::None);
    let names = ["stays", "gone-1", "gone-2", "gone-3"].map(|name| {
        lab.use_key(name);
        let key = lab.key;
        lab.set(1, ALL);
        key
    });
    lab.wait_ms(3_000);
    for key in &names[1..] {
        lab.key = *key;
        lab.delete(2, QUORUM);
    }
    let files_with = |lab: &mut Lab, text: &str| -> Vec<usize> {
        let disks = lab.world.servers.iter_mut().map(|server| &mut server.disk);
        disks.map(|disk| disk.files.holding(text).len()).collect()
    };
    assert!(files_with(&mut lab, "gone-").iter().all(|files| *files > 0));
    lab.wait_ms(COLLECTED_MS + 5_000);
    assert_eq!(lab.collected(), 9);
    assert_eq!(files_with(&mut lab, "gone-"), [0, 0, 0]);
    assert!(files_with(&mut lab, "stays").iter().all(|files| *files > 0));
    lab.stop(3, Stop::Power);
    lab.start(3);
    lab.wait_ms(1_000);
    lab.key = names[0];
    assert_eq!(lab.values(3, ALL).len(), 1);
}

#[test]
fn if_deletes_were_collected_by_the_own_clock_a_value_would_come_back() {
    let (collected, values) = away_with_the_old_value(Bug::CollectEarly);
    assert!(collected > 0 && values.len() == 1, "the bug is caught: {collected}, {values:?}");
}

#[test]
fn deleted_collected_and_written_again_while_an_owner_was_away() {
    let mut lab = lab(3, Bug::None);
    lab.set(1, ALL);
    lab.stop(3, Stop::Power);
    lab.wait_ms(100);
    lab.delete(2, QUORUM);
    lab.wait_ms(5_000);
    let again = lab.set(1, QUORUM);
    lab.delete(1, QUORUM);
    lab.pass_s(10);
    assert_eq!(lab.collected(), 0);
    lab.start(3);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 3, "at all three, once");
    let last = lab.set(3, QUORUM);
    assert_ne!(again, last);
    assert_eq!(lab.values(1, ALL), [last]);
}

#[test]
fn a_delete_through_a_stand_in_that_never_saw_the_key_is_collected_in_the_end() {
    let mut lab = lab(5, Bug::None);
    let owners = lab.owners();
    let other = (1..=5).find(|server| !owners.contains(server)).expect("five servers, three owners");
    lab.set(owners[0], ALL);
    owners.iter().for_each(|&owner| lab.stop(owner, Stop::Kill));
    lab.wait_ms(1_600);
    lab.delete(other, ONE);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 0);
    owners.iter().for_each(|&owner| lab.start(owner));
    lab.wait_ms(2 * COLLECTED_MS);
    assert_eq!(lab.collected(), 3);
    assert_eq!(lab.values(owners[1], ALL), [0u64; 0]);
}

#[test]
fn deleted_collected_and_written_again_through_a_stand_in_that_never_saw_the_key() {
    let mut lab = lab(5, Bug::None);
    let owners = lab.owners();
    let other = (1..=5).find(|server| !owners.contains(server)).expect("five servers, three owners");
    lab.set(owners[0], ALL);
    lab.stop_all(&owners, Stop::Kill);
    lab.delete(other, ONE);
    let again = lab.put(other, None).0;
    // One owner with the old value stays away longer.
    owners[..2].iter().for_each(|&owner| lab.start(owner));
    lab.wait_ms(3_000);
    assert_eq!(lab.values(owners[0], QUORUM), [again]);
    lab.delete(owners[1], QUORUM);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 0);
    lab.stop_all(&owners[..2], Stop::Kill);
    let last = lab.put(other, None).0;
    owners.iter().for_each(|&owner| lab.start(owner));
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.values(owners[2], ALL), [last], "neither the old one nor the one deleted");
    // Now no server knows the key. Only the slot metadata still has information about it.
    lab.delete(owners[2], ALL);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 3);
    lab.stop_all(&owners, Stop::Kill);
    let fresh = [lab.put(other, None).0, lab.put(other, None).0];
    owners.iter().for_each(|&owner| lab.start(owner));
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.values(owners[0], ALL), fresh);
}

/// Only the coordinator has a delete. A GC round brings it to the other owners. But the disk of one of them does not
/// answer, and then that server loses its power. Returns its values afterwards, how many records were collected before,
/// and the number of void rounds.
fn power_is_lost_in_a_round(seed: u64, bug: Bug) -> (Vec<u64>, u64, u64) {
    let mut lab = without_exchange(seed, bug);
    let owners = lab.owners();
    let (coordinator, others) = (owners[0], &owners[1..]);
    lab.set(coordinator, ALL);
    lab.wait_ms(100);
    others.iter().for_each(|&other| lab.stop(other, Stop::Clean));
    lab.wait_ms(100);
    lab.delete(coordinator, ONE);
    others.iter().for_each(|&other| lab.start(other));
    // Wait until that server has answered the pull and begins to fetch.
    while lab.world.servers[others[1] - 1].stats().all(|stats| stats.collect.fetches == 0) {
        assert!(lab.world.queue.now_us() < 60_000_000, "the round comes");
        lab.world.run_for(200);
    }
    lab.world.servers[others[1] - 1].disk_slowness = 1_000_000;
    lab.wait_ms(6_000);
    let collected = lab.collected();
    lab.stop(others[1], Stop::Power);
    lab.world.servers[others[1] - 1].disk_slowness = 1;
    lab.start(others[1]);
    lab.wait_ms(1_000);
    (lab.values(others[1], ONE), collected, lab.rounds_void())
}

/// After a power cut, each seed leaves a different part of the unsynced writes.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=6;

/// Whether the deleted value comes back at one owner after others have collected the delete.
fn comes_back(bug: Bug) -> bool {
    SEEDS.into_iter().any(|seed| {
        let (values, collected, _) = power_is_lost_in_a_round(seed, bug);
        collected > 0 && values.len() == 1
    })
}

#[test]
fn a_round_is_void_if_an_owner_stops_before_it_has_confirmed() {
    for seed in SEEDS {
        let (_, collected, void) = power_is_lost_in_a_round(seed, Bug::None);
        assert_eq!(collected, 0);
        assert!(void > 0);
    }
}

#[test]
fn after_a_void_round_the_next_one_succeeds() {
    let mut lab = without_exchange(1, Bug::None);
    let owners = lab.owners();
    lab.set(owners[0], ALL);
    lab.wait_ms(100);
    lab.stop(owners[2], Stop::Kill);
    lab.wait_ms(100);
    lab.delete(owners[0], QUORUM);
    lab.start(owners[2]);
    lab.world.servers[owners[2] - 1].disk_slowness = 1_000_000;
    lab.wait_ms(COLLECTED_MS);
    lab.stop(owners[2], Stop::Power);
    lab.world.servers[owners[2] - 1].disk_slowness = 1;
    lab.start(owners[2]);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 3);
    assert_eq!(lab.values(owners[2], ALL), [0u64; 0]);
}

#[test]
fn a_round_that_does_not_wait_for_all_brings_a_value_back() {
    assert!(comes_back(Bug::RoundWithoutAll), "the bug is caught");
}

#[test]
fn an_owner_that_confirms_before_its_disk_does_brings_a_value_back() {
    assert!(comes_back(Bug::ConfirmBeforeSync), "the bug is caught");
}

#[test]
fn what_expires_is_collected_and_what_does_not_is_kept() {
    let mut lab = lab(3, Bug::None);
    let keys = ["ttl-1", "ttl-2", "ttl-3"];
    for key in keys {
        lab.use_key(key);
        let op = Op::Set { basis: Basis::Plain, value: bytes::Bytes::new(), expires_ms: Some(2_000) };
        assert!(matches!(lab.ask(1, op, QUORUM, None), Some(ClientAnswer::Written { .. })));
    }
    lab.use_key("kept");
    let kept = lab.set(2, QUORUM);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 9);
    assert_eq!(lab.values(1, ALL), [kept]);
}

#[test]
fn an_expiry_is_one_instant_within_the_distance_of_the_clocks() {
    let mut lab = lab(3, Bug::None);
    lab.skew_ms(1, 250);
    lab.skew_ms(2, -240);
    // The clock of s2 was set back. For its clients, time stands still until the clock has caught up.
    lab.wait_ms(300);
    lab.use_key("ttl");
    let op = Op::Set { basis: Basis::Plain, value: bytes::Bytes::new(), expires_ms: Some(2_000) };
    assert!(matches!(lab.ask(2, op, QUORUM, None), Some(ClientAnswer::Written { .. })));
    let hidden = |lab: &mut Lab, server| lab.get(server, QUORUM).0.iter().all(|seen| seen.expired);
    lab.wait_ms(1_400);
    assert_eq!([hidden(&mut lab, 1), hidden(&mut lab, 2)], [false, false]);
    lab.wait_ms(250);
    assert_eq!([hidden(&mut lab, 2), hidden(&mut lab, 1)], [false, true], "490 ms apart");
    assert!(hidden(&mut lab, 2), "a value that one server has shown as expired stays gone");
    // A value that clients saw expire stays expired when the clock is set right.
    lab.skew_ms(1, -240);
    assert!(hidden(&mut lab, 1));
    lab.wait_ms(400);
    assert_eq!([hidden(&mut lab, 1), hidden(&mut lab, 2)], [true, true]);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.collected(), 3, "at each owner");
}

#[test]
fn full_disks_take_a_delete_and_collect_it() {
    let mut lab = lab(3, Bug::None);
    lab.set(1, ALL);
    lab.world.servers.iter_mut().for_each(|server| server.disk.files.fill(true));
    lab.wait_ms(2_500);
    let refused = lab.ask(1, super::plain(), QUORUM, None);
    assert!(matches!(refused, Some(ClientAnswer::Rejected(Rejected::DiskFull))), "{refused:?}");
    lab.delete(2, QUORUM);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!((lab.collected(), lab.values(3, ALL)), (3, Vec::new()));
}
