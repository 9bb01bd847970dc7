//! The inputs and outputs of a shard: requests, messages between servers, and effects.
//!
//! | module | contents |
//! |---|---|
//! | [`request`] | requests and replies of clients |
//! | `level_text` | levels as text |
//! | [`message`] | messages between servers |
//! | [`outbox`] | all effects of a shard |
//! | `task` | what state machines ask of each other, and what waits for the disk |

mod level_text;
pub mod message;
pub mod outbox;
pub mod request;
pub(crate) mod task;
