//! What must not come back when a slot leaves a server and returns.

use super::{Lab, QUORUM};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    placement::layout::{Layout, LayoutSpec},
    protocol::message::{Body, Message, Stamp, StampedRecord},
    protocol::request::{Level, Need},
    records::slot::Slot,
    time::hlc::Hlc,
};
use clockwise_sim::{
    profile::RunPlan,
    server::{ShardInput, Stop},
};

/// Longer than rebuilds, a bucket, the safety margin and some GC rounds take together.
const COLLECTED_MS: u64 = 45_000;

/// A layout with the same members in which one of the slot's owners no longer owns it.
fn without(first: &LayoutSpec, leaver: MemberNumber, slot: Slot) -> LayoutSpec {
    let elsewhere = |seed| {
        let mut spec = first.clone();
        let member = spec.members.iter_mut().find(|member| member.number == leaver)?;
        member.token_seed = seed;
        let layout = Layout::new(spec.clone()).ok()?;
        (!layout.owners(slot).contains(&leaver)).then_some(spec)
    };
    (0..100).find_map(elsewhere).expect("it owns three of five slots")
}

/// Delays a read repair for so long that its receiver loses the slot and gets it back meanwhile. The key was deleted
/// and collected before the repair arrives. Returns the values that are then read, and the number of slots in which
/// servers found old data.
fn repaired_too_late() -> (Vec<u64>, usize) {
    let mut lab = Lab::planned(RunPlan { anti_entropy: true, gc: true, ..RunPlan::quiet(5, Bug::None) });
    let all = Level { need: Need::All, strict: true };
    let (owners, slot) = (lab.owners(), Slot::of(&lab.world.history.keys[lab.key].name));
    let (sender, leaver) = (MemberNumber(owners[0] as u32), MemberNumber(owners[2] as u32));
    let first = lab.world.record.layout().spec().clone();
    let process = lab.world.servers[owners[0] - 1].process.as_ref().expect("it runs");
    let incarnation = process.identity.incarnation;
    // This owner is down when the key is written, so it never gets the value.
    lab.stop(owners[2], Stop::Kill);
    lab.wait_ms(100);
    lab.set(owners[0], QUORUM);
    lab.start(owners[2]);
    lab.change(without(&first, leaver, slot), &[]);
    lab.wait_ms(COLLECTED_MS);
    let mut record = Vec::new();
    lab.records_held()[0].encode(&mut record);
    lab.delete(owners[0], all);
    lab.wait_ms(COLLECTED_MS);
    assert!(lab.collected() > 0);
    lab.change(first, &[]);
    let stamp = Stamp { epoch: Epoch(1), sender, incarnation, fence: Hlc::ZERO, watermark: Hlc::ZERO };
    let records = vec![StampedRecord { stamp, record: record.into() }];
    let key = lab.world.history.keys[lab.key].name.clone();
    let repair = Message {
        epoch: Epoch(1),
        deadline_ms: 0,
        time: Hlc::ZERO,
        slot: Some(slot),
        body: Body::Repair { op: None, key, records },
    };
    lab.world.drive(owners[2] - 1, 0, ShardInput::Message(sender, repair));
    lab.wait_ms(COLLECTED_MS);
    let stats = lab.world.servers.iter().flat_map(|server| server.stats());
    let old = stats.map(|stats| stats.rebuild.slots_set_back).sum::<u64>();
    (lab.values(owners[0], all), old as usize)
}

#[test]
fn a_repair_of_an_old_layout_brings_nothing_back() {
    assert_eq!(repaired_too_late(), (vec![], 0));
}

/// A server loses the slot of a key. The key is deleted and collected, and then the server gets the slot back. Returns
/// the values that are read after that through each owner.
fn away_and_back(bug: Bug) -> Vec<Vec<u64>> {
    let mut lab = Lab::planned(RunPlan { anti_entropy: true, gc: true, ..RunPlan::quiet(5, bug) });
    let all = Level { need: Need::All, strict: true };
    lab.set(1, all);
    let (owners, slot) = (lab.owners(), Slot::of(&lab.world.history.keys[lab.key].name));
    let first = lab.world.record.layout().spec().clone();
    let leaver = MemberNumber(owners[2] as u32);
    lab.change(without(&first, leaver, slot), &[]);
    lab.wait_ms(COLLECTED_MS);
    lab.delete(1, QUORUM);
    lab.wait_ms(COLLECTED_MS);
    lab.change(first, &[]);
    lab.wait_ms(COLLECTED_MS);
    assert_eq!(lab.owners(), owners);
    let read = owners.iter().map(|&owner| lab.values(owner, all)).collect();
    let last = lab.put(owners[2], None).0;
    assert!(lab.values(owners[0], all).contains(&last));
    read
}

#[test]
fn a_slot_that_leaves_a_server_and_comes_back_brings_nothing_deleted_along() {
    assert!(away_and_back(Bug::None).iter().all(Vec::is_empty));
}

#[test]
fn a_slot_that_comes_back_with_its_old_data_would_bring_back_what_was_deleted() {
    assert!(away_and_back(Bug::GainedSlotKeepsData).iter().all(|values| values.len() == 1));
}
