//! A stream as the items of a collection, in the order of their keys: the entries, the head, the groups, and then the consumers and pending
//! entries of each group. See `docs/internals/formats/streams.md`. The commands are in the family `streams`.

mod builder;
mod id;
pub(crate) mod items;
mod state;

pub use builder::{StreamBuilder, StreamError};
pub use id::StreamId;
pub use items::{ConsumerTimes, GroupPosition, PendingEntry, StreamEntry, StreamHead};
pub use state::{GroupState, StreamState};
