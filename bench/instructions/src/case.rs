//! The kinds of request that are measured, and the work that callgrind counts.

use crate::{cluster::Cluster, workload::Workload};
use anyhow::Result;
use clap::ValueEnum;
use clockwise_core::request::{Level, Need};

/// Commands that a client sends together.
pub const DEPTH: u64 = 16;
/// Requests that are counted.
pub const REQUESTS: u64 = 512 * DEPTH;
/// Keys that exist before anything is counted.
pub const KEYS: u64 = 256 * DEPTH;

/// A kind of request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Case {
    /// `SET` at a quorum
    Set,
    /// `GET` at a quorum
    Get,
    /// `GET` at R = 1
    GetOne,
    /// `GET` at a quorum, of keys in tables that the page cache has
    GetCold,
    /// `SET` with an expiry
    SetEx,
    /// `SET` of a key that does not exist
    SetNew,
    /// `INCR` of a counter
    Incr,
    /// `SET` and `INCR` of each key in turn
    SetIncr,
    /// `SET` and `GET` in turn, over a socket to one whole server
    Node,
}

impl Case {
    /// The name on the command line and in the file.
    pub fn name(self) -> String {
        self.to_possible_value().expect("no case is hidden").get_name().to_owned()
    }

    /// The name in the printed table.
    pub fn title(self) -> &'static str {
        match self {
            Case::Set => "quorum SET",
            Case::Get => "quorum GET",
            Case::GetOne => "GET at R = 1",
            Case::GetCold => "GET, tables",
            Case::SetEx => "SET … EX",
            Case::SetNew => "SET, new key",
            Case::Incr => "INCR",
            Case::SetIncr => "SET and INCR",
            Case::Node => "whole server",
        }
    }

    fn level(self) -> Level {
        match self {
            Case::GetOne => Level { need: Need::One, strict: false },
            _ => Level::DEFAULT,
        }
    }

    /// Prepares all keys, then serves the requests that callgrind counts.
    pub fn serve(self) -> Result<()> {
        if self == Case::Node {
            #[cfg(feature = "node")]
            return crate::node::serve();
            #[cfg(not(feature = "node"))]
            anyhow::bail!("this case needs the feature `node`");
        }
        let _cache = clockwise_heap::ThreadCache::start();
        let (mut cluster, mut workload) = (Cluster::new()?, Workload::new(self));
        for first in (0..KEYS).step_by(DEPTH as usize) {
            let pipeline = workload.preparing(first);
            pipeline.check(&cluster.serve(0, &pipeline.input, Level::DEFAULT))?;
        }
        if self == Case::GetCold {
            cluster.move_to_tables();
        }
        for batch in 0..REQUESTS / DEPTH {
            let pipeline = workload.counted(batch * DEPTH);
            pipeline.check(&cluster.measured_requests(batch as usize % 3, &pipeline.input, self.level()))?;
        }
        Ok(())
    }
}
