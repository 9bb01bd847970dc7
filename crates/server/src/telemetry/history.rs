//! What a server remembers of the time since its start: its traffic, members that went down and came up, changes of
//! the layout, lack of space, and flushes. All of it is bounded, and only the flushes survive a restart.

use super::{flushes::FlushLog, metrics::Metrics, recent::push, space_events::SpaceEvents};
use crate::{
    limits::{HISTORY_EVENTS, HISTORY_SAMPLES, HISTORY_STEP_MS},
    system::sync::Mutex,
};
use clockwise_admin::{
    change::summary,
    view::{Durations, EventKind, EventView, HistogramSnapshot, HistoryView, SampleView},
};
use clockwise_commands::{Access, Metric};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::{gossip::Verdict, layout_log::LayoutRecord},
    records::slot::Slot,
    time::hlc::Now,
};
use std::collections::VecDeque;

/// One cause may fail the transfers of thousands of slots. So there is at most one such event in this time.
const MISMATCH_QUIET_MS: u64 = 60_000;

/// The recent traffic and events of this server.
#[derive(Debug, Default)]
pub(crate) struct History {
    started_ms: u64,
    samples: Mutex<Samples>,
    verdicts: Mutex<VecDeque<EventView>>,
    /// Apart from the verdicts, so that a member that flaps does not displace the changes.
    changes: Mutex<VecDeque<EventView>>,
    mismatches: Mutex<VecDeque<EventView>>,
    pub(crate) space: Mutex<SpaceEvents>,
    pub(crate) flushes: FlushLog,
}

#[derive(Debug, Default)]
struct Samples {
    /// When the interval that is being counted began, and the totals at that time.
    open: Option<(Now, Totals)>,
    closed: VecDeque<SampleView>,
}

/// Counts since the start of the process.
#[derive(Debug, Default)]
struct Totals {
    reads: u64,
    writes: u64,
    errors: u64,
    latency: HistogramSnapshot,
    syncs: HistogramSnapshot,
}

impl History {
    pub(crate) fn new(started_ms: u64) -> History {
        History { started_ms, ..History::default() }
    }

    /// Looks at the disk, and closes the present interval if its time is up. Shard 0 calls this with a tick that it has anyway.
    /// `members`: see [`SampleView::members`].
    pub(crate) fn sample(&self, metrics: &Metrics, members: u32, now: Now) {
        self.space.lock().note_disk(metrics.disk_full(), metrics.evicted_keys(), now.wall_ms);
        let interval = |now: &Now| now.wall_ms - now.wall_ms % HISTORY_STEP_MS;
        let Samples { open, closed } = &mut *self.samples.lock();
        if open.as_ref().is_some_and(|(began, _)| interval(began) == interval(&now)) {
            return;
        }
        let totals = Totals::of(metrics);
        if let Some((began, before)) = open {
            let sample = totals.since(before, interval(began), now.mono_ms - began.mono_ms);
            push(closed, SampleView { members, ..sample }, HISTORY_SAMPLES);
        }
        // After the clock was set back, intervals would occur twice.
        closed.retain(|sample| sample.time_ms < interval(&now));
        *open = Some((now, totals));
    }

    /// Notes that gossip has declared a member down or up.
    pub(crate) fn note_verdict(&self, member: MemberNumber, verdict: Verdict, time_ms: u64) {
        let kind = match verdict {
            Verdict::Down => EventKind::Down,
            Verdict::Up => EventKind::Up,
        };
        let event = EventView { time_ms, kind, member: Some(member.to_string()), epoch: None, summary: None };
        push(&mut self.verdicts.lock(), event, HISTORY_EVENTS);
    }

    /// Notes and logs that the transfer of a slot from or to a peer has failed its audit.
    pub(crate) fn note_mismatch(&self, slot: Slot, peer: MemberNumber, time_ms: u64) {
        let events = &mut *self.mismatches.lock();
        if events.back().is_some_and(|last| last.time_ms.abs_diff(time_ms) < MISMATCH_QUIET_MS) {
            return;
        }
        let slot = slot.number();
        tracing::error!(slot, %peer, "a transfer has failed its audit: all data is kept, and the transfer is repeated");
        let summary = Some(format!("slot {slot} with {peer}"));
        let event =
            EventView { time_ms, kind: EventKind::TransferMismatch, member: None, epoch: None, summary };
        push(events, event, HISTORY_EVENTS);
    }

    /// Notes the step from one record of the layout to the next, if a change begins or ends with it.
    pub(crate) fn note_record(&self, before: &LayoutRecord, record: &LayoutRecord, time_ms: u64) {
        let (old, new) = (before.layout(), record.layout());
        let (kind, target) = match (before.next(), record.next()) {
            // A record comes twice if a peer sends it just before this server's own ballot decides it.
            _ if record.epoch() == before.epoch() => return,
            (None, Some(next)) => (EventKind::ChangeBegan, &next.layout),
            (Some(next), None) if new.has_contents_of(old.spec()) => (EventKind::ChangeAborted, &next.layout),
            (_, None) => (EventKind::ChangeDone, new),
            (Some(_), Some(_)) => return,
        };
        let (epoch, summary) = (Some(record.epoch().0), Some(summary(old.spec(), target.spec())));
        let event = EventView { time_ms, kind, member: None, epoch, summary };
        push(&mut self.changes.lock(), event, HISTORY_EVENTS);
    }

    /// The answer to `CW.STATUS HISTORY`.
    pub(crate) fn view(&self) -> HistoryView {
        let kind = EventKind::Started;
        let mut events =
            vec![EventView { time_ms: self.started_ms, kind, member: None, epoch: None, summary: None }];
        events.extend(self.verdicts.lock().iter().cloned());
        events.extend(self.changes.lock().iter().cloned());
        events.extend(self.mismatches.lock().iter().cloned());
        events.extend(self.space.lock().events.iter().cloned());
        events.extend(self.space.lock().of_namespaces.iter().cloned());
        HistoryView {
            samples: self.samples.lock().closed.iter().cloned().collect(),
            events,
            flushes: self.flushes.view(),
        }
    }
}

impl Totals {
    fn of(metrics: &Metrics) -> Totals {
        let mut totals = Totals::default();
        metrics.log_syncs.add_to(&mut totals.syncs);
        for shard in &metrics.shards {
            shard.reads.add_to(&mut totals.latency);
            shard.writes.add_to(&mut totals.latency);
            for &metric in Metric::ALL.iter() {
                let (Some(access), counters) = (metric.access(), &shard.commands[metric]) else { continue };
                let errors = counters.rejected.get() + counters.unknown.get();
                totals.errors += errors;
                match access {
                    Access::Read => totals.reads += counters.done.get() + errors,
                    Access::Write => totals.writes += counters.done.get() + errors,
                }
            }
        }
        totals
    }

    fn since(&self, before: &Totals, time_ms: u64, span_ms: u64) -> SampleView {
        let durations = |now: &HistogramSnapshot, before: &HistogramSnapshot| {
            let counts = now.buckets.iter().zip(before.buckets).map(|(now, before)| now - before);
            Durations((0..).zip(counts).filter(|(_, count)| *count > 0).collect())
        };
        SampleView {
            time_ms,
            span_ms,
            members: 0,
            reads: self.reads - before.reads,
            writes: self.writes - before.writes,
            errors: self.errors - before.errors,
            latency: durations(&self.latency, &before.latency),
            syncs: durations(&self.syncs, &before.syncs),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(mono_ms: u64, wall_ms: u64) -> Now {
        Now { mono_ms, wall_ms, machine_ms: wall_ms }
    }

    #[test]
    fn only_the_last_intervals_are_kept_and_each_once() {
        let (history, metrics) = (History::new(0), Metrics::new(2));
        for second in 0..=1_000 {
            history.sample(&metrics, 3, at(second * 1_000, second * 1_000));
            metrics.shards[0].commands[Metric::Get].done.add(2);
            metrics.shards[1].commands[Metric::Set].rejected.one();
            metrics.shards[1].commands[Metric::CwStatus].done.one();
            metrics.shards[1].record_time(Metric::Set, 100);
        }
        let samples = history.view().samples;
        let latency = Durations([(7, 5)].into());
        let (time_ms, span_ms, syncs) = (995_000, 5_000, Durations::default());
        let last =
            SampleView { time_ms, span_ms, members: 3, reads: 10, writes: 5, errors: 5, latency, syncs };
        assert_eq!((samples.len(), samples.last()), (HISTORY_SAMPLES, Some(&last)));
        history.sample(&metrics, 3, at(1_001_000, 900_000));
        history.sample(&metrics, 3, at(1_006_000, 905_000));
        let samples = history.view().samples;
        assert!(samples.is_sorted_by(|earlier, later| earlier.time_ms < later.time_ms));
        assert_eq!(samples.last().unwrap().time_ms, 900_000);
    }

    #[test]
    fn a_record_that_comes_twice_is_one_event() {
        let (history, first) = (History::new(0), crate::state::cluster::book::tests::layout());
        let copy = first.begin(first.layout().spec().without(&[MemberNumber(3)]), Vec::new()).unwrap();
        let joint = copy.advance().unwrap();
        let done = joint.advance().unwrap();
        for pair in [&first, &copy, &copy, &joint, &done, &done].windows(2) {
            history.note_record(pair[0], pair[1], 1);
        }
        let kinds: Vec<_> = history.view().events.iter().map(|event| event.kind).collect();
        assert_eq!(kinds, [EventKind::Started, EventKind::ChangeBegan, EventKind::ChangeDone]);
    }

    #[test]
    fn a_member_that_flaps_displaces_only_older_verdicts() {
        let history = History::new(0);
        (1..=1_000).for_each(|time_ms| history.note_verdict(MemberNumber(2), Verdict::Down, time_ms));
        let events = history.view().events;
        assert_eq!((events.len(), events[0].kind), (1 + HISTORY_EVENTS, EventKind::Started));
        assert_eq!(events.last().unwrap().time_ms, 1_000);
    }
}
