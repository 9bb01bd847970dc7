//! The scenes, and what their owners must hold in the end.

use super::run::Fault;
use crate::exchanges::asks_roots;
use crate::{
    cluster::{Cluster, level, plain},
    gc::{COLLECTED_MS, away, back},
    hints::{SLOPPY, all_held},
    layout_changes::Change,
    paxos::{change, owners},
    values,
};
use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Level, Op, Outcome, Ticket},
    records::version::{Record, SlotMeta, SlotState},
    records::{slot::Slot, storage::Storage},
    shard::{Capacity, Durability, LinkState},
};
use std::collections::BTreeMap;

const OLD: &str = "1";
const NEW: &str = "12";
const DELETED: &str = "";
const DELETE: Op = Op::Delete { basis: Basis::Plain };

pub fn slot() -> Slot {
    Slot::of(b"k")
}

fn key(letter: char) -> String {
    format!("{{k}}{letter}")
}

/// A request that is under way when the run begins.
struct Call {
    server: u32,
    ticket: Ticket,
    /// The keys that it changes to [`NEW`], all or none.
    letters: &'static str,
}

pub struct Scene {
    pub cluster: Cluster,
    /// Faults that the scene is not made for.
    pub spared: &'static [Fault],
    owners: Vec<u32>,
    /// The values apart from the calls.
    expected: BTreeMap<char, &'static str>,
    calls: Vec<Call>,
    collects: bool,
}

impl Scene {
    /// All owners have five keys, which take three pages.
    fn on(mut cluster: Cluster) -> Scene {
        cluster.pass_with_disks(20);
        cluster.servers.iter_mut().for_each(|server| server.store.most_page_records = Some(2));
        let (owners, expected) = (owners(&cluster, "k"), BTreeMap::new());
        let mut scene = Scene { cluster, spared: &[], owners, expected, calls: Vec::new(), collects: false };
        scene.write(0, "abcde", OLD, Level::MAJORITY);
        scene
    }

    fn new(servers: u32, restart: fn(&mut Cluster, Bug)) -> Scene {
        let mut cluster = Cluster::new(servers, 3, Bug::None);
        restart(&mut cluster, Bug::None);
        Scene::on(cluster)
    }

    fn write(&mut self, owner: usize, letters: &str, value: &'static str, level: Level) {
        for letter in letters.chars() {
            let op = if value == DELETED { DELETE } else { plain(value) };
            let outcome = self.cluster.run(self.owners[owner], &key(letter), op, level);
            assert!(matches!(outcome, Outcome::Written(_)), "{outcome:?}");
            self.expected.insert(letter, value);
        }
    }

    fn write_without(&mut self, owner: usize, letters: &str, value: &'static str) {
        away(&mut self.cluster, self.owners[owner]);
        self.write((owner + 1) % 3, letters, value, Level::MAJORITY);
        back(&mut self.cluster, self.owners[owner]);
    }

    fn call(&mut self, server: u32, letter: char, op: Op, level: Level, letters: &'static str) {
        for server in &mut self.cluster.servers {
            server.store.flush();
            server.store.instant = false;
        }
        let ticket = self.cluster.begin(server, &key(letter), op, level);
        self.calls.push(Call { server, ticket, letters });
    }

    pub fn damage(&mut self, server: u32) {
        let slots = [slot()].into_iter();
        self.cluster.with(server, |shard, now, store, out| shard.on_slots_damaged(slots, now, store, out));
    }

    pub fn restart(&mut self, server: u32) {
        self.cluster.kill_and_restart(server);
        for call in self.calls.iter().filter(|call| call.server == server) {
            self.cluster.replies.entry(call.ticket).or_insert(Outcome::Unknown { required: 0, acked: 0 });
        }
    }

    /// Stopped servers return when the calls have ended.
    pub fn go_on(&mut self) {
        if self.calls.iter().all(|call| self.cluster.replies.contains_key(&call.ticket))
            && let Some(stopped) = self.cluster.servers.iter().position(|server| !server.up)
        {
            crate::hints::back(&mut self.cluster, stopped as u32 + 1);
        }
    }

    fn values_at(&self, owner: u32) -> Result<BTreeMap<char, String>, String> {
        let server = &self.cluster.servers[owner as usize - 1];
        let meta = server.store.slot_meta(slot()).map(|it| SlotMeta::decode(it).expect("it was encoded"));
        let (state, records) = (meta.unwrap_or_default().state, server.store.records());
        if state != SlotState::Complete || server.shard.stats().rebuild.slots_rebuilding > 0 {
            return Err(format!("s{owner} rebuilds: {state:?}"));
        }
        let mut found = BTreeMap::new();
        for &letter in self.expected.keys() {
            let stored = records.get(&(slot(), key(letter).into_bytes()));
            let record = stored.map(|it| Record::decode(it.clone()).expect("it was encoded"));
            let value = values(&record.unwrap_or_default()).join(",");
            if self.collects && value == DELETED && stored.is_some() {
                return Err(format!("s{owner} keeps the tombstone of {letter}"));
            }
            found.insert(letter, value);
        }
        Ok(found)
    }

    /// Whether the scene has come to its right end.
    pub fn check(&self) -> Result<(), String> {
        let (first, mut expected) = (self.values_at(self.owners[0])?, self.expected.clone());
        for call in &self.calls {
            let is_applied = match self.cluster.replies.get(&call.ticket).ok_or("a call has no answer")? {
                Outcome::Rejected(_) => false,
                Outcome::Unknown { .. } => call.letters.chars().any(|letter| first[&letter] == NEW),
                _ => true,
            };
            if is_applied {
                expected.extend(call.letters.chars().map(|letter| (letter, NEW)));
            }
        }
        for &owner in &self.owners {
            let found = self.values_at(owner)?;
            if !found.values().eq(expected.values()) {
                return Err(format!("s{owner} has {found:?}, not {expected:?}"));
            }
        }
        let stored: u64 = self.cluster.servers.iter().map(|it| it.store.live(slot().hints())).sum();
        if all_held(&self.cluster) + stored > 0 {
            return Err("hints or proposals are left".to_owned());
        }
        Ok(())
    }
}

pub fn anti_entropy() -> Scene {
    let mut scene = Scene::new(3, Cluster::exchange);
    scene.write_without(2, "aef", NEW);
    scene.write_without(2, "c", DELETED);
    scene
}

/// The coordinator must pull a tombstone, and push another.
pub fn gc_round() -> Scene {
    let mut scene = Scene::new(3, Cluster::collect);
    scene.cluster.lost = Some(|_, body| asks_roots(body) || *body == Body::Behind);
    scene.write_without(0, "a", DELETED);
    scene.write_without(2, "e", DELETED);
    scene.cluster.mono_ms += COLLECTED_MS;
    Scene { collects: true, ..scene }
}

pub fn gc_round_with_periodic_syncs() -> Scene {
    let mut scene = gc_round();
    scene.cluster.reconfigure(|config| config.durability = Durability::Periodic);
    scene
}

pub fn handoff() -> Scene {
    let mut scene = Scene::new(4, |_, _| {});
    scene.cluster.stop(scene.owners[2]);
    scene.write(0, "aef", NEW, SLOPPY);
    scene.cluster.pass_with_disks(300);
    assert_eq!(all_held(&scene.cluster), 3);
    scene
}

/// The damaged owner alone has some writes. Salvage waits only for one other owner, so the third is not compared.
pub fn salvage() -> Scene {
    let mut scene = Scene::new(3, |_, _| {});
    let damaged = scene.owners[0];
    scene.write_without(0, "c", DELETED);
    away(&mut scene.cluster, damaged);
    scene.write(0, "aef", NEW, level(1, false));
    back(&mut scene.cluster, damaged);
    scene.damage(damaged);
    Scene { owners: vec![damaged], ..scene }
}

/// A rebuild has read one source and waits for the other, which misses the writes.
pub fn buffered_writes() -> Scene {
    let mut scene = Scene::new(3, |_, _| {});
    scene.cluster.stop(scene.owners.pop().expect("three owners"));
    scene.damage(scene.owners[0]);
    scene.cluster.pass_with_disks(100);
    scene.write(1, "aef", NEW, SLOPPY);
    assert_eq!(all_held(&scene.cluster), 3);
    scene
}

/// Two owners rebuild, and fetch each other's buffers. Damage at the third would need an operator.
pub fn two_rebuilds() -> Scene {
    let mut scene = Scene::new(3, |_, _| {});
    let [first, second, _] = scene.owners[..] else { panic!("three owners") };
    for (owner, other) in [(first, second), (second, first)] {
        scene.cluster.link(owner, other, LinkState::Down);
        scene.damage(owner);
    }
    scene.cluster.pass_with_disks(100);
    scene.write(2, "aef", NEW, SLOPPY);
    assert_eq!(all_held(&scene.cluster), 6);
    back(&mut scene.cluster, first);
    Scene { spared: &[Fault::Damage], ..scene }
}

/// An owner gets a folder from before a collection, and takes writes before it notices.
pub fn old_copy() -> Scene {
    let mut scene = Scene::new(3, Cluster::collect);
    let restored = scene.owners[0];
    let copy = scene.cluster.servers[restored as usize - 1].store.clone();
    scene.write(1, "c", DELETED, Level::MAJORITY);
    scene.cluster.mono_ms += COLLECTED_MS;
    while crate::gc::held(&scene.cluster) != [4; 3] {
        scene.cluster.pass_with_disks(10);
    }
    scene.cluster.servers[restored as usize - 1].store = copy;
    scene.cluster.collect_as(9);
    away(&mut scene.cluster, restored);
    scene.write(0, "aef", NEW, level(1, false));
    back(&mut scene.cluster, restored);
    scene
}

/// The only owner has taken writes after the next one has copied the slot.
pub fn catch_up() -> Scene {
    let change = Change::begin(&[1], &[2], (1, 1), Bug::None);
    let mut scene = Scene::on(change.cluster);
    let copy = scene.cluster.record(1).begin(change.next.spec().clone(), Vec::new()).expect("a valid layout");
    scene.cluster.enter(copy);
    while scene.cluster.ready.iter().all(|(server, _)| *server != 2) {
        scene.cluster.pass_with_disks(10);
    }
    scene.write(0, "aef", NEW, Level::MAJORITY);
    scene.write(0, "c", DELETED, Level::MAJORITY);
    scene.cluster.link(2, 1, LinkState::Down);
    scene.cluster.enter(scene.cluster.record(1).advance().expect("a change is under way"));
    scene.cluster.link(2, 1, LinkState::Up);
    Scene { owners: vec![2], spared: &[Fault::Damage, Fault::NewEpoch, Fault::AbortedMove], ..scene }
}

/// A write, and reads that repair their coordinator and another owner.
pub fn plain_requests() -> Scene {
    let mut scene = Scene::new(3, Cluster::exchange);
    scene.write_without(0, "bc", NEW);
    scene.call(scene.owners[0], 'a', plain(NEW), Level::SLOPPY, "a");
    scene.call(scene.owners[0], 'b', Op::Get, level(3, true), "");
    scene.call(scene.owners[1], 'c', Op::Get, level(3, true), "");
    scene
}

/// Two read-modify-writes, one at a proposer that is behind, and a batch. Each gives a wrong value if it is applied twice.
pub fn decided_requests() -> Scene {
    let mut scene = Scene::new(3, Cluster::exchange);
    scene.cluster.mono_ms += 4_000;
    scene.cluster.pass_with_disks(20);
    scene.write_without(0, "e", OLD);
    scene.call(scene.owners[0], 'e', change("+11"), Level::SLOPPY, "e");
    scene.call(scene.owners[0], 'a', change("+11"), Level::SLOPPY, "a");
    scene.call(scene.owners[1], 'b', change("&2BC"), Level::SLOPPY, "bc");
    scene
}

/// The second batch is proposed before the first is released (rule R73).
pub fn chained_batches() -> Scene {
    let mut scene = Scene::new(3, Cluster::exchange);
    scene.cluster.reconfigure(|config| config.capacity = Capacity::default());
    scene.cluster.mono_ms += 4_000;
    scene.cluster.pass_with_disks(20);
    scene.call(scene.owners[0], 'a', change("&2AB"), Level::SLOPPY, "ab");
    scene.cluster.settle_with_disk(scene.owners[0]);
    scene.call(scene.owners[0], 'c', change("&2bCD"), Level::SLOPPY, "cd");
    scene
}

/// A write of a key that is already in the buffer, just before the rebuild ends.
pub fn requests_beside_a_rebuild() -> Scene {
    let mut scene = Scene::new(3, Cluster::exchange);
    scene.cluster.link(scene.owners[0], scene.owners[2], LinkState::Down);
    scene.damage(scene.owners[0]);
    scene.cluster.pass_with_disks(100);
    scene.write(1, "a", OLD, SLOPPY);
    back(&mut scene.cluster, scene.owners[0]);
    scene.call(scene.owners[1], 'a', plain(NEW), SLOPPY, "a");
    scene
}

/// All owners are down, and the keys already have hints.
pub fn requests_at_stand_ins() -> Scene {
    let mut scene = Scene::new(5, Cluster::exchange);
    let stand_in = (1..=5).find(|server| !scene.owners.contains(server)).expect("two are no owners");
    scene.owners.iter().for_each(|owner| scene.cluster.stop(*owner));
    for letter in ['a', 'b'] {
        scene.cluster.set(stand_in, &key(letter), OLD, Basis::Plain, SLOPPY);
    }
    scene.call(stand_in, 'a', plain(NEW), SLOPPY, "a");
    scene.call(stand_in, 'b', Op::Get, SLOPPY, "");
    scene
}
