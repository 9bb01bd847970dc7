//! Plain writes under wrong clocks: a write that began after another had completed at a majority never loses to it.

use super::{Lab, QUORUM, STRICT, plain};
use clockwise_core::{bug::Bug, protocol::request::Level};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan};

/// Sends a `SET` through s1, whose clock is ahead, while no message from s1 reaches s2. Then sends a `SET` through s2.
/// Returns both writes and the values that are read afterwards.
fn slow_after_fast(bug: Bug, level: Level) -> (u64, u64, Vec<u64>) {
    let mut lab = Lab::new(3, bug);
    lab.skew_ms(1, 250);
    lab.skew_ms(2, -240);
    let cut = lab.cut(1, 2);
    let first = lab.set(1, level);
    let second = lab.send(2, plain(), level, None);
    lab.wait_ms(5);
    lab.heal(1, 2, cut);
    assert!(matches!(lab.answer(second), Some(ClientAnswer::Written { .. })));
    lab.wait_ms(20);
    let read = lab.values(3, STRICT);
    (first, second, read)
}

#[test]
fn a_declined_write_is_minted_again() {
    let (_, second, read) = slow_after_fast(Bug::None, QUORUM);
    assert_eq!(read, [second]);
}

#[test]
fn without_an_offer_a_beaten_write_would_lose() {
    let (first, _, read) = slow_after_fast(Bug::MarkNotAsked, QUORUM);
    assert_eq!(read, [first]);
}

#[test]
fn a_declined_write_does_not_bring_back_what_was_overwritten() {
    // A beaten write waits for its verdicts, with a later write of its server behind it. Meanwhile another write completes.
    let mut lab = Lab::new(3, Bug::None);
    lab.skew_ms(1, 250);
    lab.skew_ms(2, -240);
    let cut = lab.cut(1, 2);
    lab.set(1, QUORUM);
    let slow = [lab.cut(3, 2), lab.cut(2, 1)];
    let beaten = lab.send(2, plain(), QUORUM, None);
    lab.wait_ms(5);
    let heir = lab.send(2, plain(), QUORUM, None);
    lab.wait_ms(5);
    lab.heal(1, 2, cut);
    lab.wait_ms(5);
    let last = lab.set(1, QUORUM);
    lab.heal(3, 2, slow[0]);
    lab.heal(2, 1, slow[1]);
    let ends = [lab.answer(beaten), lab.answer(heir)];
    lab.wait_ms(50);
    // The three writes may take effect in any order, but a later read must not return an older completed value.
    let first_read = lab.values(3, STRICT);
    assert!(
        first_read == [last] || first_read == [heir] || first_read == [beaten],
        "{first_read:?} {ends:?}"
    );
    assert!(
        ends.iter().all(|end| matches!(end, Some(ClientAnswer::Written { .. } | ClientAnswer::Unknown))),
        "{ends:?}"
    );
    for server in 1..=3 {
        assert_eq!(lab.values(server, STRICT), first_read);
    }
}

#[test]
fn a_strict_write_wins_too() {
    let (_, second, read) = slow_after_fast(Bug::None, STRICT);
    assert_eq!(read, [second]);
}

/// Uses five owners. A write through s2, whose clock is behind, gets stuck one copy short of W, and the key is read. A
/// concurrent write through s1, whose clock is ahead, completes and is read. Then the first write continues. Returns
/// the two values, and the results of three strict reads, one after the other.
fn read_during_a_read_phase() -> (u64, u64, [Vec<u64>; 3]) {
    let mut lab = Lab::planned(RunPlan { replicas: 5, ..RunPlan::quiet(5, Bug::None) });
    lab.skew_ms(1, 250);
    lab.skew_ms(2, -240);
    let to_first = lab.cut(2, 1);
    let from_first = lab.cut(1, 2);
    let acks = [lab.cut(4, 2), lab.cut(5, 2)];
    let asked = lab.cut(3, 1);
    let slow = lab.send(2, plain(), STRICT, None);
    lab.wait_ms(5);
    let before = lab.values(3, STRICT);
    let number = lab.send(1, plain(), STRICT, None);
    lab.heal(3, 1, asked);
    assert!(matches!(lab.answer(number), Some(ClientAnswer::Written { .. })));
    let between = lab.values(3, STRICT);
    lab.heal(2, 1, to_first);
    lab.heal(1, 2, from_first);
    lab.wait_ms(20);
    assert!(matches!(lab.answer(slow), Some(ClientAnswer::Written { .. })));
    let after = lab.values(3, STRICT);
    for (server, cut) in [4, 5].into_iter().zip(acks) {
        lab.heal(server, 2, cut);
    }
    (slow, number, [before, between, after])
}

#[test]
fn a_strict_write_is_not_read_before_its_name_is_final() {
    let (slow, fast, [before, between, after]) = read_during_a_read_phase();
    assert_eq!((before, between), (vec![], vec![fast]));
    assert_eq!(after, [slow]);
}
