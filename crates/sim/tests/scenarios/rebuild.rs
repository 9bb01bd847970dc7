//! Rebuilding damaged slots: what can still be read is salvaged, the rest is fetched, and meanwhile other owners
//! answer.

use super::{ALL, Lab, QUORUM, STRICT, anti_entropy::lab, causal, plain};
use clockwise_core::{
    bug::Bug,
    membership::layout_log::LayoutChange,
    placement::layout::LayoutSpec,
    protocol::request::{Level, Need, Op},
    records::slot::Slot,
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

/// Longer than it takes to compare all cells with both other servers, and to rebuild all slots.
const LONG_MS: u64 = 24_000;
const ALONE: Level = Level { need: Need::One, strict: false };
/// These keys are all in one slot.
const KEYS: [&str; 5] = ["{tag}a", "{tag}b", "{tag}c", "{tag}d", "{tag}e"];

impl Lab {
    /// Gives every key a value that all servers have in tables.
    fn in_tables(&mut self) {
        for key in KEYS {
            self.use_key(key);
            self.set(1, ALL);
        }
        for server in &mut self.world.servers[..3] {
            server.flush_all();
        }
        self.wait_ms(500);
    }

    /// Flips a bit in every table of a server, which is restarted for that.
    fn rot_tables(&mut self, server: usize) {
        self.stop(server, Stop::Clean);
        assert!(self.world.servers[server - 1].disk.files.damage_tables(&[]) > 0, "there are tables");
        self.start(server);
    }

    /// The names of the tables of a server.
    fn tables(&mut self, server: usize) -> Vec<String> {
        let paths = self.world.servers[server - 1].disk.files.paths();
        paths.into_iter().filter(|path| path.ends_with(".sst")).collect()
    }

    /// Asks a server for a key, so that it finds the damage.
    fn look(&mut self, server: usize) {
        self.use_key(KEYS[0]);
        self.ask(server, Op::Get, ALONE, None);
        self.wait_ms(100);
    }

    fn slots_to_rebuild(&self, server: usize) -> u64 {
        let stats = self.world.servers[server - 1].stats().map(|stats| stats.rebuild);
        stats.map(|rebuild| rebuild.slots_rebuilding + rebuild.slots_salvaging).sum()
    }

    fn is_rebuilt(&mut self) {
        assert_eq!(self.world.slots_to_rebuild(), 0);
        for key in KEYS {
            self.use_key(key);
            assert!(self.all_hold_the_same(), "{key}: {:?}", self.records_held());
        }
    }
}

#[test]
fn the_damaged_block_with_the_newest_record_is_fetched_from_others() {
    let mut lab = lab(Bug::None);
    lab.in_tables();
    lab.rot_tables(3);
    lab.look(3);
    lab.wait_ms(LONG_MS);
    let rebuild: Vec<_> = lab.world.servers[2].stats().map(|stats| stats.rebuild).collect();
    assert!(
        rebuild.iter().any(|rebuild| rebuild.slots_rebuilt > 0 && rebuild.records_fetched > 0),
        "{rebuild:?}"
    );
    lab.is_rebuilt();
    // A new write through the rebuilt server does not get the dot of a lost one.
    for key in KEYS {
        lab.use_key(key);
        let last = lab.set(3, QUORUM);
        assert_eq!(lab.values(1, QUORUM), [last]);
    }
}

#[test]
fn a_blind_put_over_a_damaged_record_does_not_see_the_older_one() {
    let mut lab = lab(Bug::None);
    lab.in_tables();
    let older = lab.tables(3);
    let newest = KEYS.map(|key| {
        lab.use_key(key);
        // Only the record that will be damaged tells s3 about the dot of this write.
        let context = lab.get(3, ALL).1;
        lab.put(3, Some(&context)).0
    });
    lab.wait_ms(100);
    lab.world.servers[2].flush_all();
    lab.wait_ms(500);
    lab.stop(3, Stop::Clean);
    let tables = lab.tables(3);
    assert!(older.iter().all(|table| tables.contains(table)), "the older records are still there");
    let files = &mut lab.world.servers[2].disk.files;
    assert!(files.damage_tables(&older) > 0, "the newest are in tables of their own");
    lab.start(3);
    // The put is the first operation that finds the damage.
    lab.use_key(KEYS[0]);
    let put = lab.send(3, causal(), QUORUM, None);
    let taken = matches!(lab.answer(put), Some(ClientAnswer::Written { .. }));
    for (key, newest) in KEYS.into_iter().zip(newest) {
        lab.use_key(key);
        if let Some(ClientAnswer::Read { seen, .. }) = lab.ask(3, Op::Get, ALONE, None) {
            let seen: Vec<u64> = seen.iter().filter_map(|seen| seen.value).collect();
            assert!(seen.contains(&newest) && seen.iter().all(|seen| [newest, put].contains(seen)));
        }
    }
    lab.wait_ms(LONG_MS);
    lab.is_rebuilt();
    assert!(lab.world.servers[2].stats().any(|stats| stats.rebuild.slots_damaged > 0));
    for (key, newest) in KEYS.into_iter().zip(newest) {
        lab.use_key(key);
        let beside = (key == KEYS[0] && taken).then_some(put);
        let expected: Vec<u64> = [newest].into_iter().chain(beside).collect();
        assert_eq!(lab.values(3, STRICT), expected, "{key}: nothing older, and nothing claimed by the put");
    }
}

#[test]
fn a_lost_piece_of_the_log_brings_nothing_deleted_back() {
    let mut damaged = 0;
    for before in [0, 10, 20, 30] {
        let mut lab = lab(Bug::None);
        lab.in_tables();
        // The damage is in the middle of the log, so it hits the deletes in one of the four runs. The intact log after
        // it shows that they had been synced.
        for number in 0..60 {
            if number == before {
                for key in KEYS {
                    lab.use_key(key);
                    lab.delete(1, ALL);
                }
            }
            lab.use_key(&format!("{number}-{}", "x".repeat(300)));
            lab.set(2, ALL);
        }
        lab.stop(3, Stop::Kill);
        assert!(lab.world.servers[2].disk.files.rot("log") > 0);
        lab.start(3);
        damaged += lab.world.servers[2].stats().map(|stats| stats.rebuild.slots_damaged).sum::<u64>();
        for key in KEYS {
            lab.use_key(key);
            assert!(lab.values(3, ALONE).is_empty() && lab.values(3, STRICT).is_empty());
        }
        lab.wait_ms(LONG_MS);
        lab.is_rebuilt();
        for key in KEYS {
            lab.use_key(key);
            assert!(lab.values(3, ALONE).is_empty() && lab.values(1, ALL).is_empty());
        }
    }
    assert!(damaged > 0, "the log is damaged");
}

#[test]
fn what_only_the_damaged_server_had_reaches_the_others() {
    for (bug, kept) in [(Bug::None, true), (Bug::SalvageSkipped, false)] {
        let mut lab = lab(bug);
        lab.in_tables();
        let cuts = [(1, 3), (3, 1), (2, 3), (3, 2)].map(|(a, b)| (a, b, lab.cut(a, b)));
        lab.wait_ms(1_500);
        // The key is in the damaged slot, after the bad block.
        lab.use_key("{tag}only");
        let only = lab.set(3, ALONE);
        lab.wait_ms(100);
        lab.rot_tables(3);
        lab.look(3);
        assert!(lab.slots_to_rebuild(3) > 0);
        for (a, b, cut) in cuts {
            lab.heal(a, b, cut);
        }
        lab.wait_ms(LONG_MS);
        lab.is_rebuilt();
        lab.use_key("{tag}only");
        assert_eq!(lab.values(1, ALL) == [only], kept, "{bug:?}");
    }
}

#[test]
fn a_slot_that_is_being_rebuilt_does_not_answer_reads() {
    for (bug, right) in [(Bug::None, true), (Bug::FillingServes, false)] {
        let mut lab = lab(bug);
        lab.in_tables();
        // s2 may have writes that s1 lacks. So the rebuild of s3 must wait for s2.
        lab.stop(2, Stop::Clean);
        lab.rot_tables(3);
        lab.look(3);
        lab.wait_ms(2_000);
        assert!(lab.slots_to_rebuild(3) > 0, "s2 is awaited");
        lab.use_key(KEYS[1]);
        // Two of three owners answer only if the one that is being rebuilt counts.
        let answered = matches!(lab.ask(1, Op::Get, STRICT, None), Some(ClientAnswer::Read { .. }));
        assert_eq!(answered, !right, "{bug:?}");
        lab.start(2);
        lab.wait_ms(LONG_MS);
        lab.is_rebuilt();
    }
}

#[test]
fn power_fails_during_salvage_and_rebuild() {
    for pause_ms in [0, 5, 20, 60, 150, 400] {
        let mut lab = lab(Bug::None);
        lab.in_tables();
        lab.use_key(KEYS[2]);
        lab.delete(2, ALL);
        lab.rot_tables(3);
        // With short pauses s2 runs, so the power fails during the rebuild. With long pauses no other server runs, so
        // the power fails during the salvage.
        lab.stop(1, Stop::Kill);
        if pause_ms >= 150 {
            lab.stop(2, Stop::Kill);
        }
        lab.look(3);
        lab.wait_ms(pause_ms);
        lab.stop(3, Stop::Power);
        lab.start(3);
        lab.wait_ms(pause_ms);
        lab.stop(3, Stop::Power);
        lab.start(3);
        lab.look(3);
        lab.start(1);
        if pause_ms >= 150 {
            lab.start(2);
        }
        lab.wait_ms(LONG_MS);
        lab.is_rebuilt();
        lab.use_key(KEYS[2]);
        assert!(lab.values(3, ALONE).is_empty(), "it is deleted");
        lab.use_key(KEYS[1]);
        let last = lab.set(3, STRICT);
        assert_eq!(lab.values(2, STRICT), [last]);
    }
}

#[test]
fn two_owners_are_damaged_in_the_same_slot() {
    let mut lab = lab(Bug::None);
    lab.in_tables();
    let mut last = Vec::new();
    for key in KEYS {
        lab.use_key(key);
        last.push(lab.set(1, QUORUM));
    }
    lab.wait_ms(500);
    lab.rot_tables(2);
    lab.rot_tables(3);
    lab.look(2);
    lab.look(3);
    // Writes continue. The owner with the complete copy and an owner that buffers acknowledge them.
    lab.use_key("{tag}meanwhile");
    let number = lab.send(1, causal(), QUORUM, None);
    let during = lab.answer(number);
    lab.wait_ms(LONG_MS);
    lab.is_rebuilt();
    for (key, last) in KEYS.into_iter().zip(last) {
        lab.use_key(key);
        assert_eq!(lab.values(3, STRICT), [last]);
    }
    if matches!(during, Some(ClientAnswer::Written { .. })) {
        lab.use_key("{tag}meanwhile");
        assert_eq!(lab.values(2, STRICT), [number]);
    }
}

#[test]
fn two_damaged_owners_hold_a_proposal() {
    let mut lab = lab(Bug::None);
    lab.in_tables();
    let holds = |lab: &Lab, server: usize| lab.world.servers[server - 1].stats().any(|it| it.proposals > 0);
    let old_tables = [2, 3].map(|server| lab.tables(server));
    lab.send(1, Op::Rmw { change: Default::default() }, STRICT, None);
    assert!((0..10_000).any(|_| {
        lab.world.run_for(10);
        holds(&lab, 2) && holds(&lab, 3)
    }));
    lab.stop_all(&[1, 2, 3], Stop::Clean);
    for (server, old) in (2..).zip(old_tables) {
        let new = Vec::from_iter(lab.tables(server).into_iter().filter(|table| !old.contains(table)));
        assert!(lab.world.servers[server - 1].disk.files.damage_tables(&new) > 0);
        lab.start(server);
        lab.look(server);
    }
    assert!(holds(&lab, 2) && holds(&lab, 3));
    lab.start(1);
    lab.wait_ms(LONG_MS);
    lab.is_rebuilt();
}

#[test]
fn a_new_owner_passes_over_a_source_whose_own_rebuild_waits() {
    let mut lab = Lab::planned(RunPlan::quiet(4, Bug::None));
    lab.wait_ms(3_000);
    lab.use_key(KEYS[0]);
    lab.set(1, ALL);
    let slot = Slot::of(KEYS[0].as_bytes());
    let (owners, new): (Vec<usize>, Vec<usize>) =
        (1..=4).partition(|it| lab.world.servers[it - 1].owns(slot));
    lab.stop(owners[0], Stop::Power);
    lab.world.replace_disk(owners[0] - 1);
    lab.stop(owners[1], Stop::Kill);
    lab.start(owners[0]);
    lab.wait_ms(8_000);
    assert!(lab.slots_to_rebuild(owners[0]) > 0);
    let (on, wanted) =
        (lab.world.record.epoch(), LayoutSpec { replicas: 4, ..lab.world.record.layout().spec().clone() });
    lab.world.change_layout(new[0] - 1, LayoutChange::Begin { on, wanted, dead: Vec::new() }).unwrap();
    lab.wait_ms(LONG_MS);
    assert!(lab.world.servers[new[0] - 1].process.as_ref().unwrap().record.next().is_some());
    assert_eq!(lab.slots_to_rebuild(new[0]), 0);
}

#[test]
fn one_is_damaged_while_another_is_away() {
    let mut lab = lab(Bug::None);
    lab.in_tables();
    lab.stop(2, Stop::Kill);
    lab.wait_ms(100);
    lab.use_key(KEYS[0]);
    let last = lab.set(1, STRICT);
    lab.use_key(KEYS[1]);
    lab.delete(3, STRICT);
    lab.rot_tables(3);
    lab.look(3);
    lab.wait_ms(3_000);
    assert!(lab.slots_to_rebuild(3) > 0, "s2 may know what s1 does not");
    // Writes at a majority continue: s1 and the buffer of s3 acknowledge them.
    lab.use_key(KEYS[2]);
    let end = lab.ask(1, plain(), QUORUM, None);
    assert!(matches!(end, Some(ClientAnswer::Written { .. })), "{end:?}");
    lab.start(2);
    lab.wait_ms(LONG_MS);
    lab.is_rebuilt();
    lab.use_key(KEYS[0]);
    assert_eq!(lab.values(2, STRICT), [last]);
    lab.use_key(KEYS[1]);
    assert!(lab.values(3, STRICT).is_empty() && lab.values(2, ALONE).is_empty());
}

/// The key range of such a table has slots of other servers, and slots for hints. Neither kind is rebuilt.
#[test]
fn damaged_tables_go_with_more_servers_than_copies() {
    for is_broken in [false, true] {
        let mut lab = Lab::planned(RunPlan { anti_entropy: true, ..RunPlan::quiet(4, Bug::None) });
        // Each table gets several blocks.
        lab.padding = 1_000;
        lab.stop(4, Stop::Kill);
        lab.wait_ms(1_600);
        let written = Vec::from_iter((0..200).map(|number| {
            lab.use_key(&format!("key-{number}"));
            (lab.key, lab.set(1, QUORUM))
        }));
        assert!(lab.world.servers[0].stats().any(|stats| stats.hints.held > 0));
        lab.world.servers[0].flush_all();
        lab.wait_ms(500);
        lab.start(4);
        lab.wait_ms(LONG_MS);
        lab.stop(1, Stop::Clean);
        let damaged = lab.tables(1);
        let files = &mut lab.world.servers[0].disk.files;
        assert!(if is_broken { files.break_tables() } else { files.damage_tables(&[]) } > 0);
        lab.start(1);
        for (key, _) in &written {
            lab.key = *key;
            lab.ask(1, Op::Get, ALONE, None);
        }
        lab.wait_ms(2 * LONG_MS);
        assert_eq!((lab.world.slots_to_rebuild(), &lab.world.broken), (0, &None));
        let left = Vec::from_iter(lab.tables(1).into_iter().filter(|table| damaged.contains(table)));
        assert!(left.is_empty(), "broken: {is_broken}, {} of {} are left", left.len(), damaged.len());
        for (key, number) in written {
            lab.key = key;
            assert_eq!(lab.values(1, ALL), [number]);
        }
    }
}
