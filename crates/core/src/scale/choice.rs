//! Which member leaves: the provider is asked about one candidate after the other, before any of them leaves.
//!
//! A provider need not support the question. If it fails for every candidate, the first candidate
//! leaves. Once a provider has answered, its failures never count as consent.

use crate::ids::MemberNumber;
use alloc::{collections::VecDeque, string::String, vec::Vec};

/// A member and its name.
pub(super) type Candidate = (MemberNumber, String);

/// The provider's answer to whether it could stop a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consent {
    /// The provider can stop the server.
    Yes,
    /// The server must stay.
    No,
    /// The provider has failed, or does not support the question.
    Unknown,
}

/// What follows from the answers so far.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// Ask about this server.
    Ask(String),
    /// This member leaves.
    Remove(Candidate),
    /// No member leaves.
    Nobody,
}

/// The progress of asking the provider about the candidates.
#[derive(Clone, Debug, Default)]
pub(super) struct Choice {
    /// The provider has answered the question at some time.
    knows_question: bool,
    /// Who leaves if the provider does not know the question.
    first: Option<Candidate>,
    /// Candidates without an answer yet.
    open: VecDeque<Candidate>,
    agreed: Option<Candidate>,
}

impl Choice {
    /// Begins with these candidates, the best first. This server cannot remove itself, but is asked about last: that
    /// may be the only answer that the provider gives.
    pub(super) fn begin(&mut self, mut candidates: Vec<Candidate>, me: MemberNumber) {
        candidates.sort_by_key(|(number, _)| *number == me);
        self.first = candidates.first().filter(|(number, _)| *number != me).cloned();
        (self.open, self.agreed) = (candidates.into(), None);
    }

    /// The answer about the server of the last [`Next::Ask`].
    pub(super) fn hear(&mut self, consent: Consent, me: MemberNumber) {
        self.knows_question |= consent != Consent::Unknown;
        self.agreed = self.open.pop_front().filter(|(number, _)| consent == Consent::Yes && *number != me);
    }

    pub(super) fn next(&self) -> Next {
        match (&self.agreed, self.open.front(), &self.first) {
            (Some(agreed), ..) => Next::Remove(agreed.clone()),
            (None, Some((_, name)), _) => Next::Ask(name.clone()),
            (None, None, Some(first)) if !self.knows_question => Next::Remove(first.clone()),
            (None, None, _) => Next::Nobody,
        }
    }
}
