//! Batches beside GC, and the sweep of pages (rules R54 and R55).

use super::scene::{A, ALL, B, BatchScene, C, Step};
use crate::cluster::Cluster;
use clockwise_core::{
    bug::Bug,
    changes::pages::PageId,
    protocol::request::{Basis, Op},
    records::slot::Slot,
    time::timekeeper::{Judgement, Standing},
};

/// The batch has read x before the `DEL`. If GC removed the delete, the batch would bring the value back.
#[test]
fn a_delete_that_a_held_batch_does_not_know_is_not_collected() {
    let value = |bug| {
        let mut cluster = Cluster::new(3, 3, bug);
        cluster.collect(bug);
        let mut scene = BatchScene::of(cluster);
        scene.write(&ALL, "{k}x", Some("9"));
        scene.leave_open(A, "1XY");
        scene.write(&[B, C], "{k}x", None);
        scene.pass(30_000, &ALL, &[Step::Settle]);
        scene.await_settling(A);
        scene.talk(&ALL, &[]);
        ["{k}x", "{k}y"].map(|key| scene.get(&[B, C], key))
    };
    assert_eq!([Bug::None, Bug::CollectedUnderBatch].map(value), [["", "1"], ["91", "1"]]);
}

fn page(number: u64) -> bytes::Bytes {
    PageId { generation: 1, number }.key(Slot::of(b"k"))
}

/// A read repair has brought the pages to A, but not their root.
#[test]
fn the_sweep_asks_a_majority_for_the_root() {
    let value = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.run(&[B, C], "0x^");
        assert_eq!([0, 1].map(|number| scene.get(&[A, B], page(number))), ["{k}x"; 2]);
        scene.pass(30_000, &ALL, &[]);
        scene.get(&ALL, page(1))
    };
    assert_eq!([Bug::None, Bug::SweepAlone].map(value), ["{k}x", ""]);
}

#[test]
fn the_pages_of_an_overwritten_root_are_deleted() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.run(&ALL, "0x^");
    scene.write(&ALL, "{k}x", Some("9"));
    scene.pass(30_000, &ALL, &[]);
    assert_eq!([0, 1].map(|number| scene.get(&ALL, page(number))), [""; 2]);
}

#[test]
fn a_requested_sweep_deletes_only_pages_without_a_root() {
    // Two of them forward the request.
    for servers in [[A, B, C], [B, C, A], [C, A, B]] {
        let mut scene = BatchScene::new(3, Bug::None);
        scene.run(&[B, C], "0x^");
        scene.cluster.servers.iter_mut().for_each(|server| server.shard.set_routing_map(None));
        for left in ["{k}x", ""] {
            scene.request(&servers, page(0), Op::Sweep { pages: vec![1].into() });
            assert_eq!([0, 1].map(|number| scene.get(&ALL, page(number))), [left; 2]);
            scene.write(&ALL, "{k}x", Some("9"));
        }
    }
}

#[test]
fn after_a_leap_of_the_clocks_the_sweep_leaves_an_expired_key_alone() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.run(&ALL, "0x^");
    scene.cluster.mono_ms += 1;
    scene.request(&ALL, "{k}x", Op::Set { basis: Basis::Plain, value: "9".into(), expires_ms: Some(1) });
    for (leapt, left) in [(true, "{k}x"), (false, "")] {
        for server in &mut scene.cluster.servers {
            server.shard.on_clocks(Judgement { standing: Standing::Right, leapt, ..Judgement::default() });
        }
        scene.pass(12_000, &ALL, &[]);
        assert_eq!(scene.get(&ALL, page(1)), left);
    }
}

#[test]
fn another_owner_proposes_and_sweeps_for_one_that_may_not_vote() {
    // One of them is the first owner.
    for barred in ALL {
        let mut scene = BatchScene::new(3, Bug::None);
        scene.leave_open(barred, "1YZ");
        scene.cluster.servers[barred as usize - 1].store.damage(Slot::of(b"k").hints(), b"another proposal");
        scene.cluster.start_again(barred, Bug::None);
        for server in &mut scene.cluster.servers {
            server.shard.set_routing_map(None);
        }
        scene.pass(10_000, &ALL, &[]);
        for (at, change) in [(A, "2YZ"), (B, "3YZ"), (C, "4YZ"), (barred, "0x^")] {
            let ticket = scene.begin(at, change);
            scene.reply(ticket, &ALL);
        }
        assert_eq!(scene.get(&ALL, page(1)), "{k}x");
        scene.write(&ALL, "{k}x", Some("9"));
        scene.pass(30_000, &ALL, &[]);
        assert_eq!([0, 1].map(|number| scene.get(&ALL, page(number))), [""; 2], "s{barred}");
    }
}
