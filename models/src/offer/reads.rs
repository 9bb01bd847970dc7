//! A read: it asks two owners, and returns the later record once two disks cover it.
//!
//! Any two owners in any order include the case that one is the coordinator. No restart ends a read here: one that is lost
//! leaves nothing behind but its write-back, and that write may spread anyway.

use super::scope::{Bug, OWNERS};
use super::state::{Read, Successors};
use super::step::Step;

/// An owner sends its record, synced or not. The read begins with the first one: an earlier start would allow more values.
pub fn add_steps(next: &mut Successors<'_>, reader: usize) {
    let state = next.state;
    for at in 0..OWNERS {
        let record = state.owners[at].memory.latest;
        if state.owners[at].proposal > record && !next.scope.breaks(Bug::ReadIgnoresProposal) {
            continue;
        }
        let read = match state.reads[reader] {
            Read::Idle => Read::Asking { first: at as u8, found: record, known: state.history.known() },
            Read::Asking { first, found, known } if usize::from(first) != at => {
                Read::Securing { found: found.max(record), known }
            }
            Read::Asking { .. } | Read::Securing { .. } => continue,
        };
        next.add(Step::Report { at, reader, value: record.value }, |it| it.reads[reader] = read);
    }
}

/// The answer, if it is due. After two equal, synced records it is due at once.
pub fn add_answer(next: &mut Successors<'_>, reader: usize) {
    let state = next.state;
    let Read::Securing { found, known } = state.reads[reader] else { return };
    let is_due = match next.scope.bug {
        Some(Bug::NoWriteBack) => true,
        Some(Bug::StoredEverywhere) => state.owners.iter().filter(|it| it.disk.latest == found).count() >= 2,
        bug => state.is_at_majority(found, bug == Some(Bug::ReadCountsUnsynced)),
    };
    if is_due {
        next.add(Step::AnswerRead { reader, value: found.value }, |it| {
            it.history.read(found.value, known);
            it.reads[reader] = Read::Idle;
        });
    }
}
