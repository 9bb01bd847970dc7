//! Delivers hints to owners that answer again, slot by slot, within the credit that each owner grants.
//!
//! A *walk* scans the hints for one owner. Its position is not stored: delivered hints are deleted, so a new walk
//! continues where the last one stopped, also after a restart. A lost reply only causes a delay.

use super::{Hints, key_hints::KeyHints};
use crate::{
    Knob,
    base::ids::{Dot, MemberNumber},
    base::small_map::SmallMap,
    bug::Bug,
    knob,
    limits::{DELIVERED_WRITES, DELIVERIES, DELIVERY_BYTES, DELIVERY_TIMEOUT_MS, HINT_REST_MS},
    local::replica::Trees,
    local::replica::places,
    local::replica::proposals::Acceptor,
    local::replica::transfers,
    local::replica::{Context, Cursor, Progress},
    protocol::message::{Body, Delivered, OpId},
    protocol::task::{HintTask, Step},
    records::{slot::Slot, storage::Page, version::Write},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// The maximum number of `Behind` notifications per tick, each for one owner and slot.
const BEHIND_PER_TICK: Knob = knob!(BEHIND_PER_TICK, 64, 1..=4);
/// The credit of an owner that has not granted any yet.
const FIRST_CREDIT_BYTES: Knob = knob!(FIRST_CREDIT_BYTES, 64 * 1024, 1..=512);

/// Why a page of hints is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PagePurpose {
    /// To count the hints at the start.
    Ledger,
    /// To deliver the hints for an owner.
    Walk(MemberNumber),
    /// To give the hints more targets.
    Retarget,
    /// To free the values that have expired.
    Free,
}

/// All deliveries of a shard.
#[derive(Debug, Default)]
pub(super) struct Replays {
    walks: SmallMap<MemberNumber, Walk>,
    deliveries: BTreeMap<OpId, Delivery>,
    /// A page is being read to count its hints.
    counting: bool,
    /// How far the slot that is being counted was read.
    counted: Cursor,
    /// How many records that part has, stored proposals included.
    counted_records: u64,
    /// Until when counting backs off after a read error, in monotonic milliseconds.
    count_paused_until_ms: u64,
}

/// The walk over the hints for one owner.
#[derive(Debug)]
struct Walk {
    /// The slot that is being read and delivered.
    slot: Option<Slot>,
    /// How far the slot was read.
    cursor: Cursor,
    /// The slot had a hint for this owner, or a hint that needs new targets.
    found_hints: bool,
    /// All of the slot was read.
    done: bool,
    reading: bool,
    /// Hints of the slot that were read and are not sent yet.
    queue: VecDeque<Write>,
    unanswered_deliveries: usize,
    unanswered_bytes: usize,
    credit_bytes: usize,
    paused_until_ms: u64,
}

impl Default for Walk {
    fn default() -> Walk {
        Walk {
            slot: None,
            cursor: Cursor::default(),
            found_hints: false,
            done: false,
            reading: false,
            queue: VecDeque::new(),
            unanswered_deliveries: 0,
            unanswered_bytes: 0,
            credit_bytes: FIRST_CREDIT_BYTES.get(),
            paused_until_ms: 0,
        }
    }
}

impl Walk {
    /// Whether more hints can be read: the queue is empty, credit is left, and the walk has a slot to read.
    fn can_read_ahead(&self) -> bool {
        self.queue.is_empty() && self.slot.is_some() && self.has_credit()
    }

    /// Small hints of many slots exceed the owner's limit on deliveries before its credit in bytes. Each refusal would pause the walk.
    fn has_credit(&self) -> bool {
        self.unanswered_bytes < self.credit_bytes && self.unanswered_deliveries < DELIVERIES.get()
    }
}

/// Hints that were sent and not answered yet.
#[derive(Debug)]
struct Delivery {
    target: MemberNumber,
    slot: Slot,
    sent_ms: u64,
    bytes: usize,
    writes: Vec<(Bytes, Dot)>,
}

impl Hints {
    /// Time passed.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        if self.ledger.is_new() {
            let kept = places::kept_slots(true, cx).into_iter();
            let held = kept.filter(|slot| cx.storage().live(*slot) > 0).map(Slot::of_keys);
            let held = held.collect();
            Acceptor::begin_loading(&held, cx);
            self.ledger.begin(held);
            self.begin_retargeting(cx);
        }
        self.count_hints(cx);
        self.advance_retargeting(cx);
        self.check_expiries(cx);
        self.time_out_deliveries(cx);
        self.notify_behind(cx);
        let targets: Vec<MemberNumber> = self.ledger.targets().map(|(target, _)| target).collect();
        self.replays.walks.retain(|target, walk| walk.reading || targets.contains(target));
        for target in targets {
            self.walk(target, cx);
        }
        // Last, because acknowledgements use up the budget at once.
        self.send_receipts(cx);
    }

    /// Notifies owners that are back of the slots in which they are behind. If the message is lost, anti-entropy finds
    /// the same differences later.
    fn notify_behind(&mut self, cx: &mut Context<'_>) {
        let live = self.behind.iter().filter(|(owner, _)| cx.liveness.is_live(*owner));
        let behind: Vec<(MemberNumber, Slot)> = live.take(BEHIND_PER_TICK.get()).collect();
        for (owner, slot) in behind {
            self.behind.notified(owner, slot);
            cx.send(owner, Some(slot), 0, Body::Behind);
        }
    }

    /// Continues to count the hints that earlier processes have stored.
    fn count_hints(&mut self, cx: &mut Context<'_>) {
        let Some(slot) = self.ledger.next_uncounted() else { return };
        let replays = &mut self.replays;
        if !replays.counting && replays.count_paused_until_ms <= cx.now.mono_ms {
            replays.counting = true;
            let (after, limit) = replays.counted.next();
            let job = cx.page(slot.hints(), after, limit);
            self.pages.insert(job, PagePurpose::Ledger);
        }
    }

    /// A page was read. Returns false if it was not read for this module.
    pub(crate) fn hints_read(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some(purpose) = self.pages.remove(&page.job) else { return false };
        match purpose {
            PagePurpose::Ledger => {
                Acceptor::load_page(page, cx);
                self.count_page(page, cx);
                self.count_hints(cx);
            }
            PagePurpose::Walk(target) => self.take_walk_page(target, page, cx),
            PagePurpose::Retarget => self.retarget_page(page, cx),
            PagePurpose::Free => self.take_expiring_page(page, cx),
        }
        true
    }

    fn count_page(&mut self, page: &Page, cx: &mut Context<'_>) {
        let slot = page.slot.of_keys();
        let replays = &mut self.replays;
        replays.counting = false;
        let (records, progress) = replays.counted.read(page);
        replays.counted_records += records.len() as u64;
        // Damaged hints are not counted. The owners get these writes by anti-entropy.
        for held in records.iter().filter_map(|(_, record)| KeyHints::decode(record.clone()).ok()) {
            held.hints.iter().for_each(|hint| self.ledger.add(slot, hint));
            self.expiring.note(slot, &held);
        }
        match progress {
            Progress::More => {}
            Progress::Retry => replays.count_paused_until_ms = cx.now.mono_ms + HINT_REST_MS,
            Progress::Done => {
                let records = core::mem::take(&mut replays.counted_records);
                if !core::mem::take(&mut replays.counted).damaged {
                    Trees::correct_hint_count(slot, records, cx);
                }
                self.ledger.counted(slot);
                Acceptor::slot_loaded(slot, cx);
            }
        }
    }

    /// Continues the walk for an owner: sends the hints that were read, and then reads more.
    pub(crate) fn walk(&mut self, target: MemberNumber, cx: &mut Context<'_>) {
        let (me, now_ms) = (cx.config.me, cx.now.mono_ms);
        let walk = self.replays.walks.entry(target).or_default();
        if walk.reading || walk.paused_until_ms > now_ms {
            return;
        }
        let next = walk.slot.or_else(|| self.ledger.slot_for(target, Slot::FIRST, &self.retargeting));
        let Some(slot) = next else { return };
        let owns = cx.counted_owners(slot).contains(&target);
        if owns && target != me && !cx.liveness.is_live(target) {
            // The queued hints may be outdated by the time the owner is back, so the walk restarts then.
            let Walk { unanswered_deliveries, unanswered_bytes, .. } = *walk;
            *walk = Walk { unanswered_deliveries, unanswered_bytes, ..Walk::default() };
            return;
        }
        if !walk.queue.is_empty() {
            self.deliver(target, slot, cx);
            // Slots may hold few hints each, so the next slot is read while these hints are in flight.
            if self.replays.walks.get(&target).is_some_and(Walk::can_read_ahead) {
                self.walk(target, cx);
            }
            return;
        }
        if walk.slot.is_none() && walk.unanswered_bytes > 0 {
            // A new walk would find the hints whose delivery is not answered yet.
            return;
        }
        if !transfers::may_step(cx) {
            return;
        }
        walk.slot = Some(slot);
        walk.reading = true;
        let (after, limit) = walk.cursor.next();
        let job = cx.page(slot.hints(), after, limit);
        self.pages.insert(job, PagePurpose::Walk(target));
    }

    /// A page of the walk for an owner was read.
    fn take_walk_page(&mut self, target: MemberNumber, page: &Page, cx: &mut Context<'_>) {
        let slot = page.slot.of_keys();
        let walk = self.replays.walks.get_mut(&target).expect("a walk stays while it reads");
        walk.reading = false;
        if walk.slot != Some(slot) {
            // The walk has started again under a new layout.
            return self.walk(target, cx);
        }
        let (records, progress) = walk.cursor.read(page);
        transfers::charge(records.iter().map(|(key, record)| key.len() + record.len()).sum(), cx);
        let owners = cx.counted_owners(slot);
        let mut to_retarget = Vec::new();
        for (key, record) in records {
            let Ok(held) = KeyHints::decode(record.clone()) else { continue };
            if held.hints.iter().any(|hint| hint.targets.iter().any(|target| !owners.contains(target))) {
                walk.found_hints = true;
                to_retarget.push(key.clone());
            } else {
                let ours = held.hints.into_iter().filter(|hint| hint.targets.contains(&target));
                walk.queue.extend(ours.map(|hint| hint.write));
            }
        }
        walk.found_hints |= !walk.queue.is_empty();
        match progress {
            Progress::More => {}
            Progress::Retry => walk.paused_until_ms = cx.now.mono_ms + HINT_REST_MS,
            Progress::Done => {
                walk.done = true;
                let lost = walk.cursor.damaged && !walk.found_hints;
                if lost {
                    self.ledger.note_lost(target, slot);
                    self.behind.note(slot, &[target], cx.counted_owners(slot));
                }
                self.leave_slot(target, slot, cx.now.mono_ms);
            }
        }
        for key in to_retarget {
            cx.look_up_hints(slot, key, HintTask::Retarget);
        }
        self.walk(target, cx);
    }

    /// Goes to the next slot if this one was read and sent completely. After the last slot the walk
    /// pauses: the remaining hints were refused or are not acknowledged yet.
    fn leave_slot(&mut self, target: MemberNumber, slot: Slot, now_ms: u64) {
        let next = Slot::new(slot.number() + 1);
        let next = next.and_then(|next| self.ledger.slot_for(target, next, &self.retargeting));
        let walk = self.replays.walks.get_mut(&target).expect("the caller works on this walk");
        if !walk.done || !walk.queue.is_empty() {
            return;
        }
        (walk.slot, walk.cursor, walk.found_hints, walk.done) = (next, Cursor::default(), false, false);
        if next.is_none() {
            walk.paused_until_ms = now_ms + HINT_REST_MS;
        }
    }

    /// Sends the hints that were read, as far as the credit allows.
    fn deliver(&mut self, target: MemberNumber, slot: Slot, cx: &mut Context<'_>) {
        while let Some(walk) = self.replays.walks.get_mut(&target) {
            if walk.queue.is_empty() || !walk.has_credit() {
                break;
            }
            let (mut writes, mut bytes) = (Vec::new(), 0);
            while writes.len() < DELIVERED_WRITES.get() && bytes < DELIVERY_BYTES.get() {
                let Some(write) = walk.queue.pop_front() else { break };
                bytes += write.key.len() + write.value_bytes();
                writes.push(write);
            }
            walk.unanswered_deliveries += 1;
            walk.unanswered_bytes += bytes;
            self.leave_slot(target, slot, cx.now.mono_ms);
            let op = cx.next_delivery_id();
            let names = writes.iter().map(|write| (write.key.clone(), write.dot)).collect();
            let delivery = Delivery { target, slot, sent_ms: cx.now.mono_ms, bytes, writes: names };
            self.replays.deliveries.insert(op, delivery);
            if cx.config.bug.is(Bug::HintDroppedWhenSent) {
                for write in &writes {
                    cx.look_up_hints(slot, write.key.clone(), HintTask::Delivered(write.dot, target));
                }
            }
            if target == cx.config.me {
                self.take_delivery(target, op, slot, writes, cx);
            } else {
                cx.send(target, Some(slot), 0, Body::Deliver { op, writes });
            }
        }
    }

    /// An owner has answered a delivery.
    pub(crate) fn delivery_answered(
        &mut self,
        from: MemberNumber,
        op: OpId,
        verdicts: &[Delivered],
        credit_bytes: u32,
        cx: &mut Context<'_>,
    ) {
        let Some(delivery) = self.take_unanswered(op, from) else { return };
        if let Some(walk) = self.replays.walks.get_mut(&from) {
            // With a credit of 0 nothing would be sent, so the owner could never answer with a higher one.
            walk.credit_bytes = (credit_bytes as usize).max(1);
            // The removal of a hint may wait for the disk, and the next pass would send the hint again.
            if verdicts.contains(&Delivered::Refused) || walk.slot.is_none() {
                walk.paused_until_ms = cx.now.mono_ms + HINT_REST_MS;
            }
        }
        for ((key, dot), verdict) in delivery.writes.into_iter().zip(verdicts) {
            if *verdict == Delivered::Done {
                cx.look_up_hints(delivery.slot, key, HintTask::Delivered(dot, from));
            }
        }
        // As a later step, so that the walk does not find the hints that have just been delivered.
        cx.queue_step(Step::Deliver(from));
    }

    fn take_unanswered(&mut self, op: OpId, from: MemberNumber) -> Option<Delivery> {
        let replays = &mut self.replays;
        if replays.deliveries.get(&op).is_none_or(|delivery| delivery.target != from) {
            return None;
        }
        let delivery = replays.deliveries.remove(&op)?;
        if let Some(walk) = replays.walks.get_mut(&from) {
            walk.unanswered_deliveries = walk.unanswered_deliveries.saturating_sub(1);
            walk.unanswered_bytes = walk.unanswered_bytes.saturating_sub(delivery.bytes);
        }
        Some(delivery)
    }

    /// Times out unacknowledged deliveries. Their hints will be sent again.
    fn time_out_deliveries(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        let late = |&Delivery { target, sent_ms, bytes, .. }: &Delivery| {
            // Nothing is lost on a link that has stayed up, but it may be narrow.
            let transit_ms =
                if cx.liveness.is_live_since(target, sent_ms) { transfers::transit_ms(bytes) } else { 0 };
            sent_ms + DELIVERY_TIMEOUT_MS + transit_ms <= now_ms
        };
        let open = self.replays.deliveries.iter();
        let late: Vec<(OpId, MemberNumber)> =
            open.filter(|(_, it)| late(it)).map(|(&op, it)| (op, it.target)).collect();
        for (op, target) in late {
            self.delivery_failed(op, target, now_ms);
        }
    }

    /// A delivery was lost. The next walk repeats it, after a pause.
    pub(crate) fn delivery_failed(&mut self, op: OpId, target: MemberNumber, now_ms: u64) {
        if self.take_unanswered(op, target).is_some()
            && let Some(walk) = self.replays.walks.get_mut(&target)
        {
            walk.paused_until_ms = now_ms + HINT_REST_MS;
        }
    }

    /// Forgets all deliveries, because the layout has changed. They restart under the new layout.
    pub(super) fn forget_deliveries(&mut self, cx: &Context<'_>) {
        let replays = &mut self.replays;
        replays.deliveries.clear();
        for walk in replays.walks.values_mut() {
            *walk = Walk { reading: walk.reading, ..Walk::default() };
        }
        self.receiving.clear();
        self.behind.retain(|target, slot| cx.counted_owners(slot).contains(&target));
    }
}
