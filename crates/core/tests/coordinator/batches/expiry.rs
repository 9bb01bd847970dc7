//! Listings beside the expiry of keys in a namespace (rule R76).

use super::scene::{A, ALL, B, BatchScene};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Level, ListRequest, Op, Outcome, Ticket},
    records::key::{self, Database, Namespace},
    records::{point::Point, slot::Slot},
};

/// More than are decided at a time.
const KEYS: usize = 150;

fn database() -> Database {
    Database::ZERO.within(Namespace::new(1, 7))
}

fn key(number: usize) -> bytes::Bytes {
    key::stored(database(), number.to_string().into())
}

fn listed(scene: &mut BatchScene, at: u32) -> usize {
    pages(scene, at).iter().sum()
}

/// How many keys each page has.
fn pages(scene: &mut BatchScene, at: u32) -> Vec<usize> {
    let (slot, mut counts) = (Slot::of(&key(0)), Vec::new());
    let mut next = Some(Point::first(slot));
    while let Some(from) = next.filter(|next| next.slot == slot) {
        let ticket = Ticket(scene.cluster.mono_ms);
        let (ranges, scope) = (vec![(slot, slot)], Some(database()).into());
        let request = ListRequest {
            names: None,
            from,
            ranges,
            scope,
            wanted: KEYS,
            level: Level::MAJORITY,
            timeout_ms: 1_000,
        };
        scene.cluster.with(at, |shard, now, store, out| shard.on_list(ticket, request, now, store, out));
        scene.cluster.pass_with_disks(30);
        let Some(Outcome::Listed(page)) = scene.cluster.replies.remove(&ticket) else { panic!("no page") };
        counts.push(page.keys.len());
        next = page.next;
    }
    counts
}

#[test]
fn up_to_512_keys_are_listed_at_once() {
    let (mut scene, set) = (BatchScene::new(3, Bug::None), crate::cluster::plain("v"));
    (0..512).for_each(|number| drop(scene.request(&ALL, key(number), set.clone())));
    assert_eq!(pages(&mut scene, A), [512]);
    scene.request(&ALL, key(512), set);
    assert!(pages(&mut scene, A)[0] < 512);
}

#[test]
fn a_key_that_a_listing_has_left_out_stays_gone() {
    for (bug, returned) in [(Bug::None, 0), (Bug::ExpiryUndecided, KEYS)] {
        for ahead in 1..=3 {
            let mut scene = BatchScene::new(3, bug);
            let (wall_ms, mono_ms) = scene.cluster.with(A, |_, now, _, _| (now.wall_ms, now.mono_ms));
            let set = Op::Set { basis: Basis::Plain, value: "v".into(), expires_ms: Some(wall_ms + 5_000) };
            (0..KEYS).for_each(|number| drop(scene.request(&ALL, key(number), set.clone())));
            scene.cluster.pass_with_disks(mono_ms + 4_700 - scene.cluster.mono_ms);
            scene.cluster.servers[..ahead].iter_mut().for_each(|server| server.skew_ms = 400);
            assert_eq!(listed(&mut scene, A), 0);
            scene.cluster.servers.iter_mut().for_each(|server| server.skew_ms = 0);
            assert_eq!(listed(&mut scene, B), returned);
        }
    }
}
