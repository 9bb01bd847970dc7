//! Whether a namespace is full. Its size alone does not tell: large values are refused well below the limit, and a cache works at it.

use clockwise_core::local::eviction::Eviction;

/// How long a refused write counts, in milliseconds.
const REFUSAL_MS: u64 = 60_000;

/// The most bytes of a namespace, and what it evicts for them.
type SizeLimit = (u64, Eviction);

/// The refused writes of one namespace.
#[derive(Debug, Default)]
pub(super) struct Fullness {
    refusals: u64,
    /// The time, the size and the limit at the latest refusal.
    latest: Option<(u64, u64, SizeLimit)>,
}

impl Fullness {
    /// `refusals` counts the `OOM` replies of all servers.
    pub(super) fn judge(&mut self, bytes: u64, limit: Option<SizeLimit>, refusals: u64, now_ms: u64) -> bool {
        let has_refused = std::mem::replace(&mut self.refusals, refusals) < refusals;
        let Some(limit @ (max_bytes, eviction)) = limit else { return false };
        if has_refused {
            self.latest = Some((now_ms, bytes, limit));
        }
        let is_near = |mark: u64| bytes.saturating_add(max_bytes / 100) >= mark;
        self.latest
            .take_if(|(at_ms, size, old)| now_ms >= *at_ms + REFUSAL_MS || !is_near(*size) || *old != limit);
        // Below half of the limit, the value was too large.
        self.latest.is_some() && bytes > max_bytes / 2 || eviction == Eviction::None && is_near(max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_counts_until_there_is_more_room_or_it_is_old() {
        let mut fullness = Fullness::default();
        for (case, bytes, limit, refusals, second, is_full) in [
            ("at the limit", 995, (1_000, Eviction::None), 0, 0, true),
            ("a cache", 1_000, (1_000, Eviction::All), 0, 1, false),
            ("nothing to evict", 1_000, (1_000, Eviction::Volatile), 1, 2, true),
            ("a higher limit", 1_000, (1_200, Eviction::Volatile), 1, 3, false),
            ("large values", 800, (1_000, Eviction::None), 2, 4, true),
            ("a while later", 800, (1_000, Eviction::None), 2, 63, true),
            ("a minute later", 800, (1_000, Eviction::None), 2, 64, false),
            ("again", 800, (1_000, Eviction::None), 3, 65, true),
            ("keys were deleted", 700, (1_000, Eviction::None), 3, 66, false),
            ("one huge value", 100, (1_000, Eviction::None), 4, 67, false),
        ] {
            assert_eq!(fullness.judge(bytes, Some(limit), refusals, second * 1_000), is_full, "{case}");
        }
    }
}
