//! When to try moving namespaces off a disk that exceeds its target. That needs no new server.

use clockwise_core::{
    ids::MemberNumber,
    scale::{Decision, Need, Resource, Scaler, Stay, View},
};

/// Allows one attempt for each cool-down.
#[derive(Default)]
pub(super) struct ReliefTimer {
    /// The last attempt or layout change. Old owners free their disks only some time later.
    last_ms: Option<u64>,
}

impl ReliefTimer {
    /// Whether this server tries now. Only the first member with a provider does.
    pub(super) fn is_due(&mut self, me: MemberNumber, scaler: &Scaler, view: &View, now_ms: u64) -> bool {
        let is_overloaded = matches!(
            scaler.decision(),
            Decision::Grow { need: Need::Load { .. }, .. }
                | Decision::Stay(Stay::AtMost(_) | Stay::OneNamespace { .. })
        );
        let is_due = is_overloaded
            && scaler.pressures().iter().any(|it| it.resource == Resource::Disk && it.permille > 1_000)
            && view.servers.iter().find(|it| it.report.scales).is_some_and(|it| it.number == me)
            && !view.servers.iter().any(|it| it.report.acts)
            && self.last_ms.is_none_or(|last_ms| now_ms >= last_ms + scaler.policy().cool_down_ms());
        if is_due || view.changing {
            self.last_ms = Some(now_ms);
        }
        is_due
    }
}
