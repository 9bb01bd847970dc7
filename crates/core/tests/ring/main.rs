//! The ring: balance of load, layouts and the routing map.

mod allocated;
mod balance;
mod churn;
mod cluster;
mod layout;
mod map;
mod measure;
mod pins;
