//! What may happen in one search.

/// The most `SET`s and swaps of a scope, together.
pub const WRITERS: usize = 4;
/// The most swaps of a scope.
pub const SWAPS: usize = 2;
/// The most reads that run at once.
pub const READERS: usize = 2;
/// With more owners, the coordinator and one other would be no majority.
pub const OWNERS: usize = 3;

/// A broken rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// All owners store the first round, also those that report a higher mark and so cause a second one. It fails although
    /// reads are more careful with it: they return only what is the latest write at two owners.
    StoredEverywhere,
    /// The coordinator stores its write when it offers it.
    CoordinatorStoresFirst,
    /// One refusal causes the second round, while another recipient is silent.
    OneRefusalIsEnough,
    /// The second round needs no mark, if all recipients have declined.
    DeclinesAreEnough,
    /// The coordinator stores the write that it should drop.
    StoredAtDeadline,
    /// A recipient compares an offer only with its record.
    RecipientIgnoresProposal,
    /// The coordinator mints only above its record.
    CoordinatorIgnoresProposal,
    /// A read does not wait for an open proposal.
    ReadIgnoresProposal,
    /// A read returns the later of two different records at once.
    NoWriteBack,
    /// An owner refuses an offer that it has accepted before, because that is not above its mark any more.
    SeenDotRefused,
    /// A new process uses the dot of an offer that was in flight.
    DotReused,
    /// A coordinator makes the next offer before it has stored or dropped the last one.
    TwoOffersInFlight,
    /// A coordinator mints above its mark, but not above an offer that it has dropped.
    ClockForgetsOffer,
    /// An offer that several `SET`s share carries the value of the first.
    FirstValueShared,
    /// A read counts a copy that is only in memory.
    ReadCountsUnsynced,
    /// An owner acknowledges a write that is only in memory.
    AcknowledgedBeforeSync,
}

/// The clients and the faults of one search.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scope {
    /// The coordinator of each `SET`. Those of one process form a pipeline.
    pub sets: &'static [usize],
    /// The number of read-modify-writes. Each writes a value of its own, and returns the one before it.
    pub swaps: usize,
    /// The number of clients that read, each again and again.
    pub readers: usize,
    /// How often each owner may restart.
    pub restarts: [u8; OWNERS],
    /// A recipient may decline an offer: it stores nothing, and sends no mark.
    pub declines: bool,
    /// An offer may be sent again after its acceptance was lost.
    pub resends: bool,
    /// The steps before the search, as a counterexample prints them. They make a deep state cheap to reach.
    pub opening: &'static [&'static str],
    /// The broken rule.
    pub bug: Option<Bug>,
}

impl Scope {
    pub(super) fn breaks(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// The `SET`s of a coordinator, in their order.
    pub(super) fn sets_at(&self, at: usize) -> impl Iterator<Item = usize> + use<> {
        let sets = self.sets;
        (0..sets.len()).filter(move |&set| sets[set] == at)
    }

    /// Writers are numbered from 0: first the `SET`s, then the swaps.
    pub(super) fn writer_of(&self, swap: usize) -> usize {
        self.sets.len() + swap
    }
}
