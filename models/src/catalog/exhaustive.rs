//! Scopes whose states can all be visited.

use crate::operation::Operation::{
    self, Both, Change, Create, Derive, Get, Move, PlainDelete, PlainSet, Read, Settle, Split, Sweep, Take,
};
use crate::operation::{W, X, Y, Z};
use crate::scope::Feature::{Crashes, EarlyChecks, InOrder, LayoutChange, LostDisk, SingleWrites};
use crate::scope::Route::{self, Asked, Attached, Beside, Chained};
use crate::scope::{A, B, C, Scope};

/// A chain of two batches with one key in common, which the second deletes, and further operations.
fn chain(others: &[(Operation, Route)]) -> Scope {
    Scope::chains(&[&[(Both(X, Y), Attached(A)), (Move(Y, Z), Chained(A))], others].concat())
}

/// Two batches of one key at one proposer, and further operations. Writes are volatile, and owners crash.
fn twice(others: &[(Operation, Route)]) -> Scope {
    Scope::chains(&[&[(Change(X), Attached(A)), (Take(X), Attached(A))], others].concat())
        .with(&[Crashes, InOrder])
}

/// The scopes of the tests, by name.
pub fn small_scopes() -> Vec<(&'static str, Scope)> {
    vec![
        ("attached, two proposers", Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B))])),
        (
            "batch, change, restarts",
            Scope::batches(&[(Both(X, Y), Attached(A)), (Change(X), Attached(B))]).with(&[Crashes]),
        ),
        ("chain, crashes, early checks", chain(&[]).with(&[Crashes, EarlyChecks])),
        ("chain, GC of both", chain(&[]).with_gc_after(2)),
        ("chain, layout change", chain(&[]).with(&[LayoutChange, EarlyChecks])),
        ("chain, lost disk", chain(&[]).with(&[LostDisk, EarlyChecks])),
        ("chain, read beside", chain(&[(Read(X, Z), Beside(A))])),
    ]
}

/// The scopes that only the example runs, by name.
pub fn long_scopes() -> Vec<(&'static str, Scope)> {
    [chains(), one_key(), batches(), plain_writes()].concat()
}

fn chains() -> Vec<(&'static str, Scope)> {
    vec![
        ("chain of three", chain(&[(Both(X, Z), Chained(A))]).with(&[EarlyChecks])),
        ("chain, GET", chain(&[(Get(X), Asked)])),
        ("chain, read of both", chain(&[(Read(X, Z), Asked)])),
        ("chain, crashes, read beside", chain(&[(Read(X, Z), Beside(A))]).with(&[Crashes, EarlyChecks])),
        ("chain, single writes", chain(&[]).with(&[SingleWrites])),
        ("chain, GC of the first", chain(&[]).with_gc_after(1).with(&[EarlyChecks])),
        ("chain, plain SET", chain(&[(PlainSet(Y), Asked)])),
        ("chain, settle", chain(&[(Settle, Asked)]).with(&[EarlyChecks])),
        (
            "chain, no common key, settle",
            Scope::chains(&[(Both(X, Y), Attached(A)), (Derive(Z, W), Chained(A)), (Settle, Asked)])
                .with(&[InOrder]),
        ),
        ("chain, lost disk, rival", chain(&[(Change(X), Attached(C))]).with(&[LostDisk, InOrder])),
        ("chain, layout change, rival", chain(&[(Change(X), Attached(C))]).with(&[LayoutChange, InOrder])),
        ("chain, rival batch", chain(&[(Both(X, Z), Attached(B))])),
        ("chain, change", chain(&[(Change(X), Asked)])),
    ]
}

fn one_key() -> Vec<(&'static str, Scope)> {
    vec![
        ("one key, early checks", twice(&[]).with(&[EarlyChecks])),
        ("one key, settle", twice(&[(Settle, Asked)])),
        ("one key, GET", twice(&[(Get(X), Asked)])),
        ("one key, plain SET", twice(&[(PlainSet(X), Asked)])),
        ("one key, GC", twice(&[]).with_gc_after(2)),
        ("one key, lost disk", twice(&[]).with(&[LostDisk])),
        ("one key, layout change", twice(&[]).with(&[LayoutChange])),
        ("one key, then two keys", twice(&[(Derive(X, Y), Attached(A))])),
        (
            "attached, three proposers",
            Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B)), (Change(X), Attached(C))]),
        ),
        (
            "attached, twice at one owner, and asked",
            Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(A)), (Change(X), Asked)]),
        ),
        (
            "attached, condition, plain SET",
            Scope::batches(&[(Create(X), Attached(A)), (Change(X), Attached(B)), (PlainSet(X), Asked)]),
        ),
        (
            "attached, plain SET, GET",
            Scope::batches(&[
                (Change(X), Attached(A)),
                (PlainSet(X), Asked),
                (Get(X), Asked),
                (Settle, Asked),
            ])
            .with(&[InOrder]),
        ),
        (
            "attached twice, GET",
            Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B)), (Get(X), Asked)]),
        ),
        (
            "attached, settle, GET",
            Scope::batches(&[(Change(X), Attached(A)), (Settle, Asked), (Get(X), Asked), (Get(X), Asked)])
                .with(&[InOrder]),
        ),
    ]
}

fn batches() -> Vec<(&'static str, Scope)> {
    vec![
        (
            "batch, change, settle",
            Scope::batches(&[(Both(X, Y), Attached(A)), (Change(X), Attached(B)), (Settle, Asked)]),
        ),
        ("two batches, settle", Scope::batches(&[(Both(X, Y), Asked), (Both(X, Y), Asked), (Settle, Asked)])),
        (
            "two attached batches, settle",
            Scope::batches(&[(Both(X, Y), Attached(A)), (Both(X, Y), Attached(B)), (Settle, Asked)]),
        ),
        (
            "batches that overlap, settle",
            Scope::batches(&[(Both(X, Y), Attached(A)), (Both(Y, Z), Asked), (Settle, Asked)]),
        ),
        ("batch, two settles", Scope::batches(&[(Both(X, Y), Asked), (Settle, Asked), (Settle, Asked)])),
        (
            "write skew, settle",
            Scope::batches(&[(Derive(X, Y), Attached(A)), (Derive(Y, X), Asked), (Settle, Asked)]),
        ),
        (
            "batch, a change of each key",
            Scope::batches(&[(Both(X, Y), Asked), (Change(X), Attached(A)), (Change(Y), Asked)]),
        ),
        ("batch, two GETs", Scope::batches(&[(Both(X, Y), Attached(A)), (Get(X), Asked), (Get(Y), Asked)])),
        (
            "batch, GET, change, settle",
            Scope::batches(&[
                (Both(X, Y), Attached(A)),
                (Get(Y), Asked),
                (Change(X), Attached(B)),
                (Settle, Asked),
            ])
            .with(&[InOrder]),
        ),
        (
            "batch, change, read of both",
            Scope::batches(&[(Both(X, Y), Attached(A)), (Change(Y), Attached(B)), (Read(X, Y), Asked)]),
        ),
        (
            "five owners: batch, change",
            Scope::batches(&[(Both(X, Y), Asked), (Change(X), Asked)]).with_five_owners(),
        ),
        (
            "five owners: batch, settle",
            Scope::batches(&[(Both(X, Y), Asked), (Settle, Asked)]).with_five_owners(),
        ),
    ]
}

fn plain_writes() -> Vec<(&'static str, Scope)> {
    vec![
        (
            "batch, plain SET, settle",
            Scope::batches(&[(Both(X, Y), Attached(A)), (PlainSet(X), Asked), (Settle, Asked)]),
        ),
        (
            "plain SET of a key that two batches read",
            Scope::batches(&[(Derive(X, Y), Attached(A)), (Derive(X, Z), Asked), (PlainSet(X), Asked)]),
        ),
        (
            "write skew, plain SET",
            Scope::batches(&[(Derive(X, Y), Asked), (Derive(Y, X), Attached(B)), (PlainSet(X), Asked)]),
        ),
        (
            "plain SET, read of both, GET",
            Scope::batches(&[
                (Derive(X, Y), Attached(A)),
                (PlainSet(X), Asked),
                (Read(X, Y), Asked),
                (Get(Y), Asked),
            ])
            .with(&[InOrder]),
        ),
        (
            "pages: split, plain DEL, sweep",
            Scope::batches(&[(Split, Attached(A)), (PlainDelete(X), Asked), (Sweep, Asked)]),
        ),
        (
            "pages: the same, and split again",
            Scope::batches(&[
                (Split, Attached(A)),
                (PlainDelete(X), Asked),
                (Sweep, Attached(B)),
                (Split, Attached(A)),
            ])
            .with(&[InOrder]),
        ),
    ]
}
