//! Reads a slot page by page, past damage.

use crate::{
    limits::{DELIVERED_WRITES, HINT_PAGE_BYTES},
    records::storage::{LoadError, Page, PageEnd, PageLimit},
};
use bytes::Bytes;

/// Progress in reading a slot.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The last key that was read.
    after: Option<Bytes>,
    /// Whether keys were left out because of damage.
    pub(crate) damaged: bool,
}

/// How reading continues after a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// There may be another page.
    More,
    /// That was the last page.
    Done,
    /// The disk returned an error. The same page is to be read again.
    Retry,
}

impl Cursor {
    /// Where the next page begins, and its limits.
    pub(crate) fn next(&self) -> (Option<Bytes>, PageLimit) {
        (self.after.clone(), PageLimit { records: DELIVERED_WRITES.get(), bytes: HINT_PAGE_BYTES.get() })
    }

    /// Advances past a page. Returns its records, and how reading continues.
    pub(crate) fn read<'a>(&mut self, page: &'a Page) -> (&'a [(Bytes, Bytes)], Progress) {
        let done = match page.result {
            Err(LoadError::Io) => return (&[], Progress::Retry),
            Err(LoadError::Damaged) => page.records.is_empty(),
            Ok(end) => end == PageEnd::Done,
        };
        self.damaged |= page.result.is_err();
        self.after = page.records.last().map(|(key, _)| key.clone()).or(self.after.take());
        (&page.records, if done { Progress::Done } else { Progress::More })
    }
}
