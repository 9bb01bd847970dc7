//! How long a verdict lasts after its last evidence.

use crate::protocol::message::Fitness;

/// To get a verdict again within this time is a relapse.
const RELAPSE_MS: u64 = 30_000;

/// The length of a hold: the first time, and after each relapse.
fn lengths_ms(fitness: Fitness) -> &'static [u64] {
    match fitness {
        // The shards of a server find their backlogs at different moments.
        Fitness::Behind => &[500],
        // While all owners have this verdict, a namespace cannot leave the one whose log has stopped.
        Fitness::Blocked => &[5_000],
        // The server may seem well only because it is avoided.
        _ => &[5_000, 20_000, 80_000],
    }
}

#[derive(Debug, Default)]
struct Hold {
    /// Until when the verdict holds, or held last.
    until_ms: Option<u64>,
    /// An index into [`lengths_ms`].
    relapses: usize,
}

/// The verdicts that a shard has evidence for.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    holds: [Hold; Fitness::ALL.len()],
    now_ms: u64,
}

impl Holds {
    /// Time passed.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    pub(crate) fn has(&self, fitness: Fitness) -> bool {
        self.holds[fitness as usize].until_ms.is_some_and(|until_ms| self.now_ms < until_ms)
    }

    /// The verdict on the shard.
    pub(crate) fn worst(&self) -> Fitness {
        Fitness::ALL.into_iter().rfind(|it| self.has(*it)).unwrap_or(Fitness::Fit)
    }

    /// There is new evidence for a verdict.
    pub(crate) fn renew(&mut self, fitness: Fitness) {
        let (is_new, lengths_ms) = (!self.has(fitness), lengths_ms(fitness));
        let hold = &mut self.holds[fitness as usize];
        if is_new {
            let is_relapse = hold.until_ms.is_some_and(|until_ms| self.now_ms < until_ms + RELAPSE_MS);
            hold.relapses = if is_relapse { (hold.relapses + 1).min(lengths_ms.len() - 1) } else { 0 };
        }
        hold.until_ms = Some(self.now_ms + lengths_ms[hold.relapses]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives evidence after the shard has been well for so long. Returns how long the verdict lasts.
    fn hold_ms(holds: &mut Holds, fitness: Fitness, well_ms: u64) -> u64 {
        let began_ms = holds.now_ms + well_ms;
        holds.tick(began_ms);
        holds.renew(fitness);
        while holds.worst() == fitness {
            holds.tick(holds.now_ms + 100);
        }
        holds.now_ms - began_ms
    }

    #[test]
    fn relapses_lengthen_the_hold_until_the_server_stays_well() {
        let lengths_ms = |fitness| {
            let mut holds = Holds::default();
            [0, 0, 0, 0, RELAPSE_MS].map(|well_ms| hold_ms(&mut holds, fitness, well_ms))
        };
        for fitness in [Fitness::Slow, Fitness::PacketLoss, Fitness::HungDisk] {
            assert_eq!(lengths_ms(fitness), [5_000, 20_000, 80_000, 80_000, 5_000]);
        }
        assert_eq!((lengths_ms(Fitness::Blocked), lengths_ms(Fitness::Behind)), ([5_000; 5], [500; 5]));
    }

    #[test]
    fn a_milder_verdict_outlasts_a_worse_one() {
        let mut holds = Holds::default();
        holds.renew(Fitness::Slow);
        assert_eq!((hold_ms(&mut holds, Fitness::Behind, 0), holds.worst()), (500, Fitness::Slow));
    }
}
