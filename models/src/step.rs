//! The atomic events of the model.

/// The number of a proposal, which is also its time. The operation at index `i` of a scope, its *run*, has
/// `2i + 1` for an attached proposal and `2i + 2` for an ordinary one.
pub type Number = u8;

/// One event. A request that was sent can arrive at any later time, repeatedly, or never.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// `(run)`: an operation begins.
    Begin(usize),
    /// `(run, owner, subject)`: an owner begins to settle a proposal.
    BeginSettle(usize, usize, Number),
    /// `(run, owner)`: an owner answers a prepare, a read or a fetch.
    Ask(usize, usize),
    /// `(proposal, owner)`: an owner votes durably, or declines.
    Offer(Number, usize),
    /// `(batch, owner)`: an owner accepts in memory, and says "checked" (R74).
    Check(Number, usize),
    /// `(batch, proposer)`: the proposer learns that a majority has voted (R73).
    Decide(Number, usize),
    /// `(proposal, owner)`: a commit or "it is decided" arrives, and starts no sync.
    Commit(Number, usize),
    /// `(proposal, owner, key)`: one decided write arrives.
    Enter(Number, usize, usize),
    /// `(batch, owner)`: an owner enters a decided batch of one key and drops it, without a sync (R122).
    ShortCommit(Number, usize),
    /// `(batch, owner)`: a release arrives.
    Release(Number, usize),
    /// `(run, owner)`: a plain write arrives.
    Plain(usize, usize),
    /// An owner syncs its log.
    Sync(usize),
    /// An owner restarts from its disk.
    Crash(usize),
    /// An owner raises its write fence.
    Fence(usize),
    /// `(source, owner, key)`: a repair, which passes the write fence.
    Repair(usize, usize, usize),
    /// The owners exchange their records, and the GC watermark rises.
    RaiseWatermark,
    /// An owner collects its tombstones.
    Collect(usize),
    /// `(leaver, unasked)`: a new owner takes the leaver's place, and copies from all old owners but one.
    Replace(usize, usize),
    /// An owner loses its disk.
    LoseDisk(usize),
    /// An owner sends its records to the one that rebuilds.
    SendCopy(usize),
}
