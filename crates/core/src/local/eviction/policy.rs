//! The setting `eviction`, and its names in Redis' `maxmemory-policy`.

use super::uses::UseOrder;
use crate::time::hlc::Hlc;
use alloc::{format, string::String};

/// Lower ranks are evicted first: by expiry, then by the time of the last write or use.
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
    /// Keys with an expiry, the least used first.
    VolatileBy(UseOrder),
    /// Any keys, the least used first.
    AllBy(UseOrder),
}

/// The policies of Redis that choose keys in another way.
const UNSUPPORTED: [&str; 3] = ["allkeys-random", "volatile-random", "volatile-lrm"];

impl Eviction {
    /// How the policy counts uses, if it does.
    pub fn use_order(self) -> Option<UseOrder> {
        match self {
            Eviction::VolatileBy(order) | Eviction::AllBy(order) => Some(order),
            Eviction::None | Eviction::Volatile | Eviction::All => None,
        }
    }

    /// Whether a live key may be evicted.
    pub fn gives_up(self, has_expiry: bool) -> bool {
        match self {
            Eviction::None => false,
            Eviction::Volatile | Eviction::VolatileBy(_) => has_expiry,
            Eviction::All | Eviction::AllBy(_) => true,
        }
    }

    /// The rank of a live key, if it may be evicted.
    pub(crate) fn rank(
        self,
        expires_ms: Option<u64>,
        written: Hlc,
        (score, fresh_from): (u64, Hlc),
    ) -> Option<Rank> {
        self.gives_up(expires_ms.is_some()).then(|| match self.use_order() {
            Some(order) => order.rank(score, written, fresh_from),
            None if self == Eviction::Volatile => (expires_ms.unwrap_or(u64::MAX), written),
            None => (u64::MAX, written),
        })
    }

    /// The text that `--eviction` reads.
    pub fn text(self) -> &'static str {
        match self {
            Eviction::None => "none",
            Eviction::Volatile => "volatile",
            Eviction::All => "all",
            Eviction::VolatileBy(_) | Eviction::AllBy(_) => self.redis_text(),
        }
    }

    /// The policy of Redis that chooses keys in the same way.
    pub fn redis_text(self) -> &'static str {
        match self {
            Eviction::None => "noeviction",
            Eviction::Volatile => "volatile-ttl",
            Eviction::All => "allkeys-lrm",
            Eviction::VolatileBy(UseOrder::Recency) => "volatile-lru",
            Eviction::VolatileBy(UseOrder::Frequency) => "volatile-lfu",
            Eviction::AllBy(UseOrder::Recency) => "allkeys-lru",
            Eviction::AllBy(UseOrder::Frequency) => "allkeys-lfu",
        }
    }

    /// Reads both kinds of names.
    pub fn parse(text: &str) -> Result<Eviction, String> {
        let lower = text.trim().to_ascii_lowercase();
        let by_use = [UseOrder::Recency, UseOrder::Frequency]
            .map(|it| [Eviction::VolatileBy(it), Eviction::AllBy(it)]);
        let mut policies = [Eviction::None, Eviction::Volatile, Eviction::All]
            .into_iter()
            .chain(by_use.into_iter().flatten());
        policies.find(|it| lower == it.text() || lower == it.redis_text()).ok_or_else(|| {
            let problem = match UNSUPPORTED.contains(&lower.as_str()) {
                true => "is not supported",
                false => "is no eviction policy",
            };
            format!(
                "`{text}` {problem}: write none (noeviction), allkeys-lru, allkeys-lfu, volatile-lru, volatile-lfu, \
                 volatile (volatile-ttl) for the nearest expiry first, or all (allkeys-lrm) for the oldest write first"
            )
        })
    }
}
