//! Chooses the member to remove: the provider is asked about one candidate at a time, before any of them leaves.
//!
//! A provider need not support this request. If the request fails for every candidate, the first candidate leaves. Once
//! a provider has answered yes or no, its failures never count as consent.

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
    /// The provider has failed, or does not support the request.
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
    /// The provider has answered yes or no at least once.
    supports_asking: bool,
    /// The member that leaves if the provider does not support the request.
    first: Option<Candidate>,
    /// Candidates without an answer yet.
    open: VecDeque<Candidate>,
    agreed: Option<Candidate>,
}

impl Choice {
    /// Begins with these candidates, the best first. This server cannot remove itself, but the provider is still asked
    /// about it, last: that answer may be the only sign that the provider supports the request.
    pub(super) fn begin(&mut self, mut candidates: Vec<Candidate>, me: MemberNumber) {
        candidates.sort_by_key(|(number, _)| *number == me);
        self.first = candidates.first().filter(|(number, _)| *number != me).cloned();
        (self.open, self.agreed) = (candidates.into(), None);
    }

    /// The answer about the server of the last [`Next::Ask`].
    pub(super) fn hear(&mut self, consent: Consent, me: MemberNumber) {
        self.supports_asking |= consent != Consent::Unknown;
        self.agreed = self.open.pop_front().filter(|(number, _)| consent == Consent::Yes && *number != me);
    }

    pub(super) fn next(&self) -> Next {
        match (&self.agreed, self.open.front(), &self.first) {
            (Some(agreed), ..) => Next::Remove(agreed.clone()),
            (None, Some((_, name)), _) => Next::Ask(name.clone()),
            (None, None, Some(first)) if !self.supports_asking => Next::Remove(first.clone()),
            (None, None, _) => Next::Nobody,
        }
    }
}
