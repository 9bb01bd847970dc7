//! Operating a cluster from outside: a blocking client, the answers of servers, and changes of the layout.
#![forbid(unsafe_code)]
#![allow(missing_docs)]

pub mod address;
pub mod amounts;
pub mod change;
pub mod client;
pub mod contacts;
pub mod hex;
pub mod members;
pub mod names;
pub mod replicas;
pub mod table;
pub mod view;
pub mod weights;
