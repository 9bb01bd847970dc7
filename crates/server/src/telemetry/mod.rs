//! What the server counts and remembers about its own work.

pub(crate) mod condition;
mod copy_rate;
pub(crate) mod cpu_time;
mod flushes;
mod fullness;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod hot_keys;
pub(crate) mod metrics;
pub(crate) mod namespace_clients;
mod own_load;
pub(crate) mod recent;
pub(crate) mod slow_log;
pub(crate) mod space_events;
pub(crate) mod usage;

pub(crate) use own_load::OwnLoad;
