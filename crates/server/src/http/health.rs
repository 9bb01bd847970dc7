//! Metrics for alerts: the answers of the health checks, the layout, a change that is under way, the last backup.

use super::{Family, Sample, Value};
use crate::folder::last_backup;
use clockwise_admin::view::{ChangeView, StatusView};
use std::path::Path;

pub(super) fn last_backup(data: &Path) -> Family {
    let time = Value::Gauge(last_backup::time(data).unwrap_or_default().as_secs_f64());
    Family::one(
        "last_backup_timestamp",
        "When the last good backup was made, since 1970; 0 if none was",
        time,
    )
    .in_unit("seconds")
}

pub(super) fn families(status: &StatusView, change: &ChangeView) -> Vec<Family> {
    let Some(health) = &status.health else { return Vec::new() };
    let number = |name, help, value: u64| Family::one(name, help, Value::Gauge(value as f64));
    let seconds = |ms: u64| Value::Gauge(ms as f64 / 1e3);
    let ages = health.tick_ages_ms.iter().enumerate();
    let ages = ages.map(|(shard, age_ms)| Sample::new([("shard", &shard.to_string())], seconds(*age_ms)));
    let awaited = if health.change_stage_ms.is_some() { change.waits_for.len() } else { 0 };
    vec![
        number("ready", "1 while this server can take requests", health.not_ready.is_none().into()),
        number(
            "safe_to_stop",
            "1 while requests would succeed without this server",
            health.not_safe_to_stop.is_none().into(),
        ),
        number(
            "slots_without_quorum",
            "Slots that may have no quorum of owners that can serve",
            health.slots_without_quorum,
        ),
        number(
            "slots_without_write_quorum",
            "Slots that may have no quorum of owners that can serve and have disk space",
            health.slots_without_write_quorum,
        ),
        number(
            "incomplete_slots",
            "Slots that this server owns and cannot answer reads from",
            health.incomplete_slots,
        ),
        Family::new("shard_tick_age", "Time since a shard last ran", ages).in_unit("seconds"),
        number("epoch", "Epoch of this server's layout; 0 without one", status.identity.epoch),
        Family::one(
            "layout_lag",
            "Time for which a member has had a newer layout",
            seconds(health.layout_lag_ms),
        )
        .in_unit("seconds"),
        Family::one(
            "change_stage",
            "Time in the present stage of a change of the cluster; 0 without a change",
            seconds(health.change_stage_ms.unwrap_or(0)),
        )
        .in_unit("seconds"),
        number("change_awaited_members", "Members for which a change of the cluster waits", awaited as u64),
    ]
}
