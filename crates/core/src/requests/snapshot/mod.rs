//! Snapshots of a cell, from which backups and exports read each slot as it was at one moment (rule R60).
//!
//! Each owner *pins* its records and open proposals, and acknowledges no later write until all owners have pinned theirs. So the pins are
//! what a power cut at that moment would leave, and the reader recovers from them as the owners would.
//!
//! | file | owns |
//! |---|---|
//! | `query` | the questions and answers, and their bytes |
//! | `lookup` | answers from a pin, on a thread that may wait for the disk |
//! | `pins` | the pins of a shard, and the pause of its acknowledgements |
//! | `changes` | what has changed since an earlier snapshot |
//! | `service` | takes a snapshot for a client, and passes the client's questions to the owners |
//! | `reader` | in the client: joins the pins of a majority |

mod changes;
mod committed;
mod lookup;
mod pins;
mod query;
mod reader;
mod service;

pub use changes::CellChanges;
pub use committed::Committed;
pub use query::{Position, SnapshotQuery, SnapshotQuestion, SnapshotSources};
pub use reader::{JoinedRecord, NoMajority, SnapshotReader, SnapshotRelay};
pub(crate) use service::SnapshotService;
