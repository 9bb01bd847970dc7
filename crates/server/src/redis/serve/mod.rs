//! The sockets: accepts clients, and reads their input.

mod accept;
mod input;
mod migration;
mod reads;
mod task;
mod tls_accept;

pub(crate) use accept::accept;
pub(crate) use task::{adopt, welcome};
pub(crate) use tls_accept::accept_with_tls;
