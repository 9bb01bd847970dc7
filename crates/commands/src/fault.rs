//! Why a change ends with nothing applied, and which limit it has exceeded.

use alloc::{format, string::String};

/// Why a whole change ends with nothing applied. A script cannot catch it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The view lacks a value. The proposer discards the result, and runs the change again.
    Unavailable,
    /// The change has [exceeded](Exceeded) a limit.
    TooLarge,
    /// The change names a key of another slot.
    OtherSlot,
    /// A page is missing, or is not the one that its parent names.
    Damaged,
}

impl Fault {
    /// The error for the client.
    pub fn text(self) -> &'static str {
        match self {
            Fault::Unavailable => "TRYAGAIN a value is not in memory yet; nothing was applied",
            Fault::TooLarge => "TOOLARGE one atomic change cannot hold this command; nothing was applied",
            Fault::OtherSlot => "CROSSSLOT Keys in request don't hash to the same slot",
            Fault::Damaged => {
                "DAMAGED a page of this collection is missing or outdated; DEL removes the collection"
            }
        }
    }
}

/// A limit of one change, with its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exceeded {
    /// Keys and pages in the batch.
    Keys(usize),
    /// Their bytes.
    WrittenBytes(usize),
    /// The bytes of those that are read.
    ReadBytes(usize),
    /// The bytes of their whole records, which only the proposer can count.
    RecordBytes(usize),
    /// The commands and watched keys of a transaction.
    Commands(usize),
    /// The items of one command.
    Items(usize),
    /// Their bytes.
    ItemBytes(usize),
    /// See [`ChangeLimits::work`](crate::limits::ChangeLimits::work).
    Work(usize),
    /// Comparisons of members, in sorts, unions and intersections.
    Comparisons(usize),
    /// The milliseconds that the scripts of a transaction share.
    ScriptMs(u64),
    /// The bytes of the commands.
    RequestBytes(usize),
    /// The bytes of their replies.
    ReplyBytes(usize),
    /// Across slots: the old and new value of one key, or the changed pages of one collection.
    LockBytes(usize),
    /// Across slots: all those of one slot.
    LockedBytes(usize),
    /// Across slots: the names of the written keys.
    NameBytes(usize),
}

impl Exceeded {
    /// How each text begins.
    pub(crate) const PREFIX: &str = "TOOLARGE one atomic change";

    /// The error for the client.
    pub fn text(self) -> String {
        format!("{} may {}; nothing was applied", Exceeded::PREFIX, self.allowance())
    }

    /// What a change may do.
    pub(crate) fn allowance(self) -> String {
        match self {
            Exceeded::Commands(most) => format!("have at most {most} commands and watched keys"),
            Exceeded::RecordBytes(most) => format!(
                "use at most {} MiB of records, with their old values, siblings and retry tokens",
                most >> 20
            ),
            Exceeded::LockBytes(most) => {
                format!("lock at most {} MiB of old and new data for each key", most >> 20)
            }
            Exceeded::LockedBytes(most) => {
                format!("lock at most {} MiB of old and new data in each slot", most >> 20)
            }
            Exceeded::NameBytes(most) => format!("lock keys whose names have at most {} MiB", most >> 20),
            Exceeded::Keys(most) => format!("use at most {most} keys and pages"),
            Exceeded::WrittenBytes(most) => format!("write at most {} MiB of keys and pages", most >> 20),
            Exceeded::ReadBytes(most) => format!("read at most {} MiB of keys and pages", most >> 20),
            Exceeded::Items(most) => format!("use at most {most} items in each command"),
            Exceeded::ItemBytes(most) => format!("use at most {} MiB of items in each command", most >> 20),
            Exceeded::Work(most) => format!("copy or search at most {most} bytes and items"),
            Exceeded::Comparisons(most) => format!("compare members at most {most} times"),
            Exceeded::ScriptMs(most) => format!("run scripts for at most {most} ms"),
            Exceeded::RequestBytes(most) => format!("have at most {} MiB of commands", most >> 20),
            Exceeded::ReplyBytes(most) => format!("answer at most {} MiB", most >> 20),
        }
    }
}
