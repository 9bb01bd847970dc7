//! What a row says about a command that may need more than one request on a large collection.

/// How such a command goes on. Any other one is atomic, or refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Division {
    /// The client gets the refusal, and asks for less.
    ByClient,
    /// It searches a list in steps.
    Search(ListSearch),
    /// A read of the items that follow its key.
    Lookup,
    /// A read of random items, whose number follows its key.
    Picks,
}

/// A command that searches a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ListSearch {
    Positions,
    Insert,
    Remove,
}
