//! Lists the records of a cell that have changed since a reader's position, for change feeds and incremental backups (rules R150 to R152).
//!
//! Servers keep nothing of a reader. A [`CellPosition`] says all that the next question needs, so any server can ask it.
//!
//! | file | owns |
//! |---|---|
//! | `position` | how far a reader has come, and how the members' reports move that on |
//! | `query` | the question |
//! | `report` | what one member knows of its arrivals since a position |
//! | `rows` | one member's changed records |
//! | `page` | the members' rows, compared |
//! | `moment` | the slots that have changed between two snapshots |
//! | `service` | the questions that wait for members |

mod moment;
mod page;
mod position;
mod query;
mod report;
mod rows;
mod service;

pub(crate) use moment::MomentReport;
pub use page::{ChangePage, ChangedKey, PageRefusal};
pub use position::{CellPosition, PagedPosition};
pub use query::{ChangesQuery, Selection};
pub(crate) use service::FeedService;
