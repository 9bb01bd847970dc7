//! What a client has chosen or proven: its user, its database, its levels, and the transaction that it is sending. Also
//! whether its connection is still open.

mod database;
mod environment;
mod lifecycle;
mod login;
mod random;
mod settings;
mod tenancy;
mod transaction;

pub(super) use environment::environment;
pub(super) use lifecycle::ConnectionLifecycle;
pub(super) use login::{CLUSTER_SECRET, Login};
pub(super) use random::random_cursor;
pub(super) use settings::{Session, Silence};
pub(super) use tenancy::{Entrance, Tenancy};
pub(super) use transaction::{DueTransaction, Transaction};
