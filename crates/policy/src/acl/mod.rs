//! Users and their rights, in the rule language of Redis 7. `docs/security/users.md` describes the rules.
//!
//! | module | contents |
//! |---|---|
//! | `limits`, `password` | limits; hashes of passwords |
//! | `redis_commands`, `catalog` | the names that rules may use; a number for each command |
//! | `denial` | why a command is refused |
//! | `rule` | the syntax of rules |
//! | `command_rights`, `key_rights`, `credentials` | the three parts of a user |
//! | `user`, `role`, `users` | one user, the short forms of rules, and all users |

mod catalog;
mod command_rights;
mod credentials;
mod denial;
mod key_rights;
mod limits;
mod password;
mod redis_commands;
mod role;
mod rule;
mod user;
mod users;

#[cfg(test)]
mod tests;

pub use denial::Denial;
pub use key_rights::KeyAccess;
pub use password::PasswordHash;
pub use role::Role;
pub use rule::Rules;
pub use user::{DEFAULT_USER, User};
pub use users::Users;
