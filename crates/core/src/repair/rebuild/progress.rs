//! Where the fetch of a slot from one source stands.

use super::pending::{ItemOutcome, PendingRequests};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    local::{audit::PageReceipt, replica::Context},
    protocol::message::{Body, Exchange, ListEnd, Watermarks},
    records::slot::Slot,
    time::hlc::Hlc,
};
use bytes::Bytes;

/// After so many failed requests in a row, another source sends all its records too.
const SOURCE_TRIES: u8 = 8;

/// What a source is asked for (rule R110).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum FetchScope {
    /// The root of its sums.
    Root,
    /// Its records that have changed after this time, and the sum of the others.
    Newer(Hlc),
    #[default]
    All,
}

/// Where the fetch from one source stands.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) enum SourceState {
    /// The next page can be requested.
    #[default]
    Idle,
    Requested {
        session: u64,
    },
    /// A page is being stored. If one of its items fails, the page is requested again.
    Storing {
        end: ListEnd<Bytes>,
        open_items: usize,
        has_failed: bool,
    },
    /// The source is asked again after a pause.
    Failed,
    /// All pages are stored. The sum of the records that they leave out is still to be compared.
    Summed,
    /// Everything that the source has is stored here.
    Done,
}

/// Progress in fetching from one source.
#[derive(Debug, Default)]
pub(super) struct SourceProgress {
    pub(super) state: SourceState,
    /// The incarnation in which the source began to send records; `None` if it has sent none.
    pub(super) incarnation: Option<u32>,
    /// Everything up to this key is stored here.
    pub(super) after: Option<Bytes>,
    pub(super) receipt: PageReceipt,
    pub(super) scope: FetchScope,
    /// The sum of the records that the source has left out, according to its last page.
    pub(super) omitted: u128,
    /// Failed requests since the last page that was stored.
    failures: u8,
}

impl SourceProgress {
    /// Only a complete copy sends records. Any other sends its buffer.
    pub(super) fn has_sent_records(&self) -> bool {
        self.incarnation.is_some()
    }

    /// Whether the source has sent all its records, or can be expected to.
    pub(super) fn sends_all(&self) -> bool {
        let sends_buffer = !self.has_sent_records() && (self.after.is_some() || self.is_done());
        self.scope == FetchScope::All && !sends_buffer && self.failures < SOURCE_TRIES
    }

    /// Begins again with the first page.
    pub(super) fn restart(&mut self, scope: FetchScope) {
        *self = SourceProgress { scope, incarnation: self.incarnation, ..SourceProgress::default() };
    }

    /// The pause after a failure is about to begin.
    pub(super) fn retry(&mut self) {
        (self.state, self.failures) = (SourceState::Idle, self.failures.saturating_add(1));
    }

    pub(super) fn is_done(&self) -> bool {
        self.state == SourceState::Done
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self.state, SourceState::Requested { .. } | SourceState::Storing { .. })
    }

    pub(super) fn request_page(
        &mut self,
        slot: Slot,
        owner: MemberNumber,
        pending: &mut PendingRequests,
        cx: &mut Context<'_>,
    ) {
        let session = cx.next_request_id();
        let meta = cx.stored_meta(slot);
        let watermarks = Watermarks { fence: meta.fence, watermark: meta.watermark };
        self.state = SourceState::Requested { session };
        self.receipt.note_request(self.after.as_ref());
        pending.fetches.insert(session, (slot, owner));
        let after = self.after.clone();
        let request = match self.scope {
            FetchScope::Root => Exchange::Supplement { session, watermarks, since: None, after },
            FetchScope::Newer(since) => {
                Exchange::Supplement { session, watermarks, since: Some(since), after }
            }
            FetchScope::All => Exchange::Rebuild { session, watermarks, after },
        };
        cx.send(owner, Some(slot), 0, Body::Exchange(request));
    }

    pub(super) fn request_failed(&mut self, session: u64) {
        if self.state == (SourceState::Requested { session }) {
            self.state = SourceState::Failed;
        }
    }

    /// One item more is counted, which the caller ends when all lookups have started.
    pub(super) fn begin_storing(&mut self, items: usize, end: ListEnd<Bytes>) {
        self.state = SourceState::Storing { end, open_items: items + 1, has_failed: false };
    }

    /// Returns whether that was the last item of its page.
    pub(super) fn item_ended(&mut self, outcome: ItemOutcome, bug: Bug) -> bool {
        let SourceState::Storing { end, open_items, has_failed } = &mut self.state else { return false };
        *open_items -= 1;
        *has_failed |= outcome == ItemOutcome::Failed;
        if *open_items > 0 {
            return false;
        }
        if !*has_failed {
            self.failures = 0;
        }
        self.state = match end {
            _ if *has_failed => SourceState::Failed,
            _ if bug.is(Bug::CursorDropped) => SourceState::Done,
            ListEnd::More(last) => {
                self.after = Some(last.clone());
                SourceState::Idle
            }
            ListEnd::Complete if self.scope == FetchScope::All => SourceState::Done,
            ListEnd::Complete => SourceState::Summed,
        };
        true
    }
}
