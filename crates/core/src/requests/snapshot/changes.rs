//! What has changed in a cell since an earlier snapshot (rule R153).

use super::query::SnapshotSources;
use crate::{
    base::ids::MemberNumber,
    requests::feed::{CellPosition, MomentReport},
    time::hlc::Hlc,
};
use alloc::vec::Vec;

/// How a snapshot differs from an earlier one. The lists have one element for each slot of the cell.
#[derive(Debug)]
pub struct CellChanges {
    /// For the next snapshot.
    pub position: CellPosition,
    /// See [`list_only`](super::SnapshotReader::list_only). `None`: nothing has changed. Zero: any key may have changed.
    pub since: Vec<Option<Hlc>>,
    /// The keys of the sharded keyspace and of the namespace, as one owner counts them. Some may have expired.
    pub keys: Vec<[u64; 2]>,
}

impl CellChanges {
    /// A member that catches up is taken out of the sources if the others are enough, because its arrivals have old times.
    pub(super) fn of(
        earlier: &CellPosition,
        mut reports: Vec<MomentReport>,
        sources: &mut SnapshotSources,
    ) -> CellChanges {
        let is_fit = |owner: &MemberNumber| reports.iter().any(|it| it.member == *owner && !it.is_behind);
        if sources
            .slots
            .iter()
            .all(|(majority, owners)| owners.iter().filter(|it| is_fit(it)).count() >= *majority)
        {
            sources.slots.iter_mut().for_each(|(_, owners)| owners.retain(is_fit));
            reports.retain(|it| !it.is_behind);
        }
        let keys = |(at, (_, owners)): (usize, &(usize, Vec<MemberNumber>))| {
            reports
                .iter()
                .find(|it| owners.first() == Some(&it.member))
                .map_or([0; 2], |it| it.slots[at].keys)
        };
        CellChanges {
            position: earlier.at_moment(&reports, sources.wall_ms),
            since: earlier.changes_until(&reports, sources.wall_ms),
            keys: sources.slots.iter().enumerate().map(keys).collect(),
        }
    }
}
