//! The threads beside the shards. They may wait, for the disk or for other servers, so that no shard has to.

pub(crate) mod control;
pub(crate) mod disk;
pub(crate) mod dns_cache;
pub(crate) mod eviction;
pub(crate) mod feeds;
pub(crate) mod policy;
pub(crate) mod purge;
pub(crate) mod runs;
