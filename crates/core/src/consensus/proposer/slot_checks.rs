//! One other owner confirms the proposer's whole copy of a slot, for all reads that have run on this copy (rule R114).

use super::votes::send;
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{HEDGE_READ_SILENT_MS, LEASE_TRIP_MS, PAXOS_PATIENCE_MS, ROOTS_DIFFER_MS, SLOT_PROBE_MS},
    local::replica::proposals::loaded::SlotVersion,
    local::replica::{Context, Leases},
    operations::rmw::Results,
    operations::roles::{confirming_owners, proposes_batches},
    protocol::message::{BatchAnswer, BatchId, BatchRequest, Body, SlotCheck, SlotVerdict, Watermarks},
    protocol::request::{Level, Request, Ticket},
    protocol::task::{Members, Step},
    records::slot::Slot,
    records::version::Record,
};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};

/// Reads that have run, and wait for their check.
#[derive(Debug)]
pub(super) enum CheckedRead {
    /// The caller has so many values.
    Values(Ticket, usize),
    /// A request with the record that it has found.
    One(Ticket, Box<(Request, Record)>),
    /// Changes that only read.
    Run(Results),
}

/// Numbers about slot checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlotCheckStats {
    /// Checks that another owner has confirmed.
    pub confirmed: u64,
    /// Checks that have ended otherwise.
    pub failed: u64,
}

/// A check without an answer.
#[derive(Debug)]
pub(super) struct OpenCheck {
    pub(super) slot: Slot,
    /// Empty in a probe, and in the renewal of a lease.
    pub(super) reads: Vec<CheckedRead>,
    /// Monotonic milliseconds.
    pub(super) sent_ms: u64,
    check: SlotCheck,
    level: Level,
    /// The second owner is asked if the first is silent.
    asked: Members,
    until_ms: u64,
}

/// The latest check of a slot. Further reads share it until it leaves the outbox.
#[derive(Clone, Copy, Debug)]
struct LatestCheck {
    number: u64,
    outbox_index: usize,
    version: SlotVersion,
}

/// In monotonic milliseconds.
#[derive(Debug, Default)]
struct SlotState {
    latest: Option<LatestCheck>,
    used_ms: u64,
    /// Set after a failure. Reads then take another path until a probe is confirmed, and this is the time of the next probe.
    probes_ms: Option<u64>,
    /// Since when roots differ, and when that is reported next.
    differs_ms: Option<(u64, u64)>,
}

/// The check for reads that run in the present step.
#[derive(Clone, Copy)]
pub(super) enum CheckPlan {
    Share(u64),
    Send(SlotCheck, MemberNumber, Level),
}

/// What reads demand of their check.
#[derive(Clone, Copy)]
pub(super) struct ReadTerms {
    pub(super) slot: Slot,
    pub(super) level: Level,
    pub(super) timeout_ms: u64,
}

/// The slot checks that a shard sends.
#[derive(Debug, Default)]
pub(crate) struct SlotChecks {
    slots: BTreeMap<Slot, SlotState>,
    /// By the number in their messages.
    open: BTreeMap<u64, OpenCheck>,
    /// How many entries all their lists of reads have.
    waiting: usize,
    /// The last owner that has failed to confirm. It is asked only if there is no other.
    avoided: Option<MemberNumber>,
    pub(crate) stats: SlotCheckStats,
}

fn patience_ms(owner: MemberNumber, cx: &Context<'_>) -> u64 {
    PAXOS_PATIENCE_MS + cx.liveness.fastest_ms(owner)
}

impl SlotChecks {
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// `None`: the reads need another path. `undecided`: see [`SlotCheck::undecided`].
    pub(super) fn plan(
        &mut self,
        ReadTerms { slot, level, timeout_ms }: ReadTerms,
        undecided: Option<BatchId>,
        cx: &mut Context<'_>,
    ) -> Option<CheckPlan> {
        if self.waiting >= cx.config.capacity.operations
            || cx.acceptor().is_reserved(slot)
            || !SlotCheck::may_be_sent(slot, undecided, cx)
        {
            return None;
        }
        let (now_ms, watermarks) = (cx.now.mono_ms, cx.watermarks(slot));
        // After a failure, most of the time must be left for the other path.
        let is_in_time = |patience_ms| 4 * patience_ms <= timeout_ms;
        let state = self.slots.entry(slot).or_default();
        state.used_ms = now_ms;
        if let Some(latest) = state.latest.filter(|it| it.is_unsent(cx) && state.probes_ms.is_none())
            && let Some(open) = self.open.get(&latest.number)
            && (open.check.undecided, open.check.watermarks, open.level) == (undecided, watermarks, level)
            && latest.version == SlotVersion::of(slot, cx)
        {
            return is_in_time(open.until_ms - open.sent_ms).then_some(CheckPlan::Share(latest.number));
        }
        if state.probes_ms.is_some_and(|at_ms| now_ms < at_ms) || !proposes_batches(slot, cx) {
            return None;
        }
        let [owner] = confirming_owners(slot, level, self.avoided, cx)?[..] else { return None };
        let wants_lease =
            Leases::of(cx).is_wanted(slot, now_ms) && cx.liveness.fastest_ms(owner) <= LEASE_TRIP_MS;
        let check = SlotCheck { watermarks, root: cx.known_root(slot)?, undecided, wants_lease };
        let plan = CheckPlan::Send(check, owner, level);
        let Some(probes_ms) = &mut state.probes_ms else {
            return is_in_time(patience_ms(owner, cx)).then_some(plan);
        };
        *probes_ms = now_ms + SLOT_PROBE_MS + cx.liveness.fastest_ms(owner);
        self.carry_out(slot, plan, cx);
        None
    }

    /// Lets reads wait for their check. The records must not have changed since its plan.
    pub(super) fn confirm(&mut self, slot: Slot, plan: CheckPlan, read: CheckedRead, cx: &mut Context<'_>) {
        self.waiting += 1;
        self.carry_out(slot, plan, cx).reads.push(read);
    }

    /// Sends a check without reads, if it asks for a lease.
    pub(super) fn renew_lease(&mut self, slot: Slot, plan: CheckPlan, cx: &mut Context<'_>) {
        if matches!(plan, CheckPlan::Send(check, ..) if check.wants_lease) {
            self.carry_out(slot, plan, cx);
        }
    }

    /// The message joins the outbox at once, so that the owner gets it before the commit of a later batch.
    fn carry_out(&mut self, slot: Slot, plan: CheckPlan, cx: &mut Context<'_>) -> &mut OpenCheck {
        let (check, owner, level) = match plan {
            CheckPlan::Share(number) => return self.open.get_mut(&number).expect("it was open at the plan"),
            CheckPlan::Send(check, owner, level) => (check, owner, level),
        };
        let (number, sent_ms) = (cx.next_request_id(), cx.now.mono_ms);
        let latest =
            LatestCheck { number, outbox_index: cx.out.sends.len(), version: SlotVersion::of(slot, cx) };
        self.slots.entry(slot).or_default().latest = Some(latest);
        if check.wants_lease {
            Leases::of(cx).asked(slot, number, sent_ms);
        }
        send(&[owner], (slot, number), BatchRequest::Check(check), cx);
        let (asked, until_ms) = (Members::from(&[owner]), sent_ms + patience_ms(owner, cx));
        self.open.entry(number).or_insert(OpenCheck {
            slot,
            reads: Vec::new(),
            sent_ms,
            check,
            level,
            asked,
            until_ms,
        })
    }

    /// Ends the check with this number, if there is one. Also returns whether it is confirmed.
    pub(super) fn answered(
        &mut self,
        number: u64,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) -> Option<(OpenCheck, bool)> {
        self.open.get(&number).filter(|open| open.asked.contains(&from))?;
        let open = self.open.remove(&number)?;
        self.waiting -= open.reads.len();
        let verdict = match *answer {
            BatchAnswer::Compared { stamp, verdict }
                if stamp.epoch == cx.layout.epoch()
                    && cx.incarnations.accept(stamp.sender, stamp.incarnation) =>
            {
                cx.raise_watermarks(open.slot, Watermarks { fence: stamp.fence, watermark: stamp.watermark });
                verdict
            }
            _ => SlotVerdict::Unclear,
        };
        let state = self.slots.entry(open.slot).or_default();
        if verdict == SlotVerdict::Granted {
            let from_ms = if cx.config.bug.is(Bug::LeaseFromAnswer) { cx.now.mono_ms } else { open.sent_ms };
            Leases::of(cx).granted(open.slot, number, from_ms);
        }
        if matches!(verdict, SlotVerdict::Same | SlotVerdict::Granted) {
            (state.probes_ms, state.differs_ms) = (None, None);
            self.stats.confirmed += 1;
            return Some((open, true));
        }
        state.probes_ms.get_or_insert(cx.now.mono_ms);
        if verdict == SlotVerdict::Differs && state.is_repair_due(cx.now.mono_ms) {
            cx.send(from, Some(open.slot), 0, Body::Behind);
            cx.queue_step(Step::Behind(open.slot));
        }
        Leases::of(cx).check_failed(open.slot);
        self.avoided = Some(from);
        self.stats.failed += 1;
        Some((open, false))
    }

    /// The open checks, each with the owner that was asked first.
    pub(super) fn all(&self) -> Vec<(u64, MemberNumber)> {
        self.open.iter().map(|(number, open)| (*number, open.asked[0])).collect()
    }

    /// Time passed: hedges the checks whose owner is silent. Returns the overdue ones, each with that owner.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) -> Vec<(u64, MemberNumber)> {
        let (now_ms, mut overdue) = (cx.now.mono_ms, Vec::new());
        self.slots.retain(|_, state| now_ms < state.used_ms + 10 * ROOTS_DIFFER_MS);
        for (&number, open) in &mut self.open {
            let first = open.asked[0];
            let silent_ms = HEDGE_READ_SILENT_MS + cx.liveness.fastest_ms(first);
            if open.until_ms <= now_ms {
                overdue.push((number, first));
            } else if open.asked.len() == 1
                && open.sent_ms + silent_ms <= now_ms
                && cx.liveness.is_silent(first, silent_ms, cx.now)
                && let Some(&[second]) = confirming_owners(open.slot, open.level, Some(first), cx).as_deref()
                && second != first
            {
                self.avoided = Some(first);
                open.asked.push(second);
                send(&[second], (open.slot, number), BatchRequest::Check(open.check), cx);
            }
        }
        overdue
    }
}

impl LatestCheck {
    /// A check that has left says nothing about writes that were answered since.
    fn is_unsent(&self, cx: &Context<'_>) -> bool {
        let body = cx.out.sends.get(self.outbox_index).map(|it| &it.message.body);
        matches!(body, Some(Body::Batch { round, .. }) if *round == self.number)
            || cx.config.bug.is(Bug::LateReadSharesCheck)
    }
}

impl SlotState {
    /// Notes roots that differ. The pauses between the reports double, because a repair may take long.
    fn is_repair_due(&mut self, now_ms: u64) -> bool {
        let (since_ms, due_ms) = self.differs_ms.get_or_insert((now_ms, now_ms + ROOTS_DIFFER_MS));
        let is_due = *due_ms <= now_ms;
        if is_due {
            *due_ms = now_ms + (now_ms - *since_ms);
        }
        is_due
    }
}
