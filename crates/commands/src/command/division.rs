//! What a row says about its command beyond one atomic change: how the command is divided, and where it runs in a transaction.

/// How a command goes on if it is too large for one change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Division {
    /// It is atomic, or refused.
    Never,
    /// The client gets the refusal, and asks for less.
    ByClient,
    /// The client's server runs its [`Steps`](crate::Steps).
    Steps,
    /// Items of `width` arguments follow the key and any of the `options`. The reply is the sum of all pieces, or that of the last one.
    Items { options: &'static [&'static str], width: usize, sums_replies: bool },
    /// A pop of one key. If it has so many arguments, the last one is its count.
    Pop { arguments: usize },
    /// Two indices name what is kept.
    Trim,
    /// Two ranks name what is removed.
    Ranks,
    /// A removal that is repeated until nothing is left of its span.
    Span,
    /// It is repeated while it answers an array, which says that it has only removed some items.
    Repeat,
    /// It searches a list in steps.
    Search(ListSearch),
    /// A read of the items that follow its key.
    Lookup,
    /// A read of random items, whose number follows its key.
    Picks,
}

impl Division {
    /// Items of `width` arguments follow the key, and the reply counts some of them.
    pub(crate) const fn counted(width: usize) -> Division {
        Division::Items { options: &[], width, sums_replies: true }
    }

    /// The same for a reply that does not count items.
    pub(crate) const fn items(width: usize) -> Division {
        Division::Items { options: &[], width, sums_replies: false }
    }
}

/// A command that searches a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ListSearch {
    Positions,
    Insert,
    Remove,
}

/// Whether other clients take a command as the sign that the data of its transaction is there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HandOver {
    Never,
    /// It may add to a queue, or is a script.
    Always,
    /// It may release a lock, unless the transaction writes the key again.
    AsLastWrite,
}
