//! Who may connect: secrets, certificates, logins, and the audit trail. And how much each client may use.

pub(crate) mod audit;
pub(crate) mod budgets;
mod client_tls;
pub(crate) mod logins;
pub(crate) mod namespaces;
pub(crate) mod secrets;

pub use client_tls::ClientTls;
pub(crate) use client_tls::{PlainClient, unless_displaced};
