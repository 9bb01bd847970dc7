//! What must not go wrong while slots move to other servers: for each rule a run in which breaking it loses a write.

use super::cluster::{Cluster, layout, level, plain};
use crate::{cluster::kinds::is_write, gc::COLLECTED_MS};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    membership::layout_log::LayoutRecord,
    placement::layout::Layout,
    protocol::message::{Body, WriteVerdict},
    protocol::request::{Basis, Level, Need, Op, Outcome},
    records::{slot::Slot, version::Token},
    shard::LinkState,
    time::hlc::Hlc,
};
use std::{ops::Range, sync::Arc};

pub const STRICT: Level = Level { need: Need::Quorum, strict: true };
pub const SLOPPY: Level = Level { need: Need::Quorum, strict: false };
/// Longer than the copying of all slots, or than catching up.
pub const MOVES_MS: u64 = 10_000;

/// A key whose owners, in any order, change from the first list to the second one.
fn key(before: &Layout, after: &Layout, from: &[u32], to: &[u32]) -> String {
    let owned_by = |layout: &Layout, key: &String, owners: &[u32]| {
        let mut found: Vec<u32> = layout.owners(Slot::of(key.as_bytes())).iter().map(|it| it.0).collect();
        found.sort_unstable();
        found == owners
    };
    let fits = |key: &String| owned_by(before, key, from) && owned_by(after, key, to);
    (0..100_000).map(|number| format!("key-{number}")).find(fits).expect("there is such a key")
}

/// Servers under a layout of the first ones, all of which have entered the first record of a change to the second list.
pub struct Change {
    pub cluster: Cluster,
    pub next: Arc<Layout>,
}

impl Change {
    pub fn begin(before: &[u32], after: &[u32], replicas: (u8, u8), bug: Bug) -> Change {
        let servers = before.iter().chain(after).copied().max().expect("there are servers");
        let mut cluster = Cluster::under(&layout(1, before, replicas.0), servers, bug);
        cluster.pass(2_000);
        Change { cluster, next: layout(2, after, replicas.1) }
    }

    pub fn key(&self, from: &[u32], to: &[u32]) -> String {
        key(self.cluster.record(1).layout(), &self.next, from, to)
    }

    /// The new owners copy.
    pub fn copy(&mut self) {
        let copy =
            self.cluster.record(1).begin(self.next.spec().clone(), Vec::new()).expect("a valid layout");
        self.cluster.enter(copy);
        self.cluster.pass_with_disks(MOVES_MS);
    }

    /// Two layouts are valid.
    pub fn join(&mut self) {
        assert!(self.is_ready(), "all have copied");
        self.cluster.enter(self.cluster.record(1).advance().expect("a change is under way"));
    }

    /// Like [`Change::join`], with time for the new owners to catch up.
    pub fn catch_up(&mut self) {
        self.join();
        self.cluster.pass_with_disks(MOVES_MS);
    }

    /// The next layout is the only one.
    pub fn complete(&mut self) {
        self.cluster.enter(self.cluster.record(1).advance().expect("a change is under way"));
    }

    pub fn give_up(&mut self) {
        self.cluster.enter(self.cluster.record(1).give_up().expect("a change is under way"));
    }

    /// Whether everybody for whom the change waits has reported.
    pub fn is_ready(&self) -> bool {
        let record: LayoutRecord = self.cluster.record(1);
        record.awaited().iter().all(|member| self.cluster.ready.contains(&(member.0, record.epoch().0)))
    }

    pub fn writes(&mut self, at: u32, key: &str, value: &'static str) -> bool {
        matches!(self.cluster.run(at, key, plain(value), STRICT), Outcome::Written(_))
    }
}

#[test]
fn catching_up_keeps_to_the_transfer_limit() {
    let [free_ms, limited_ms] = [None, Some(1_000_000)].map(|limit| {
        let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
        change.copy();
        for number in 0..40 {
            change.cluster.set(1, &format!("{{tag}}{number}"), &"v".repeat(100_000), Basis::Plain, STRICT);
        }
        change.cluster.servers[3].shard.limit_transfers(limit);
        change.join();
        let began_ms = change.cluster.mono_ms;
        while !change.is_ready() {
            assert!(change.cluster.mono_ms < began_ms + 2 * MOVES_MS);
            change.cluster.pass_with_disks(100);
        }
        assert_eq!(change.cluster.servers[3].shard.stats().collect.fetches_failed, 0);
        change.cluster.mono_ms - began_ms
    });
    assert!(limited_ms > free_ms + 3_000, "{free_ms} {limited_ms}");
}

#[test]
#[ignore = "long: 20,000 writes"]
fn a_new_owner_with_many_keys_catches_up_without_listing_them() {
    for (keys, lists) in [(9_999, true), (10_000, false)] {
        let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
        let write = |change: &mut Change, numbers: Range<u32>, value| {
            for number in numbers {
                change.cluster.set(1, &format!("{{{}}}{number}", number % 20), value, Basis::Plain, SLOPPY);
            }
        };
        write(&mut change, 0..keys, "copied");
        change.cluster.exchange(Bug::None);
        change.cluster.pass_with_disks(5_000);
        change.copy();
        write(&mut change, 0..40, "missed");
        change.join();
        let began_ms = change.cluster.mono_ms;
        while !change.is_ready() {
            assert!(change.cluster.mono_ms < began_ms + MOVES_MS);
            change.cluster.pass_with_disks(100);
        }
        let [old, new] = [0, 3].map(|at| &change.cluster.servers[at]);
        let stats = new.shard.stats();
        assert_eq!(stats.collect.fetches + stats.exchange.keys_listed > 0, lists, "{keys}: {stats:?}");
        assert!(old.store.records() == new.store.records());
    }
}

#[test]
fn a_copy_of_many_keys_is_not_compared_before_it_gets_writes() {
    for (keys, compares) in [(63, true), (64, false)] {
        let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
        change.cluster.collect(Bug::None);
        change.cluster.pass_with_disks(5_000);
        (0..=keys).for_each(|number| assert!(change.writes(1, &format!("{{tag}}{number}"), "copied")));
        change.copy();
        change.cluster.run(1, "{tag}0", Op::Delete { basis: Basis::Plain }, STRICT);
        assert!(change.writes(1, "{tag}1", "missed"));
        change.cluster.pass_with_disks(COLLECTED_MS);
        let records = |change: &Change, at: usize| change.cluster.servers[at].store.records();
        assert_eq!(records(&change, 1) == records(&change, 3), compares, "{keys}");
        assert_eq!(records(&change, 1).len(), keys + usize::from(!compares));
        change.catch_up();
        change.complete();
        change.cluster.pass_with_disks(COLLECTED_MS);
        assert!(records(&change, 1) == records(&change, 3) && records(&change, 3).len() == keys);
    }
}

#[test]
fn a_new_owner_that_enters_a_stage_first_waits_for_no_timeout() {
    let [together_ms, first_ms] = [0, 30].map(|lead_ms| {
        let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
        let copy = change.cluster.record(1).begin(change.next.spec().clone(), Vec::new()).unwrap();
        let joint = copy.advance().unwrap();
        [copy, joint].map(Arc::new).map(|record| {
            let began_ms = change.cluster.mono_ms;
            for number in [4, 1, 2, 3] {
                let record = Arc::clone(&record);
                change
                    .cluster
                    .with(number, |shard, now, store, out| shard.on_record(record, now, store, out));
                change.cluster.pass_with_disks(if number == 4 { lead_ms } else { 0 });
            }
            while !change.is_ready() {
                assert!(change.cluster.mono_ms < began_ms + 2 * MOVES_MS);
                change.cluster.pass_with_disks(50);
            }
            change.cluster.mono_ms - began_ms
        })
    });
    assert!((0..2).all(|stage| first_ms[stage] < together_ms[stage] + 500), "{together_ms:?} {first_ms:?}");
}

#[test]
fn a_change_moves_all_that_was_written_before_and_meanwhile() {
    let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
    let key = change.key(&[1, 2, 3], &[2, 3, 4]);
    assert!(change.writes(1, &key, "before"));
    change.copy();
    let other = format!("{key}{{{key}}}");
    assert!(change.writes(2, &other, "while copying"));
    change.catch_up();
    assert!(change.is_ready());
    let third = format!("third{{{key}}}");
    assert!(change.writes(3, &third, "in both"));
    change.complete();
    for (key, value) in [(&key, "before"), (&third, "in both")] {
        assert_eq!(
            change.cluster.value(4, key, level(1, false)).as_deref(),
            Some(value),
            "from its own copy"
        );
        assert_eq!(change.cluster.value(1, key, STRICT).as_deref(), Some(value), "forwarded");
    }
    // The server that has lost the slots removes their data.
    change.cluster.pass_with_disks(MOVES_MS);
    assert!(change.cluster.servers[0].store.is_empty(), "nothing is left at the old owner");
}

/// A server misses a change that takes a slot from it. It writes a key of the slot with the help of an owner that knows of
/// the change. Returns whether the write is acknowledged, and whether a quorum of the present owners has it.
fn write_under_the_layout_before(bug: Bug) -> (bool, bool) {
    let (before, after) = (layout(1, &[1, 2, 3], 3), layout(2, &[1, 2, 4], 3));
    let mut cluster = Cluster::under(&before, 4, bug);
    let key = key(&before, &after, &[1, 2, 3], &[1, 2, 4]);
    for number in [1, 2, 4] {
        cluster.install_with_copies(number, after.clone());
    }
    cluster.cut = vec![(3, 1), (3, 4)];
    let written = matches!(cluster.run(3, &key, plain("v"), STRICT), Outcome::Written(_));
    cluster.cut = vec![(4, 2)];
    (written, cluster.value(4, &key, STRICT).is_some())
}

#[test]
fn an_owner_takes_no_write_of_an_earlier_layout() {
    assert_ne!(write_under_the_layout_before(Bug::None), (true, false));
    assert_eq!(write_under_the_layout_before(Bug::StaleEpochAccepted), (true, false), "the bug is caught");
}

/// A single owner takes a write while the new one cannot be reached. Returns whether it is acknowledged, and whether it is
/// there after the change.
fn write_at_one_side(bug: Bug) -> (bool, bool) {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    let key = change.key(&[1], &[2]);
    change.copy();
    change.catch_up();
    change.cluster.cut = vec![(1, 2)];
    let written = change.writes(1, &key, "v");
    change.cluster.cut = vec![];
    change.complete();
    (written, change.cluster.value(2, &key, STRICT).is_some())
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_write_needs_the_next_owners_too() {
    assert_eq!(write_at_one_side(Bug::None), (false, false));
    assert_eq!(write_at_one_side(Bug::JointNeedsPresentOnly), (true, false), "the bug is caught");
}

/// Of the three old owners only the coordinator gets a write, of the new ones all. Then the change is given up. Returns
/// whether the write was acknowledged, and whether the others have it.
fn write_before_giving_up(bug: Bug) -> (bool, bool) {
    let mut change = Change::begin(&[1, 2, 3], &[4, 5, 6], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[4, 5, 6]);
    change.copy();
    change.join();
    change.cluster.cut = vec![(1, 2), (1, 3)];
    let written = change.writes(1, &key, "v");
    change.give_up();
    change.cluster.stop(1);
    change.cluster.cut = vec![];
    (written, change.cluster.value(2, &key, STRICT).is_some())
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_write_needs_the_present_owners_too() {
    assert_eq!(write_before_giving_up(Bug::None), (false, false));
    for bug in [Bug::JointNeedsNextOnly, Bug::JointNeedsQuorumOfAll] {
        assert_eq!(write_before_giving_up(bug), (true, false), "{bug:?} is caught");
    }
}

/// The new owner reaches only the old owner that has missed a write. Returns whether it says that it has caught up.
fn catches_up_with_one(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 4], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 4]);
    change.copy();
    change.cluster.cut = vec![(1, 2), (3, 2)];
    assert!(change.writes(1, &key, "v"));
    change.join();
    change.cluster.cut = [1, 3].into_iter().flat_map(|old| [(old, 4), (4, old)]).collect();
    change.cluster.pass_with_disks(MOVES_MS);
    let ready = change.is_ready();
    change.cluster.cut = vec![];
    if ready {
        change.complete();
        change.cluster.stop(1);
        assert_eq!(change.cluster.value(2, &key, STRICT), None, "the write is lost");
    }
    ready
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_new_owner_catches_up_with_enough_old_ones() {
    assert!(!catches_up_with_one(Bug::None));
    assert!(catches_up_with_one(Bug::CaughtUpFromOne), "the bug is caught");
}

#[test]
fn a_new_owner_that_restarts_still_catches_up() {
    let mut change = Change::begin(&[1], &[2], (1, 1), Bug::None);
    let key = change.key(&[1], &[2]);
    change.copy();
    assert!(change.writes(1, &key, "after it was copied"));
    change.cluster.cut = vec![(1, 2), (2, 1)];
    change.join();
    change.cluster.restart(2);
    change.cluster.pass_with_disks(MOVES_MS);
    assert!(!change.is_ready(), "it has not reached the old owner");
    change.cluster.cut = vec![];
    change.cluster.pass_with_disks(MOVES_MS);
    assert!(change.is_ready());
    change.complete();
    assert!(change.cluster.value(2, &key, STRICT).is_some());
}

/// A new owner fetches a write that it lacks, and nothing that it writes reaches its disk. Returns whether it says that it
/// has caught up.
fn is_ready_before_its_disk(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 4], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 4]);
    change.copy();
    assert!(change.writes(1, &key, "v"));
    change.cluster.servers[3].store.instant = false;
    change.catch_up();
    change.is_ready()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_new_owner_is_ready_when_all_is_on_its_disk() {
    assert!(!is_ready_before_its_disk(Bug::None));
    assert!(is_ready_before_its_disk(Bug::ReadyBeforeSync), "the bug is caught");
}

/// A stand-in with a hint leaves while the owner is down. Returns whether it says that it may go.
fn leaves_with_hints(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3, 4], &[1, 2, 3], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 3]);
    change.cluster.stop(2);
    change.cluster.stop(3);
    assert!(matches!(change.cluster.run(1, &key, plain("v"), SLOPPY), Outcome::Written(_)));
    change.copy();
    let record = change.cluster.record(1);
    assert!(record.awaited().contains(&MemberNumber(4)));
    change.cluster.ready.contains(&(4, record.epoch().0))
}

#[test]
fn a_stand_in_leaves_when_the_owners_have_its_hints() {
    assert!(!leaves_with_hints(Bug::None));
    assert!(leaves_with_hints(Bug::LeavesWithHints), "the bug is caught");
}

/// A write reaches one old owner and a stand-in. The new owner catches up before the hint is delivered. Returns whether it
/// has the write after the change. `behind_ms`: how far the clocks of the stand-ins are behind the time of the write.
fn hint_reaches_the_new_owner(bug: Bug, restarts: bool, behind_ms: u64) -> bool {
    let mut change = Change::begin(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 6], (3, 3), bug);
    let key = change.key(&[1, 2, 5], &[1, 2, 6]);
    change.copy();
    // s2 and s5 do not get it, so a stand-in keeps it for one of them.
    change.cluster.lost = Some(|to, body| is_write(body) && [2, 5].contains(&to.0));
    let now_ms = change.cluster.set(1, "other", "v", Basis::Plain, level(1, false)).time.wall_ms();
    let basis = Basis::Causal(Token { hi: Hlc::from_wall_ms(now_ms + behind_ms), ..Token::EMPTY });
    change.cluster.set(1, &key, "v", basis, SLOPPY);
    change.cluster.lost = Some(|to, body| matches!(body, Body::Exchange(_)) && to.0 == 1);
    change.join();
    if restarts {
        [3, 4].into_iter().for_each(|stand_in| change.cluster.restart(stand_in));
    }
    change.cluster.pass_with_disks(MOVES_MS);
    change.cluster.lost = None;
    change.complete();
    change.cluster.value(6, &key, level(1, false)).is_some()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_hints_go_to_the_new_owners() {
    assert!(hint_reaches_the_new_owner(Bug::None, false, 0));
    assert!(hint_reaches_the_new_owner(Bug::None, false, 60_000), "also if the write is ahead of all clocks");
    assert!(hint_reaches_the_new_owner(Bug::None, true, 0), "also if the stand-in restarts");
    assert!(!hint_reaches_the_new_owner(Bug::HintsNotForNewOwners, false, 0), "the bug is caught");
}

/// A hint arrives at a server that has become a stand-in after the write was created. Returns whether it is taken.
fn new_stand_in_takes(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3, 4], &[1, 2, 3, 5], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 3]);
    change.cluster.stop(2);
    change.cluster.stop(3);
    change.cluster.begin(1, &key, plain("v"), SLOPPY);
    let mut hints = change.cluster.hold(|body| matches!(body, Body::Hint { .. }));
    (change.cluster.servers[1].up, change.cluster.servers[2].up) = (true, true);
    for (at, peer) in [(1, 2), (1, 3), (4, 2), (4, 3), (5, 2), (5, 3)] {
        change.cluster.link(at, peer, LinkState::Up);
    }
    change.copy();
    change.catch_up();
    change.complete();
    let (from, _, mut hint) = hints.pop().expect("s4 was asked to keep the write");
    hint.epoch = change.cluster.record(1).epoch();
    change.cluster.queue.push_back((from, MemberNumber(5), hint));
    change.cluster.deliver();
    let acks = change.cluster.hold(|body| matches!(body, Body::WriteAck { .. }));
    acks.iter().any(|(.., it)| matches!(&it.body, Body::WriteAck { verdict: WriteVerdict::Taken { .. }, .. }))
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_new_stand_in_takes_no_write_from_before() {
    assert!(!new_stand_in_takes(Bug::None));
    assert!(new_stand_in_takes(Bug::NewStandInTakesOldWrites), "the bug is caught");
}

/// Three of five servers are gone for good, and the other two go on. Returns the cluster and its layout before.
fn recovered() -> (Cluster, LayoutRecord, Vec<String>) {
    let before = layout(1, &[1, 2, 3, 4, 5], 3);
    let mut cluster = Cluster::under(&before, 5, Bug::None);
    cluster.pass(2_000);
    let owners = |key: &String| before.owners(Slot::of(key.as_bytes())).to_vec();
    let kept = |key: &String| owners(key).iter().any(|owner| owner.0 <= 2);
    let keys: Vec<String> = (0..40).map(|number| format!("key-{number}")).filter(kept).collect();
    for key in &keys {
        assert!(matches!(cluster.run(1, key, plain("v"), level(3, true)), Outcome::Written(_)));
    }
    let record = cluster.record(1);
    (3..=5).for_each(|server| cluster.stop(server));
    cluster.enter(record.recover(&[3, 4, 5].map(MemberNumber)).expect("there are members left"));
    (cluster, record, keys)
}

#[test]
fn the_rest_goes_on_after_a_majority_is_gone() {
    let (mut cluster, _, keys) = recovered();
    cluster.pass_with_disks(MOVES_MS);
    for key in &keys {
        for at in [1, 2] {
            assert_eq!(cluster.value(at, key, STRICT).as_deref(), Some("v"), "{key} through s{at}");
            assert_eq!(cluster.value(at, key, level(1, false)).as_deref(), Some("v"), "{key} from s{at}");
        }
        assert!(matches!(cluster.run(2, key, plain("w"), STRICT), Outcome::Written(_)));
    }
}

#[test]
fn slots_without_any_owner_left_wait_until_the_loss_is_accepted() {
    let (mut cluster, before, _) = recovered();
    let gone = |slot: &Slot| before.layout().owners(*slot).iter().all(|owner| owner.0 > 2);
    let has_gone = |key: &String| gone(&Slot::of(key.as_bytes()));
    let key = (0..).map(|number| format!("gone-{number}")).find(has_gone).expect("there is such a key");
    cluster.pass_with_disks(MOVES_MS);
    assert!(
        !matches!(cluster.run(1, &key, plain("v"), STRICT), Outcome::Written(_)),
        "nobody knows its past"
    );
    cluster.with(1, |shard, now, store, out| {
        shard.force_complete(Slot::all().filter(gone), now, store, out);
    });
    cluster.pass_with_disks(MOVES_MS);
    assert!(matches!(cluster.run(1, &key, plain("v"), STRICT), Outcome::Written(_)));
    assert_eq!(cluster.value(2, &key, level(1, false)).as_deref(), Some("v"));
}

#[test]
fn a_copy_from_a_change_that_lost_its_owners_is_made_again() {
    let mut change = Change::begin(&[1, 2, 3, 4], &[1, 3, 4], (2, 2), Bug::None);
    let key = change.key(&[1, 2], &[1, 3]);
    assert!(change.writes(1, &key, "before the copy"));
    change.copy();
    assert!(change.writes(1, &key, "after it"));
    let record = change.cluster.record(1);
    [2, 4].iter().for_each(|server| change.cluster.stop(*server));
    change.cluster.enter(record.recover(&[2, 4].map(MemberNumber)).expect("there are members left"));
    change.cluster.pass_with_disks(MOVES_MS);
    assert_eq!(change.cluster.value(3, &key, level(1, false)).as_deref(), Some("after it"), "its own copy");
}
