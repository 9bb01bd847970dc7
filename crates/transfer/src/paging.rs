//! The end of a paged listing. Only the source's own word makes one complete: an empty or short page says nothing, nor does a missing field.

use bytes::Bytes;

/// What follows a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum NextPage<C> {
    /// Another page, perhaps an empty one.
    At(C),
    Complete,
}

impl NextPage<Bytes> {
    /// For the cursor that `SCAN` or a relative has answered.
    pub(crate) fn of_scan(cursor: &Bytes) -> NextPage<Bytes> {
        if cursor == "0" { NextPage::Complete } else { NextPage::At(cursor.clone()) }
    }
}
