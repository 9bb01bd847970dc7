//! Operating a cluster from outside, for the command line and for automatic scaling. Calls block. This crate reads no
//! flags, prints nothing and opens no files.
//!
//! | module | owns |
//! |---|---|
//! | [`client`] | a small Redis client, and the health checks over HTTP |
//! | `credentials`, [`proof`] | user, password and TLS of a client; the login by cluster secret |
//! | [`view`] | the replies of servers: status, identity, metrics |
//! | [`members`] | requests to all members of a cluster |
//! | [`survey`], [`findings`], [`owners`], `grade` | the status of all members, and what is wrong with the cluster, and which owners take no writes |
//! | `held_back` | what garbage collection waits for |
//! | [`tolerance`] | which failures a layout survives |
//! | [`contacts`] | connections to explicitly listed servers, and introducing them to each other |
//! | [`init`], [`grow`] | the first layout; the steps that make all servers of a list members |
//! | [`change`] | changes of the layout: plan, proposal, progress, recovery |
//! | [`rejoin`] | the return of a member that has lost its disk |
//! | [`backup`], [`restore`] | checkpoints of running servers, and the layout of a restored cluster |
//! | [`verify`] | the comparison of the values that all owners store |
//! | [`replicas`], `weights`, [`names`] | replica counts, weights, and names of members, data centres and racks |
//! | [`address`], [`amounts`], [`hex`] | addresses, sizes, times and bytes as text |
//! | [`error`], [`reply_error`] | the error type; what the error replies of servers mean |
//! | [`random`] | random bytes for ids, keys and seeds |
#![forbid(unsafe_code)]
// The printing macros panic if the output is closed, and block while its reader is slow.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod address;
pub mod amounts;
pub mod backup;
pub mod change;
pub mod client;
pub mod contacts;
mod credentials;
pub mod error;
pub mod findings;
mod grade;
pub mod grow;
mod held_back;
pub mod hex;
pub mod init;
pub mod members;
pub mod names;
pub mod owners;
pub mod proof;
pub mod random;
pub mod rejoin;
pub mod replicas;
pub mod reply_error;
pub mod restore;
pub mod survey;
pub mod tolerance;
pub mod verify;
pub mod view;
mod weights;

pub use credentials::Credentials;

#[cfg(test)]
mod fixtures;
