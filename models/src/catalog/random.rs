//! Scopes of six random operations, for walks.

use crate::hashing::{Random, hash};
use crate::operation::Operation::{
    self, Both, Change, Create, Derive, Get, Move, PlainDelete, PlainSet, Read, Settle, Split, Sweep, Take,
};
use crate::operation::{KEYS, X, Y};
use crate::scope::Feature::{Crashes, EarlyChecks, LayoutChange, LostDisk, SingleWrites};
use crate::scope::Route::{self, Asked, Attached, Beside, Chained};
use crate::scope::{A, B, C, OPERATIONS_MAX, Scope};

fn two_keys(random: &mut Random) -> (usize, usize) {
    // Fewer keys make more conflicts.
    let keys = random.pick(&[KEYS - 1, KEYS]);
    let first = random.below(keys);
    (first, (first + 1 + random.below(keys - 1)) % keys)
}

fn is_written_plainly(operations: &[(Operation, Route)], key: usize) -> bool {
    operations.iter().any(|(operation, _)| operation.is_plain() && operation.keys().contains(key))
}

/// Batches without chains, at three or five owners, some with pages or plain writes.
pub fn random_batches(seed: u64) -> Scope {
    let random = &mut Random(hash(seed));
    let (five, pages, plain) = (random.one_in(5), random.one_in(6), random.one_in(2));
    let mut operations = Vec::new();
    while operations.len() < OPERATIONS_MAX {
        let (a, b) = if pages { (X, Y) } else { two_keys(random) };
        let route = if five || random.one_in(5) { Asked } else { Attached(random.pick(&[A, A, B, C])) };
        operations.push(match random.below(6) {
            0 if plain && !is_written_plainly(&operations, a) => {
                (random.pick(&[PlainDelete(a), PlainSet(a)]), Asked)
            }
            1 => (Settle, Asked),
            2 => (random.pick(&[Read(a, b), Get(a)]), Asked),
            _ if pages => (random.pick(&[Split, Sweep]), route),
            _ => (random.pick(&[Change(a), Create(a), Both(a, b), Both(a, b), Derive(a, b)]), route),
        });
    }
    let scope = Scope::batches(&operations).with(&[Crashes]);
    if five { scope.with_five_owners() } else { scope }
}

/// A chain with rivals, settlers, reads and a mix of all faults.
pub fn random_chains(seed: u64) -> Scope {
    let random = &mut Random(hash(seed));
    let (plain, first) = (random.one_in(5), random.pick(&[0, 0, 1]));
    // Most mistakes in a chain show only when somebody settles.
    let settlers = random.below(3);
    let second = first + random.pick(&[1, 1, 2]);
    let mut operations = Vec::new();
    for index in 0..OPERATIONS_MAX {
        let (a, b) = two_keys(random);
        let batch = random.pick(&[Both(a, b), Derive(a, b), Move(a, b)]);
        let route = random.pick(&[Asked, Attached(A), Attached(B), Attached(C)]);
        operations.push(match random.below(10) {
            _ if index == first => (batch, Attached(A)),
            _ if index == second => (batch, Chained(A)),
            _ if index > second && index <= second + settlers => (Settle, Asked),
            0 if index > first => (batch, Chained(random.pick(&[A, A, A, B]))),
            1 | 2 if index > first => (Settle, Asked),
            4 | 5 if !plain => (Read(a, b), Beside(A)),
            4 | 5 if !is_written_plainly(&operations, a) => {
                (random.pick(&[PlainDelete(a), PlainSet(a)]), Asked)
            }
            6 => (random.pick(&[Read(a, b), Get(a)]), Asked),
            _ => (random.pick(&[batch, batch, Change(a), Take(a)]), route),
        });
    }
    with_faults(&operations, plain, random)
}

/// Two changes of one key at one proposer, then settlers, rivals and reads, with a mix of all faults.
pub fn random_one_key(seed: u64) -> Scope {
    let random = &mut Random(hash(seed));
    let plain = random.one_in(3);
    let mut operations = vec![(Change(X), Attached(A))];
    while operations.len() < OPERATIONS_MAX {
        let change = random.pick(&[Change(X), Change(X), Take(X), Create(X), Derive(X, Y), Both(X, Y)]);
        let route = random.pick(&[Asked, Attached(A), Attached(B), Attached(C), Chained(A)]);
        operations.push(match random.below(8) {
            _ if operations.len() == 1 => {
                (change, random.pick(&[Attached(A), Attached(A), Chained(A), Asked]))
            }
            0..3 => (Settle, Asked),
            3 => (Get(X), Asked),
            4 if plain && !is_written_plainly(&operations, X) => {
                (random.pick(&[PlainDelete(X), PlainSet(X)]), Asked)
            }
            4 => random.pick(&[(Read(X, X), Beside(A)), (Read(X, Y), Asked)]),
            _ => (change, route),
        });
    }
    with_faults(&operations, plain, random)
}

fn with_faults(operations: &[(Operation, Route)], plain: bool, random: &mut Random) -> Scope {
    let mut scope = Scope::chains(operations).with(&[Crashes]);
    for (feature, rarity) in [(EarlyChecks, 2), (SingleWrites, 2), (LayoutChange, 4), (LostDisk, 4)] {
        scope.features.extend(random.one_in(rarity).then_some(feature));
    }
    if !plain && random.one_in(3) { scope.with_gc_after(1 + random.below(4)) } else { scope }
}
