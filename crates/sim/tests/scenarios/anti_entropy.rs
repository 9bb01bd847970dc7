//! Anti-entropy: a server gets what it missed although no client reads it, whatever happens meanwhile.

use super::{Lab, QUORUM, plain};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Level, Need, Op},
    records::version::Record,
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

/// Longer than it takes to compare all cells with both other servers.
const ROUND_MS: u64 = 8_000;

pub fn lab(bug: Bug) -> Lab {
    Lab::planned(RunPlan { anti_entropy: true, ..RunPlan::quiet(3, bug) })
}

impl Lab {
    /// The owners' copies of the record. Unlike a read, `Op::Explain` repairs nothing.
    pub(super) fn records_held(&mut self) -> Vec<Record> {
        let level = Level { need: Need::All, strict: true };
        match self.ask(1, Op::Explain, level, None) {
            Some(ClientAnswer::Explained(held)) => {
                held.into_iter().filter_map(|(_, record)| record).collect()
            }
            other => panic!("asking what is held ends with {other:?}"),
        }
    }

    pub(super) fn all_hold_the_same(&mut self) -> bool {
        let held = self.records_held();
        held.len() == 3 && held.iter().all(|record| *record == held[0])
    }
}

fn delete() -> Op {
    Op::Delete { basis: Basis::Plain }
}

#[test]
fn a_server_that_was_away_gets_writes_and_deletes() {
    let mut lab = lab(Bug::None);
    let keys = ["a", "b", "c", "d"];
    for key in keys {
        lab.use_key(key);
        lab.set(1, QUORUM);
    }
    lab.wait_ms(50);
    lab.stop(3, Stop::Kill);
    lab.wait_ms(100);
    for (key, op) in keys.into_iter().zip([plain(), delete(), plain(), delete()]) {
        lab.use_key(key);
        assert!(matches!(lab.ask(2, op, QUORUM, None), Some(ClientAnswer::Written { .. })));
    }
    lab.start(3);
    lab.use_key("a");
    lab.wait_ms(ROUND_MS);
    for key in keys {
        lab.use_key(key);
        assert!(lab.all_hold_the_same(), "{key}: {:?}", lab.records_held());
    }
}

#[test]
fn a_list_without_tombstones_leaves_a_key_undeleted() {
    let mut lab = lab(Bug::ExchangeIgnoresTombstones);
    lab.set(1, QUORUM);
    lab.wait_ms(50);
    lab.stop(3, Stop::Kill);
    lab.wait_ms(100);
    lab.ask(2, delete(), QUORUM, None);
    lab.start(3);
    lab.wait_ms(2 * ROUND_MS);
    assert!(!lab.all_hold_the_same());
}

#[test]
fn an_exchange_that_races_writes_loses_nothing() {
    let mut lab = lab(Bug::None);
    lab.set(1, QUORUM);
    for _ in 0..4 {
        let cuts = [lab.cut(1, 3), lab.cut(2, 3)];
        lab.set(1, QUORUM);
        lab.heal(1, 3, cuts[0]);
        lab.heal(2, 3, cuts[1]);
        // Each server takes writes all the time while the others compare their copies.
        for round in 0..300 {
            lab.set(1 + round % 3, QUORUM);
            lab.wait_ms(7);
        }
    }
    let last = lab.set(2, QUORUM);
    lab.wait_ms(ROUND_MS);
    assert!(lab.all_hold_the_same(), "{:?}", lab.records_held());
    assert_eq!(lab.values(3, Level { need: Need::One, strict: false }), [last]);
}
