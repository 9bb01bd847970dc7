//! `/v1/change`: how far the change of the layout has come, and the earlier changes that running servers remember.

use super::{Snapshot, events};
use clockwise_admin::{
    change::{ChangeProgress, summary},
    members::Answers,
    view::{ChangeView, EventKind},
};
use clockwise_core::{base::small_sort::SmallSort, membership::layout_log::LayoutRecord};
use serde_json::{Value, json};

pub(crate) fn change(snapshot: &Snapshot) -> Value {
    let record = snapshot.survey.record.as_ref();
    let progress = record.map(|record| ChangeProgress::of(record, &views(snapshot, record)));
    let mut changes = events::merged(snapshot);
    changes.retain(|seen| seen.event.epoch.is_some());
    changes.small_sort_by_key(|seen| seen.event.epoch);
    let (mut earlier, mut began) = (Vec::new(), None);
    for event in changes.iter().map(|seen| &seen.event) {
        let outcome = match event.kind {
            EventKind::ChangeDone => "done",
            EventKind::ChangeAborted => "aborted",
            _ => {
                began = Some(event);
                continue;
            }
        };
        earlier.push(json!({
            "epoch": event.epoch,
            "summary": event.summary,
            "outcome": outcome,
            "began_at_ms": began.take().map(|began| began.time_ms),
            "ended_at_ms": event.time_ms,
        }));
    }
    earlier.reverse();
    let change = record.zip(progress.as_ref()).and_then(|(record, progress)| {
        let mut change = progress.json();
        change["summary"] = summary(record.layout().spec(), record.next()?.layout.spec()).into();
        change["began_at_ms"] = began.map(|began| began.time_ms).into();
        Some(change)
    });
    json!({
        "now_ms": snapshot.now_ms,
        "epoch": snapshot.epoch(),
        "new_servers": progress.map(|progress| progress.new_servers).unwrap_or_default(),
        "change": change,
        "earlier": earlier,
    })
}

/// What each member has said about the change in this survey.
fn views(snapshot: &Snapshot, record: &LayoutRecord) -> Answers<ChangeView> {
    let members = record.everyone().into_iter().map(|member| member.number);
    let view = |member| {
        let name = format!("{member}");
        let server = snapshot.survey.servers.iter().find(|server| server.member.member == name)?;
        match &server.answer {
            Ok(_) => Some((member, Ok(snapshot.answers.get(&name)?.change.clone()))),
            Err(error) => Some((member, Err(error.clone()))),
        }
    };
    members.filter_map(view).collect()
}
