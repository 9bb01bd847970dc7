//! Reads a short collection in pages without a majority, as is possible while it is one value.

use crate::{
    collection::{Root, Snapshot, page_version},
    limits::WHOLE_BYTES,
    runner::{Answer, Event, Failure, Next, Procedure, ReadFor, RunContext},
};
use clockwise_core::{
    changes::{change::Entry, pages::PageId},
    records::slot::Slot,
};

/// Reads one page after another with plain reads. Each must have the version that its parent names.
#[derive(Debug)]
pub(crate) struct ReadCopies {
    slot: Slot,
    root: Entry,
    purpose: ReadFor,
    snapshot: Snapshot,
    /// The number and the version of the page that is being read.
    asked: (u64, u64),
    /// Why the proposer has not answered. It is also the answer if a page is missing.
    failure: Failure,
}

impl ReadCopies {
    /// Goes on after a request to the proposer for the pages of `root` has failed, or returns the failure.
    pub(crate) fn after(
        failure: Failure,
        key: &[u8],
        root: Option<Entry>,
        purpose: ReadFor,
    ) -> Result<Next, Failure> {
        let may_help = failure.lacks_majority() && matches!(purpose, ReadFor::Client | ReadFor::Derivation);
        let short = root.as_ref().and_then(Root::of).filter(|root| may_help && root.is_short());
        let Some((root, short)) = root.zip(short) else { return Err(failure) };
        let (slot, snapshot) = (Slot::of(key), Snapshot::new(short));
        Ok(Next::run(ReadCopies { slot, root, purpose, snapshot, asked: (0, 0), failure }))
    }
}

impl Procedure for ReadCopies {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event
            && let Some(page) = ending?.into_value(cx.wall_ms)?
            && page_version(&page.bytes) == Some(self.asked.1)
        {
            self.snapshot.add(self.asked.0, page.bytes);
        }
        let Some(missing) = self.snapshot.missing(1).pop() else {
            let value = self.snapshot.clone().into_collection(WHOLE_BYTES)?.into_entry(self.root.expires_ms);
            return Ok(Next::Done(Answer::Whole(Some(value), Some(self.root.clone()))));
        };
        if core::mem::replace(&mut self.asked, missing) == missing {
            return Err(self.failure.clone());
        }
        let page = PageId { generation: self.snapshot.root().generation(), number: missing.0 };
        Ok(Next::read(&page.key(self.slot), self.purpose))
    }

    fn memory_bytes(&self) -> usize {
        self.snapshot.memory_bytes()
    }
}
