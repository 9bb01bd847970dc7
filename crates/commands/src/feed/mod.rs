//! Change feeds: turns the pages that `core` lists into changes for a consumer, and keeps the positions that consumers acknowledge.
//!
//! The functions are asynchronous, and do their I/O through a [`FeedCluster`]. So the server and the simulator run the same code.
//!
//! | file | owns |
//! |---|---|
//! | `source` | a feed, the cluster that it is read from, and the errors |
//! | `position` | a consumer's place in all cells, and its text |
//! | `acknowledged` | the stored positions of a feed |
//! | `change` | one change, and its line of JSON |
//! | `read` | the next changes |

mod acknowledged;
mod change;
mod position;
mod read;
mod source;

pub use acknowledged::{Acknowledged, FeedProgress};
pub use change::{FeedChange, FeedVersion};
pub use position::FeedPosition;
pub use read::{FeedBatch, FeedRead};
pub use source::{Feed, FeedCluster, FeedError, FeedRequest};
