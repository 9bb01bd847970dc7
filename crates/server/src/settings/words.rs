//! Settings that are one of a few words.

use clap::ValueEnum;
use clockwise_core::shard::{Durability, Rmw};

/// When a write counts as acknowledged, by name.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum DurabilityName {
    /// After the sync of the commit log
    #[value(alias = "always")]
    Sync,
    /// At once; the log is synced from time to time
    #[value(alias = "everysec")]
    Periodic,
}

impl From<DurabilityName> for Durability {
    fn from(name: DurabilityName) -> Durability {
        match name {
            DurabilityName::Sync => Durability::Sync,
            DurabilityName::Periodic => Durability::Periodic,
        }
    }
}

/// The text that `--durability` reads.
pub fn durability_text(durability: Durability) -> &'static str {
    match durability {
        Durability::Sync => "sync",
        Durability::Periodic => "periodic",
    }
}

/// How changes of a value take effect, by name.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum RmwName {
    /// A majority of the owners decides on each
    Linearizable,
    /// The first owner that is up applies them alone
    Available,
}

impl From<RmwName> for Rmw {
    fn from(name: RmwName) -> Rmw {
        match name {
            RmwName::Linearizable => Rmw::Linearizable,
            RmwName::Available => Rmw::Available,
        }
    }
}

/// The text that `--rmw` reads.
pub fn rmw_text(rmw: Rmw) -> &'static str {
    match rmw {
        Rmw::Linearizable => "linearizable",
        Rmw::Available => "available",
    }
}

/// How logs are written.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LogFormat {
    /// One line of text each
    #[default]
    #[value(alias = "plain")]
    Text,
    /// One JSON object a line
    Json,
}
