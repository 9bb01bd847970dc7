//! Clients of batches: transactions on a few keys of one slot, and collections that are large enough for pages.
//!
//! | file | owns |
//! |---|---|
//! | `tasks` | what a client does next |
//! | `protocol` | the Redis command for a task, and what its reply says |
//! | [`history`], [`checkers`] | what clients saw, and checks of what they were promised |

pub mod checkers;
pub mod history;
mod protocol;
mod tasks;

use crate::{
    apps::{CallDelivery, CallResult, CallRoute, CallSource, Ending, Submission, history::Health, once},
    checkers::Violation,
    random::{chance, stream},
};
use clockwise_core::records::slot::Slot;
use fastrand::Rng;
use history::{GroupCall, GroupHistory, GroupKind, KeyGroup, KeyIndex, Returned, Task};
use std::collections::BTreeMap;

/// After this many calls that were not rejected, a group gets no new work. So its history can be searched for an order.
const CALLS: usize = 100;
/// The same for calls with an unknown outcome.
const UNCLEAR: usize = 8;

/// What the clients of a run do, and what they may expect.
#[derive(Clone, Debug)]
pub struct BatchWork {
    /// What goes wrong in the cluster.
    pub health: Health,
    /// The kinds of the groups that are in use at the same time.
    pub kinds: Vec<GroupKind>,
    /// How many hash tags the groups share.
    pub tags: usize,
}

/// How much a group has been used.
#[derive(Debug, Default)]
struct GroupUse {
    calls: usize,
    unclear: usize,
    /// The calls that have added items.
    blocks: Vec<u32>,
}

/// All clients of a run. Each has one call at a time.
#[derive(Debug)]
pub struct BatchClients {
    work: BatchWork,
    /// Whether all calls are strict. Otherwise half of the writes are sloppy.
    is_strict: bool,
    tags: Vec<String>,
    turn_us: u64,
    history: GroupHistory,
    uses: Vec<GroupUse>,
    /// The groups in use, by turn and index into [`BatchWork::kinds`].
    current: BTreeMap<(u64, usize), usize>,
    /// After healing: the last reads that are still to do, each with its group.
    unread: Option<Vec<(usize, (KeyIndex, Task))>>,
}

impl BatchClients {
    /// Clients that have not done anything yet. Groups take turns of `turn_us`, unless that is 0.
    pub fn new(work: BatchWork, is_strict: bool, seed: u64, turn_us: u64) -> Self {
        let mut rng = stream(seed, "batch clients", 0);
        BatchClients {
            tags: (0..work.tags).map(|_| format!("{{{:x}}}", rng.u32(..))).collect(),
            history: GroupHistory { health: work.health, ..GroupHistory::default() },
            work,
            is_strict,
            turn_us,
            uses: Vec::new(),
            current: BTreeMap::new(),
            unread: None,
        }
    }

    fn any_group(&mut self, now_us: u64, rng: &mut Rng) -> usize {
        let turn = now_us.checked_div(self.turn_us).unwrap_or(0) % 3;
        let at = rng.usize(0..self.work.kinds.len());
        let is_fresh = |group: &usize| self.uses[*group].calls < CALLS && self.uses[*group].unclear < UNCLEAR;
        if let Some(group) = self.current.get(&(turn, at)).copied().filter(is_fresh) {
            return group;
        }
        let group = self.uses.len();
        let name = format!("{}g{group}", self.tags[at % self.tags.len()]);
        self.history.groups.push(KeyGroup { name, kind: self.work.kinds[at] });
        self.uses.push(GroupUse::default());
        self.current.insert((turn, at), group);
        group
    }
}

impl CallSource for BatchClients {
    fn next(&mut self, _: usize, now_us: u64, rng: &mut Rng) -> Vec<Submission> {
        let (group, (key, task)) = if let Some(unread) = &mut self.unread {
            let Some(read) = unread.pop() else { return Vec::new() };
            read
        } else {
            let group = self.any_group(now_us, rng);
            (group, tasks::any(self.history.groups[group].kind, &self.uses[group].blocks, rng))
        };
        let number = self.history.calls.len();
        self.uses[group].calls += 1;
        if task == Task::Insert {
            self.uses[group].blocks.push(number as u32);
        }
        let returned = Returned::Unknown;
        let call = GroupCall {
            group,
            key,
            task,
            invoked_us: now_us,
            ended_us: u64::MAX,
            returned,
            by_stand_in: false,
        };
        let mut line = protocol::line(&self.history.groups[group], number as u32, &call);
        // A repeated pop may not tell what it has removed, so only these tasks get a token.
        let may_repeat = matches!(call.task, Task::Transaction(_) | Task::Insert | Task::Move);
        if may_repeat && self.unread.is_none() && chance(rng, 250) {
            line = once(&line, now_us, number, 0);
        }
        let strict =
            matches!(call.task, Task::Get | Task::ReadAll | Task::Sibling) || rng.bool() || self.is_strict;
        self.history.calls.push(call);
        vec![Submission { call: number, lines: vec![line], strict, route: CallRoute::Anywhere }]
    }

    fn record(
        &mut self,
        call: usize,
        result: &CallResult,
        delivery: CallDelivery,
        now_us: u64,
    ) -> Option<Ending> {
        let call = &mut self.history.calls[call];
        // What a stand-in has acknowledged may take effect late.
        let may_be_late = delivery.by_stand_in && matches!(call.task, Task::Set(_) | Task::Del);
        call.by_stand_in = may_be_late && matches!(result, CallResult::Replies(_));
        let (returned, ending) = match result {
            CallResult::Replies(replies) if !may_be_late => {
                (protocol::returned(call, &replies[0])?, Ending::Done)
            }
            CallResult::Applied => (Returned::Done, Ending::Done),
            CallResult::Rejected => (Returned::Rejected, Ending::Rejected),
            _ => (Returned::Unknown, Ending::Unclear),
        };
        (call.returned, call.ended_us) = (returned, now_us);
        self.uses[call.group].calls -= usize::from(ending == Ending::Rejected);
        self.uses[call.group].unclear += usize::from(ending == Ending::Unclear);
        if ending != Ending::Done
            && let Some(unread) = &mut self.unread
        {
            unread.push((call.group, (call.key, call.task.clone())));
        }
        Some(ending)
    }

    fn contended(&self) -> Vec<Slot> {
        self.tags.iter().map(|tag| Slot::of(tag.as_bytes())).collect()
    }

    fn begin_last_reads(&mut self) {
        let groups = self.history.groups.iter().enumerate();
        self.unread =
            Some(groups.flat_map(|(at, it)| tasks::last_reads(it.kind).map(|read| (at, read))).collect());
    }

    fn unread(&self) -> Option<usize> {
        self.unread.as_ref().map(Vec::len)
    }

    fn judge(self, _skew_us: u64, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        for (number, call) in self.history.calls.iter().enumerate() {
            note(&|| format!("call {number} of {}: {call}", self.history.groups[call.group].name));
        }
        checkers::check(&self.history)
    }
}
