//! Backups of a whole cluster. The format is described in `docs/internals/formats/backup.md`.
//!
//! A *chain* is a full backup and the incremental backups that build on it. Each backup has two streams of records in the order
//! of their keys: the *data*, and the *index* with the digests, which the next backup compares with the cluster where
//! the servers cannot tell what has changed. A continuous backup adds *points* to the newest backup.
//!
//! | module | owns |
//! |---|---|
//! | `record`, `object`, `manifest`, `key` | the bytes, and their encryption |
//! | `stream` | records in objects of bounded size, and the merge of a chain's streams |
//! | `catalog`, `contents` | what a location holds, and the namespaces of a backup |
//! | `continuous`, `line` | the timing of a continuous backup, and how it makes a point |
//! | `runs`, `overlay` | how points are stored and merged, and the changes up to one of them |
//! | `saved`, `record_spool` | the entries of a backup or a point; records in a temporary file |
//! | `destinations` | the keyspace into which each keyspace of a backup is restored |
//! | `present` | what a restore would overwrite |
//! | `watch` | noticing flushes and removals during a restore |
//! | `replacement` | the atomic switch of a namespace to restored keys |
//! | `flushes`, `losses` | which backup is the last before a flush, and which ones pruning keeps for that |
//! | `claim` | the marker of a running backup |
//! | `create`, `restore`, `verify`, `prune`, `users` | the operations |

mod catalog;
mod claim;
mod contents;
mod continuous;
mod create;
mod destinations;
mod earlier;
mod error;
mod flushes;
mod key;
mod line;
mod losses;
mod manifest;
mod object;
mod overlay;
mod present;
mod prune;
mod record;
mod record_spool;
mod replacement;
mod restore;
mod runs;
mod saved;
mod stream;
mod users;
mod verify;
mod watch;

#[cfg(test)]
mod tests;

pub use catalog::{BackupState, Catalog, Choice, Listing};
pub use contents::namespace_names;
pub use continuous::{ContinuousBackup, ContinuousEvent};
pub use create::{BackupOptions, Created, back_up, report};
pub use error::BackupError;
pub use flushes::LastBefore;
pub use key::BackupKey;
pub use manifest::{NamespaceKeys, NotedFlush, Point, Summary};
pub use object::Location;
pub use present::{Differences, RestoreMode};
pub use prune::{PruneOptions, Pruned, Retention, prune};
pub use restore::{RestoreOptions, Restored, restore};
pub use saved::SavedCluster;
pub use verify::{Verdict, verify};
