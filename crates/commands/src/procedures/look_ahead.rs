//! Prefetching for key scans: pages that a scan requests before it needs them.
//!
//! A page never reaches beyond its cell. With few keys, listing one cell after another would take 16 round trips between the
//! servers, which is slow across data centres. So once a whole cell has fitted into one page, the first pages of the next cells
//! are requested concurrently. A prefetch that fails is forgotten, and the page is requested again when the scan reaches it.

use crate::limits::PREFETCHING_SCANS;
use alloc::{collections::BTreeMap, sync::Arc};
use clockwise_core::protocol::request::KeyPage;

/// Counts the scans of a server that prefetch.
#[derive(Clone, Debug, Default)]
#[allow(clippy::redundant_allocation, reason = "the inner count is that of the permits")]
pub struct Permits(Arc<Arc<()>>);

/// The first pages of the next cells of one scan.
#[derive(Debug, Default)]
pub(super) struct LookAhead {
    /// The first page of each cell. `None`: it has not arrived.
    pages: BTreeMap<u16, Option<KeyPage>>,
    /// The scan waits for the first page of this cell.
    awaited: Option<u16>,
    /// Kept until the scan ends: a scan prefetches only once.
    permit: Option<Arc<()>>,
}

/// The state of the first page of a cell.
#[derive(Debug)]
pub(super) enum FirstPage {
    Here(KeyPage),
    Coming,
    Missing,
}

impl LookAhead {
    /// Notes that the first pages of these cells are requested. False if the scan may not prefetch them.
    pub(super) fn begin(&mut self, cells: &[u16], permits: &Permits) -> bool {
        // `Permits` itself holds one reference, so the count is the number of prefetching scans plus one.
        if self.permit.is_some() || cells.len() < 2 || Arc::strong_count(&*permits.0) > PREFETCHING_SCANS {
            return false;
        }
        self.permit = Some(Arc::clone(&*permits.0));
        self.pages.extend(cells.iter().map(|cell| (*cell, None)));
        true
    }

    /// Removes and returns the first page of a cell that the scan has reached, or tells why there is none.
    pub(super) fn take(&mut self, cell: u16) -> FirstPage {
        match self.pages.remove(&cell) {
            Some(Some(page)) => FirstPage::Here(page),
            Some(None) => {
                self.awaited = Some(cell);
                FirstPage::Coming
            }
            None => FirstPage::Missing,
        }
    }

    /// Stores the prefetched page of a cell. Returns whether the scan is waiting for that page.
    pub(super) fn arrived(&mut self, cell: u16, page: Option<KeyPage>) -> bool {
        match page {
            Some(page) => self.pages.insert(cell, Some(page)),
            _ => self.pages.remove(&cell),
        };
        self.awaited.take_if(|awaited| *awaited == cell).is_some()
    }

    /// Memory of the keys.
    pub(super) fn memory_bytes(&self) -> usize {
        let keys = self.pages.values().flatten().flat_map(|page| &page.keys);
        keys.map(|key| key.len() + size_of_val(key)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn pages_wait_for_their_turn_and_failed_ones_are_asked_for_again() {
        let mut ahead = LookAhead::default();
        assert!(ahead.begin(&[1, 2, 3], &Permits::default()));
        assert!(matches!(ahead.take(1), FirstPage::Coming));
        assert!(!ahead.arrived(2, None));
        assert!(!ahead.arrived(3, Some(KeyPage::default())));
        assert!(ahead.arrived(1, Some(KeyPage::default())));
        let pages = [1, 2, 3].map(|cell| ahead.take(cell));
        assert!(matches!(pages, [FirstPage::Here(_), FirstPage::Missing, FirstPage::Here(_)]));
    }

    #[test]
    fn only_a_few_walks_look_ahead_at_a_time() {
        let permits = Permits::default();
        let mut scans: Vec<LookAhead> = (0..PREFETCHING_SCANS).map(|_| LookAhead::default()).collect();
        assert!(scans.iter_mut().all(|scan| scan.begin(&[1, 2], &permits)));
        assert!(!LookAhead::default().begin(&[1, 2], &permits));
        scans.pop();
        assert!(LookAhead::default().begin(&[1, 2], &permits));
    }
}
