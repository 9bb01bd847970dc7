//! Certificates and TLS configurations, for servers and for the command line.
#![forbid(unsafe_code)]

pub mod client;
pub mod secret_key;
