//! The answer to `CW.POLICY`.

use crate::shared::Shared;
use clockwise_admin::view::{PolicyChangeView, PolicyMemberView, PolicyView};

/// The version of each member's copy, and the last changes.
pub(crate) fn policy(shared: &Shared) -> PolicyView {
    let (policy, versions, record) =
        (shared.policy.current(), shared.policy.peer_versions(), shared.record());
    let members = record.iter().flat_map(|record| record.everyone()).map(|member| {
        let is_own = member.node == shared.node;
        let version = if is_own { Some(policy.version) } else { versions.get(&member.number).copied() };
        PolicyMemberView {
            member: member.number.to_string(),
            version: version.map(|version| version.number),
            up_to_date: version.unwrap_or_default() >= policy.version,
        }
    });
    let changes = policy.changes.iter().rev().map(|change| PolicyChangeView {
        version: change.number,
        time_ms: change.time_ms,
        author: change.author.clone(),
        summary: change.summary.clone(),
    });
    PolicyView {
        version: policy.version.number,
        current: shared.policy.is_current(shared.clock.read().now.mono_ms),
        members: members.collect(),
        changes: changes.collect(),
    }
}
