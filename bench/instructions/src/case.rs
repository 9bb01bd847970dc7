//! The kinds of request that are measured, and the work that callgrind counts.

use crate::{cluster::Cluster, namespace::Senders, workload::Workload};
use anyhow::Result;
use clap::ValueEnum;
use clockwise_core::protocol::request::{Level, Need};

/// Commands that a client sends together.
pub const DEPTH: u64 = 16;

/// A kind of request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Case {
    /// `SET` at a quorum
    Set,
    /// `GET` at a quorum
    Get,
    /// `SET` at a sloppy quorum
    SetSloppy,
    /// `GET` in the same way
    GetSloppy,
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
    /// `GET` at a quorum, through a server that does not own the key
    GetForwarded,
    /// `SET` in the same way
    SetForwarded,
    /// `INCR` in the same way
    IncrForwarded,
    /// `SET` in a namespace, from 16 connections at a time
    NamespaceSet,
    /// `INCR` in the same way
    NamespaceIncr,
    /// `SET` and `GET` in turn, in the pipeline of one connection of a namespace
    NamespacePipeline,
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
            Case::SetSloppy => "sloppy SET",
            Case::GetSloppy => "sloppy GET",
            Case::GetOne => "GET at R = 1",
            Case::GetCold => "GET, tables",
            Case::SetEx => "SET … EX",
            Case::SetNew => "SET, new key",
            Case::Incr => "INCR",
            Case::SetIncr => "SET and INCR",
            Case::GetForwarded => "forwarded GET",
            Case::SetForwarded => "forwarded SET",
            Case::IncrForwarded => "forwarded INCR",
            Case::NamespaceSet => "namespace SET",
            Case::NamespaceIncr => "namespace INCR",
            Case::NamespacePipeline => "namespace pipe",
            Case::Node => "whole server",
        }
    }

    fn is_forwarded(self) -> bool {
        matches!(self, Case::GetForwarded | Case::SetForwarded | Case::IncrForwarded)
    }

    /// `None` in the sharded keyspace.
    fn senders(self) -> Option<Senders> {
        match self {
            Case::NamespaceSet | Case::NamespaceIncr => Some(Senders::Many),
            Case::NamespacePipeline => Some(Senders::One),
            _ => None,
        }
    }

    /// The servers that the client does not talk to.
    pub fn other_servers(self) -> u64 {
        if self.is_forwarded() { 3 } else { 2 }
    }

    /// Keys that exist before anything is counted.
    pub fn keys(self) -> u64 {
        if self.is_forwarded() || self.senders().is_some() { 64 * DEPTH } else { 256 * DEPTH }
    }

    /// Requests that are counted.
    pub fn requests(self) -> u64 {
        2 * self.keys()
    }

    fn level(self) -> Level {
        match self {
            Case::GetOne => Level { need: Need::One, strict: false },
            Case::SetSloppy | Case::GetSloppy => Level::SLOPPY,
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
        let mut cluster = Cluster::new(1 + self.other_servers() as u32, self.senders())?;
        let mut workload = Workload::new(self, |key| !self.is_forwarded() || !cluster.first_owns(key));
        for first in (0..self.keys()).step_by(DEPTH as usize) {
            let pipeline = workload.preparing(first);
            pipeline.check(&cluster.serve(0, &pipeline.input, Level::DEFAULT))?;
        }
        if self == Case::GetCold {
            cluster.move_to_tables();
        }
        for batch in 0..self.requests() / DEPTH {
            let pipeline = workload.counted(batch * DEPTH);
            let at = if self.is_forwarded() { 0 } else { batch as usize % 3 };
            pipeline.check(&cluster.measured_requests(at, &pipeline.input, self.level()))?;
        }
        Ok(())
    }
}
