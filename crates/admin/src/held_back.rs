//! Says what holds garbage collection back.

use crate::{
    amounts::span,
    survey::Survey,
    view::{MetricGroup, StatusView},
};

/// A shorter wait for a member is normal, in milliseconds.
const USUAL_WAIT_MS: u64 = 60_000;

/// A sentence for each clock and each member that deleted and expired records wait for.
pub(crate) fn collection(survey: &Survey) -> Vec<String> {
    let mut all = Vec::new();
    for (name, view) in survey.views() {
        let waits = view.metrics.total(MetricGroup::Collect, "slots_waiting") > 0;
        if let leap_ms @ 1.. = most(view, "leap_ms") {
            all.push(format!(
                "{name}: garbage collection rests for up to an hour, because its clock has leapt ahead by {}",
                span(leap_ms.max(1_000))
            ));
        } else if waits && view.clock.state == "apart" {
            all.push(format!("{name}: garbage collection waits for its clock to agree with a majority"));
        }
        if let records @ 1.. = view.metrics.total(MetricGroup::Collect, "records_ahead") {
            all.push(format!(
                "{name}: garbage collection of {records} records waits for up to {}, because clocks that were ahead have set their times",
                span(most(view, "ahead_ms"))
            ));
        }
        let waited_ms = most(view, "oldest_wait_ms");
        for wait in view.collection_waits.iter().filter(|_| waits && waited_ms >= USUAL_WAIT_MS) {
            all.push(format!(
                "{name}: garbage collection of {} slots has waited for up to {} for {}, {}",
                wait.slots,
                span(waited_ms),
                wait.member,
                trouble(survey.views().find(|(name, _)| *name == wait.member).map(|(_, view)| view))
            ));
        }
    }
    all
}

fn most(view: &StatusView, number: &str) -> u64 {
    view.metrics.each(MetricGroup::Collect, number).max().unwrap_or(0)
}

/// Why a member with this status holds up GC rounds, as a relative clause.
fn trouble(view: Option<&StatusView>) -> String {
    let Some(view) = view else { return "which does not answer".to_owned() };
    if let Some(hints) = view.hints.iter().filter(|it| it.hints > 0).max_by_key(|it| it.oldest_age_ms) {
        return format!("which holds {} writes for {}", hints.hints, hints.member);
    }
    let clause = match () {
        () if view.metrics.disk_full() => "whose disk is full",
        () if most(view, "leap_ms") > 0 => "whose clock has leapt ahead",
        () if view.health.incomplete_slots > 0 || view.health.backlog_slots > 0 => "which is catching up",
        () => "which does not complete the rounds",
    };
    clause.to_owned()
}
