//! The sizes of clusters, and how clients reach them.

use clap::ValueEnum;
use std::{fmt, str::FromStr};

/// Copies of each key, which is also the number of servers in each cluster of a control.
pub const COPIES: u16 = 3;
/// The most shards of all servers together. The control has one process for each.
const MOST_THREADS: u16 = 96;

/// The servers of one cluster, and the shards of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterSize {
    /// A multiple of [`COPIES`].
    pub servers: u16,
    /// Threads that serve requests in each server.
    pub shards: u16,
}

impl FromStr for ClusterSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (servers, shards) = text.split_once('x').unwrap_or((text, "1"));
        match (servers.parse(), shards.parse()) {
            (Ok(servers @ COPIES..=MOST_THREADS), Ok(shards @ 1..=16))
                if servers % COPIES == 0 && servers * shards <= MOST_THREADS =>
            {
                Ok(Self { servers, shards })
            }
            _ => Err(format!(
                "not a multiple of {COPIES} servers with 1 to 16 shards each, {MOST_THREADS} in all"
            )),
        }
    }
}

impl fmt::Display for ClusterSize {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} servers", self.servers)?;
        if self.shards > 1 { write!(f, " with {} shards", self.shards) } else { Ok(()) }
    }
}

/// What the servers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Software {
    /// Clockwise with `durability = periodic`.
    Clockwise,
    /// Clockwise with `durability = sync`, and what may slow one of its servers.
    Synced(Option<Slowness>),
    /// Redis Cluster. Every third server is a primary, and the next two are its replicas.
    Redis,
}

/// Why a server is slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Slowness {
    /// It runs for only 10 of every 50 ms
    Cpu,
    /// Each sync of its commit log takes 50 ms more; needs strace
    Disk,
    /// Each round trip to another server takes 50 ms more
    Link,
}

/// Where clients send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Access {
    /// To the server that CLUSTER SLOTS names for the key
    Routed,
    /// To the plain port of any server
    Plain,
}

/// Separate clusters of one size, which divide the keys among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Topology {
    /// What the servers run.
    pub software: Software,
    /// The number of clusters.
    pub clusters: u16,
    /// The size of each.
    pub size: ClusterSize,
}

impl Topology {
    /// One cluster.
    pub fn one(software: Software, size: ClusterSize) -> Self {
        Self { software, clusters: 1, size }
    }

    /// Threads that serve requests, in all servers.
    pub fn threads(self) -> u16 {
        self.clusters * self.size.servers * self.size.shards
    }

    /// Linear scaling on the same cores: as many threads, in separate clusters of three servers with one shard.
    pub fn control(self) -> Self {
        Self { clusters: self.threads() / COPIES, size: ClusterSize { servers: COPIES, shards: 1 }, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterSize, Software, Topology};

    #[test]
    fn a_control_has_as_many_threads() {
        let control = |text: &str| Topology::one(Software::Clockwise, text.parse().unwrap()).control();
        assert_eq!(control("12"), control("3x4"));
        assert_eq!((control("12").clusters, control("12").threads()), (4, 12));
        for text in ["", "0", "4", "3x0", "3x17", "99", "12x16", "3x4x1"] {
            assert!(text.parse::<ClusterSize>().is_err(), "{text}");
        }
    }
}
