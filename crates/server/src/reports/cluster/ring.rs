//! `/v1/ring`: who owns each slot, how many of its copies can serve, and who holds hints.

use super::{Snapshot, servers};
use crate::reports::status::SlotHealth;
use clockwise_admin::{survey::Surveyed, view::HealthView};
use clockwise_core::{base::ids::MemberNumber, membership::layout_log::LayoutRecord, records::slot::Slot};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// `known_epoch`: the viewer has the layout of this epoch already.
pub(crate) fn ring(snapshot: &Snapshot, known_epoch: Option<u64>) -> Value {
    let (survey, record) = (&snapshot.survey, snapshot.survey.record.as_ref());
    let shares = record.map(|record| servers::shares(record.layout())).unwrap_or_default();
    let next = record.and_then(LayoutRecord::next).map(|next| servers::shares(&next.layout));
    let member = |server: &Surveyed| {
        let name = &server.member.member;
        json!({
            "name": name,
            "state": servers::state(survey, server),
            "flaw": servers::flaw(server),
            "dc": server.member.dc,
            "rack": server.member.rack,
            "slots": shares.get(name).unwrap_or(&0),
            "next_slots": next.as_ref().map(|next| next.get(name).unwrap_or(&0)),
        })
    };
    let hints = survey.views().flat_map(|(holder, view)| {
        view.hints.iter().filter(|hints| hints.bytes > 0).map(move |hints| {
            let mut entry = json!(hints);
            entry["holder"] = holder.into();
            entry
        })
    });
    let is_whole = snapshot.slots.iter().all(|slot| *slot == SlotHealth::Whole);
    let listed: &[SlotHealth] = if is_whole { &[] } else { &snapshot.slots };
    let digits = listed.iter().map(|slot| char::from(b'0' + *slot as u8));
    json!({
        "now_ms": snapshot.now_ms,
        "epoch": snapshot.epoch(),
        "replicas": survey.first.view.replicas,
        "slots": slot_counts(snapshot),
        "health": digits.collect::<String>(),
        "members": survey.servers.iter().map(member).collect::<Vec<_>>(),
        "hints": hints.collect::<Vec<_>>(),
        "layout": record.filter(|record| Some(record.epoch().0) != known_epoch).map(layout),
    })
}

pub(super) fn slot_counts(snapshot: &Snapshot) -> Value {
    let count = |health| snapshot.slots.iter().filter(|slot| **slot == health).count();
    // Servers tell only how many slots await a resync. Those that await a rebuild are short already.
    let resyncs = |health: &HealthView| health.backlog_slots.saturating_sub(health.incomplete_slots);
    let backlog: u64 = snapshot.survey.views().map(|(_, view)| resyncs(&view.health)).sum();
    let behind = count(SlotHealth::Whole).min(backlog as usize);
    json!({
        "total": snapshot.slots.len(),
        "whole": count(SlotHealth::Whole) - behind,
        "short": count(SlotHealth::Short) + behind,
        "no_quorum": count(SlotHealth::NoQuorum),
    })
}

/// The distinct groups of owners, and the runs of slots with the same group.
fn layout(record: &LayoutRecord) -> Value {
    let names = |members: &[MemberNumber]| members.iter().map(ToString::to_string).collect::<Vec<_>>();
    let (mut indices, mut groups) = (BTreeMap::new(), Vec::new());
    let mut runs: Vec<(u32, usize)> = Vec::new();
    for slot in Slot::all() {
        let (owners, stand_ins) = (record.layout().owners(slot), record.stand_ins(slot));
        let next = record.next().map(|next| next.layout.owners(slot)).filter(|next| *next != owners);
        let index = *indices.entry((owners, stand_ins, next)).or_insert_with(|| {
            groups.push(
                json!({ "owners": names(owners), "stand_ins": names(stand_ins), "next": next.map(names) }),
            );
            groups.len() - 1
        });
        match runs.last_mut() {
            Some((length, last)) if *last == index => *length += 1,
            _ => runs.push((1, index)),
        }
    }
    json!({ "groups": groups, "runs": runs })
}
