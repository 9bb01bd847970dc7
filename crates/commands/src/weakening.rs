//! The ways in which a command can run with a weaker guarantee than in Redis.

/// A guarantee of Redis that a command did not get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Weakening {
    /// The commands of a transaction did not take effect together.
    NonAtomicTransaction,
    /// A watched key was compared apart from the writes of its transaction, because they are in several slots.
    WatchAcrossSlots,
    /// One command was too large to be atomic, and other clients could see a part of it.
    WriteInPieces,
    /// A command on several keys of one slot was too large for one change, or has fallen back at a sloppy level.
    KeyByKey,
}

impl Weakening {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Weakening; 4] = [
        Weakening::NonAtomicTransaction,
        Weakening::WatchAcrossSlots,
        Weakening::WriteInPieces,
        Weakening::KeyByKey,
    ];

    /// Its name in logs and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Weakening::NonAtomicTransaction => "non_atomic_transaction",
            Weakening::WatchAcrossSlots => "watch_across_slots",
            Weakening::WriteInPieces => "write_in_pieces",
            Weakening::KeyByKey => "key_by_key",
        }
    }

    /// What happened, for operators.
    pub fn message(self) -> &'static str {
        match self {
            Weakening::NonAtomicTransaction => "non-atomic transactions, which other clients can see in part",
            Weakening::WatchAcrossSlots => "WATCH across slots, which can miss a concurrent write",
            Weakening::WriteInPieces => "writes in pieces, which other clients can see in part",
            Weakening::KeyByKey => "commands on one slot that ran key by key",
        }
    }

    /// How an application gets the guarantee of Redis.
    pub fn remedy(self) -> &'static str {
        match self {
            Weakening::NonAtomicTransaction => {
                "Give the keys of a transaction one hash tag, as in `{user1}:cart`, or use a namespace, and keep it small. A pipeline needs no \
                 MULTI (redis-py: `transaction=False`). `non-atomic-transactions = refuse` refuses such transactions."
            }
            Weakening::WatchAcrossSlots => {
                "Give the watched keys and the keys of the transaction one hash tag, as in `{user1}:cart`, or use a namespace. \
                 `non-atomic-transactions = refuse` refuses such transactions."
            }
            Weakening::KeyByKey => {
                "Name fewer keys. At a sloppy level, also look for missing servers, full disks and overload."
            }
            Weakening::WriteInPieces => {
                "Send fewer items in one command, or fill a new key with the same hash tag and RENAME it. \
                 `writes-in-pieces = refuse` refuses such commands."
            }
        }
    }
}
