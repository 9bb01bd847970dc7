//! The answer to `CW.POLICY`.

use crate::state::Shared;
use clockwise_admin::view::{FeedView, NamespaceView, PolicyChangeView, PolicyMemberView, PolicyView};
use clockwise_core::records::slot::Slot;
use clockwise_policy::FeedEntry;
use std::collections::BTreeMap;

/// The version of each member's copy, and the last changes.
pub(crate) fn policy(shared: &Shared) -> PolicyView {
    let (policy, versions, record) =
        (shared.policy.current(), shared.policy.peer_versions.get(), shared.record());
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

/// `CW.NAMESPACE LIST`.
pub(crate) fn namespaces(shared: &Shared) -> Vec<NamespaceView> {
    let (policy, layout) = (shared.policy.current(), shared.layout());
    let mut users = BTreeMap::<_, Vec<String>>::new();
    for user in policy.users.iter() {
        users.entry(user.namespace()).or_default().push(String::from_utf8_lossy(user.name()).into_owned());
    }
    let views = policy.namespaces.iter().map(|entry| {
        let owners = layout.iter().flat_map(|layout| layout.owners(Slot::of_namespace(entry.namespace)));
        NamespaceView {
            name: entry.name.to_string(),
            id: entry.namespace.id(),
            slot: entry.namespace.slot_number(),
            max_bytes: entry.max_bytes,
            eviction: entry.eviction.text().to_owned(),
            reads: entry.reads.text().to_owned(),
            events: entry.events.text(),
            first_id: entry.first_id,
            staged_for: entry.staged_for.clone(),
            users: users.remove(&Some(&*entry.name)).unwrap_or_default(),
            owners: owners.map(ToString::to_string).collect(),
            proposer: shared.admin.namespace_usage.proposer(entry.namespace).map(|it| it.to_string()),
        }
    });
    views.collect()
}

/// The slots that hold keys of namespaces, or may do so.
pub(super) fn namespace_slots(shared: &Shared) -> Vec<u16> {
    let all = &shared.policy.current().namespaces;
    all.iter()
        .map(|it| it.namespace)
        .chain(all.removed().iter().map(|it| it.namespace))
        .map(|it| it.slot_number())
        .collect()
}

/// The change feeds that meet a condition, with their lag.
pub(crate) fn feeds(shared: &Shared, is_shown: impl Fn(&FeedEntry) -> bool) -> Vec<FeedView> {
    let (policy, known, wall_ms) =
        (shared.policy.current(), shared.feeds.get(), shared.clock.read().now.wall_ms);
    let view = |entry: &FeedEntry| FeedView {
        id: format!("{:016x}", entry.id),
        name: entry.name.clone(),
        namespace: entry.namespace().and_then(|it| policy.namespaces.find(it)).map(|it| it.name.to_string()),
        pattern: entry.pattern.clone(),
        keep_ms: entry.keep_ms,
        lag_ms: wall_ms.saturating_sub(known.get(&entry.id).map_or(entry.added_ms, |it| it.reached_ms)),
        ended: entry.ended.clone(),
    };
    policy.feeds.iter().filter(|it| is_shown(it)).map(view).collect()
}
