//! The commands that start no request: those about the connection, its transaction, the server, its users and the cluster.
//!
//! Each gets what it reads or changes, and returns a [`LocalReply`]. None writes to the connection or knows the order of replies.

pub(super) mod admin;
pub(super) mod authentication;
pub(super) mod client;
mod config;
mod feeds;
pub(super) mod key_reports;
mod namespaces;
pub(super) mod prove;
mod reply;
mod scripts;
pub(super) mod server;
pub(super) mod transaction;
mod users;

pub(super) use reply::LocalReply;
pub(super) use scripts::ScriptRunner;
