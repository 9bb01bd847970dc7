//! What the clients of batches did and which results they got. The checkers use only this history.

use crate::apps::history::Health;
use std::fmt;

/// The index of a key in its group.
pub type KeyIndex = u8;

/// How many registers a group has.
pub const REGISTERS: KeyIndex = 3;
/// The key of a group that has siblings and values that expire. Transactions use it, but no result shows its value.
pub const SIDE: KeyIndex = REGISTERS;
/// How many items one call adds to a collection. Three such blocks need pages.
pub const BLOCK: u16 = 48;

/// What the keys of a group are used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupKind {
    /// Registers with amounts whose sum is 0.
    Accounts,
    /// Registers that only transactions write.
    Registers,
    /// Registers that `SET` and `DEL` write too.
    Mixed,
    /// Two lists. Jobs are pushed, moved and popped.
    Jobs,
    /// Two lists that are also deleted, overwritten and renamed, and that expire.
    Lists,
    /// Like `Lists`, with hashes.
    Hashes,
    /// Like `Lists`, with sorted sets.
    SortedSets,
}

impl GroupKind {
    /// Whether the keys hold registers, and not collections.
    pub fn has_registers(self) -> bool {
        matches!(self, GroupKind::Accounts | GroupKind::Registers | GroupKind::Mixed)
    }
}

/// A few keys of one slot. No call uses keys of two groups, but one batch may.
#[derive(Clone, Debug)]
pub struct KeyGroup {
    /// What its keys begin with.
    pub name: String,
    /// What they are used for.
    pub kind: GroupKind,
}

impl KeyGroup {
    /// The name of one of its keys. The last byte is the index.
    pub fn key(&self, index: KeyIndex) -> String {
        format!("{}:{index}", self.name)
    }
}

/// A value that tells its history. The default stands for a key that does not exist.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Register {
    /// The balance of an account.
    pub amount: i64,
    /// The calls that have made the value, oldest first.
    pub writers: Vec<u32>,
}

/// A part of a transaction on registers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// Returns a register.
    Read(KeyIndex),
    /// Returns a register, then appends the call to it and adds an amount.
    Add(KeyIndex, i8),
    /// Returns a register and deletes it.
    Take(KeyIndex),
    /// Returns the first register, and writes it with the call appended to the second, which is not read.
    Derive(KeyIndex, KeyIndex),
    /// Returns the first register. Then like `Add` on the second if the first exists, and else on the third.
    Choose(KeyIndex, KeyIndex, KeyIndex),
    /// Reads the side key.
    ReadSide,
    /// Writes the side key, with a time to live in tens of milliseconds.
    WriteSide(u8),
}

impl Access {
    /// The key that it uses first, whatever the values are.
    pub fn first_key(self) -> KeyIndex {
        match self {
            Access::Read(key)
            | Access::Add(key, _)
            | Access::Take(key)
            | Access::Derive(key, _)
            | Access::Choose(key, ..) => key,
            Access::ReadSide | Access::WriteSide(_) => SIDE,
        }
    }
}

/// What a client asks for, on the key of its call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Task {
    /// A transaction on registers of the group.
    Transaction(Vec<Access>),
    /// A strict `GET`.
    Get,
    /// `SET`, perhaps with a time to live in milliseconds.
    Set(Option<u64>),
    /// `DEL`.
    Del,
    /// A causal write without a context.
    Sibling,
    /// Adds a block of items to a collection.
    Insert,
    /// Removes the block of this call from a hash or a sorted set.
    Remove(u32),
    /// Pops this many items of a list.
    Pop(u16),
    /// `LMOVE` to the other list.
    Move,
    /// `RENAME` to the other key.
    Rename,
    /// `PEXPIRE`.
    Expire(u64),
    /// Reads a whole collection.
    ReadAll,
    /// Reads both lists at one instant.
    ReadBoth,
}

/// An item of a collection: the call that added it, and its index in the block.
pub type ItemId = (u32, u16);

/// How a call ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Returned {
    /// The registers that the call has read, in order.
    Registers(Vec<(KeyIndex, Register)>),
    /// The calls whose values are versions of the side key.
    Versions(Vec<u32>),
    /// The items that the call has read, moved or removed.
    Items(Vec<ItemId>),
    /// Done, and no result is known.
    Done,
    /// The key is missing or has another type, so the command did nothing.
    NoEffect,
    /// Certainly not applied.
    Rejected,
    /// It may take effect at any later time, or never.
    Unknown,
}

/// One task of one client, with all its tries.
#[derive(Clone, Debug)]
pub struct GroupCall {
    /// Index into [`GroupHistory::groups`].
    pub group: usize,
    /// The key of its request.
    pub key: KeyIndex,
    /// What the client asked for.
    pub task: Task,
    /// When the client sent it first, in microseconds of the run.
    pub invoked_us: u64,
    /// When it ended; `u64::MAX` until then.
    pub ended_us: u64,
    /// How it ended.
    pub returned: Returned,
    /// The client has its reply, but from a stand-in. The write may take effect late, so `returned` is unknown.
    pub by_stand_in: bool,
}

impl GroupCall {
    /// Whether it is known to be done.
    pub fn is_done(&self) -> bool {
        !matches!(self.returned, Returned::Rejected | Returned::Unknown)
    }

    /// Whether it was done before the other call began.
    pub fn precedes(&self, other: &GroupCall) -> bool {
        self.is_done() && self.ended_us < other.invoked_us
    }
}

impl fmt::Display for GroupCall {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let GroupCall { key, task, invoked_us, ended_us, .. } = self;
        write!(out, "{task:?} at key {key} ({invoked_us} to {ended_us} us) -> ")?;
        match &self.returned {
            Returned::Items(items) if items.len() > 4 => {
                let blocks = items.chunk_by(|a, b| a.0 == b.0).map(|block| (block[0].0, block.len()));
                out.debug_map().entries(blocks).finish()
            }
            returned => write!(out, "{returned:?}"),
        }
    }
}

/// Everything that the checkers look at.
#[derive(Clone, Debug, Default)]
pub struct GroupHistory {
    /// All groups.
    pub groups: Vec<KeyGroup>,
    /// All calls, in the order in which they began. The index is the number of the call.
    pub calls: Vec<GroupCall>,
    /// What went wrong in the cluster.
    pub health: Health,
}
