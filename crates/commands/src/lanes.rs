//! Keeps the commands of a connection on one slot in their order. Each slot in use has a *lane*.
//!
//! Reads run beside reads, and plain `SET`s beside those of the same key, which `core` keeps in order. Any other command is *held*
//! until its lane is idle. The held commands then start as one *round*, and share a change if that saves round trips.
//!
//! Only a [hand-over](LaneAccess::HandOver) waits for other lanes too, and only for the commands that came before it.
//!
//! In a namespace nothing overlaps, not even reads, and scripts and transactions share rounds too (rule R62).

use crate::{
    Call, Change, Command, Group, KeyFlag,
    command::division::Division,
    epochs::Epochs,
    limits::{ROUND_COMMAND_ARGUMENTS, ROUND_COMMANDS, SCRIPT_COMMANDS},
    runner::Environment,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use clockwise_core::{
    Knob,
    bug::Bug,
    knob,
    protocol::request::Op,
    records::{key::is_namespaced, slot::Slot},
};
use hashbrown::HashTable;

/// Lanes for which an idle connection keeps memory.
const KEPT_LANES: Knob = knob!(KEPT_LANES, 64, 1..=2);

/// What a command does with its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LaneAccess {
    /// Any read.
    Read,
    /// A plain `SET`.
    Set,
    /// Any other write that only stores data.
    Change,
    /// A write that may give another client a job or a lock. That client must find the earlier writes of the connection.
    HandOver,
    /// A `DEL`. It is a hand-over, but in a row of them only the last waits for the others, so that bulk deletes overlap.
    Delete,
    /// Any command in a namespace.
    Ordered,
}

impl LaneAccess {
    /// The access of a request.
    #[inline]
    pub fn of(op: &Op) -> LaneAccess {
        match () {
            () if op.may_overlap() => LaneAccess::Set,
            () if op.is_write() => LaneAccess::Change,
            () => LaneAccess::Read,
        }
    }
}

/// The place of a command in the order of its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LaneUse {
    /// The slot of its key.
    pub slot: Slot,
    /// Its lane.
    pub lane: LaneId,
    access: LaneAccess,
    /// For a `SET`: a hash of the key.
    key: u64,
}

impl LaneUse {
    /// Whether the command is in a namespace, where every command [waits](Lanes::gather) for those that have arrived behind it.
    #[inline]
    pub fn is_ordered(&self) -> bool {
        self.access == LaneAccess::Ordered
    }

    #[inline]
    fn hands_over(&self) -> bool {
        matches!(self.access, LaneAccess::HandOver | LaneAccess::Delete)
    }

    /// A read may wait for the replies before its own to leave. So a hand-over among them must not wait for the read.
    #[inline]
    fn may_join(&self, lane_epoch: u64, own_epoch: u64) -> bool {
        self.access != LaneAccess::Read || lane_epoch == own_epoch
    }

    #[inline]
    fn overlaps(&self, other: &LaneUse) -> bool {
        self.access == other.access
            && self.key == other.key
            && matches!(self.access, LaneAccess::Read | LaneAccess::Set)
    }
}

/// Names a lane.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LaneId(u16);

impl LaneId {
    #[inline]
    fn hash(self) -> u64 {
        u64::from(self.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

#[derive(Debug)]
struct Lane {
    /// What a command must overlap with to start at once. A change while commands are held.
    current: LaneUse,
    running: u32,
    has_held: bool,
    /// Of its oldest command.
    epoch: u64,
}

#[derive(Debug)]
struct HeldCommand<T> {
    uses: LaneUse,
    epoch: u64,
    call: Call,
    kept: T,
}

/// Held commands that start together, each with what its caller keeps of it.
#[derive(Debug)]
pub struct LaneRound<T> {
    /// The commands in their order. Each must [end](Lanes::end).
    pub commands: Vec<(Call, T)>,
    /// They run [as one](crate::Runner::of_round). Otherwise each starts by itself.
    pub is_shared: bool,
}

/// The lanes of one connection.
#[derive(Debug)]
pub struct Lanes<T> {
    lanes: HashTable<Lane>,
    held: BTreeMap<LaneId, VecDeque<HeldCommand<T>>>,
    /// The idle lanes with held commands.
    ready: VecDeque<LaneId>,
    /// The idle lanes whose next command is a hand-over that waits for other lanes, each with its epoch.
    blocked: BTreeSet<(u64, LaneId)>,
    epochs: Epochs,
    /// The epochs of the commands behind the first open one, for each shared round that has several epochs. A round may pause as a read does.
    rounds: BTreeMap<LaneId, VecDeque<u64>>,
    /// The present epoch has only commands with [`LaneAccess::Delete`].
    has_only_deletes: bool,
    /// A `DEL` has arrived behind the present command.
    delete_follows: bool,
    /// A write has started or was held since the lanes were last empty.
    has_writes: bool,
    bug: Bug,
}

impl<T> Lanes<T> {
    /// No command has started.
    pub fn new(bug: Bug) -> Lanes<T> {
        Lanes {
            lanes: HashTable::new(),
            held: BTreeMap::new(),
            ready: VecDeque::new(),
            blocked: BTreeSet::new(),
            epochs: Epochs::default(),
            rounds: BTreeMap::new(),
            has_only_deletes: false,
            delete_follows: false,
            has_writes: false,
            bug,
        }
    }

    /// Says for a `DEL` whether the next command is one too.
    pub fn note_delete_follows(&mut self, follows: bool) {
        self.delete_follows = follows;
    }

    /// The place of a command on a stored key.
    #[inline(always)]
    pub fn use_of(&self, access: LaneAccess, key: &[u8]) -> LaneUse {
        let slot = Slot::of(key);
        let is_ordered =
            is_namespaced(key) && !(self.bug.is(Bug::NamespaceReadsOverlap) && access == LaneAccess::Read);
        let access = match access {
            _ if is_ordered => LaneAccess::Ordered,
            LaneAccess::Delete if !self.delete_follows => LaneAccess::HandOver,
            access => access,
        };
        let lane = LaneId(if self.bug.is(Bug::SlotOrderIgnored) {
            (hash_of(key) >> 48) as u16
        } else {
            slot.number()
        });
        LaneUse { slot, lane, access, key: if access == LaneAccess::Set { hash_of(key) } else { 0 } }
    }

    /// Whether a command may start now.
    #[inline(always)]
    pub fn is_free(&self, uses: &LaneUse) -> bool {
        let find = || self.lanes.find(uses.lane.hash(), |lane| lane.current.lane == uses.lane);
        let present = self.epochs.present();
        if uses.hands_over() {
            let is_oldest = || self.epochs.oldest(None) == present;
            return self.lanes.is_empty() || self.joins_deletes(uses) && is_oldest() && find().is_none();
        }
        !self.has_writes && uses.access == LaneAccess::Read
            || find().is_none_or(|lane| lane.current.overlaps(uses) && uses.may_join(lane.epoch, present))
    }

    fn joins_deletes(&self, uses: &LaneUse) -> bool {
        self.has_only_deletes && uses.access == LaneAccess::Delete
    }

    /// The same for a read, without the cost of its slot if there are no writes.
    #[inline(always)]
    pub fn may_read(&self, key: &[u8]) -> bool {
        !self.has_writes || self.is_free(&self.use_of(LaneAccess::Read, key))
    }

    /// The place of a command with one key, if the command must wait.
    pub fn blocked_use(&self, call: &Call) -> Option<LaneUse> {
        let (key, access) = (call.command.key()?, call.lane_access());
        (self.has_writes || access != LaneAccess::Read)
            .then(|| self.use_of(access, key))
            .filter(|uses| !self.is_free(uses))
    }

    /// How many commands are running or held on the slot of a key. 0 if lanes do not keep the order of a slot.
    pub fn commands_on_slot(&self, key: &[u8]) -> usize {
        if self.bug.is(Bug::SlotOrderIgnored) {
            return 0;
        }
        let id = LaneId(Slot::of(key).number());
        let lane = self.lanes.find(id.hash(), |lane| lane.current.lane == id);
        lane.map_or(0, |lane| lane.running as usize + self.held.get(&id).map_or(0, VecDeque::len))
    }

    /// A command starts whose lane is free.
    #[inline(always)]
    pub fn start(&mut self, uses: LaneUse) {
        self.has_writes |= uses.access != LaneAccess::Read;
        self.has_only_deletes = uses.access == LaneAccess::Delete;
        let entry = self.lanes.entry(
            uses.lane.hash(),
            |lane| lane.current.lane == uses.lane,
            |lane| lane.current.lane.hash(),
        );
        let lane = Lane { current: uses, running: 0, has_held: false, epoch: self.epochs.present() };
        entry.or_insert(lane).into_mut().running += 1;
    }

    /// Holds a command that may not start now. The caller limits their memory.
    pub fn hold(&mut self, uses: LaneUse, call: Call, kept: T) {
        if uses.hands_over() && !self.joins_deletes(&uses) {
            self.epochs.advance(self.lanes.len());
        }
        let (id, epoch) = (uses.lane, self.epochs.present());
        let entry = self.lanes.entry(id.hash(), |it| it.current.lane == id, |it| it.current.lane.hash());
        let entry = entry.or_insert_with(|| {
            self.blocked.insert((epoch, id));
            Lane { current: uses, running: 0, has_held: true, epoch }
        });
        let lane = entry.into_mut();
        (lane.current.access, lane.has_held) = (LaneAccess::Change, true);
        (self.has_writes, self.has_only_deletes) = (true, uses.access == LaneAccess::Delete);
        self.held.entry(id).or_default().push_back(HeldCommand { uses, epoch, call, kept });
    }

    /// Makes an idle lane hold its commands until [`Lanes::next_round`], so that the first one shares a round with those behind it. The
    /// caller must then [hold](Lanes::hold) that first one, which is a change.
    pub fn gather(&mut self, uses: LaneUse) {
        self.start(uses);
        let lane = self.lane(uses.lane);
        (lane.running, lane.has_held) = (lane.running - 1, true);
        self.ready.push_back(uses.lane);
    }

    /// A command that has started has its outcome.
    #[inline(always)]
    pub fn end(&mut self, id: LaneId) {
        let Ok(mut entry) = self.lanes.find_entry(id.hash(), |lane| lane.current.lane == id) else {
            unreachable!("a lane exists while it has commands")
        };
        let lane = entry.get_mut();
        lane.running -= 1;
        match (lane.running, lane.has_held) {
            (0, true) => self.on_idle(id),
            (0, false) => {
                let epoch = entry.remove().0.epoch;
                if epoch < self.epochs.present() {
                    self.move_lane(epoch, self.epochs.present());
                }
                if self.lanes.is_empty() {
                    self.has_writes = false;
                    if self.lanes.capacity() > KEPT_LANES.get() {
                        self.lanes = HashTable::new();
                    }
                }
            }
            _ if !self.rounds.is_empty() => self.on_round_step(id),
            _ => {}
        }
    }

    /// The commands of a shared round end in their order.
    #[inline(never)]
    fn on_round_step(&mut self, id: LaneId) {
        let Some(later) = self.rounds.get_mut(&id) else { return };
        let epoch = later.pop_front().expect("an empty list is removed");
        if later.is_empty() {
            self.rounds.remove(&id);
        }
        let before = core::mem::replace(&mut self.lane(id).epoch, epoch);
        self.move_lane(before, epoch);
    }

    #[inline(never)]
    fn on_idle(&mut self, id: LaneId) {
        let HeldCommand { uses, epoch, .. } = self.held[&id][0];
        match uses.hands_over() {
            true => _ = self.blocked.insert((epoch, id)),
            false => self.ready.push_back(id),
        }
        let before = core::mem::replace(&mut self.lane(id).epoch, epoch);
        self.move_lane(before, epoch);
    }

    /// See [`Epochs::move_lane`]. Hand-overs that have waited for the lane become ready.
    #[inline(never)]
    fn move_lane(&mut self, from: u64, to: u64) {
        self.epochs.move_lane(from, to);
        let oldest = self.epochs.oldest(None);
        while self.blocked.first().is_some_and(|(epoch, _)| *epoch <= oldest) {
            self.ready.extend(self.blocked.pop_first().map(|(_, id)| id));
        }
    }

    /// Whether [`Lanes::next_round`] has a round.
    #[inline]
    pub fn has_round(&self) -> bool {
        !self.ready.is_empty()
    }

    /// The held commands.
    pub fn held(&self) -> impl Iterator<Item = (&Call, &T)> {
        self.held.values().flatten().map(|it| (&it.call, &it.kept))
    }

    /// Starts the next commands of an idle lane. In a namespace, these are at most `most_ordered`.
    pub fn next_round(&mut self, env: &Environment, most_ordered: usize) -> Option<LaneRound<T>> {
        let id = self.ready.pop_front()?;
        let epoch = self.lane(id).epoch;
        let oldest = self.epochs.oldest(Some(epoch));
        let held = self.held.get_mut(&id).expect("a ready lane has held commands");
        let mut current = held[0].uses;
        let overlapping = held
            .iter()
            .take_while(|it| it.uses.overlaps(&current) && current.may_join(epoch, it.epoch))
            .count();
        let shared = match () {
            () if self.bug.is(Bug::SlotOrderIgnored) => 0,
            () if current.is_ordered() => ordered_commands(held, env, most_ordered),
            () => shared_commands(held, env, oldest),
        };
        let is_shared = shared > overlapping;
        if is_shared && shared > 1 && held[shared - 1].epoch > epoch {
            self.rounds.insert(id, held.range(1..shared).map(|it| it.epoch).collect());
        }
        let commands: Vec<_> =
            held.drain(..shared.max(overlapping).max(1)).map(|it| (it.call, it.kept)).collect();
        let has_held = !held.is_empty();
        if !has_held {
            self.held.remove(&id);
        }
        if has_held || is_shared {
            current.access = LaneAccess::Change;
        }
        *self.lane(id) = Lane { current, running: commands.len() as u32, has_held, epoch };
        Some(LaneRound { commands, is_shared })
    }

    /// Forgets all commands.
    pub fn clear(&mut self) {
        *self = Lanes::new(self.bug);
    }

    fn lane(&mut self, id: LaneId) -> &mut Lane {
        self.lanes
            .find_mut(id.hash(), |lane| lane.current.lane == id)
            .expect("a lane exists while it has commands")
    }
}

/// How many commands at the front should share a change, or 0. Reads at either end need only one round trip without it.
/// `oldest`: the epoch of the oldest command in other lanes.
fn shared_commands<T>(held: &VecDeque<HeldCommand<T>>, env: &Environment, oldest: u64) -> usize {
    let (mut count, mut changes, mut has_several_keys) = (0, 0, false);
    for (at, HeldCommand { uses, epoch, call, .. }) in held.iter().take(ROUND_COMMANDS.get()).enumerate() {
        let is_read = uses.access == LaneAccess::Read;
        let must_wait = uses.hands_over() && *epoch > oldest;
        if must_wait || !call.may_share_round() || is_read && (at == 0 || !env.reads_in_changes()) {
            break;
        }
        has_several_keys |= call.command.key() != held[0].call.command.key();
        changes += usize::from(matches!(call.command, Command::Modify { .. }));
        count = if is_read { count } else { at + 1 };
    }
    // A batch takes two round trips, and a plain write that joins one needs a majority to be deleted.
    let is_worth_it = count > 2 && has_several_keys && !env.write.need.is_below_majority(env.replicas);
    if changes > 1 || is_worth_it { count } else { 0 }
}

/// The same in a namespace.
fn ordered_commands<T>(held: &VecDeque<HeldCommand<T>>, env: &Environment, most: usize) -> usize {
    let mut commands = 0;
    let joins = |HeldCommand { call, .. }: &&HeldCommand<T>| {
        commands += match &call.command {
            Command::Modify { change: Change::Transaction(changes), .. } => changes.len(),
            Command::Modify { change: Change::Eval(_), .. } => SCRIPT_COMMANDS,
            // An import is mostly `RESTORE`s. A round takes about 1 MiB of them.
            Command::Modify { change: Change::Put { value, .. }, .. } => 1 + value.len() / 1024,
            _ if call.may_share_round() && (call.may_write() || env.reads_in_changes()) => 1,
            _ => return false,
        };
        commands <= ROUND_COMMANDS.get()
    };
    match held.iter().take(most).take_while(joins).count() {
        // Only a runner repeats a change whose proposer has failed.
        0 | 1 => usize::from(held[0].call.lane_access() != LaneAccess::Read),
        count => count,
    }
}

impl Call {
    /// What a command with one key does with it.
    pub fn lane_access(&self) -> LaneAccess {
        match self.command {
            Command::Set { .. } => LaneAccess::Set,
            Command::Delete { .. } => LaneAccess::Delete,
            Command::Modify { .. } if self.hands_over() => LaneAccess::HandOver,
            Command::Modify { .. } => LaneAccess::Change,
            _ if self.may_write() => LaneAccess::Change,
            _ => LaneAccess::Read,
        }
    }

    /// Whether a change may add to a queue of any type, remove something, or do whatever a script does.
    #[inline]
    fn hands_over(&self) -> bool {
        use Group::{Geo, List, Scripting, Set, SortedSet, Stream, Transactions};
        matches!(self.spec.group, List | Set | SortedSet | Geo | Stream | Scripting | Transactions)
            || self.spec.key_flags.contains(&KeyFlag::Delete)
            || matches!(
                self.command,
                Command::Modify { change: Change::Once { .. } | Change::Expire { ms: ..=0, .. }, .. }
            )
    }

    /// Whether the command [waits](Lanes::gather) for those of its slot that have arrived behind it. Commands on strings do not pay for that check.
    #[inline]
    pub fn gathers(&self) -> bool {
        matches!(self.command, Command::Modify { change: Change::Command(_), .. })
    }

    /// Commands that may take long keep the limits of a change for themselves.
    fn may_share_round(&self) -> bool {
        let is_short = match &self.command {
            Command::Modify { change: Change::Command(args), .. } => {
                args.len() <= ROUND_COMMAND_ARGUMENTS.get()
            }
            Command::Read { read, .. } => read.args.len() <= ROUND_COMMAND_ARGUMENTS.get() && !read.reads_age,
            Command::Modify {
                change: Change::Eval(_) | Change::Transaction(_) | Change::Put { .. }, ..
            } => false,
            command => command.is_simple(),
        };
        is_short && !matches!(self.spec.division, Some(Division::Search(_) | Division::ByClient))
    }
}

#[inline]
fn hash_of(key: &[u8]) -> u64 {
    let mix = |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    let (words, rest) = key.as_chunks::<8>();
    let hash = words.iter().fold(key.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    rest.iter().fold(hash, |hash, &byte| mix(hash, u64::from(byte)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_adds_to_a_queue_or_removes_a_key_is_a_hand_over() {
        let access = |line| Call::parse(&crate::memory_store::args(line)).unwrap().lane_access();
        for line in ["rpush k v", "geoadd k 1 1 m", "pexpire k 0", "getdel k"] {
            assert!(access(line) == LaneAccess::HandOver, "{line}");
        }
        assert!(access("pexpire k 1") == LaneAccess::Change);
    }
}
