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
}

impl Weakening {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Weakening; 3] =
        [Weakening::NonAtomicTransaction, Weakening::WatchAcrossSlots, Weakening::WriteInPieces];

    /// Its name in logs and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Weakening::NonAtomicTransaction => "non_atomic_transaction",
            Weakening::WatchAcrossSlots => "watch_across_slots",
            Weakening::WriteInPieces => "write_in_pieces",
        }
    }

    /// What happened, for operators.
    pub fn message(self) -> &'static str {
        match self {
            Weakening::NonAtomicTransaction => "non-atomic transactions, which other clients can see in part",
            Weakening::WatchAcrossSlots => "WATCH across slots, which can miss a concurrent write",
            Weakening::WriteInPieces => "writes in pieces, which other clients can see in part",
        }
    }

    /// How an application gets the guarantee of Redis.
    pub fn remedy(self) -> &'static str {
        match self {
            Weakening::NonAtomicTransaction => {
                "Give the keys of a transaction one hash tag, as in `{user1}:cart`, and keep it small. A pipeline needs no \
                 MULTI (redis-py: `transaction=False`). `non-atomic-transactions = refuse` refuses such transactions."
            }
            Weakening::WatchAcrossSlots => {
                "Give the watched keys and the keys of the transaction one hash tag, as in `{user1}:cart`. \
                 `non-atomic-transactions = refuse` refuses such transactions."
            }
            Weakening::WriteInPieces => {
                "Send fewer items in one command, or fill a new key with the same hash tag and RENAME it. \
                 `writes-in-pieces = refuse` refuses such commands."
            }
        }
    }
}
