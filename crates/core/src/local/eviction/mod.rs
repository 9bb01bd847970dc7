//! The decisions of eviction (rule R48): which keys of a cell go, and by which request. The caller measures the disk, reads the cell,
//! sends the deletes and has the tables merged.
//!
//! | file | owns |
//! |---|---|
//! | `policy` | the setting |
//! | `quota` | the size limit of a namespace, which its proposer enforces |
//! | `choice` | the order of keys, how many of them go, and their deletes |
//! | `uses` | the scores of LRU and LFU, and the sketch that holds them |
//! | `sweeps` | the deletes of their pages |

mod choice;
mod policy;
mod quota;
mod sweeps;
mod uses;

pub use choice::{Census, Choice, Order};
pub use policy::{Eviction, Rank};
pub use quota::Quota;
pub use sweeps::{PageGroup, Sweeps};
pub(crate) use uses::{FRESH_PART, UseSketch};
pub use uses::{UseOrder, UseScope, UseTracking, fresh_from};

/// Why eviction frees no space although space is short.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blocked {
    /// A backup keeps replaced tables on the disk.
    Backup,
    /// Other files take the space.
    OtherFiles,
    /// The merged table would not fit.
    NoSpaceToMerge,
    /// The merge has failed.
    MergeFails,
    /// The deletes have failed.
    DeletesFail,
    /// Tombstones take the space.
    Tombstones,
    /// Too few keys have an expiry.
    NoExpiringKeys,
    /// There are too few keys.
    NoKeys,
}

impl Blocked {
    /// A sentence without its full stop, for errors, status and logs.
    pub fn text(self) -> &'static str {
        match self {
            Blocked::Backup => "eviction waits for the end of a backup, which keeps old files on the disk",
            Blocked::OtherFiles => {
                "eviction has stopped, because other files or the reserve leave room for less than half of the data"
            }
            Blocked::NoSpaceToMerge => "eviction has too little free space to merge tables",
            Blocked::MergeFails => "eviction cannot merge tables, because they are damaged or the disk fails",
            Blocked::DeletesFail => "eviction cannot delete, because too few owners answer or have space",
            Blocked::Tombstones => "eviction waits for garbage collection, which needs all owners",
            Blocked::NoExpiringKeys => "eviction is volatile, and too few keys have an expiry",
            Blocked::NoKeys => "eviction finds too few keys to free space",
        }
    }
}
