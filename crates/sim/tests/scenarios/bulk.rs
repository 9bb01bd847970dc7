//! Bulk copies (rule R109). Where anti-entropy is off, only the rebuild can bring a record.

use super::{ALL, Lab};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    membership::layout_log::LayoutChange,
    placement::layout::{Placement, SlotPin},
    records::{slot::Slot, storage::Storage},
    repair::rebuild::RebuildStats,
    shard::Capacity,
};
use clockwise_sim::{profile::RunPlan, server::Stop};

const KEYS: u64 = 60;

fn count(lab: &Lab, figure: fn(RebuildStats) -> u64) -> u64 {
    lab.world.servers[2].stats().map(|stats| figure(stats.rebuild)).sum()
}

fn logged_bytes(lab: &Lab) -> u64 {
    let units = &lab.world.servers[2].process.as_ref().unwrap().units;
    units.iter().map(|unit| unit.store.engine.logged_bytes()).sum()
}

fn wait_until(lab: &mut Lab, holds: impl Fn(&Lab) -> bool) {
    for _ in 0..30_000 {
        if holds(lab) {
            return;
        }
        lab.wait_ms(1);
    }
    panic!("the rebuild stands still");
}

fn is_complete(lab: &Lab) -> bool {
    let mut units = lab.world.servers[2].process.as_ref().unwrap().units.iter();
    units.all(|unit| unit.shard.incomplete_slots().is_some_and(|slots| slots.len() == 0))
}

fn fill(lab: &mut Lab) {
    lab.padding = 4_000;
    for number in 0..KEYS {
        lab.use_key(&format!("{{tag}}{number}"));
        lab.set(1, ALL);
    }
}

fn limit_transfers(lab: &mut Lab, bytes_per_s: Option<u64>) {
    for server in &mut lab.world.servers {
        let units = &mut server.process.as_mut().unwrap().units;
        units.iter_mut().for_each(|unit| unit.shard.limit_transfers(bytes_per_s));
    }
}

/// Server 3 has fetched a part of a slot again.
fn copying(has_real_sizes: bool) -> Lab {
    let mut lab = Lab::planned(RunPlan { anti_entropy: false, ..RunPlan::quiet(3, Bug::None) });
    fill(&mut lab);
    lab.stop(3, Stop::Clean);
    lab.world.servers[2].disk.files.has_real_sizes = has_real_sizes;
    lab.start(3);
    limit_transfers(&mut lab, Some(150_000));
    lab.wait_ms(3_000);
    let slot = Slot::of(b"tag");
    let shard = lab.world.servers[2].shard_of(Some(slot));
    let now = lab.world.servers[2].clock.now(lab.world.queue.now_us());
    let unit = &mut lab.world.servers[2].process.as_mut().unwrap().units[shard];
    unit.shard.on_slots_damaged([slot].into_iter(), now, &mut unit.store, &mut unit.out);
    wait_until(&mut lab, |lab| count(lab, |it| it.records_fetched) >= KEYS / 3);
    assert!(count(&lab, |it| it.records_fetched) < KEYS);
    lab
}

fn assert_nothing_is_lost(mut lab: Lab) {
    wait_until(&mut lab, is_complete);
    for number in 0..KEYS {
        lab.use_key(&format!("{{tag}}{number}"));
        assert!(lab.all_hold_the_same(), "key {number}");
    }
}

#[test]
fn a_slot_is_copied_once_past_the_log_and_survives_a_power_cut() {
    let mut lab = copying(true);
    let before = logged_bytes(&lab);
    // The rebuild joins this write to a record that has no log entry.
    lab.use_key("{tag}0");
    lab.set(1, ALL);
    wait_until(&mut lab, is_complete);
    assert!(count(&lab, |it| it.records_fetched) <= KEYS + 1, "only the changed record may come twice");
    assert!(logged_bytes(&lab) < before + 20_000);
    lab.wait_ms(50);
    lab.stop(3, Stop::Power);
    lab.start(3);
    assert!(is_complete(&lab) && count(&lab, |it| it.records_fetched) == 0);
    assert_nothing_is_lost(lab);
}

/// The slot is the first to be fetched, while the new folder still has the level of an older release.
#[test]
fn a_large_slot_comes_once_to_an_empty_disk_and_needs_no_second_read() {
    let capacity = Capacity { large_slot_keys: KEYS / 2, ..Capacity::default() };
    let mut lab = Lab::planned(RunPlan { capacity, anti_entropy: true, ..RunPlan::quiet(3, Bug::None) });
    let tag = (0u32..).map(|it| it.to_string()).find(|it| Slot::of(it.as_bytes()) == Slot::FIRST).unwrap();
    lab.padding = 4_000;
    for number in 0..KEYS {
        lab.use_key(&format!("{{{tag}}}{number}"));
        lab.set(1, ALL);
    }
    limit_transfers(&mut lab, Some(100_000));
    lab.wait_ms(3_000);
    lab.lose_disk(3);
    let ranges = |lab: &Lab, server: usize| {
        let server = &lab.world.servers[server];
        let unit = &server.process.as_ref().unwrap().units[server.shard_of(Some(Slot::FIRST))];
        unit.store.engine.range_sums(Slot::FIRST).cloned()
    };
    wait_until(&mut lab, |lab| ranges(lab, 2).is_some());
    assert!(count(&lab, |it| it.records_fetched) < KEYS, "the ranges come before the last page");
    wait_until(&mut lab, |lab| count(lab, |it| it.records_fetched) >= KEYS);
    limit_transfers(&mut lab, None);
    wait_until(&mut lab, is_complete);
    assert_eq!(count(&lab, |it| it.records_fetched), KEYS);
    assert_eq!(ranges(&lab, 2), ranges(&lab, 0));
}

#[test]
fn an_interrupted_copy_goes_on() {
    for server in 1..=3 {
        let mut lab = copying(server == 3);
        lab.stop(server, Stop::Power);
        lab.start(server);
        assert_nothing_is_lost(lab);
    }
}

#[test]
fn a_copy_that_meets_a_full_disk_goes_on() {
    let mut lab = copying(false);
    lab.world.servers[2].disk.files.fill(true);
    lab.wait_ms(3_000);
    assert!(!is_complete(&lab));
    lab.world.servers[2].disk.files.fill(false);
    assert_nothing_is_lost(lab);
}

#[test]
fn a_damaged_copy_is_fetched_again() {
    let mut lab = copying(false);
    lab.wait_ms(100);
    assert!(lab.world.servers[2].disk.files.rot(".sst") > 0);
    wait_until(&mut lab, is_complete);
    // Reads find the damage.
    for number in 0..KEYS {
        lab.use_key(&format!("{{tag}}{number}"));
        lab.ask(3, super::Op::Get, super::ONE, None);
    }
    wait_until(&mut lab, |lab| count(lab, |it| it.slots_damaged) > 1);
    assert_nothing_is_lost(lab);
}

/// A slot moves from server 4 to server 3 as a namespace does, and a part has arrived.
fn moving() -> Lab {
    let mut lab = Lab::planned(RunPlan { placement: Placement::Allocated, ..RunPlan::quiet(4, Bug::None) });
    let pinned = |lab: &Lab, third| {
        let pin = SlotPin { owners: [1, 2, third].map(MemberNumber).into(), is_manual: true };
        lab.world.record.layout().spec().clone().with_pins(&[(Slot::of(b"tag"), pin)].into()).unwrap()
    };
    lab.change(pinned(&lab, 4), &[]);
    lab.wait_ms(1_000);
    fill(&mut lab);
    limit_transfers(&mut lab, Some(150_000));
    lab.wait_ms(3_000);
    let change =
        LayoutChange::Begin { on: lab.world.record.epoch(), wanted: pinned(&lab, 3), dead: Vec::new() };
    lab.world.change_layout(0, change).unwrap();
    wait_until(&mut lab, |lab| count(lab, |it| it.records_fetched) >= KEYS / 3);
    assert!(count(&lab, |it| it.records_fetched) < KEYS);
    lab
}

fn assert_move_ends(mut lab: Lab) {
    lab.world.await_layout();
    assert!(lab.world.record.next().is_none() && lab.owners() == [1, 2, 3]);
    lab.wait_ms(1_000);
    assert_nothing_is_lost(lab);
}

#[test]
fn an_interrupted_move_goes_on() {
    for server in 1..=4 {
        let mut lab = moving();
        lab.stop(server, Stop::Power);
        lab.start(server);
        assert_move_ends(lab);
    }
}

#[test]
fn a_move_that_meets_a_full_disk_goes_on() {
    let mut lab = moving();
    lab.world.servers[2].disk.files.fill(true);
    lab.wait_ms(3_000);
    assert!(!is_complete(&lab) && lab.owners() == [1, 2, 4]);
    lab.world.servers[2].disk.files.fill(false);
    assert_move_ends(lab);
}
