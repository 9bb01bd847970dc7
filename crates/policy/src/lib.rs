//! The policy: one document with the users and the settings of the whole cluster. No I/O.
#![forbid(unsafe_code)]

mod acl;

pub use acl::{DEFAULT_USER, Denial, KeyAccess, PasswordHash, Role, Rules, User, Users};
