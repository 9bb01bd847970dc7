//! Stores a large collection in several changes, so that it appears under its key in one moment.
//!
//! The root waits under a temporary key while the pages are written, which keeps the sweep from deleting them (rule R55). That
//! key expires, so the pages of a load that is never finished are swept too. The last change moves the root to its key.

use crate::{
    Change, Expiry, PagedChange, Step,
    collection::{Collection, ValueType, build, needs_pages, too_large, wrong_type},
    limits::{LOAD_BYTES, LOAD_PAGES},
};
use alloc::vec::{IntoIter, Vec};
use bytes::Bytes;
use clockwise_core::{change::Entry, key, limits::VALUE_BYTES, slot::Slot};
use clockwise_wire::error::WireError;

/// Set in the generation of every load. A proposer derives its generations from the clock, and they never have this bit.
const LOADED: u64 = 1 << 63;

/// The write of one collection with its progress.
#[derive(Debug)]
pub(super) struct Load {
    key: Bytes,
    temporary: Bytes,
    root: Bytes,
    pages: IntoIter<(u64, Bytes)>,
    page_bytes: usize,
    has_begun: bool,
    /// The change that moves the root.
    last: Change,
}

/// The value of a [`Change::Put`], alone or behind one comparison, if it needs pages.
pub(super) fn large_value(change: &Change) -> Option<Entry> {
    match change {
        Change::Put { value, expiry, .. } => {
            // Only commands with an absolute expiry compare the value later.
            let expires_ms = if let Some(Expiry::AtMs(ms)) = expiry { Some(*ms) } else { None };
            let entry = Entry { bytes: value.clone(), expires_ms, typed: true };
            Collection::of(&entry).is_some_and(|collection| needs_pages(&collection)).then_some(entry)
        }
        Change::Transaction(changes) => match &changes[..] {
            [Change::IfUnchanged { .. }, put] => large_value(put),
            _ => None,
        },
        _ => None,
    }
}

/// In a cluster without pages, a collection must fit into one value.
pub(super) fn check_inline(value: &Entry) -> Result<(), WireError> {
    if value.bytes.len() <= VALUE_BYTES { Ok(()) } else { Err(too_large(ValueType::of(value))) }
}

impl Load {
    /// Builds the pages. `value`: the [`large_value`] of `change`. `id`: a random number.
    pub(super) fn new(key: Bytes, mut change: Change, value: &Entry, id: u128) -> Result<Load, WireError> {
        let (root, pages) = build(&Collection::of(value).ok_or_else(wrong_type)?, id as u64 | LOADED);
        let temporary = key::temporary(Slot::of(&key).number(), id);
        let put = match &mut change {
            Change::Transaction(changes) => changes.last_mut().expect("it has the value"),
            put => put,
        };
        if let Change::Put { expiry, only_if, reply, .. } = *put {
            *put = PagedChange::Adopt { temporary: temporary.clone(), expiry, only_if, reply }.into();
        }
        let page_bytes = pages.iter().map(|(_, page)| page.len()).sum();
        let pages = pages.into_iter();
        Ok(Load { key, temporary, root: root.bytes, pages, page_bytes, has_begun: false, last: change })
    }

    pub(super) fn root(&self) -> Bytes {
        self.root.clone()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.page_bytes
    }

    /// The change with the next pages. `None`: all are stored.
    pub(super) fn next_pages(&mut self) -> Option<Step> {
        let (mut pages, mut bytes) = (Vec::new(), 0);
        while bytes < LOAD_BYTES
            && pages.len() < LOAD_PAGES
            && let Some(page) = self.pages.next()
        {
            bytes += page.1.len();
            pages.push(page);
        }
        self.page_bytes -= bytes;
        let is_first = !core::mem::replace(&mut self.has_begun, true);
        (!pages.is_empty()).then(|| {
            Step::Change(
                self.temporary.clone(),
                PagedChange::Load { root: self.root(), is_first, pages }.into(),
            )
        })
    }

    pub(super) fn finish(self) -> Step {
        Step::Change(self.key, self.last)
    }
}
