//! Settings that are one of a few words.

use clap::ValueEnum;
use clockwise_core::shard::Durability;
use clockwise_store::Compression;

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

/// When links between servers are encrypted.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerEncryption {
    /// Unless both servers listen for other servers on loopback
    Auto,
    /// On loopback too
    Always,
}

impl PeerEncryption {
    /// The text that `--peer-encryption` reads.
    pub fn text(self) -> &'static str {
        match self {
            PeerEncryption::Auto => "auto",
            PeerEncryption::Always => "always",
        }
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

/// Level of zstd if none is given.
const ZSTD_LEVEL: u8 = 3;

/// Reads `none`, `lz4`, `zstd` or `zstd:LEVEL`.
pub fn parse_compression(text: &str) -> Result<Compression, String> {
    let lower = text.trim().to_ascii_lowercase();
    match lower.split_once(':') {
        None if ["none", "no", "off", "false"].contains(&lower.as_str()) => Ok(Compression::None),
        None if lower == "lz4" => Ok(Compression::Lz4),
        None if ["zstd", "zstandard"].contains(&lower.as_str()) => {
            Ok(Compression::Zstd { level: ZSTD_LEVEL })
        }
        Some(("zstd", level)) => match level.parse() {
            Ok(level @ 1..=19) => Ok(Compression::Zstd { level }),
            _ => Err(format!("`{text}`: the level of zstd is a number from 1 to 19")),
        },
        _ => Err(format!("`{text}` is no compression: write none, lz4, zstd or zstd:LEVEL")),
    }
}

/// The text that [`parse_compression`] reads.
pub fn compression_text(compression: Compression) -> String {
    match compression {
        Compression::None => "none".to_owned(),
        Compression::Lz4 => "lz4".to_owned(),
        Compression::Zstd { level } => format!("zstd:{level}"),
    }
}
