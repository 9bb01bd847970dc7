//! Reads a page of a slot's records, on another thread than the shard's.

use super::Done;
use crate::engine::Scan;
use clockwise_core::{
    records::slot::Slot,
    records::storage::{JobId, LoadError, Page, PageEnd, PageLimit},
};

pub(crate) struct ScanJob {
    pub(crate) id: JobId,
    pub(crate) slot: Slot,
    pub(crate) scan: Scan,
    pub(crate) limit: PageLimit,
}

impl ScanJob {
    pub(super) fn run(mut self) -> Done {
        let (mut scanned, mut damaged) = (Vec::new(), Vec::new());
        let result = match self.scan.next_page_past_damage(self.limit, &mut scanned, &mut damaged) {
            Ok(_) if !damaged.is_empty() => Err(LoadError::Damaged),
            result => result,
        };
        let page = Page {
            job: self.id,
            slot: self.slot,
            records: scanned.into_iter().map(|it| (it.key, it.record)).collect(),
            result: result.map(|more| if more { PageEnd::More } else { PageEnd::Done }),
        };
        Done::Scan { page, damaged }
    }
}
