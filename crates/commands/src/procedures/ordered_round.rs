//! The pipelined commands, scripts and transactions of a namespace as one change (rule R62).
//!
//! If that change exceeds a limit or lacks a listing, each command runs by itself, and gets the reply that it would get without its neighbours.
//! A round that writes is divided until its results fit into a last reply (rule R78).

use super::{
    group::{GroupMember, fitting},
    single::{OneChange, procedure_of},
};
use crate::{
    Change, ChangeResult,
    change::numbered::STORED_REPLY_BYTES,
    runner::{Answer, CommandResult, Ending, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use alloc::{collections::VecDeque, vec::Vec};
use clockwise_core::{gossip::ProtocolLevel, request::Rejected};
use clockwise_wire::resp::Reply;
use core::{mem::take, slice};

/// Answers the result of each command.
#[derive(Debug)]
pub(super) struct OrderedRound {
    rest: VecDeque<GroupMember>,
    /// So many commands are under way.
    sent: usize,
    /// So many commands run by themselves.
    apart: usize,
    /// The most commands of the next change, if it writes.
    most: usize,
    results: Vec<CommandResult>,
    bytes: usize,
}

/// Transactions do not nest, so a round has the parts of each in its place.
fn parts(member: &GroupMember) -> &[Change] {
    match &member.change {
        Change::Transaction(parts) => parts,
        change => slice::from_ref(change),
    }
}

impl OrderedRound {
    pub(super) fn new(members: Vec<GroupMember>) -> OrderedRound {
        let bytes = members.iter().map(|member| member.change.held_bytes() + size_of_val(member)).sum();
        OrderedRound { rest: members.into(), sent: 0, apart: 0, most: usize::MAX, results: Vec::new(), bytes }
    }

    fn send(&mut self, cx: &RunContext) -> Next {
        while cx.is_cancelled && !self.rest.is_empty() {
            self.finish(Err(Failure::cancelled()));
        }
        let Some(first) = self.rest.front() else {
            return Next::Done(Answer::Results(take(&mut self.results)));
        };
        let reads = || self.rest.iter().take_while(|member| !member.writes).count();
        let most = if self.apart > 0 { 1 } else { self.most.max(reads()) };
        self.sent = fitting(self.rest.iter().take(most), &cx.guards, cx.env.limits()).max(1);
        self.most = self.most.max(2 * self.sent);
        self.apart = self.apart.saturating_sub(1);
        let members = self.rest.range(..self.sent);
        let impact = if members.clone().any(|member| member.writes) { Impact::Write } else { Impact::Unseen };
        if self.sent == 1 {
            return match first
                .plain
                .clone()
                .filter(|_| !first.writes)
                .and_then(|plain| procedure_of(plain, &cx.env))
            {
                Some(procedure) => Next::Ask(Query::Run(procedure)),
                None => Next::run(OneChange::new(first.key.clone(), first.change.clone(), impact)),
            };
        }
        let changes = members.flat_map(|member| {
            let targets = parts(member).iter().map(Change::target);
            targets.map(|(key, change)| change.clone().on(key.unwrap_or(&member.key), &first.key))
        });
        let condition = (impact == Impact::Write && cx.env.level >= ProtocolLevel::V11)
            .then_some(Change::IfResultsFit { bytes: STORED_REPLY_BYTES as u32 });
        Next::change(&first.key, Change::Transaction(condition.into_iter().chain(changes).collect()), impact)
    }

    fn on_ending(&mut self, ending: Ending) {
        let expected: usize = self.rest.range(..self.sent).map(|member| parts(member).len()).sum();
        match ending.and_then(Answer::into_result) {
            result if self.sent == 1 => self.finish(result),
            Ok(ChangeResult::Transaction(results)) if results.len() == expected => {
                let mut results = results.into_iter();
                for _ in 0..self.sent {
                    self.finish(Ok(match &self.rest[0].change {
                        Change::Transaction(parts) => {
                            ChangeResult::Transaction(results.by_ref().take(parts.len()).collect())
                        }
                        _ => results.next().expect("they were counted"),
                    }));
                }
            }
            Ok(ChangeResult::Reply(Reply::Integer(mut room))) => {
                let fits = |member: &&GroupMember| {
                    room = room.saturating_sub(parts(member).len() as i64);
                    room >= 0
                };
                self.most = self.rest.range(..self.sent - 1).take_while(fits).count();
            }
            // Reads and deletes need no space, and damage may concern one key only.
            Ok(_)
            | Err(Failure::Rejected(
                Rejected::DiskFull | Rejected::RecordTooLarge | Rejected::Damaged | Rejected::BadRequest,
            )) => self.apart = self.sent,
            Err(failure) => (0..self.sent).for_each(|_| self.finish(Err(failure.clone()))),
        }
    }

    fn finish(&mut self, result: CommandResult) {
        let result = self.rest.pop_front().expect("each result has a command").result(result);
        self.bytes +=
            result.iter().flat_map(ChangeResult::parts).map(ChangeResult::memory_bytes).sum::<usize>();
        self.results.push(result);
    }
}

impl Procedure for OrderedRound {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event {
            self.on_ending(ending);
        }
        Ok(self.send(cx))
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
