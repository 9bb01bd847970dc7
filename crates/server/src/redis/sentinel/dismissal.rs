//! When a server with a hung disk or packet loss sends its clients away.

/// How long the fault lasts before the first time, in milliseconds. By then the Sentinels name another master.
const FIRST_MS: u64 = 1_000;

/// Clients may come back because a Sentinel or a load balancer was late, or because they know no other server. So the dismissal is
/// repeated, ever more rarely.
#[derive(Default)]
pub(super) struct Dismissals {
    /// When the fault began, and when the next dismissal is due, in monotonic milliseconds.
    times_ms: Option<(u64, u64)>,
}

impl Dismissals {
    pub(super) fn is_due(&mut self, is_faulty: bool, now_ms: u64) -> bool {
        self.times_ms = is_faulty.then(|| self.times_ms.unwrap_or((now_ms, now_ms + FIRST_MS)));
        match &mut self.times_ms {
            Some((since_ms, due_ms)) if *due_ms <= now_ms => {
                *due_ms = now_ms + (now_ms - *since_ms);
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_double_while_a_fault_lasts() {
        let mut dismissals = Dismissals::default();
        let due = (0..24).filter(|second| dismissals.is_due(!(10..20).contains(second), second * 1_000));
        assert_eq!(Vec::from_iter(due), [1, 2, 4, 8, 21, 22]);
    }
}
