//! Chooses the member to remove: the provider is asked about one candidate at a time, before any of them leaves.
//!
//! A provider need not support this request. If the request fails for every candidate, the first candidate leaves. Once
//! a provider has answered yes or no, its failures never count as consent.

use super::order::Trouble;
use crate::base::{ids::MemberNumber, small_sort::SmallSort};
use alloc::{collections::VecDeque, string::String, vec::Vec};

/// The most removals that one round plans. Each plan asks all members.
const MOST_PLANS: usize = 8;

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
    Nobody(Trouble),
}

/// The progress of asking the provider about the candidates.
#[derive(Clone, Debug, Default)]
pub(super) struct Choice {
    /// The provider has answered yes or no at least once.
    supports_asking: bool,
    /// The members that may leave if the provider does not support the request, the best first.
    fallback: Vec<Candidate>,
    /// How many removals of this round would have filled a disk.
    without_room: usize,
    /// Candidates without an answer yet.
    open: VecDeque<Candidate>,
    agreed: Option<Candidate>,
}

impl Choice {
    /// Begins with these candidates, the best first. This server cannot remove itself, but the provider is still asked
    /// about it, last: that answer may be the only sign that the provider supports the request.
    pub(super) fn begin(&mut self, mut candidates: Vec<Candidate>, me: MemberNumber) {
        candidates.small_sort_by_key(|(number, _)| *number == me);
        self.fallback = candidates.iter().filter(|(number, _)| *number != me).cloned().collect();
        (self.open, self.agreed, self.without_room) = (candidates.into(), None, 0);
    }

    /// The answer about the server of the last [`Next::Ask`].
    pub(super) fn hear(&mut self, consent: Consent, me: MemberNumber) {
        self.supports_asking |= consent != Consent::Unknown;
        self.agreed = self.open.pop_front().filter(|(number, _)| consent == Consent::Yes && *number != me);
    }

    /// The member of the last [`Next::Remove`] must stay.
    pub(super) fn no_room(&mut self) {
        self.agreed = None;
        self.without_room += 1;
    }

    pub(super) fn next(&self) -> Next {
        match (&self.agreed, self.open.front(), self.fallback.get(self.without_room)) {
            _ if self.without_room >= MOST_PLANS => Next::Nobody(Trouble::NoRoom),
            (Some(agreed), ..) => Next::Remove(agreed.clone()),
            (None, Some((_, name)), _) => Next::Ask(name.clone()),
            (None, None, Some(first)) if !self.supports_asking => Next::Remove(first.clone()),
            (None, None, _) if self.without_room > 0 => Next::Nobody(Trouble::NoRoom),
            (None, None, _) => Next::Nobody(Trouble::Vetoed),
        }
    }
}
