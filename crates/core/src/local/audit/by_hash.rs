//! The sender's audit of the ranges of a large slot.

use super::{
    by_key::HashedItem,
    page::{AuditFailure, OpenPage},
};
use crate::{
    records::tree::{HashSpan, POINT_HASH_BITS, RangeSums},
    records::{list_end::ListEnd, storage::JobId},
};
use alloc::vec::Vec;
use core::num::Wrapping;

/// A point hash, and what it adds to the sum of its range.
type RangeItem = (u32, Wrapping<u64>);

fn range_item(HashedItem { hash, item }: HashedItem) -> RangeItem {
    ((hash >> (u64::BITS - POINT_HASH_BITS)) as u32, Wrapping((item.digest >> u32::BITS) as u64))
}

/// What the records in a span must add up to.
#[derive(Clone, Copy, Debug)]
struct SpanSum {
    span: HashSpan,
    sum: Wrapping<u64>,
}

impl SpanSum {
    fn add(&mut self, (hash, value): RangeItem) {
        if (self.span.from..self.span.to).contains(&hash) {
            self.sum += value;
        }
    }
}

/// Checks each span when a page has passed its end.
#[derive(Debug, Default)]
pub(super) struct SpanAudit {
    /// The rest of the span in which the last page has ended. Storage has no sum for a part of a range.
    rest: Option<SpanSum>,
    /// The spans of the open page, when its read began.
    unsent: Vec<SpanSum>,
    page: Option<OpenPage<RangeItem>>,
}

impl SpanAudit {
    /// If the sum of a span is not known, the page will be inconclusive.
    pub(super) fn begin_page(&mut self, job: JobId, spans: &[HashSpan], ranges: &RangeSums) {
        let with_sum = |&span: &HashSpan| match self.rest {
            Some(rest) if rest.span == span => Some(rest),
            _ => Some(SpanSum { span, sum: Wrapping(ranges.sum_of(span)?) }),
        };
        if let Some(unsent) = spans.iter().map(with_sum).collect() {
            (self.unsent, self.page) = (unsent, Some(OpenPage::new(job)));
        }
    }

    pub(super) fn record_changed(&mut self, old: HashedItem, new: HashedItem) {
        let ((hash, old), (_, new)) = (range_item(old), range_item(new));
        if let Some(rest) = &mut self.rest {
            rest.add((hash, new - old));
        }
        if let Some(page) = &mut self.page {
            page.note((hash, new - old));
        }
    }

    pub(super) fn end_page(
        &mut self,
        job: JobId,
        sent: &[HashedItem],
        end: ListEnd<u32>,
    ) -> Result<(), AuditFailure> {
        let changes = OpenPage::close(&mut self.page, job)?;
        self.rest = None;
        for mut unsent in core::mem::take(&mut self.unsent) {
            sent.iter().copied().map(range_item).for_each(|(hash, value)| unsent.add((hash, -value)));
            if let ListEnd::More(next) = end
                && next < unsent.span.to
            {
                unsent.span.from = unsent.span.from.max(next);
                changes.into_iter().for_each(|change| unsent.add(change));
                self.rest = Some(unsent);
                break;
            }
            if unsent.sum.0 != 0 {
                return Err(AuditFailure::Mismatch);
            }
        }
        Ok(())
    }
}
