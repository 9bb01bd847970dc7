//! The users of a Redis, from an ACL file, a `redis.conf` or the output of `ACL LIST`.
//!
//! | file | owns |
//! |---|---|
//! | `lines` | the forms of the text |
//! | `rules` | rules that give a user no more rights here than in Redis |

mod lines;
mod rules;

#[cfg(test)]
mod tests;

pub use lines::AclFile;
pub use rules::RedisUser;
pub(crate) use rules::command_named;
