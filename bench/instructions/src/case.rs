//! The kinds of request that are measured.

use crate::namespace::Senders;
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

    /// Whether the client talks to a server that does not own the keys.
    pub fn is_forwarded(self) -> bool {
        matches!(self, Case::GetForwarded | Case::SetForwarded | Case::IncrForwarded)
    }

    /// `None` in the sharded keyspace.
    pub fn senders(self) -> Option<Senders> {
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

    /// The level of the counted requests.
    pub fn level(self) -> Level {
        match self {
            Case::GetOne => Level { need: Need::One, strict: false },
            Case::SetSloppy | Case::GetSloppy => Level::SLOPPY,
            _ => Level::DEFAULT,
        }
    }
}
