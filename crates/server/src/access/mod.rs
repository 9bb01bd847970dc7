//! Who may connect: secrets, certificates, logins, and the audit trail.

pub(crate) mod audit;
mod client_tls;
pub(crate) mod logins;
pub(crate) mod namespaces;
pub(crate) mod secrets;

pub use client_tls::ClientTls;
pub(crate) use client_tls::{PlainClient, unless_displaced};
