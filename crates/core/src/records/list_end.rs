//! How one answer of a paged transfer ends.

/// Whether another answer follows. There is no default, so a sender cannot say "complete" by leaving its cursor unset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListEnd<Cursor> {
    /// More may follow. The next request names this cursor.
    More(Cursor),
    /// The sender has reached the end of what was asked for.
    Complete,
}
