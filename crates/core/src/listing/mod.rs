//! Requests that ask several servers without reading a value: counts of keys, `explain`, and pages of keys.
//!
//! `pages` builds a page from the lists of several owners. `lister` makes such a list.

pub(crate) mod lister;
pub(crate) mod pages;

use crate::{
    base::ids::MemberNumber,
    base::small_map::SmallMap,
    limits::{CELLS, DEFAULT_TIMEOUT_MS, LISTS},
    local::replica::Context,
    operations::Operations,
    operations::{CountOp, ExplainOp, IN_FLIGHT, ListOp, Operation, OperationKind, Origin, take},
    protocol::message::{Body, Fitness, KeyList, OpId},
    protocol::request::{
        Explanation, Holding, KeyPage, Level, ListRequest, Outcome, Rejected, Request, Ticket,
    },
    protocol::task::Step,
    protocol::task::{Members, Task},
    records::counts::DatabaseCounts,
    records::slot::Slot,
    records::storage::Probe,
    records::version::Record,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use pages::{LateListers, ListStep};

/// An owner that has not answered after this long is reported as silent, in milliseconds.
const PATIENCE_MS: u64 = 1_000;

/// What the listings of a shard keep beside their operations.
#[derive(Debug, Default)]
pub(crate) struct ListState {
    /// How many list operations are in flight.
    lists: usize,
    late_listers: LateListers,
}

impl ListState {
    pub(crate) fn check_invariants(&self, operations: &Operations) {
        let all = operations.ids().into_iter().filter_map(|op| operations.get(op));
        let lists = all.filter(|operation| matches!(operation.kind, OperationKind::List(_)));
        assert_eq!(self.lists, lists.count(), "lists in flight are counted");
    }
}

/// The listings that this server coordinates. It borrows their state, and the operations.
pub(crate) struct Listings<'a> {
    pub(crate) state: &'a mut ListState,
    pub(crate) operations: &'a mut Operations,
    /// Members that this process has not met yet may well be up.
    pub(crate) is_starting: bool,
}

impl Listings<'_> {
    /// Ends a count or a list, and sends its outcome.
    pub(crate) fn finish(&mut self, op: OpId, outcome: Outcome, cx: &mut Context<'_>) {
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        if let OperationKind::List(list) = &operation.kind {
            self.state.lists -= 1;
            self.state.late_listers.note(list, cx.now.mono_ms);
        }
        operation.origin.reply(outcome, cx);
    }

    /// Counts live keys in ranges of slots. `targets` says which member counts which ranges. Only slots of `cell` are
    /// counted. The outcome is [`Outcome::Counted`].
    pub(crate) fn count(
        &mut self,
        ticket: Ticket,
        cell: u16,
        targets: &[(MemberNumber, Vec<(Slot, Slot)>)],
        cx: &mut Context<'_>,
    ) {
        let slot = Slot::new(cell % CELLS).expect("each cell has a slot with its number");
        let origin = Origin::Client(ticket);
        if !self.operations.has_capacity() {
            return origin.reply(Outcome::Rejected(Rejected::Overloaded), cx);
        }
        let (me, targets) = (cx.config.me, avoiding_behind(slot.cell(), targets, cx));
        let own = targets.iter().filter(|(member, _)| **member == me);
        let mut keys = DatabaseCounts::default();
        own.for_each(|(_, ranges)| keys += &count_live(slot.cell(), ranges, cx));
        let others = targets.iter().filter(|(member, ranges)| **member != me && !ranges.is_empty());
        let outstanding: Members = others.clone().map(|(member, _)| *member).collect();
        let required = outstanding.len();
        let kind = OperationKind::Count(CountOp { keys, outstanding });
        let operation =
            Operation::new(origin, (slot, Bytes::new()), Level::SLOPPY, DEFAULT_TIMEOUT_MS, kind, cx);
        let op = self.operations.insert(Operation { required, ..operation });
        for (member, ranges) in others {
            let body = Body::Count { op, ranges: ranges.clone() };
            cx.send(*member, Some(slot), DEFAULT_TIMEOUT_MS as u32, body);
        }
        self.counted(op, None, &DatabaseCounts::default(), cx);
    }

    /// A member has counted its keys.
    pub(crate) fn counted(
        &mut self,
        op: OpId,
        from: Option<MemberNumber>,
        keys: &DatabaseCounts,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let OperationKind::Count(count) = &mut operation.kind else { return };
        if let Some(from) = from
            && take(&mut count.outstanding, from)
        {
            count.keys += keys;
        }
        if count.outstanding.is_empty() {
            let total = core::mem::take(&mut count.keys);
            self.finish(op, Outcome::Counted(total), cx);
        }
    }

    /// A member cannot count its keys. The request is rejected, because the total would be wrong.
    pub(crate) fn count_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let required = operation.required.min(255) as u8;
        let OperationKind::Count(count) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        if count.outstanding.contains(&member) {
            let alive = required - count.outstanding.len().min(usize::from(required)) as u8;
            self.finish(op, Outcome::Rejected(Rejected::NoQuorum { required, alive }), cx);
        }
    }

    /// Asks each owner for its record of a key, and how its storage engine found the record.
    pub(crate) fn begin_explain(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: Request,
        cx: &mut Context<'_>,
    ) {
        let me = cx.config.me;
        let owners = cx.layout_record.holders(slot);
        let up: Members = owners.iter().copied().filter(|&o| o != me && cx.liveness.is_up(o)).collect();
        let mut outstanding = up.clone();
        outstanding.push(me);
        let kind = OperationKind::Explain(ExplainOp { holdings: Vec::new(), outstanding });
        let timeout_ms = request.timeout_ms.min(PATIENCE_MS);
        let operation =
            Operation::new(origin, (slot, request.key.clone()), request.level, timeout_ms, kind, cx);
        let op = self.operations.insert(Operation { required: owners.len(), ..operation });
        cx.send_all(up, Some(slot), PATIENCE_MS as u32, Body::Probe { op, key: request.key.clone() });
        cx.look_up(slot, request.key, Task::Explain(op));
    }

    /// An owner has reported its record, or has failed.
    pub(crate) fn explained(
        &mut self,
        op: OpId,
        member: MemberNumber,
        record: Option<Record>,
        probe: Probe,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let OperationKind::Explain(explain) = &mut operation.kind else { return };
        if !take(&mut explain.outstanding, member) {
            return;
        }
        explain.holdings.push(Holding { member, record, probe });
        if explain.outstanding.is_empty() {
            self.finish_explain(op, cx);
        }
    }

    /// Replies, because all owners have answered or the deadline has passed.
    pub(crate) fn finish_explain(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        let OperationKind::Explain(explain) = operation.kind else { unreachable!("{IN_FLIGHT}") };
        let mut heard = explain.holdings;
        let mut holdings = Vec::new();
        for &member in cx.layout_record.holders(operation.slot) {
            let at = heard.iter().position(|holding| holding.member == member);
            let silent = Holding { member, record: None, probe: Probe::default() };
            holdings.push(at.map_or(silent, |at| heard.swap_remove(at)));
        }
        let explanation = Explanation { epoch: operation.epoch, slot: operation.slot, holdings };
        operation.origin.reply(Outcome::Explained(explanation), cx);
    }

    /// Begins a page of keys. The outcome is [`Outcome::Listed`].
    pub(crate) fn begin_list(&mut self, ticket: Ticket, request: ListRequest, cx: &mut Context<'_>) {
        let (origin, ListRequest { from, level, timeout_ms, .. }) = (Origin::Client(ticket), &request);
        let (slot, level, timeout_ms) = (from.slot, *level, *timeout_ms);
        if self.state.lists >= LISTS.get() || !self.operations.has_capacity() {
            return origin.reply(Outcome::Rejected(Rejected::Overloaded), cx);
        }
        let replicas = cx.layout.replicas();
        let required = level.need.of(replicas);
        if required > replicas {
            let above = Rejected::AboveReplicas { required: required as u8, replicas: replicas as u8 };
            return origin.reply(Outcome::Rejected(above), cx);
        }
        let Some(list) = ListOp::new(request, cx) else {
            return origin.reply(Outcome::Listed(KeyPage::default()), cx);
        };
        self.state.lists += 1;
        let kind = OperationKind::List(Box::new(list));
        let operation = Operation::new(origin, (slot, Bytes::new()), level, timeout_ms, kind, cx);
        let op = self.operations.insert(Operation { required, ..operation });
        self.advance_list(op, cx);
    }

    fn listing(&mut self, op: OpId) -> Option<&mut ListOp> {
        match &mut self.operations.expand_mut(op)?.kind {
            OperationKind::List(list) => Some(list),
            _ => None,
        }
    }

    /// A member has sent its list, or with `None` has failed.
    pub(crate) fn listed(
        &mut self,
        op: OpId,
        from: MemberNumber,
        keys: Option<KeyList>,
        cx: &mut Context<'_>,
    ) {
        if self.listing(op).is_some_and(|list| list.answered(from, keys)) {
            self.advance_list(op, cx);
        }
    }

    /// Takes the next step of a list that is in flight.
    pub(crate) fn advance_list(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(Operation { kind: OperationKind::List(list), deadline_ms, .. }) =
            self.operations.expand_mut(op)
        else {
            unreachable!("{IN_FLIGHT}")
        };
        match list.advance(op, *deadline_ms, self.is_starting, &self.state.late_listers, cx) {
            ListStep::Wait => {}
            ListStep::Read(reads) => {
                (0..)
                    .zip(reads)
                    .for_each(|(number, read)| cx.queue_step(Step::ReadDisputed(op, number, Box::new(read))));
            }
            ListStep::Finish(outcome) => self.finish(op, outcome, cx),
        }
    }

    /// The read of a disputed key has ended.
    pub(crate) fn disputed_key_read(
        &mut self,
        op: OpId,
        number: u16,
        outcome: &Outcome,
        cx: &mut Context<'_>,
    ) {
        if let Some(outcome) = self.listing(op).and_then(|list| list.key_read(number, outcome, cx)) {
            self.finish(op, outcome, cx);
        }
    }
}

/// Gives the slots of a member that is catching up to another owner, if there is a fit one.
fn avoiding_behind(
    cell: u16,
    targets: &[(MemberNumber, Vec<(Slot, Slot)>)],
    cx: &Context<'_>,
) -> SmallMap<MemberNumber, Vec<(Slot, Slot)>> {
    let is_fit = |member: &MemberNumber| cx.fitness(*member) < Fitness::Behind;
    let mut fit: SmallMap<MemberNumber, Vec<(Slot, Slot)>> = SmallMap::new();
    for (member, ranges) in targets {
        if is_fit(member) {
            fit.entry(*member).or_default().extend(ranges);
            continue;
        }
        for slot in slots_in(cell, ranges) {
            let other = cx.counted_owners(slot).iter().find(|it| is_fit(it) && cx.is_live(**it));
            fit.entry(*other.unwrap_or(member)).or_default().push((slot, slot));
        }
    }
    fit.values_mut().for_each(|ranges| ranges.sort_unstable());
    fit
}

fn slots_in(cell: u16, ranges: &[(Slot, Slot)]) -> impl Iterator<Item = Slot> {
    let slots = ranges.iter().flat_map(|(first, last)| first.number()..=last.number());
    slots.filter_map(Slot::new).filter(move |slot| slot.cell() == cell)
}

/// Counts the live keys of one cell in ranges of slots.
pub(crate) fn count_live(cell: u16, ranges: &[(Slot, Slot)], cx: &Context<'_>) -> DatabaseCounts {
    let mut counts = DatabaseCounts::default();
    for slot in slots_in(cell, ranges) {
        cx.storage().hidden(slot).count_live(cx.storage().live(slot), &mut counts);
    }
    counts
}
