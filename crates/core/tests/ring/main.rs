//! The ring: balance of load, layouts and the routing map.

mod balance;
mod cluster;
mod layout;
mod map;
mod measure;
