//! The answer to `CW.CHANGE STATUS`: how far a change of the layout has come, as this server sees it.

use super::capacity::capacity;
use crate::state::Shared;
use clockwise_admin::view::{ChangeView, PartView, WorkView};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::{LayoutRecord, Stage},
};
use clockwise_store::Space;

/// The progress of the current layout change.
pub(crate) fn change(shared: &Shared) -> ChangeView {
    let limits = ChangeView {
        stage: "stable".to_owned(),
        pace: shared.copy_limit.now(),
        pace_after_pause: shared.copy_limit.after_pause(),
        transfer_limit: shared.run_time.current().values.transfer_limit,
        copy_rate: shared.metrics.copy_rate.bytes_per_s(),
        new_servers: shared.new_servers(),
        new_nodes: shared.new_nodes(),
        room_bytes: room_bytes(shared),
        disk_full: shared.metrics.disk_full(),
        ..ChangeView::default()
    };
    let Some(record) = shared.record() else { return limits };
    let reports = shared.layouts.reports();
    let is_ready = |member: &MemberNumber| {
        !record.awaited().contains(member) || reports.get(member) == Some(&record.epoch())
    };
    let part = |number: MemberNumber| {
        let own = record.member(number).is_some_and(|member| member.node == shared.node);
        let slots = u64::from(record.slots_gained(number));
        PartView {
            member: number.to_string(),
            own,
            ready: is_ready(&number),
            leaves: record.leaves(number),
            slots,
            left: own.then(|| work(shared, &record, number, slots)),
        }
    };
    let everyone = record.everyone().into_iter().map(|member| member.number);
    let takes_part = |number: &MemberNumber| {
        record.slots_gained(*number) > 0 || record.awaited().contains(number) || record.leaves(*number)
    };
    ChangeView {
        epoch: record.epoch().0,
        stage: record.stage().name().to_owned(),
        waits_for: record.awaited().iter().filter(|it| !is_ready(it)).map(ToString::to_string).collect(),
        members: everyone.filter(takes_part).map(part).collect(),
        unreached: unreached(shared, &record),
        ..limits
    }
}

/// Free bytes of the disk above the reserve. Read from the file system, because a new server has no engine statistics yet.
fn room_bytes(shared: &Shared) -> Option<u64> {
    let disk = capacity(&shared.settings.data_dir);
    let space = Space { total_bytes: disk.disk_bytes, available_bytes: disk.disk_free_bytes };
    let reserve_bytes = shared.settings.store_options(&shared.run_time.current().values).reserve(space);
    (disk.disk_bytes > 0).then(|| disk.disk_free_bytes.saturating_sub(reserve_bytes))
}

/// The members from which this server may have to copy, and to which it has no connection.
fn unreached(shared: &Shared, record: &LayoutRecord) -> Vec<String> {
    let Some(next) = record.next() else { return Vec::new() };
    let topology = shared.topology();
    let others = record.layout().spec().members.iter().filter(|member| member.node != shared.node);
    let is_missed = |number: &MemberNumber| {
        !next.dead.contains(number) && topology.as_ref().is_none_or(|topology| !topology.is_live(*number))
    };
    others.map(|member| member.number).filter(is_missed).map(|number| number.to_string()).collect()
}

/// What this server still has to do.
fn work(shared: &Shared, record: &LayoutRecord, me: MemberNumber, slots: u64) -> WorkView {
    // Before the shards have counted, nothing of this stage is done.
    let all = if record.stage() == Stage::Copy { (slots, 0) } else { (0, slots) };
    let (slots_to_copy, slots_behind) = shared.metrics.slots_to_move(record.epoch()).unwrap_or(all);
    let (mut hints, mut hint_bytes) = (0, 0);
    if record.leaves(me) {
        for queue in shared.metrics.hints_by_target().into_values() {
            hints += queue.hints;
            hint_bytes += queue.bytes;
        }
    }
    let copy = shared.metrics.copy_rate.progress().filter(|_| slots_to_copy > 0);
    let guess = |slots: u64| Some(others_per_slot(shared, record)?.saturating_mul(slots));
    WorkView {
        slots_to_copy,
        slots_behind,
        hints,
        hint_bytes,
        copied_bytes: copy.map(|it| it.copied_bytes).or_else(|| guess(slots.saturating_sub(slots_to_copy))),
        left_bytes: copy.and_then(|it| it.left_bytes).or_else(|| guess(slots_to_copy)),
        left_ms: copy.and_then(|it| it.left_ms),
        fetched_records: shared.metrics.fetched_records(),
    }
}

/// The size of a replica of a slot, averaged over the members whose load gossip knows. It serves until the sources have named their sizes.
fn others_per_slot(shared: &Shared, record: &LayoutRecord) -> Option<u64> {
    let membership = shared.membership.get();
    let (mut bytes, mut slots) = (0, 0);
    for (number, owned) in record.layout().shares() {
        if let Some(kept) = membership.member(number).and_then(|member| member.kept_bytes) {
            bytes += kept;
            slots += u64::from(owned);
        }
    }
    bytes.checked_div(slots)
}
