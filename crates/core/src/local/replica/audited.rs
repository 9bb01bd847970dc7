//! Reads pages for a peer under the [audit](crate::local::audit) of their transfer, and reports mismatches.

use super::Context;
use crate::{
    base::ids::MemberNumber,
    local::audit::{AuditFailure, HashedItem, Transfer, TransferRole},
    protocol::outbox::Event,
    records::storage::{JobId, KeyScope, PageKind, PageLimit},
    records::tree::{self, HashSpan},
    records::{list_end::ListEnd, slot::Slot, version::Record},
};
use bytes::Bytes;

impl HashedItem {
    pub(crate) fn of(slot: Slot, key: &[u8], record: &Record, cx: &Context<'_>) -> HashedItem {
        HashedItem {
            hash: tree::key_hash(&cx.layout.spec().digest_key, key),
            item: cx.item(slot, key, record),
        }
    }
}

impl Transfer {
    /// The key after which the answer to a request begins. If no audit has followed the transfer up to the request's cursor, as after
    /// a restart, the transfer starts again. Peers go on from the end of the page that they get.
    pub(crate) fn resume(
        self,
        after: Option<Bytes>,
        names: &[u64],
        cx: &mut Context<'_>,
    ) -> Result<Option<Bytes>, AuditFailure> {
        if after.as_ref().is_some_and(|after| cx.replica.audits.resume(self, after)) {
            return Ok(after);
        }
        if cx.config.bug.skips_audit() {
            return Ok(after);
        }
        let Some(sums) = cx.store.sums(self.slot) else {
            cx.replica.trees.suspect(self.slot);
            return Err(AuditFailure::Inconclusive);
        };
        cx.replica.audits.begin(self, &sums, names)?;
        Ok(None)
    }

    pub(crate) fn read_page(
        self,
        kind: PageKind,
        after: Option<Bytes>,
        limit: PageLimit,
        cx: &mut Context<'_>,
    ) -> JobId {
        let job = cx.page_for(kind, self.slot, after, limit);
        cx.replica.audits.begin_page(self, job);
        job
    }

    /// Like [`Transfer::resume`], for a request whose page was read ahead. False: this job does not answer the request.
    pub(crate) fn adopt_page(self, after: &Bytes, job: JobId, cx: &mut Context<'_>) -> bool {
        cx.replica.audits.adopt_page(self, after, job)
    }

    pub(crate) fn read_spans(self, spans: &[HashSpan], limit: PageLimit, cx: &mut Context<'_>) -> JobId {
        let job = cx.page_by_hash(self.slot, spans.to_vec(), KeyScope::All, limit);
        if let Some(ranges) = cx.store.range_sums(self.slot) {
            cx.replica.audits.begin_spans(self, job, spans, ranges);
        }
        job
    }

    /// Whether the result of [`Transfer::read_page`] may be sent with these records and this end. Returns the sum of the records that
    /// were not sent, if the transfer `may_omit` some.
    pub(crate) fn check_page(
        self,
        job: JobId,
        sent: &[HashedItem],
        end: &ListEnd<Bytes>,
        may_omit: bool,
        cx: &mut Context<'_>,
    ) -> Result<u128, AuditFailure> {
        let result = cx.replica.audits.end_page(self, job, sent, end, may_omit);
        self.act_on(result.map(drop), cx).map(|()| result.ok().filter(|_| may_omit).unwrap_or(0))
    }

    /// Like [`Transfer::check_page`], for [`Transfer::read_spans`].
    pub(crate) fn check_spans(
        self,
        job: JobId,
        sent: &[HashedItem],
        end: ListEnd<u32>,
        cx: &mut Context<'_>,
    ) -> Result<(), AuditFailure> {
        let result = cx.replica.audits.end_spans(self, job, sent, end);
        self.act_on(result, cx)
    }

    fn act_on(self, result: Result<(), AuditFailure>, cx: &mut Context<'_>) -> Result<(), AuditFailure> {
        if cx.config.bug.skips_audit() {
            return Ok(());
        }
        if result == Err(AuditFailure::Mismatch) {
            cx.replica.audits.remove(self);
            // The sums may be what is wrong.
            cx.replica.trees.suspect(self.slot);
            report_mismatch(self.slot, self.peer, TransferRole::Sender, cx);
        }
        result
    }
}

/// Records whether the receipt has confirmed a transfer from a peer.
pub(crate) fn report_receipt(slot: Slot, peer: MemberNumber, is_complete: bool, cx: &mut Context<'_>) {
    if is_complete {
        cx.replica.audits.note_match(slot, peer, TransferRole::Receiver);
    } else {
        report_mismatch(slot, peer, TransferRole::Receiver, cx);
    }
}

fn report_mismatch(slot: Slot, peer: MemberNumber, role: TransferRole, cx: &mut Context<'_>) {
    if cx.replica.audits.note_mismatch(slot, peer, role) {
        cx.out.events.push(Event::TransferMismatch { slot, peer });
    }
}
