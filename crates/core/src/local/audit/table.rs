//! The audits that a shard has open as a sender, and the transfers whose audit has failed at either end.

use super::{
    by_hash::SpanAudit,
    by_key::{HashedItem, KeyAudit},
    page::AuditFailure,
};
use crate::{
    Knob,
    base::ids::MemberNumber,
    knob,
    records::tree::{HashSpan, Item, RangeSums, Sum},
    records::{list_end::ListEnd, slot::Slot, storage::JobId},
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// Open audits for one slot and peer. Three may run at once: of an exchange, a GC round and a layout change. The others are abandoned.
const AUDITS_PER_PEER: Knob = knob!(AUDITS_PER_PEER, 8, 3..=4);
/// An audit is dropped after this long without a request.
const IDLE_MS: u64 = 60_000;
/// The same between pages of records, which a new pass would all send again. A page may take long, and an operator may pause a layout change.
const COPY_IDLE_MS: u64 = 24 * 3_600_000;
/// A mismatch that does not recur is reported for this long, unless the transfer succeeds before.
const REPORTED_MS: u64 = 300_000;
const EXPIRY_PERIOD_MS: u64 = 1_000;

/// What a peer gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TransferKind {
    /// All records, for a rebuild or a layout change.
    Copy,
    /// What another filter covers, for the fetch with this number.
    Part(u64),
}

/// Identifies a transfer at its sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Transfer {
    pub(crate) slot: Slot,
    pub(crate) peer: MemberNumber,
    pub(crate) kind: TransferKind,
}

/// This server's part in a transfer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TransferRole {
    Sender,
    Receiver,
}

#[derive(Debug)]
enum Audit {
    ByKey(KeyAudit),
    ByHash(SpanAudit),
}

#[derive(Debug)]
struct OpenAudit {
    transfer: Transfer,
    audit: Audit,
    used_ms: u64,
    idle_ms: u64,
}

/// Both maps have a few entries at most for each slot and other holder.
#[derive(Debug, Default)]
pub(crate) struct Audits {
    open: BTreeMap<Slot, Vec<OpenAudit>>,
    /// When the last transfer of a slot from or to a peer has failed its audit, in monotonic milliseconds.
    mismatches: BTreeMap<(Slot, MemberNumber, TransferRole), u64>,
    /// The monotonic time, in steps of [`EXPIRY_PERIOD_MS`].
    now_ms: u64,
}

impl Audits {
    /// Whether a request with this cursor continues an audited pass.
    pub(crate) fn resume(&mut self, transfer: Transfer, after: &Bytes) -> bool {
        match self.renew(transfer) {
            Some(Audit::ByKey(audit)) => audit.resume(after),
            _ => false,
        }
    }

    /// Whether the open page is this job's, and continues an audited pass at this cursor.
    pub(crate) fn adopt_page(&mut self, transfer: Transfer, after: &Bytes, job: JobId) -> bool {
        let Some(Audit::ByKey(audit)) = self.renew(transfer) else { return false };
        audit.adopt_page(after, job)
    }

    /// Begins a pass at the first key of a slot with these sums. Empty `names` stand for all sums.
    pub(crate) fn begin(
        &mut self,
        transfer: Transfer,
        sums: &[Sum],
        names: &[u64],
    ) -> Result<(), AuditFailure> {
        let audit = KeyAudit::new(sums, names).ok_or(AuditFailure::Inconclusive)?;
        self.insert(transfer, Audit::ByKey(audit));
        Ok(())
    }

    /// Storage has just begun to read the next page in key order.
    pub(crate) fn begin_page(&mut self, transfer: Transfer, job: JobId) {
        if let Some(Audit::ByKey(audit)) = self.renew(transfer) {
            audit.begin_page(job);
        }
    }

    /// Whether a page in key order may be sent with these records and this end. Returns the sum of all records that were not sent. If the
    /// transfer `may_omit` some, the receiver judges that sum.
    pub(crate) fn end_page(
        &mut self,
        transfer: Transfer,
        job: JobId,
        sent: &[HashedItem],
        end: &ListEnd<Bytes>,
        may_omit: bool,
    ) -> Result<u128, AuditFailure> {
        let open = self.find(transfer).ok_or(AuditFailure::Inconclusive)?;
        let Audit::ByKey(audit) = &mut open.audit else { return Err(AuditFailure::Inconclusive) };
        let unsent = audit.end_page(job, sent, end)?;
        if may_omit || transfer.kind == TransferKind::Copy {
            open.idle_ms = COPY_IDLE_MS;
        }
        if *end == ListEnd::Complete {
            if unsent != 0 && !may_omit {
                return Err(AuditFailure::Mismatch);
            }
            // A rebuild repeats its last request if it cannot store the page. That must not cost it the earlier pages.
            open.idle_ms = IDLE_MS;
            if audit.is_first_request() || transfer.kind != TransferKind::Copy {
                self.remove(transfer);
            }
            self.note_match(transfer.slot, transfer.peer, TransferRole::Sender);
        }
        Ok(unsent)
    }

    /// Storage has just begun to read these spans.
    pub(crate) fn begin_spans(
        &mut self,
        transfer: Transfer,
        job: JobId,
        spans: &[HashSpan],
        ranges: &RangeSums,
    ) {
        if !matches!(self.renew(transfer), Some(Audit::ByHash(_))) {
            self.insert(transfer, Audit::ByHash(SpanAudit::default()));
        }
        if let Some(Audit::ByHash(audit)) = self.renew(transfer) {
            audit.begin_page(job, spans, ranges);
        }
    }

    /// Whether a page by hash may be sent with these records and this end.
    pub(crate) fn end_spans(
        &mut self,
        transfer: Transfer,
        job: JobId,
        sent: &[HashedItem],
        end: ListEnd<u32>,
    ) -> Result<(), AuditFailure> {
        let Some(Audit::ByHash(audit)) = self.renew(transfer) else { return Err(AuditFailure::Inconclusive) };
        audit.end_page(job, sent, end)?;
        if end == ListEnd::Complete {
            self.remove(transfer);
            self.note_match(transfer.slot, transfer.peer, TransferRole::Sender);
        }
        Ok(())
    }

    /// Whether no audit needs [`Audits::record_changed`].
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    #[inline(never)]
    pub(crate) fn record_changed(&mut self, slot: Slot, key: &[u8], hash: u64, old: Item, new: Item) {
        let [old, new] = [old, new].map(|item| HashedItem { hash, item });
        for open in self.open.get_mut(&slot).into_iter().flatten() {
            match &mut open.audit {
                Audit::ByKey(audit) => audit.record_changed(key, old, new),
                Audit::ByHash(audit) => audit.record_changed(old, new),
            }
        }
    }

    /// The records of a slot are dropped, or not trusted any more.
    pub(crate) fn records_lost(&mut self, slot: Slot) {
        self.open.remove(&slot);
    }

    /// Returns false if the last transfer with this peer had a mismatch too.
    pub(crate) fn note_mismatch(&mut self, slot: Slot, peer: MemberNumber, role: TransferRole) -> bool {
        self.mismatches.insert((slot, peer, role), self.now_ms).is_none()
    }

    pub(crate) fn note_match(&mut self, slot: Slot, peer: MemberNumber, role: TransferRole) {
        self.mismatches.remove(&(slot, peer, role));
    }

    /// How many transfers wait to be repeated after a mismatch.
    pub(crate) fn mismatches(&self) -> usize {
        self.mismatches.len()
    }

    /// Time passed: drops abandoned audits and old mismatches.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        if now_ms < self.now_ms + EXPIRY_PERIOD_MS {
            return;
        }
        self.now_ms = now_ms;
        self.mismatches.retain(|_, at_ms| now_ms < *at_ms + REPORTED_MS);
        self.open.retain(|_, audits| {
            audits.retain(|open| now_ms < open.used_ms + open.idle_ms);
            !audits.is_empty()
        });
    }

    /// Drops an audit, so that its transfer starts again.
    pub(crate) fn remove(&mut self, transfer: Transfer) {
        let Some(audits) = self.open.get_mut(&transfer.slot) else { return };
        audits.retain(|open| open.transfer != transfer);
        if audits.is_empty() {
            self.open.remove(&transfer.slot);
        }
    }

    fn insert(&mut self, transfer: Transfer, audit: Audit) {
        let audits = self.open.entry(transfer.slot).or_default();
        audits.retain(|open| open.transfer != transfer);
        let of_peer = audits.iter().enumerate().filter(|(_, open)| open.transfer.peer == transfer.peer);
        if of_peer.clone().count() >= AUDITS_PER_PEER.get()
            && let Some((oldest, _)) =
                of_peer.min_by_key(|(_, open)| (open.transfer.kind == TransferKind::Copy, open.used_ms))
        {
            audits.remove(oldest);
        }
        audits.push(OpenAudit { transfer, audit, used_ms: self.now_ms, idle_ms: IDLE_MS });
    }

    fn find(&mut self, transfer: Transfer) -> Option<&mut OpenAudit> {
        self.open.get_mut(&transfer.slot)?.iter_mut().find(|open| open.transfer == transfer)
    }

    /// The audit of a transfer that has made progress.
    fn renew(&mut self, transfer: Transfer) -> Option<&mut Audit> {
        let now_ms = self.now_ms;
        let open = self.find(transfer)?;
        open.used_ms = now_ms;
        Some(&mut open.audit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::version::{DigestKey, Record};

    fn transfer(session: u64) -> Transfer {
        Transfer { slot: Slot::FIRST, peer: MemberNumber(2), kind: TransferKind::Part(session) }
    }

    fn begin(audits: &mut Audits, session: u64) {
        assert_eq!(audits.begin(transfer(session), &[], &[]), Ok(()));
        audits.begin_page(transfer(session), JobId(session));
    }

    fn end(audits: &mut Audits, session: u64) -> Result<(), AuditFailure> {
        audits.end_page(transfer(session), JobId(session), &[], &ListEnd::Complete, false).map(drop)
    }

    #[test]
    fn a_mismatch_is_reported_for_five_minutes() {
        let mut audits = Audits::default();
        audits.note_mismatch(Slot::FIRST, MemberNumber(2), TransferRole::Sender);
        for (now_ms, mismatches) in [(299_000, 1), (300_000, 0)] {
            audits.tick(now_ms);
            assert_eq!(audits.mismatches(), mismatches);
        }
    }

    #[test]
    fn an_evicted_audit_is_inconclusive() {
        let mut audits = Audits::default();
        (0..=AUDITS_PER_PEER.real as u64).for_each(|session| begin(&mut audits, session));
        assert_eq!(
            [0, 1].map(|session| end(&mut audits, session)),
            [Err(AuditFailure::Inconclusive), Ok(())]
        );
    }

    #[test]
    fn writes_that_change_no_audited_sum_do_not_void_a_page() {
        let mut audits = Audits::default();
        let item = Item::new(&DigestKey([0; 16]), Slot::FIRST, b"k", &Record::default());
        begin(&mut audits, 1);
        (0..100_000).for_each(|_| audits.record_changed(Slot::FIRST, b"k", 0, item, item));
        assert_eq!(end(&mut audits, 1), Ok(()));
    }
}
