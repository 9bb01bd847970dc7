//! Stand-ins: what they hold, which owner gets it, and what must not go wrong. Three replicas on five servers.

use super::{Lab, ONE, QUORUM, STRICT, causal, plain};
use clockwise_core::{
    bug::Bug,
    local::hints::HintBudget,
    placement::layout::LayoutSpec,
    protocol::request::{Basis, Level, Need, Op, Rejected},
    records::{slot::Slot, version::Token},
    time::hlc::Hlc,
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

/// Returns a cluster, the owners of its key and the stand-ins, both in ring order.
fn five() -> (Lab, Vec<usize>, Vec<usize>) {
    with_owners(Lab::new(5, Bug::None))
}

fn with_owners(lab: Lab) -> (Lab, Vec<usize>, Vec<usize>) {
    let slot = Slot::of(&lab.world.history.keys[lab.key].name);
    let owners: Vec<usize> = lab.world.record.layout().owners(slot).iter().map(|it| it.0 as usize).collect();
    let others: Vec<usize> =
        lab.world.record.layout().stand_ins(slot).iter().map(|it| it.0 as usize).collect();
    (lab, owners, others)
}

impl Lab {
    fn held(&self, server: usize) -> u64 {
        self.world.servers[server - 1].stats().map(|stats| stats.hints.held).sum()
    }

    fn all_held(&self) -> u64 {
        (1..=self.world.servers.len()).map(|server| self.held(server)).sum()
    }

    /// Stops these servers and waits until all others know.
    pub(super) fn stop_all(&mut self, servers: &[usize], how: Stop) {
        servers.iter().for_each(|&server| self.stop(server, how));
        self.wait_ms(1_600);
    }

    fn start_all(&mut self, servers: &[usize]) {
        servers.iter().for_each(|&server| self.start(server));
    }

    /// Stops all other servers and returns the values that this server has of the key.
    fn alone(&mut self, server: usize) -> Vec<u64> {
        let others: Vec<usize> = (1..=self.world.servers.len()).filter(|other| *other != server).collect();
        self.stop_all(&others, Stop::Kill);
        self.values(server, ONE)
    }
}

#[test]
fn the_holder_is_killed_in_the_middle_of_a_delivery() {
    for how in [Stop::Kill, Stop::Power] {
        let (mut lab, owners, others) = five();
        lab.stop(owners[2], Stop::Kill);
        lab.wait_ms(100);
        let written: Vec<u64> = (0..20).map(|_| lab.put(owners[0], None).0).collect();
        lab.wait_ms(50);
        let holder = *others.iter().find(|&&other| lab.held(other) == 20).expect("one of them holds all");
        // The owner receives what is delivered, but does not get it onto its disk.
        lab.world.servers[owners[2] - 1].disk_slowness = 10_000;
        lab.start(owners[2]);
        lab.stop(holder, how);
        lab.world.servers[owners[2] - 1].disk_slowness = 1;
        lab.stop(owners[2], Stop::Power);
        lab.start_all(&[holder, owners[2]]);
        lab.wait_ms(8_000);
        assert_eq!(lab.all_held(), 0);
        assert_eq!(lab.alone(owners[2]), written);
    }
}

#[test]
fn a_hint_for_a_server_that_left_goes_to_the_present_owners() {
    let (mut lab, owners, _) = five();
    lab.stop(owners[2], Stop::Kill);
    lab.wait_ms(100);
    let (number, _) = lab.put(owners[0], None);
    lab.wait_ms(50);
    assert_eq!(lab.all_held(), 1);
    let spec = lab.world.record.layout().spec();
    let left = owners[2] as u32;
    let members = spec.members.iter().filter(|member| member.number.0 != left).cloned().collect();
    lab.change(LayoutSpec { members, ..spec.clone() }, &[owners[2]]);
    lab.wait_ms(5_000);
    assert_eq!(lab.all_held(), 0);
    let layout = lab.world.record.layout().clone();
    let slot = Slot::of(&lab.world.history.keys[lab.key].name);
    let newcomer = layout.owners(slot).iter().map(|it| it.0 as usize).find(|it| !owners.contains(it));
    assert_eq!(lab.alone(newcomer.expect("somebody took the place")), [number]);
}

/// Returns the values that a stand-in has acknowledged, and those that the owners have at the end.
fn after_standing_in_again(bug: Bug) -> (Vec<u64>, Vec<u64>) {
    let (mut lab, owners, others) = with_owners(Lab::new(5, bug));
    let mut written = Vec::new();
    for _ in 0..4 {
        lab.stop_all(&owners, Stop::Clean);
        written.push(lab.put(others[0], None).0);
        lab.start_all(&owners);
        lab.wait_ms(3_000);
        assert_eq!(lab.all_held(), 0);
    }
    (written, lab.values(owners[0], STRICT))
}

#[test]
fn a_stand_in_delivers_and_stands_in_again_for_the_same_key() {
    let (written, kept) = after_standing_in_again(Bug::None);
    assert_eq!(kept, written);
    let (written, kept) = after_standing_in_again(Bug::HintLeavesNoLines);
    assert!(written.iter().any(|value| !kept.contains(value)), "the bug loses an acknowledged write");
}

#[test]
fn a_delete_through_a_stand_in_that_never_saw_the_key_holds() {
    let (mut lab, owners, others) = five();
    lab.set(owners[0], Level { need: Need::All, strict: true });
    lab.stop_all(&owners, Stop::Kill);
    let delete = Op::Delete { basis: Basis::Plain };
    // At a majority an owner must see what is deleted: it may be a lock.
    let end = lab.ask(others[1], delete.clone(), QUORUM, None);
    assert!(matches!(end, Some(ClientAnswer::Rejected(Rejected::NoQuorum { .. }))), "{end:?}");
    let end = lab.ask(others[1], delete, ONE, None);
    assert!(matches!(end, Some(ClientAnswer::Written { .. })), "{end:?}");
    lab.start_all(&owners);
    lab.wait_ms(3_000);
    assert_eq!(lab.values(owners[1], STRICT), [0u64; 0]);
    assert_eq!(lab.alone(owners[0]), [0u64; 0]);
}

#[test]
fn a_causal_delete_through_a_stand_in_takes_what_its_context_says() {
    let (mut lab, owners, others) = five();
    let (_, first) = lab.put(owners[0], None);
    let (second, _) = lab.put(owners[0], None);
    lab.stop_all(&owners, Stop::Power);
    let delete = Op::Delete { basis: Basis::Causal(Token::EMPTY) };
    let end = lab.ask(others[0], delete, QUORUM, Some(&first));
    assert!(matches!(end, Some(ClientAnswer::Written { .. })), "{end:?}");
    lab.start_all(&owners);
    lab.wait_ms(3_000);
    assert_eq!(lab.values(owners[2], STRICT), [second]);
}

#[test]
fn with_stand_ins_a_lone_client_may_see_its_own_sibling() {
    // The example of docs/develop/siblings.md: stand-ins hold the write, and the read asks owners.
    let (mut lab, owners, others) = five();
    let (first, _) = lab.put(owners[0], None);
    lab.wait_ms(50);
    lab.stop_all(&owners, Stop::Kill);
    let (second, _) = lab.put(others[0], None);
    lab.stop_all(&others, Stop::Kill);
    lab.start_all(&owners);
    let (seen, context) = lab.get(owners[0], QUORUM);
    assert_eq!(seen.iter().filter_map(|it| it.value).collect::<Vec<_>>(), [first], "not its last write");
    let (third, _) = lab.put(owners[0], Some(&context));
    lab.start_all(&others);
    lab.wait_ms(3_000);
    assert_eq!(lab.values(owners[0], STRICT), [second, third], "kept, not lost");
}

#[test]
fn links_that_are_cut_and_healed_in_any_order_lose_no_write() {
    for seed in 0..6 {
        let (mut lab, owners, _) = five();
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut pairs: Vec<(usize, usize)> =
            (1..=5).flat_map(|a| (1..=5).map(move |b| (a, b))).filter(|(a, b)| a != b).collect();
        rng.shuffle(&mut pairs);
        let mut written = Vec::new();
        let mut cuts = Vec::new();
        for (a, b) in pairs {
            cuts.push((a, b, lab.cut(a, b)));
            let through = rng.usize(1..=5);
            let number = lab.send(through, causal(), ONE, None);
            if let Some(ClientAnswer::Written { .. }) = lab.answer(number) {
                written.push(number);
            }
        }
        rng.shuffle(&mut cuts);
        for (a, b, cut) in cuts {
            lab.heal(a, b, cut);
            lab.wait_ms(rng.u64(0..300));
        }
        (1..=5).for_each(|a| (a + 1..=5).for_each(|b| lab.world.break_link(a - 1, b - 1)));
        lab.wait_ms(15_000);
        assert_eq!(lab.all_held(), 0, "seed {seed}");
        let values = lab.values(owners[0], Level { need: Need::All, strict: true });
        assert!(written.len() > 3, "seed {seed}: {written:?}");
        assert!(written.iter().all(|number| values.contains(number)), "{written:?} in {values:?}");
    }
}

#[test]
fn a_coordinator_that_stands_still_for_a_minute_changes_nothing_afterwards() {
    let (mut lab, owners, _) = five();
    let cuts: Vec<(usize, u64)> = owners[1..].iter().map(|&to| (to, lab.cut(owners[0], to))).collect();
    let number = lab.send(owners[0], causal(), STRICT, None);
    lab.wait_ms(2);
    lab.world.servers[owners[0] - 1].state = clockwise_sim::server::ProcessState::Paused;
    lab.wait_ms(1_500);
    // The other servers continue. A plain write replaces everything that its coordinator knows.
    let later = lab.set(owners[1], STRICT);
    lab.wait_ms(60_000);
    for (to, cut) in cuts {
        lab.heal(owners[0], to, cut);
    }
    lab.world.resume(owners[0] - 1);
    lab.wait_ms(3_000);
    assert!(!matches!(lab.answer(number), Some(ClientAnswer::Written { .. })), "long past its time");
    let values = lab.values(owners[2], Level { need: Need::All, strict: true });
    assert!(values == [number, later] || values == [later], "{values:?}: beside each other, nothing lost");
}

#[test]
fn a_server_whose_clock_is_an_hour_off_leaves_plain_writes_to_others() {
    let (mut lab, owners, _) = five();
    lab.skew_ms(owners[0], 3_600_000);
    lab.wait_ms(2_000);
    let end = lab.ask(owners[0], plain(), QUORUM, None);
    let true_ms = clockwise_sim::clock::WALL_BASE_MS + lab.world.queue.now_us() / 1_000;
    let timely = |time: Hlc| time.wall_ms().abs_diff(true_ms) < 1_000;
    assert!(matches!(end, Some(ClientAnswer::Written { time, .. }) if timely(time)), "{end:?}");
    let (_, context) = lab.get(owners[1], STRICT);
    let (first, context) = lab.put(owners[0], Some(&context));
    let (second, _) = lab.put(owners[1], Some(&context));
    assert_ne!(first, second);
    assert_eq!(lab.values(owners[2], STRICT), [second], "order is by context, not by clock");
    let plain = lab.set(owners[1], STRICT);
    assert_eq!(lab.values(owners[0], STRICT), [plain]);
}

#[test]
fn ten_thousand_siblings_are_refused_and_no_stand_in_holds_more_either() {
    let (mut lab, owners, others) = five();
    lab.stop(owners[2], Stop::Kill);
    lab.wait_ms(100);
    let mut taken = Vec::new();
    for _ in 0..10_000 {
        let number = lab.send(owners[0], causal(), QUORUM, None);
        match lab.answer(number) {
            Some(ClientAnswer::Written { .. }) => taken.push(number),
            Some(ClientAnswer::Rejected(Rejected::TooManySiblings)) => {}
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(taken.len(), clockwise_core::limits::SIBLINGS);
    assert!(others.iter().all(|&other| lab.held(other) <= taken.len() as u64));
    lab.start(owners[2]);
    lab.wait_ms(3_000);
    assert_eq!(lab.all_held(), 0);
    assert_eq!(lab.alone(owners[2]), taken);
}

#[test]
fn a_replica_with_syncs_of_ten_seconds_delays_no_request() {
    let (mut lab, owners, _) = five();
    // Everywhere else a sync takes 0.3 ms.
    lab.world.servers[owners[2] - 1].disk_slowness = 33_000;
    let began_us = lab.world.queue.now_us();
    let numbers: Vec<u64> = (0..50).map(|_| lab.set(owners[0], STRICT)).collect();
    let took_us = lab.world.queue.now_us() - began_us;
    assert!(took_us < 50 * 10_000, "{took_us} us for 50 writes");
    assert_eq!(lab.values(owners[1], STRICT), numbers[49..]);
}

#[test]
fn a_coordinator_whose_disk_hangs_delays_no_request() {
    // Every lookup must read from disk.
    let cold = RunPlan { cold: true, ..RunPlan::quiet(5, Bug::None) };
    let (mut lab, owners, others) = with_owners(Lab::planned(cold));
    let mut number = lab.set(owners[0], Level { need: Need::All, strict: true });
    // Here a lookup takes seconds. A request may take half a second.
    lab.world.servers[owners[0] - 1].disk_slowness = 100_000;
    // The first owner is asked directly, then by a server that forwards to it because it owns nothing.
    for through in [owners[0], others[0]] {
        for level in [ONE, QUORUM, STRICT] {
            let began_us = lab.world.queue.now_us();
            assert_eq!(lab.values(through, level), [number], "{level:?} through s{through}");
            number = lab.set(through, level);
            let took_us = lab.world.queue.now_us() - began_us;
            assert!(took_us < 900_000, "{took_us} us at {level:?} through s{through}");
            lab.wait_ms(20);
        }
    }
}

/// Room for a megabyte of hints for one owner.
const MEGABYTE: HintBudget = HintBudget { target_bytes: 1 << 20, total_bytes: 4 << 20 };

#[test]
fn more_writes_are_missed_than_there_is_room_for_and_none_is_lost() {
    let plan = RunPlan { anti_entropy: true, hints: MEGABYTE, ..RunPlan::quiet(5, Bug::None) };
    let mut lab = Lab::planned(plan);
    lab.padding = 16 * 1024;
    lab.use_key("{tag}");
    let owners = lab.owners();
    let refused = |lab: &Lab| lab.world.servers.iter().map(|server| server.hints_refused()).sum::<u64>();
    // First one owner is away, and the other two are enough. Then all owners are away, and only stand-ins have the
    // writes.
    let mut written = Vec::new();
    for away in [&owners[2..], &owners[..]] {
        lab.stop_all(away, Stop::Power);
        let before = refused(&lab);
        let through = (1..=5).find(|server| !away.contains(server)).expect("somebody runs");
        for number in 0..200 {
            lab.use_key(&format!("{{tag}}{}-{number}", away.len()));
            let number = lab.send(through, causal(), QUORUM, None);
            if let Some(ClientAnswer::Written { .. }) = lab.answer(number) {
                written.push((lab.key, number));
            }
            // A disk that falls behind would make servers refuse writes too, so let it catch up.
            lab.wait_ms(10);
        }
        assert!(refused(&lab) > before, "3.2 MB are more than there is room for");
        lab.start_all(away);
        // Hints are delivered, and anti-entropy finds the writes for which there was no room.
        lab.wait_ms(45_000);
        assert_eq!(lab.all_held(), 0);
    }
    assert!((230..400).contains(&written.len()), "{}: the last ones were refused", written.len());
    for (key, number) in written {
        lab.key = key;
        assert!(lab.all_hold_the_same(), "write {number} is not everywhere");
        assert_eq!(lab.values(owners[2], ONE), [number]);
    }
}
