//! A read-modify-write: one round of Paxos with an early answer (R36).
//!
//! Its proposer is no owner, so no restart ends it. It may stop at any step all the same.

use super::record::{Value, Write};
use super::scope::OWNERS;
use super::state::{Successors, Swap};
use super::step::Step;
use crate::set::Set;

/// Promises and votes.
pub fn add_steps(next: &mut Successors<'_>, swap: usize) {
    for at in 0..OWNERS {
        add_promise(next, swap, at);
        add_vote(next, swap, at);
    }
}

/// The answer, as soon as two owners have voted.
pub fn add_answer(next: &mut Successors<'_>, swap: usize) {
    let (scope, writer) = (next.scope, next.scope.writer_of(swap));
    if let Swap::Proposed { write, old, voters, is_answered: false } = next.state.swaps[swap]
        && voters.len() >= 2
    {
        next.add(Step::AnswerSwap { writer, old }, |it| {
            it.swaps[swap] = Swap::Proposed { write, old, voters, is_answered: true };
            it.history.confirm_swap(writer, old);
            // A proposal that it has adopted takes effect with it.
            if let Some(adopted) = old.writer().filter(|&writer| writer >= scope.sets.len())
                && let Swap::Proposed { old, .. } = it.swaps[adopted - scope.sets.len()]
            {
                it.history.confirm_swap(adopted, old);
            }
        });
    }
}

/// A promise comes with the record in memory, so a swap may be computed from a write that a restart then loses.
fn add_promise(next: &mut Successors<'_>, swap: usize, at: usize) {
    let (owner, writer, ballot) = (next.state.owners[at], next.scope.writer_of(swap), swap as u8 + 1);
    if ballot <= owner.promised.max(owner.memory.latest.ballot) {
        return;
    }
    let (latest, before) = (owner.memory.latest, next.state.swaps[swap]);
    let after = match before {
        Swap::New => Swap::Preparing { first: at as u8, record: latest, proposal: owner.proposal },
        Swap::Preparing { first, record, proposal } if usize::from(first) != at => {
            let adopted = std::cmp::max_by_key(proposal, owner.proposal, |it| it.ballot);
            let base = record.max(latest).max(adopted);
            let write = Write { time: base.time, ballot, value: Value::of(writer), dot: Set::default() };
            Swap::Proposed { write, old: base.value, voters: Set::default(), is_answered: false }
        }
        Swap::Preparing { .. } | Swap::Proposed { .. } => return,
    };
    next.add(Step::Promise { at, writer }, |it| {
        if before == Swap::New {
            it.history.begin(writer, Set::default());
        }
        it.owners[at].promised = ballot;
        it.swaps[swap] = after;
    });
}

/// An owner votes whatever its record has, which allows more than R31 does. The vote's sync covers all earlier writes.
fn add_vote(next: &mut Successors<'_>, swap: usize, at: usize) {
    if let Swap::Proposed { write, old, voters, is_answered } = next.state.swaps[swap]
        && !voters.contains(at)
        && write.ballot >= next.state.owners[at].promised
    {
        next.add(Step::Vote { at, writer: next.scope.writer_of(swap) }, |it| {
            let owner = &mut it.owners[at];
            (owner.promised, owner.proposal, owner.disk) = (write.ballot, write, owner.memory);
            it.swaps[swap] = Swap::Proposed { write, old, voters: voters.with(at), is_answered };
            if voters.len() == 1 {
                it.spread(write);
            }
        });
    }
}
