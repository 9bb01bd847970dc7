//! Stores a large collection in several changes, so that it appears under its key in one moment.
//!
//! The root waits under a temporary key while the pages are written, which keeps the sweep from deleting them (rule R55). That
//! key expires, so the pages of a load that is never finished are swept too. The last change moves the root to its key.

use crate::{
    Change, PagedChange,
    collection::{Collection, build, needs_pages},
    compound::restore::check_long_string,
    limits::{LOAD_BYTES, LOAD_PAGES},
    runner::{Event, Failure, Impact, Next, Procedure, RunContext},
};
use alloc::vec::{IntoIter, Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    records::{key, slot::Slot},
};

/// Set in the generation of every load. A proposer derives its generations from the clock, and they never have this bit.
const LOADED: u64 = 1 << 63;

/// Sends a change. If that is a [`Change::Put`] that needs pages, the pages are loaded first.
#[derive(Debug)]
pub(crate) struct StoreWhole {
    key: Bytes,
    /// `None` once it is sent.
    change: Option<Change>,
    impact: Impact,
    /// The size of the change has been counted as work.
    is_counted: bool,
    temporary: Bytes,
    root: Bytes,
    pages: IntoIter<(u64, Bytes)>,
    page_bytes: usize,
}

impl StoreWhole {
    pub(crate) fn new(key: Bytes, change: Change, impact: Impact) -> StoreWhole {
        let (temporary, root, pages) = Default::default();
        StoreWhole {
            key,
            change: Some(change),
            impact,
            is_counted: false,
            temporary,
            root,
            pages,
            page_bytes: 0,
        }
    }

    /// Builds the pages, if the change needs some. Returns false if that must wait for the runner to choose a thread.
    fn build(&mut self, cx: &mut RunContext) -> Result<bool, Failure> {
        let Some(last) = &mut self.change else { return Ok(true) };
        check_long_string(last, &self.key)?;
        let Change::Put { ref value, expiry, only_if, reply } = *last else { return Ok(true) };
        let entry = Entry::new(value.clone(), None, true);
        let Some(collection) = Collection::of(&entry).filter(needs_pages) else { return Ok(true) };
        if !core::mem::replace(&mut self.is_counted, true) {
            cx.work_bytes = cx.work_bytes.max(value.len());
            cx.retries_overload = true;
            return Ok(false);
        }
        let id = cx.unique_id();
        let (root, pages) = build(&collection, id as u64 | LOADED);
        self.temporary = key::temporary(Slot::of(&self.key).number(), id);
        *last = PagedChange::Adopt { temporary: self.temporary.clone(), expiry, only_if, reply }.into();
        self.page_bytes = pages.iter().map(|(_, page)| page.len()).sum();
        self.root = root.bytes;
        self.pages = pages.into_iter();
        Ok(true)
    }

    /// The change with the next pages, or else the last change.
    fn send(&mut self, is_first: bool) -> Next {
        let (mut pages, mut bytes) = (Vec::new(), 0);
        while bytes < LOAD_BYTES.get()
            && pages.len() < LOAD_PAGES.get()
            && let Some(page) = self.pages.next()
        {
            bytes += page.1.len();
            pages.push(page);
        }
        self.page_bytes -= bytes;
        if pages.is_empty()
            && let Some(change) = self.change.take()
        {
            return Next::change(&self.key, change, self.impact);
        }
        let load = PagedChange::Load { root: self.root.clone(), is_first, pages };
        Next::change(&self.temporary, load.into(), Impact::Unseen)
    }
}

impl Procedure for StoreWhole {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match event {
            Event::Ready => Ok(if self.build(cx)? { self.send(true) } else { Next::Continue }),
            Event::Ended(_, ending) if self.change.is_none() => ending.map(Next::Done),
            Event::Ended(_, ending) => ending?.into_success().map(|_| self.send(false)),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.page_bytes
    }
}
