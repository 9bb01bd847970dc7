//! Chains of batches (rule R73). The simulator has their seeds.

use super::scene::{A, ALL, B, BatchScene, C, Step};

use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    records::storage::{Mutation, Storage},
    records::{slot::Slot, version::SlotMeta},
    shard::Capacity,
    time::hlc::Hlc,
};

/// `voters` decide a batch for x and y, which the first of them proposes. Only the second gets its successor for y and z.
pub fn with_pair(voters: &[u32]) -> BatchScene {
    let mut scene = BatchScene::with(Capacity::default(), Bug::None);
    let [first, _] = ["1XY", "2YZ"].map(|text| scene.begin(voters[0], text));
    scene.talk(voters, &[Step::Answer]);
    scene.resend(Step::Answer, voters);
    scene.talk(voters, &[Step::Accept]);
    assert!(scene.cluster.replies.contains_key(&first));
    scene.resend(Step::Accept, &voters[1..2]);
    let Body::Batch { request, .. } = &scene.cluster.queue[0].2.body else { panic!("no successor") };
    assert!(request.batch().is_some_and(|batch| batch.predecessor.is_some()));
    scene.talk(voters, &[Step::Answer]);
    scene
}

#[test]
fn any_majority_finds_the_predecessor_and_the_successor_whole_or_not_at_all() {
    for survivors in [[B, C], [C, B], [C, A], [A, C], [B, A]] {
        let mut scene = with_pair(&[A, B]);
        for server in ALL {
            scene.cluster.stop(server);
            scene.cluster.start_again(server, Bug::None);
        }
        scene.pass(6_000, &survivors, &[]);
        let found = scene.run(&survivors, "0xyz");
        assert!(["1,1,", "1,12,2"].contains(&&*found), "{survivors:?}: {found}");
        scene.end();
        assert_eq!(scene.run(&ALL, "0xyz"), found, "{survivors:?}");
    }
}

/// The folder of a server is restored from before a GC round, which has passed its pair of batches.
#[test]
fn a_pair_below_the_gc_watermark_is_dropped() {
    let mut scene = with_pair(&[A, B]);
    let old_folder = scene.cluster.servers[B as usize - 1].store.clone();
    scene.end();
    scene.write(&ALL, "{k}x", None);
    let values = scene.run(&ALL, "0xyz");
    scene.cluster.collect_as(2);
    scene.cluster.pass_with_disks(crate::gc::COLLECTED_MS);
    scene.cluster.servers[B as usize - 1].store = old_folder;
    scene.cluster.collect_as(3);
    scene.end();
    assert_eq!(scene.cluster.servers[B as usize - 1].shard.stats().rebuild.slots_set_back, 1);
    assert_eq!(scene.run(&[B, C, A], "0xyz"), values);
}

/// As after a rebuild from owners that lacked the writes.
#[test]
fn a_predecessor_that_a_write_fence_keeps_out_does_not_block_its_keys() {
    let mut scene = with_pair(&[A, B]);
    scene.cluster.with(B, |_, now, store, _| {
        let mut meta = Vec::new();
        SlotMeta { fence: Hlc::from_wall_ms(now.wall_ms + 1), ..SlotMeta::default() }.encode(&mut meta);
        store.apply(Slot::of(b"k"), &[Mutation::DropSlot, Mutation::SlotMeta(&meta)]);
    });
    scene.cluster.restart(B);
    scene.end();
    let found = scene.run(&[B, C], "0xyz");
    assert!(["1,1,", "1,12,2"].contains(&&*found), "{found}");
}
