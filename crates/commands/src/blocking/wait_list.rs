//! The clients of one server that wait in blocking pops. The list decides who pops from which key, and when; the server sends the pops.
//!
//! Each key has a queue for each type. A *span* is the neighbouring keys of a client that are in one slot, and one pop covers them all.
//! A client joins the queues of its spans one by one: the next after a pop that began after the client
//! had joined has found nothing. That pop may be another client's, so a new client does not overtake those that wait.
//!
//! A reader of streams joins all its queues at once. The consumers of a group share a queue, and each `XREAD` has its own, so all are woken.

use super::{finding::PopFinding, probe::KeyProbe};
use crate::{ChangeResult, Pop, compound::pop::Spans, limits::POP_KEYS};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    Knob, knob,
    protocol::request::Outcome,
    records::{key::namespace_of, slot::Slot},
};

/// Time between two probes of a key, in milliseconds.
const PROBE_MS: u64 = 1_000;
/// Time from a failed pop to the next probe of its key, in milliseconds.
const RETRY_MS: u64 = 100;
/// The most probes of all keys in a millisecond.
const PROBES_PER_MS: u64 = 2;
/// The most probes that one tick starts.
const TICK_PROBES: Knob<u64> = knob!(TICK_PROBES, 64, 1..=2);
/// The most clients that one tick times out, or that one pop moves on to their next keys. Keeps each step short.
const STEP_CLIENTS: Knob = knob!(STEP_CLIENTS, 256, 1..=4);
/// After this many pops in a row have got elements, clients pop in parallel, and their order is not exact.
const SERIAL_POPS: Knob = knob!(SERIAL_POPS, 16, 1..=2);
/// The most clients that have a turn at one key.
const PARALLEL_POPS: Knob = knob!(PARALLEL_POPS, 64, 2..=4);

/// Names a waiting client. A lower number has waited longer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WaiterId(u64);

/// What the server must do for a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    /// Pop from the span of the key with this index, and report the result to [`WaitList::end_turn`].
    Turn(usize),
    /// No key has elements: from now on the client counts as blocked.
    Blocked,
    /// Answer that the timeout has passed. The client has left the list.
    TimedOut,
    /// Answer `WRONGTYPE`. The client has left the list.
    WrongType,
}

/// What the clients of a queue wait for. If one of them finds nothing, there is nothing for the others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Interest {
    /// Elements of the type with this number.
    Elements(u8),
    /// Entries that this consumer group has not got.
    Group(Bytes),
    /// Entries after the id of one reader.
    Reader(WaiterId),
}

type QueueId = (Bytes, Interest);

/// The position of an event among all events of the list.
type Moment = u64;

#[derive(Debug)]
struct Waiter<A> {
    address: A,
    queues: Vec<QueueId>,
    spans: Spans,
    /// How many keys were found without elements. The client is in their queues, and in those of the next span.
    checked: usize,
    /// Since when the client waits for a pop of the first key of that span.
    asked: Moment,
    turn: Option<Turn>,
    /// In monotonic milliseconds.
    deadline_ms: Option<u64>,
    is_expired: bool,
    /// The client has been busy ever since a pop that found nothing. It keeps no places, so that it cannot hold up a queue for long.
    has_missed: bool,
    /// A reader of streams in its first turn, which checks all its keys.
    is_new_reader: bool,
    /// The key whose turn goes first. A reader takes its streams in rotation, because writes may wake one without end and bring no entry.
    first_key: usize,
}

impl<A> Waiter<A> {
    fn joined(&self) -> &[QueueId] {
        &self.queues[..self.queues.len().min(self.spans.of(self.checked).end)]
    }

    fn span(&self, key: usize) -> &[QueueId] {
        &self.queues[self.spans.of(key)]
    }
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    key: usize,
    began: Moment,
    /// Nobody waited for the key when the client came, so the client has not queued.
    is_direct: bool,
}

#[derive(Debug, Default)]
struct KeyQueue {
    /// How many clients have joined.
    members: usize,
    /// The members that have no turn at any key.
    idle: BTreeSet<WaiterId>,
    /// The idle members for which the key is not checked yet.
    unchecked: BTreeSet<(Moment, WaiterId)>,
    /// The members that keep their places while they pop from another key that was woken.
    away: BTreeSet<WaiterId>,
    turns: usize,
    direct_turns: usize,
    /// The key may have elements that a pop from before this moment has not seen.
    woken: Option<Moment>,
    /// How many pops in a row have got elements.
    streak: usize,
    /// How many pops in a row were refused.
    refusals: usize,
    /// When the key is probed next, in monotonic milliseconds.
    probe_ms: u64,
}

impl KeyQueue {
    /// The client that gets a turn now.
    fn next(&self) -> Option<WaiterId> {
        let most_turns = self.streak.saturating_sub(SERIAL_POPS.get()).clamp(1, PARALLEL_POPS.get());
        let is_due = (self.woken.is_some() || !self.unchecked.is_empty()) && self.turns < most_turns;
        if !is_due {
            return None;
        }
        // The level of one client may be out of reach while that of the next is not.
        let skipped = self.refusals.saturating_sub(1).checked_rem(self.idle.len())?;
        let next = *self.idle.iter().nth(skipped)?;
        (most_turns > 1 || self.away.first().is_none_or(|away| next < *away)).then_some(next)
    }
}

/// See the module. `A` is the address of a client, which comes back with each [`Notice`].
#[derive(Debug)]
pub struct WaitList<A> {
    waiters: BTreeMap<WaiterId, Waiter<A>>,
    queues: BTreeMap<QueueId, KeyQueue>,
    deadlines: BTreeSet<(u64, WaiterId)>,
    probes: BTreeSet<(u64, QueueId)>,
    /// When probes were last started, in monotonic milliseconds.
    probed_ms: u64,
    moment: Moment,
    notices: Vec<(A, Notice)>,
}

impl<A> Default for WaitList<A> {
    fn default() -> WaitList<A> {
        WaitList {
            waiters: BTreeMap::new(),
            queues: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            probes: BTreeSet::new(),
            probed_ms: 0,
            moment: 0,
            notices: Vec::new(),
        }
    }
}

const JOINED: &str = "a queue exists while it has members";
const WAITS: &str = "a client leaves its queues before it leaves the list";

impl<A: Copy> WaitList<A> {
    /// Adds a client that waits in a pop or a read of streams. Times are monotonic.
    pub fn add_pop(&mut self, address: A, pop: &Pop, deadline_ms: Option<u64>, now_ms: u64) -> WaiterId {
        let id = self.insert(address, pop, deadline_ms);
        if pop.streams.is_none() {
            self.join_next(id, now_ms);
            return id;
        }
        for queue_id in &self.waiters[&id].queues.clone() {
            let queue = self.queues.entry(queue_id.clone()).or_default();
            queue.members += 1;
            if queue.members == 1 {
                self.schedule_probe(queue_id, now_ms + PROBE_MS);
            }
        }
        let waiter = self.waiters.get_mut(&id).expect(WAITS);
        (waiter.checked, waiter.is_new_reader) = (waiter.queues.len(), true);
        self.begin_turn(id, 0, true);
        id
    }

    fn insert(&mut self, address: A, pop: &Pop, deadline_ms: Option<u64>) -> WaiterId {
        let id = WaiterId(self.next_moment());
        let interest = match &pop.streams {
            Some(read) => read.group.clone().map_or(Interest::Reader(id), Interest::Group),
            None => Interest::Elements(pop.kind() as u8),
        };
        // Copied: a queue outlives its first member, and a slice would keep that whole command in memory.
        let queues = pop.keys().iter().map(|key| (Bytes::copy_from_slice(key), interest.clone())).collect();
        let waiter = Waiter {
            address,
            queues,
            spans: pop.spans.clone(),
            checked: 0,
            asked: 0,
            turn: None,
            deadline_ms,
            is_expired: false,
            has_missed: false,
            is_new_reader: false,
            first_key: 0,
        };
        self.waiters.insert(id, waiter);
        self.deadlines.extend(deadline_ms.map(|deadline_ms| (deadline_ms, id)));
        id
    }

    /// Removes a client, unless it has left already. A turn that it has not used goes to the next client.
    pub fn remove(&mut self, id: WaiterId) {
        if self.waiters.contains_key(&id) {
            if self.take_turn(id).is_none() {
                self.set_busy(id);
            }
            self.leave(id, None);
        }
    }

    /// The pop of a client's turn has ended. After a [final](PopFinding::is_final) finding the client has left the list.
    pub fn end_turn(&mut self, id: WaiterId, finding: PopFinding, now_ms: u64) {
        let Some(Turn { key, began, .. }) = self.take_turn(id) else { return };
        let waiter = self.waiters.get_mut(&id).expect(WAITS);
        waiter.has_missed = true;
        if core::mem::take(&mut waiter.is_new_reader) && !finding.is_final() {
            self.notices.push((waiter.address, Notice::Blocked));
        }
        let (queue_id, was_unchecked) = (waiter.queues[key].clone(), key >= waiter.checked);
        let covered: BTreeSet<QueueId> = waiter.span(key).iter().cloned().collect();
        // The finding does not say which key has the other type.
        let is_vague = finding == PopFinding::OtherType && covered.len() > 1;
        if is_vague && waiter.checked < waiter.queues.len() {
            return self.leave(id, Some(Notice::WrongType));
        }
        waiter.first_key =
            if matches!(queue_id.1, Interest::Elements(_)) { 0 } else { waiter.spans.of(key).end };
        let queue = self.queues.get_mut(&queue_id).expect(JOINED);
        queue.refusals = if finding == PopFinding::Refused { queue.refusals + 1 } else { 0 };
        if finding == PopFinding::Elements {
            queue.streak += 1;
            queue.woken.get_or_insert(began);
            return self.leave(id, None);
        }
        let mut checked = Vec::new();
        for queue_id in &covered {
            let queue = self.queues.get_mut(queue_id).expect(JOINED);
            queue.streak = 0;
            queue.woken.take_if(|woken| *woken <= began);
            let earlier = queue.unchecked.iter().take_while(|(asked, _)| *asked < began);
            checked.extend(earlier.take(STEP_CLIENTS.get() - checked.len()).map(|(_, other)| *other));
            if matches!(finding, PopFinding::Refused | PopFinding::Failed) {
                // After a failure the next client could get `UNKNOWN` too, so a probe goes first.
                let probe_ms = queue.probe_ms.min(now_ms + RETRY_MS);
                self.schedule_probe(queue_id, probe_ms);
            }
        }
        checked.iter().for_each(|other| self.set_busy(*other));
        match finding {
            PopFinding::Failed => self.leave(id, None),
            _ if was_unchecked => self.key_checked(id, finding, now_ms),
            _ => self.set_idle(id),
        }
        for other in checked {
            let waiter = &self.waiters[&other];
            match !is_vague && waiter.span(waiter.checked).iter().all(|own| covered.contains(own)) {
                true => self.key_checked(other, finding, now_ms),
                false => self.begin_turn(other, waiter.checked, false),
            }
        }
        covered.iter().for_each(|queue_id| self.give_turns(queue_id));
    }

    /// A key has a new value.
    pub fn wake(&mut self, key: &Bytes) {
        let from_key =
            self.queues.range((key.clone(), Interest::Elements(0))..).map(|(queue_id, _)| queue_id);
        let woken: Vec<QueueId> = from_key.take_while(|(own, _)| own == key).cloned().collect();
        self.wake_queues(&woken);
    }

    /// A probe has ended.
    pub fn end_probe(&mut self, probe: KeyProbe, outcome: &Outcome) {
        if let Outcome::Changed(changed) = outcome
            && let Some(result) = ChangeResult::decode(&changed.reply)
        {
            let types = probe.0.into_iter().zip(KeyProbe::types(&result));
            let found = types.filter_map(|(key, kind)| Some((key, Interest::Elements(kind? as u8))));
            self.wake_queues(&found.collect::<Vec<_>>());
        }
    }

    /// Times out the clients whose deadline has passed. A client first finishes its turn, and has each of its keys checked.
    pub fn expire(&mut self, now_ms: u64) {
        for _ in 0..STEP_CLIENTS.get() {
            // The clock is rounded down, so only a later millisecond proves that the whole timeout has passed.
            let Some(&(_, id)) = self.deadlines.first().filter(|(at_ms, _)| *at_ms < now_ms) else { return };
            self.deadlines.pop_first();
            let waiter = self.waiters.get_mut(&id).expect(WAITS);
            waiter.is_expired = true;
            if waiter.turn.is_none() && waiter.checked == waiter.queues.len() {
                self.set_busy(id);
                self.leave(id, Some(Notice::TimedOut));
            }
        }
    }

    /// The probes to send now.
    pub fn due_probes(&mut self, now_ms: u64) -> Vec<KeyProbe> {
        let most = (now_ms.saturating_sub(self.probed_ms) * PROBES_PER_MS).min(TICK_PROBES.get());
        self.probed_ms = self.probed_ms.max(now_ms);
        let due = self.probes.iter().take_while(|(at_ms, _)| *at_ms <= now_ms).take(POP_KEYS);
        let mut requests = BTreeMap::<_, Vec<QueueId>>::new();
        for (_, queue_id @ (key, interest)) in due {
            let reader = (!matches!(interest, Interest::Elements(_)))
                .then(|| self.queues[queue_id].idle.first().copied());
            let request = (Slot::of(key), namespace_of(key), reader);
            if requests.len() == most as usize && !requests.contains_key(&request) {
                break;
            }
            requests.entry(request).or_default().push(queue_id.clone());
        }
        let mut probes = Vec::new();
        for due in requests.into_values() {
            due.iter().for_each(|queue_id| self.schedule_probe(queue_id, now_ms + PROBE_MS));
            match due[0].1 {
                Interest::Elements(_) => probes.push(KeyProbe(due.into_iter().map(|(key, _)| key).collect())),
                // The type says nothing about a stream. A reader's turn serves as the probe, because it writes only if there are entries.
                _ => self.wake_queues(&due),
            }
        }
        probes
    }

    /// What the server must do, in order.
    pub fn take_notices(&mut self) -> Vec<(A, Notice)> {
        core::mem::take(&mut self.notices)
    }

    /// Whether the list holds nothing.
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
            && self.queues.is_empty()
            && self.deadlines.is_empty()
            && self.probes.is_empty()
    }

    fn next_moment(&mut self) -> Moment {
        self.moment += 1;
        self.moment
    }

    fn schedule_probe(&mut self, queue_id: &QueueId, at_ms: u64) {
        let queue = self.queues.get_mut(queue_id).expect(JOINED);
        self.probes.remove(&(core::mem::replace(&mut queue.probe_ms, at_ms), queue_id.clone()));
        self.probes.insert((at_ms, queue_id.clone()));
    }

    /// All are woken before the first turn begins, so that one pop can answer for them all.
    fn wake_queues(&mut self, woken: &[QueueId]) {
        let moment = self.next_moment();
        for queue_id in woken {
            if let Some(queue) = self.queues.get_mut(queue_id) {
                queue.woken = Some(moment);
            }
        }
        woken.iter().for_each(|queue_id| self.give_turns(queue_id));
    }

    /// A pop has not got elements from the next span of a busy client.
    fn key_checked(&mut self, id: WaiterId, finding: PopFinding, now_ms: u64) {
        if finding == PopFinding::OtherType {
            return self.leave(id, Some(Notice::WrongType));
        }
        let waiter = self.waiters.get_mut(&id).expect(WAITS);
        waiter.checked = waiter.spans.of(waiter.checked).end;
        self.join_next(id, now_ms);
    }

    /// Lets a busy client join the queues of its next span, if it has one.
    fn join_next(&mut self, id: WaiterId, now_ms: u64) {
        let waiter = &self.waiters[&id];
        let key = waiter.checked;
        let Some(first) = waiter.queues.get(key) else {
            self.notices.push((waiter.address, Notice::Blocked));
            return self.set_idle(id);
        };
        let is_direct = self.queues.get(first).is_none_or(|queue| queue.members == queue.direct_turns);
        for queue_id in waiter.span(key) {
            let queue = self.queues.entry(queue_id.clone()).or_default();
            queue.members += 1;
            if queue.members == 1 {
                queue.probe_ms = now_ms + PROBE_MS;
                self.probes.insert((queue.probe_ms, queue_id.clone()));
            }
        }
        if is_direct { self.begin_turn(id, key, true) } else { self.set_idle(id) }
    }

    /// Makes a busy client available for turns, unless it has timed out.
    fn set_idle(&mut self, id: WaiterId) {
        let moment = self.next_moment();
        let waiter = self.waiters.get_mut(&id).expect(WAITS);
        let unchecked = waiter.queues.get(waiter.checked).cloned();
        if waiter.is_expired && unchecked.is_none() {
            return self.leave(id, Some(Notice::TimedOut));
        }
        waiter.asked = moment;
        let mut joined = waiter.joined().to_vec();
        joined.rotate_left(waiter.first_key);
        for queue_id in &joined {
            self.queues.get_mut(queue_id).expect(JOINED).idle.insert(id);
        }
        // The unchecked key goes first, so that turns at earlier keys cannot keep the client from its later keys.
        if let Some(queue_id) = unchecked {
            self.queues.get_mut(&queue_id).expect(JOINED).unchecked.insert((moment, id));
            self.give_turns(&queue_id);
        }
        // A key that may have elements goes before a key that new clients only want to have checked.
        for is_woken in [true, false] {
            for queue_id in &joined {
                if self.queues[queue_id].woken.is_some() == is_woken {
                    self.give_turns(queue_id);
                }
            }
        }
        let waiter = self.waiters.get_mut(&id).expect(WAITS);
        waiter.has_missed &= waiter.turn.is_some();
    }

    /// Makes an idle client unavailable for turns.
    fn set_busy(&mut self, id: WaiterId) {
        let waiter = &self.waiters[&id];
        for queue_id in waiter.joined() {
            let queue = self.queues.get_mut(queue_id).expect(JOINED);
            queue.idle.remove(&id);
            queue.unchecked.remove(&(waiter.asked, id));
        }
    }

    fn give_turns(&mut self, queue_id: &QueueId) {
        while let Some(id) = self.queues.get(queue_id).and_then(KeyQueue::next) {
            let key = self.waiters[&id].queues.iter().position(|own| own == queue_id).expect(JOINED);
            self.set_busy(id);
            self.begin_turn(id, key, false);
        }
    }

    fn begin_turn(&mut self, id: WaiterId, key: usize, is_direct: bool) {
        let began = self.next_moment();
        let waiter = self.waiters.get_mut(&id).expect(WAITS);
        waiter.turn = Some(Turn { key, began, is_direct });
        if is_direct {
            for queue_id in waiter.span(key) {
                self.queues.get_mut(queue_id).expect(JOINED).direct_turns += 1;
            }
        }
        let queue = self.queues.get_mut(&waiter.queues[key]).expect(JOINED);
        queue.turns += 1;
        self.notices.push((waiter.address, Notice::Turn(key)));
        if queue.woken.is_some() && !waiter.has_missed && waiter.checked == waiter.queues.len() {
            for other in waiter.queues.iter().filter(|other| **other != waiter.queues[key]) {
                self.queues.get_mut(other).expect(JOINED).away.insert(id);
            }
        }
    }

    /// Ends the turn of a client, which stays busy.
    fn take_turn(&mut self, id: WaiterId) -> Option<Turn> {
        let waiter = self.waiters.get_mut(&id)?;
        let turn = waiter.turn.take()?;
        let queue = self.queues.get_mut(&waiter.queues[turn.key]).expect(JOINED);
        queue.turns -= 1;
        if turn.is_direct {
            for queue_id in waiter.span(turn.key) {
                self.queues.get_mut(queue_id).expect(JOINED).direct_turns -= 1;
            }
        }
        for queue_id in waiter.joined() {
            self.queues.get_mut(queue_id).expect(JOINED).away.remove(&id);
        }
        Some(turn)
    }

    /// Removes a busy client.
    fn leave(&mut self, id: WaiterId, notice: Option<Notice>) {
        let waiter = self.waiters.remove(&id).expect(WAITS);
        self.notices.extend(notice.map(|notice| (waiter.address, notice)));
        if let Some(deadline_ms) = waiter.deadline_ms {
            self.deadlines.remove(&(deadline_ms, id));
        }
        for queue_id in waiter.joined() {
            let queue = self.queues.get_mut(queue_id).expect(JOINED);
            queue.members -= 1;
            if queue.members == 0 {
                self.probes.remove(&(queue.probe_ms, queue_id.clone()));
                self.queues.remove(queue_id);
            }
            self.give_turns(queue_id);
        }
    }
}
