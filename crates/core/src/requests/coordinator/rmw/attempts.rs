//! Finds out whether a proposal has taken effect although its proposer saw no majority accept it (rule R39).
//!
//! Another proposer may have adopted the proposal. Every proposal is computed from one earlier proposal, its *parent*, so the proposals
//! that led to the current value form a chain. A proposal's requests have taken effect if the proposal is in that chain, and no plain write
//! had replaced its value when the next proposal was computed.
//!
//! This module only compares the proposals that it is given. Its verdict is final once a proposal over the same value
//! is decided.

use super::{Results, RmwResult};
use crate::{
    base::ids::{Dot, MemberNumber},
    limits::ATTEMPT_LINKS,
    protocol::task::Members,
    records::version::{DotSet, Mark, Record, Write},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

/// A proposal of this server that some owner may have accepted.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) write: Arc<Write>,
    /// The results of its requests, should it take effect.
    pub(crate) results: Results,
    /// The owners that were sent the proposal and have not refused it.
    pub(crate) holders: Members,
}

/// What a proposal was computed from.
#[derive(Clone, Copy, Debug)]
struct Link {
    parent: Option<Dot>,
    /// The write whose value was used: the parent, or a plain write.
    source: Option<Dot>,
}

impl Link {
    fn new(seen: &DotSet, mark: Mark) -> Link {
        Link { parent: seen.last_decided(), source: mark.map(|(_, dot)| dot) }
    }
}

/// Whether a record contains the effect of an attempt.
#[derive(Debug)]
pub(crate) enum AttemptFate<'a> {
    /// The record contains the effect of this attempt.
    Applied(&'a Attempt),
    /// The record contains no attempt's effect.
    NotApplied,
    /// This server has missed a proposal in the chain.
    Unclear,
}

/// The attempts of one group of requests.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// By ascending dots. Each round adds at most one, and the deadline limits the rounds.
    attempts: Vec<Attempt>,
    /// The proposals for the key that this server has seen since the first attempt.
    links: BTreeMap<Dot, Link>,
    /// How many rounds have found a link missing.
    pub(crate) unclear_rounds: u8,
}

impl Attempts {
    /// Whether no earlier proposal of the group can take effect.
    pub(crate) fn is_empty(&self) -> bool {
        self.attempts.is_empty()
    }

    /// Adds a proposal whose round has failed.
    pub(crate) fn push(&mut self, attempt: Attempt) {
        self.attempts.push(attempt);
    }

    /// An owner has refused a proposal after its round had failed. An attempt that all owners have refused cannot take effect.
    pub(crate) fn refused(&mut self, number: u64, by: MemberNumber) {
        self.attempts.retain_mut(|attempt| {
            attempt.holders.retain(|holder| *holder != by || attempt.write.dot.counter != number);
            !attempt.holders.is_empty()
        });
    }

    /// Forgets all attempts, because none can take effect any more.
    pub(crate) fn clear(&mut self) {
        self.attempts.clear();
    }

    /// Notes a proposal, with the dots and the mark that its proposer knew.
    pub(crate) fn note(&mut self, dot: Dot, seen: &DotSet, mark: Mark) {
        if dot.actor.decides() && self.links.len() < ATTEMPT_LINKS.get() {
            self.links.insert(dot, Link::new(seen, mark));
        }
    }

    /// Whether all attempts are below a decided write. Every later proposal descends from that write.
    pub(crate) fn are_below(&self, decided: Option<Dot>) -> bool {
        self.attempts.last().is_none_or(|last| Some(last.write.dot) <= decided)
    }

    /// Follows the chain back from a record, which was read under this GC watermark.
    pub(crate) fn fate(&self, base: &Record, watermark: Hlc) -> AttemptFate<'_> {
        let Some(first) = self.attempts.first() else { return AttemptFate::NotApplied };
        let mut child = Link::new(&base.seen, base.mark);
        while let Some(dot) = child.parent.filter(|dot| *dot >= first.write.dot) {
            match self.attempts.iter().find(|attempt| attempt.write.dot == dot) {
                Some(attempt) if child.source == Some(dot) => return AttemptFate::Applied(attempt),
                // A checked write has removed the siblings that it has seen, whatever has replaced its value.
                Some(attempt) if matches!(attempt.results[..], [(_, RmwResult::Written(_))]) => {
                    return AttemptFate::Unclear;
                }
                _ => {}
            }
            match self.links.get(&dot).filter(|link| link.parent < Some(dot)) {
                Some(link) => child = *link,
                None => return AttemptFate::Unclear,
            }
        }
        // The chain starts anew when a deleted key is collected.
        if first.write.time <= watermark { AttemptFate::Unclear } else { AttemptFate::NotApplied }
    }
}
