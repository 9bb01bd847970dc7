//! The setting `eviction`, and its names in Redis' `maxmemory-policy`.

use crate::hlc::Hlc;
use alloc::{format, string::String};

/// Lower ranks are evicted first: by expiry, then by the time of the last write.
pub type Rank = (u64, Hlc);

/// Which keys a server deletes when its disk space is short.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Eviction {
    /// None: writes are refused.
    None,
    /// Keys with an expiry, the nearest expiry first.
    Volatile,
    /// Any keys, the least recently written first.
    All,
}

/// The policies of Redis that choose keys in another way.
const UNSUPPORTED: [&str; 7] = [
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-lrm",
];

impl Eviction {
    /// The text that `--eviction` reads.
    pub fn text(self) -> &'static str {
        match self {
            Eviction::None => "none",
            Eviction::Volatile => "volatile",
            Eviction::All => "all",
        }
    }

    /// The policy of Redis that chooses keys in the same way.
    pub fn redis_text(self) -> &'static str {
        match self {
            Eviction::None => "noeviction",
            Eviction::Volatile => "volatile-ttl",
            Eviction::All => "allkeys-lrm",
        }
    }

    /// Reads both kinds of names.
    pub fn parse(text: &str) -> Result<Eviction, String> {
        let lower = text.trim().to_ascii_lowercase();
        let policies = [Eviction::None, Eviction::Volatile, Eviction::All];
        policies.into_iter().find(|it| lower == it.text() || lower == it.redis_text()).ok_or_else(|| {
            let problem = match UNSUPPORTED.contains(&lower.as_str()) {
                true => "is not supported, because reads leave no trace and keys are evicted in a fixed order",
                false => "is no eviction policy",
            };
            format!(
                "`{text}` {problem}: write none (noeviction), volatile (volatile-ttl) for the nearest expiry first, or all \
                 (allkeys-lrm) for the oldest write first"
            )
        })
    }
}
