//! What a new server adds to the requests that a data centre can serve.
//!
//! In a larger cluster more requests are forwarded and batches are smaller, so twice the servers do not halve the CPU load. By how much
//! depends on the clients. So the *gain* is measured: from the CPU for an operation before and after the data centre has grown.

use super::{
    load::Resource,
    situation::{DataCentre, Situation},
};
use crate::{base::small_map::SmallMap, limits::SCALE_SETTLE_MS};

/// The least gain in permille. A change in the mix of requests looks like a change of the gain, and must not order many servers.
const LEAST_PERMILLE: u128 = 500;
/// A data centre must have grown to this percentage. The effect of a smaller step is lost in the noise.
const LEAST_SERVERS_PERCENT: u128 = 120;
/// This percentage of the operations must be left, because at a lower rate each one costs more.
const LEAST_OPERATIONS_PERCENT: u128 = 75;

/// The sums of a data centre at one time.
#[derive(Clone, Copy, Debug)]
struct Totals {
    servers: u128,
    cpu: u128,
    operations: u128,
}

impl Totals {
    fn of(dc: &DataCentre<'_>) -> Totals {
        let [cpu, operations] = [Resource::Cpu, Resource::Operations].map(|it| dc.expected_sum(it).into());
        Totals { servers: dc.servers.len() as u128, cpu, operations }
    }

    /// The growth of the operations that all servers could serve, over the growth of their number.
    fn gain_permille(self, before: Totals) -> Option<u32> {
        if before.cpu == 0 || self.operations * 100 < before.operations * LEAST_OPERATIONS_PERCENT {
            return None;
        }
        // In thousandths of what one server could serve before.
        let capacity = (1_000 * self.servers * self.operations * before.cpu)
            .checked_div(before.operations * self.cpu)?;
        let gain = capacity.saturating_sub(1_000 * before.servers) / (self.servers - before.servers);
        Some(gain.clamp(LEAST_PERMILLE, 1_000) as u32)
    }
}

/// Measures the gain in each data centre.
#[derive(Clone, Default, Debug)]
pub struct GainMeter {
    /// The last totals before the growth that is not measured yet.
    before: SmallMap<u16, Totals>,
    gains_permille: SmallMap<u16, u32>,
}

impl GainMeter {
    /// Observes the load, and returns [`Situation::gains_permille`].
    pub fn see(&mut self, situation: &Situation) -> SmallMap<u16, u32> {
        let is_settled = !situation.changing && situation.calm_ms >= SCALE_SETTLE_MS;
        if is_settled
            && situation.servers.iter().all(|server| server.up)
            && let Ok(dcs) = situation.dcs()
        {
            if dcs.len() != self.before.len() {
                // The data centres have new numbers.
                *self = GainMeter::default();
            }
            dcs.iter().for_each(|dc| self.take(dc.dc, Totals::of(dc)));
        }
        self.gains_permille.clone()
    }

    fn take(&mut self, dc: u16, now: Totals) {
        let before = self.before.entry(dc).or_insert(now);
        if now.servers * 100 >= before.servers * LEAST_SERVERS_PERCENT {
            self.gains_permille.extend(now.gain_permille(*before).map(|gain| (dc, gain)));
            *before = now;
        } else if now.servers <= before.servers {
            *before = now;
        }
    }
}
