//! Decides whether a failed request is sent again, and in which form (rules R67, R70 and R72).
//!
//! [`decide`] is a pure function. Its caller changes the request, and ends all retries at the command's deadline.

use super::{failure::Failure, procedure::Impact};
use crate::limits::FAILOVER_MS;
use bytes::Bytes;
use clockwise_core::protocol::request::{AttemptKind, Rejected};

/// The contents of a [`Failure::Unknown`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct UnknownOutcome {
    required: u8,
    acked: u8,
}

/// What makes a retry of a request safe, and whether an earlier attempt may have been applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RetryState {
    /// A request that `core` does not expect to be repeated.
    Plain,
    /// The same after an unknown outcome.
    PlainUnknown(UnknownOutcome),
    /// A change of a namespace that may be applied twice without harm.
    Repeatable,
    /// The same after an unknown outcome.
    RepeatableUnknown(UnknownOutcome),
    /// A write whose number makes it take effect once.
    Numbered,
    /// The same after an unknown outcome.
    NumberedUnknown(UnknownOutcome),
    /// A numbered write whose repeat has failed. It only asks for the answer to its first attempt.
    LateAnswer(UnknownOutcome),
}

impl RetryState {
    pub(super) fn is_numbered(self) -> bool {
        matches!(self, Self::Numbered | Self::NumberedUnknown(_) | Self::LateAnswer(_))
    }

    /// What `core` is told about the next attempt.
    pub(super) fn attempt(self) -> AttemptKind {
        match self {
            Self::Plain | Self::PlainUnknown(_) => AttemptKind::Only,
            Self::Repeatable | Self::Numbered => AttemptKind::First,
            Self::RepeatableUnknown(_) | Self::NumberedUnknown(_) => AttemptKind::Repeat,
            Self::LateAnswer(_) => AttemptKind::LateAnswer,
        }
    }

    /// The failure of an earlier attempt that may have been applied.
    pub(super) fn unknown_outcome(self) -> Option<Failure> {
        match self {
            Self::Plain | Self::Repeatable | Self::Numbered => None,
            Self::PlainUnknown(it)
            | Self::RepeatableUnknown(it)
            | Self::NumberedUnknown(it)
            | Self::LateAnswer(it) => Some(Failure::Unknown { required: it.required, acked: it.acked }),
        }
    }
}

/// What a decision depends on, beside the state and the failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryFacts {
    pub(super) impact: Impact,
    pub(super) is_namespaced: bool,
    /// The client has gone, so its writes must not be applied any more.
    pub(super) is_cancelled: bool,
    /// The server closes the connection if it stays without a majority.
    pub(super) closes_when_cut_off: bool,
    /// Another request of the command was applied.
    pub(super) has_applied: bool,
    /// Of the attempts of a numbered write, the first has an unknown outcome and no other has.
    pub(super) only_first_is_unknown: bool,
    /// For how long the request has been tried.
    pub(super) elapsed_ms: u64,
}

/// What happens to a failed request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RetryAction {
    /// It ends.
    Fail,
    /// It is sent again unchanged.
    Resend,
    /// It is sent again under the same number, marked as a repeat.
    Repeat,
    /// It is repeated with this error in place of its change, which rules out the earlier attempts.
    StoreRefusal(Bytes),
    /// It is sent again without its number.
    DropNumber,
    /// It asks what the proposer has answered to its first attempt.
    AskForLateAnswer,
}

fn resend_if(may_help: bool) -> RetryAction {
    if may_help { RetryAction::Resend } else { RetryAction::Fail }
}

/// The next state of a request that has failed, and what to do with the request.
pub(super) fn decide(state: RetryState, failure: &Failure, facts: RetryFacts) -> (RetryState, RetryAction) {
    use RetryState::{LateAnswer, Numbered, NumberedUnknown, Plain};
    match (state, failure) {
        (_, &Failure::Unknown { required, acked }) => {
            after_unknown(state, UnknownOutcome { required, acked }, facts)
        }
        // Here overload means that the answer may still come.
        (LateAnswer(_), _) => (state, resend_if(*failure == Failure::Rejected(Rejected::Overloaded))),
        // Only a repeat continues without its client, to settle the unknown outcome.
        _ if facts.is_cancelled && state.attempt() != AttemptKind::Repeat => (state, RetryAction::Fail),
        // The repeat is too large, or a full namespace has refused it with its last reply. The refusal is certain once it is stored.
        (NumberedUnknown(_), Failure::Refused(error)) => (state, RetryAction::StoreRefusal(error.clone())),
        // A numbered write stores its reply, but a delete must work on a full disk.
        (Numbered, Failure::Rejected(Rejected::DiskFull)) => (Plain, RetryAction::DropNumber),
        // Standalone clients do not retry errors, so a failover must not cause one.
        _ if facts.is_namespaced && failure.is_unavailable() => {
            let keeps_waiting = state.unknown_outcome().is_some()
                || facts.closes_when_cut_off
                || facts.elapsed_ms < FAILOVER_MS;
            (state, resend_if(keeps_waiting))
        }
        (_, Failure::Rejected(Rejected::Overloaded)) => (state, RetryAction::Resend),
        // After a write, the command can no longer be refused as a whole.
        (_, Failure::Rejected(Rejected::ReadTimeout { .. })) => (state, resend_if(facts.has_applied)),
        // No repeat can tell the result, but the first proposer may only have stalled.
        (NumberedUnknown(unknown), _) if facts.only_first_is_unknown => {
            (LateAnswer(unknown), RetryAction::AskForLateAnswer)
        }
        _ => (state, RetryAction::Fail),
    }
}

/// The attempt may have been applied, so a retry needs a number or must be harmless.
fn after_unknown(state: RetryState, unknown: UnknownOutcome, facts: RetryFacts) -> (RetryState, RetryAction) {
    use RetryState::{
        LateAnswer, Numbered, NumberedUnknown, Plain, PlainUnknown, Repeatable, RepeatableUnknown,
    };
    let is_harmless = match facts.impact {
        Impact::Unseen | Impact::Idempotent => true,
        Impact::Read => facts.is_namespaced,
        Impact::Write | Impact::Conditional | Impact::Prepare | Impact::Renewal | Impact::Decisive => false,
    };
    match state {
        Numbered | NumberedUnknown(_) => (NumberedUnknown(unknown), RetryAction::Repeat),
        Repeatable | RepeatableUnknown(_) => (RepeatableUnknown(unknown), resend_if(is_harmless)),
        Plain | PlainUnknown(_) if facts.is_cancelled => (state, RetryAction::Fail),
        Plain | PlainUnknown(_) => (PlainUnknown(unknown), resend_if(is_harmless)),
        LateAnswer(_) => (state, RetryAction::Fail),
    }
}

#[cfg(test)]
mod tests {
    use super::{RetryAction::*, RetryState::*, *};

    const OLD: UnknownOutcome = UnknownOutcome { required: 2, acked: 0 };
    const NEW: UnknownOutcome = UnknownOutcome { required: 2, acked: 1 };
    const SHARDED: RetryFacts = RetryFacts {
        impact: Impact::Write,
        is_namespaced: false,
        is_cancelled: false,
        closes_when_cut_off: false,
        has_applied: false,
        only_first_is_unknown: false,
        elapsed_ms: FAILOVER_MS - 1,
    };
    const NAMESPACE: RetryFacts = RetryFacts { is_namespaced: true, ..SHARDED };
    const CANCELLED: RetryFacts = RetryFacts { is_cancelled: true, ..NAMESPACE };

    #[test]
    fn an_unknown_outcome_is_retried_only_with_a_number_or_without_harm() {
        for (state, impact, facts, next, action) in [
            (Plain, Impact::Write, SHARDED, PlainUnknown(NEW), Fail),
            (Plain, Impact::Conditional, NAMESPACE, PlainUnknown(NEW), Fail),
            (Plain, Impact::Read, SHARDED, PlainUnknown(NEW), Fail),
            (Plain, Impact::Read, NAMESPACE, PlainUnknown(NEW), Resend),
            (Plain, Impact::Read, CANCELLED, Plain, Fail),
            (Plain, Impact::Unseen, SHARDED, PlainUnknown(NEW), Resend),
            (PlainUnknown(OLD), Impact::Idempotent, SHARDED, PlainUnknown(NEW), Resend),
            (Repeatable, Impact::Unseen, CANCELLED, RepeatableUnknown(NEW), Resend),
            (Numbered, Impact::Write, NAMESPACE, NumberedUnknown(NEW), Repeat),
            (Numbered, Impact::Write, CANCELLED, NumberedUnknown(NEW), Repeat),
            (NumberedUnknown(OLD), Impact::Write, NAMESPACE, NumberedUnknown(NEW), Repeat),
            (LateAnswer(OLD), Impact::Write, NAMESPACE, LateAnswer(OLD), Fail),
        ] {
            let facts = RetryFacts { impact, ..facts };
            let failure = Failure::Unknown { required: NEW.required, acked: NEW.acked };
            assert_eq!(decide(state, &failure, facts), (next, action), "{state:?} {facts:?}");
        }
    }

    #[test]
    fn a_failed_attempt_is_retried_if_that_may_help_and_keeps_an_earlier_unknown_outcome() {
        let [overloaded, disk_full, not_ready] =
            &[Rejected::Overloaded, Rejected::DiskFull, Rejected::NotReady].map(Failure::Rejected);
        let no_quorum = &Failure::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
        let timeout = &Failure::Rejected(Rejected::ReadTimeout { required: 2, acked: 1 });
        let refused = &Failure::Refused("OOM".into());
        let late = RetryFacts { elapsed_ms: FAILOVER_MS, ..NAMESPACE };
        let only_first = RetryFacts { only_first_is_unknown: true, ..NAMESPACE };
        let repeat = NumberedUnknown(OLD);
        for (state, failure, facts, next, action) in [
            (Plain, overloaded, SHARDED, Plain, Resend),
            (Plain, no_quorum, SHARDED, Plain, Fail),
            (Plain, timeout, SHARDED, Plain, Fail),
            (Plain, timeout, RetryFacts { has_applied: true, ..SHARDED }, Plain, Resend),
            (Plain, timeout, NAMESPACE, Plain, Resend),
            (Plain, disk_full, NAMESPACE, Plain, Fail),
            (Numbered, not_ready, NAMESPACE, Numbered, Resend),
            (Numbered, no_quorum, late, Numbered, Fail),
            (Numbered, no_quorum, RetryFacts { closes_when_cut_off: true, ..late }, Numbered, Resend),
            (Numbered, overloaded, CANCELLED, Numbered, Fail),
            (Numbered, disk_full, NAMESPACE, Plain, DropNumber),
            (Numbered, disk_full, CANCELLED, Numbered, Fail),
            (Numbered, refused, NAMESPACE, Numbered, Fail),
            (repeat, no_quorum, late, repeat, Resend),
            (repeat, overloaded, CANCELLED, repeat, Resend),
            (repeat, refused, only_first, repeat, StoreRefusal("OOM".into())),
            (repeat, disk_full, NAMESPACE, repeat, Fail),
            (repeat, disk_full, only_first, LateAnswer(OLD), AskForLateAnswer),
            (LateAnswer(OLD), overloaded, CANCELLED, LateAnswer(OLD), Resend),
            (LateAnswer(OLD), no_quorum, NAMESPACE, LateAnswer(OLD), Fail),
        ] {
            assert_eq!(decide(state, failure, facts), (next, action), "{state:?} {failure:?} {facts:?}");
        }
    }
}
