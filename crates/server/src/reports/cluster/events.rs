//! `/v1/events`: the events that the servers remember, each once.

use super::Snapshot;
use crate::limits::HISTORY_EVENTS;
use clockwise_admin::view::{EventKind, EventView};
use clockwise_core::base::small_sort::SmallSort;
use serde_json::{Value, json};
use std::{cmp::Reverse, collections::BTreeMap};

/// Verdicts of different servers on a member are one event if they are at most this far apart, in milliseconds.
const SAME_VERDICT_MS: u64 = 30_000;

/// An event at the time at which the first server noticed it.
pub(super) struct SeenEvent<'a> {
    pub(super) event: EventView,
    by: Vec<&'a str>,
}

pub(crate) fn events(snapshot: &Snapshot, may_list_clients: bool) -> Value {
    let show = |SeenEvent { event, mut by }: SeenEvent<'_>| {
        by.small_sort_by_key(|name| (name.len(), *name));
        json!({
            "time_ms": event.time_ms,
            "kind": event.kind,
            "member": event.member,
            "epoch": event.epoch,
            "message": message(&event),
            "seen_by": by,
        })
    };
    // Each list has its own limit, so that frequent flushes do not displace an outage.
    let is_frequent = |seen: &SeenEvent<'_>| {
        matches!(seen.event.kind, EventKind::NamespaceFull | EventKind::NamespaceFreed | EventKind::Eviction)
    };
    let (frequent, rare) = merged(snapshot).into_iter().partition(is_frequent);
    let lists = [rare, frequent, flushes(snapshot, may_list_clients), namespace_edits(snapshot)];
    let mut events =
        Vec::from_iter(lists.into_iter().flat_map(|list| list.into_iter().rev().take(2 * HISTORY_EVENTS)));
    events.small_sort_by_key(|seen| Reverse(seen.event.time_ms));
    json!({ "now_ms": snapshot.now_ms, "events": Vec::from_iter(events.into_iter().map(show)) })
}

/// The added, replaced and removed namespaces, oldest first. The policy's list of changes has each once, and survives restarts.
fn namespace_edits(snapshot: &Snapshot) -> Vec<SeenEvent<'_>> {
    let events = snapshot.policy.changes.iter().filter_map(|change| {
        let (kind, name) = match Vec::from_iter(change.summary.splitn(6, ' '))[..] {
            ["add", "namespace", name, ..] => (EventKind::NamespaceAdded, name),
            ["remove", "namespace", name] => (EventKind::NamespaceRemoved, name),
            ["replace", "the", "keys", "of", "namespace", name] => (EventKind::NamespaceReplaced, name),
            _ => return None,
        };
        Some(EventView {
            time_ms: change.time_ms,
            kind,
            member: None,
            epoch: None,
            summary: Some(name.to_owned()),
        })
    });
    events.map(|event| SeenEvent { event, by: Vec::from_iter(snapshot.own_name()) }).collect()
}

/// The flushes at all servers, oldest first.
fn flushes(snapshot: &Snapshot, may_list_clients: bool) -> Vec<SeenEvent<'_>> {
    let mut all = Vec::new();
    for (name, answer) in &snapshot.answers {
        for mut flush in answer.history.flushes.iter().cloned() {
            if !may_list_clients {
                flush.client = None;
            }
            let (time_ms, member, summary) = (flush.time_ms, Some(name.clone()), Some(flush.to_string()));
            let event = EventView { time_ms, kind: EventKind::Flush, member, epoch: None, summary };
            all.push(SeenEvent { event, by: vec![name] });
        }
    }
    all.small_sort_by_key(|seen| seen.event.time_ms);
    all
}

/// The events of all servers, oldest first.
pub(super) fn merged(snapshot: &Snapshot) -> Vec<SeenEvent<'_>> {
    merge(snapshot.answers.iter().map(|(name, answer)| (name.as_str(), &answer.history.events[..])))
}

fn merge<'a>(servers: impl Iterator<Item = (&'a str, &'a [EventView])>) -> Vec<SeenEvent<'a>> {
    let all = servers.flat_map(|(name, events)| events.iter().map(move |event| (name, event)));
    let mut all: Vec<_> = all.filter(|(_, event)| event.kind != EventKind::Unknown).collect();
    all.small_sort_by_key(|(_, event)| event.time_ms);
    // The place in `merged` of the latest verdict on each member or namespace, and of the event of each epoch.
    let mut latest: BTreeMap<_, usize> = BTreeMap::new();
    let mut merged: Vec<SeenEvent<'a>> = Vec::new();
    for (name, event) in all {
        if matches!(
            event.kind,
            EventKind::Started
                | EventKind::DiskFull
                | EventKind::DiskFreed
                | EventKind::Eviction
                | EventKind::TransferMismatch
        ) {
            let event = EventView { member: Some(name.to_owned()), ..event.clone() };
            merged.push(SeenEvent { event, by: vec![name] });
            continue;
        }
        let summary = if event.epoch.is_none() { event.summary.as_deref() } else { None };
        let subject = (event.member.as_deref(), event.epoch, summary);
        let is_same = |seen: &&mut SeenEvent<'_>| {
            let is_near = event.epoch.is_some() || event.time_ms - seen.event.time_ms <= SAME_VERDICT_MS;
            seen.event.kind == event.kind && is_near && !seen.by.contains(&name)
        };
        match latest.get(&subject).and_then(|at| merged.get_mut(*at)).filter(is_same) {
            Some(seen) => seen.by.push(name),
            None => {
                latest.insert(subject, merged.len());
                merged.push(SeenEvent { event: event.clone(), by: vec![name] });
            }
        }
    }
    merged
}

fn message(event: &EventView) -> String {
    let (member, summary) =
        (event.member.as_deref().unwrap_or_default(), event.summary.as_deref().unwrap_or_default());
    match event.kind {
        EventKind::Started => format!("{member} has started"),
        EventKind::Down => format!("{member} is down"),
        EventKind::Up => format!("{member} is up again"),
        EventKind::ChangeBegan => format!("a change has begun: {summary}"),
        EventKind::ChangeDone => format!("a change is done: {summary}"),
        EventKind::ChangeAborted => format!("a change was given up: {summary}"),
        EventKind::Flush => format!("{member} got {summary}"),
        EventKind::DiskFull => format!("the disk of {member} is full"),
        EventKind::DiskFreed => format!("the disk of {member} has room again"),
        EventKind::Eviction => format!("{member} has begun to evict keys, because {summary}"),
        EventKind::NamespaceAdded => format!("the namespace {summary} was added"),
        EventKind::NamespaceRemoved => format!("the namespace {summary} was removed"),
        EventKind::NamespaceReplaced => format!("the namespace {summary} was set back to a backup"),
        EventKind::NamespaceFull => format!("the namespace {summary} is full"),
        EventKind::NamespaceFreed => format!("the namespace {summary} no longer refuses writes"),
        EventKind::TransferMismatch => {
            format!("{member} repeats the transfer of {summary}, which has failed its audit")
        }
        EventKind::Unknown => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::{EventKind::*, *};

    #[test]
    fn what_several_servers_have_seen_is_one_event_and_a_second_outage_another() {
        let event = |time_ms, kind, member: Option<&str>, epoch| EventView {
            time_ms,
            kind,
            member: member.map(str::to_owned),
            epoch,
            summary: None,
        };
        let s3 = |time_ms, kind| event(time_ms, kind, Some("s3"), None);
        let first = [s3(10, Down), s3(20, Up), s3(30, Down), event(40, ChangeBegan, None, Some(2))];
        let second =
            [s3(11, Down), s3(50_000, Down), event(90_000, ChangeBegan, None, Some(2)), s3(5, Unknown)];
        let merged = merge([("s1", &first[..]), ("s2", &second[..])].into_iter());
        let merged: Vec<_> = merged.iter().map(|seen| (seen.event.time_ms, seen.by.join(" "))).collect();
        let expected = [(10, "s1 s2"), (20, "s1"), (30, "s1"), (40, "s1 s2"), (50_000, "s2")];
        assert_eq!(merged, expected.map(|(time_ms, by)| (time_ms, by.to_owned())));
    }
}
