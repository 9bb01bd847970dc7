//! Writes entries to a Redis or a Redis Cluster. Each key is replaced atomically, so every write may be repeated.
//!
//! | file | owns |
//! |---|---|
//! | `commands` | the commands that build a value |
//! | `target` | masters and connections |
//! | `staged` | collections that are too large for one transaction |
//! | `writer` | batches and retries |

mod commands;
mod staged;
mod target;
mod writer;

pub use target::RedisTarget;
pub use writer::{RedisWriter, SentToRedis};
