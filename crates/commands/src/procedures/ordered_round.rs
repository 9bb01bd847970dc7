//! The pipelined commands of one slot as one change. In a namespace, scripts and transactions take part too (rule R62).
//!
//! If that change exceeds a limit or lacks a listing, each command runs by itself, and gets the reply that it would get without its neighbours.
//! A round that writes is divided until its results fit into a last reply (rule R78). Large results leave before the next change (rule R91).

use super::{
    member::{Member, fitting},
    single::{OneChange, procedure_of},
};
use crate::{
    Change, ChangeResult, Command,
    change::numbered::STORED_REPLY_BYTES,
    limits::{ROUND_READ_BYTES, ROUND_RESULT_BYTES},
    runner::{Answer, CommandResult, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use alloc::{collections::VecDeque, vec::Vec};
use clockwise_core::protocol::request::Rejected;
use clockwise_wire::resp::Reply;
use core::{mem::take, slice};

/// Answers the result of each command.
#[derive(Debug)]
pub(super) struct OrderedRound {
    rest: VecDeque<Member>,
    /// So many commands are under way.
    sent: usize,
    /// So many commands run by themselves.
    apart: usize,
    /// The most commands of the next change, if it writes, ...
    most: usize,
    /// ... and in any case.
    most_reads: usize,
    results: Vec<CommandResult>,
    result_bytes: usize,
    bytes: usize,
}

/// Transactions do not nest, so a round has the parts of each in its place.
fn parts(member: &Member) -> &[Change] {
    match &member.change {
        Change::Transaction(parts) => parts,
        change => slice::from_ref(change),
    }
}

/// The change of a plain write that keeps its rank among other plain writes.
fn overwrite(command: &Command) -> Option<Change> {
    match command {
        Command::Set { value, expiry, .. } => {
            Some(Change::Overwrite { value: Some(value.clone()), expiry: *expiry })
        }
        Command::Delete { .. } => Some(Change::Overwrite { value: None, expiry: None }),
        _ => None,
    }
}

fn bytes_of(result: &CommandResult) -> usize {
    result.iter().flat_map(ChangeResult::parts).map(ChangeResult::memory_bytes).sum()
}

impl OrderedRound {
    pub(super) fn new(members: Vec<Member>) -> OrderedRound {
        let bytes = members.iter().map(|member| member.change.held_bytes() + size_of_val(member)).sum();
        OrderedRound {
            rest: members.into(),
            sent: 0,
            apart: 0,
            most: usize::MAX,
            most_reads: usize::MAX,
            results: Vec::new(),
            result_bytes: 0,
            bytes,
        }
    }

    fn send(&mut self, cx: &RunContext) -> Next {
        while cx.is_cancelled && !self.rest.is_empty() {
            self.finish(Err(Failure::cancelled()));
        }
        let Some(first) = self.rest.front() else {
            return Next::Done(Answer::Results(take(&mut self.results)));
        };
        let reads = || self.rest.iter().take_while(|member| !member.writes).count();
        let most = if self.apart > 0 { 1 } else { self.most.max(reads()).min(self.most_reads) };
        self.sent = fitting(self.rest.iter().take(most), cx.env.limits()).0.max(1);
        self.apart = self.apart.saturating_sub(1);
        let members = self.rest.range(..self.sent);
        let impact = if members.clone().any(|member| member.writes) { Impact::Write } else { Impact::Unseen };
        if self.sent == 1 {
            if !(first.writes && cx.env.is_namespaced())
                && let Some(plain) = &first.plain
                && let Some(procedure) = procedure_of(plain.clone())
            {
                return Next::Ask(Query::Run(procedure));
            }
            return Next::run(OneChange::new(first.key.clone(), first.change.clone(), impact));
        }
        let changes = members.flat_map(|member| {
            let targets = parts(member).iter().map(Change::target);
            // A namespace has no plain writes to rank, and a preview could not take an overwrite back.
            let mut overwrite = member.plain.as_ref().filter(|_| !cx.env.is_namespaced()).and_then(overwrite);
            targets.map(move |(key, change)| {
                overwrite.take().unwrap_or_else(|| change.clone()).on(key.unwrap_or(&member.key), &first.key)
            })
        });
        let bytes = if impact == Impact::Write { STORED_REPLY_BYTES } else { ROUND_READ_BYTES.get() } as u32;
        let changes = core::iter::once(Change::IfResultsFit { bytes }).chain(changes);
        Next::change(&first.key, Change::Transaction(changes.collect()), impact)
    }

    fn writes(&self) -> bool {
        self.rest.range(..self.sent).any(|member| member.writes)
    }

    /// How many of the commands under way are complete with so many results.
    fn commands_within(&self, results: usize) -> usize {
        let mut needed = 0;
        let fits = |member: &&Member| {
            needed += parts(member).len();
            needed <= results
        };
        self.rest.range(..self.sent).take_while(fits).count()
    }

    /// The results of only so many commands have fitted into the change.
    fn shrink(&mut self, commands: usize) {
        *if self.writes() { &mut self.most } else { &mut self.most_reads } = commands;
    }

    fn on_result(&mut self, result: CommandResult, bytes: usize, cx: &RunContext) {
        for (most, limit) in
            [(&mut self.most, STORED_REPLY_BYTES), (&mut self.most_reads, ROUND_READ_BYTES.get())]
        {
            if 2 * bytes <= limit {
                *most = (*most).max(2 * self.sent);
            }
        }
        match result {
            result if self.sent == 1 => self.finish(result),
            Ok(ChangeResult::Transaction(results)) => {
                // A transaction of reads that has ended early runs again as a whole.
                let complete = self.commands_within(results.len());
                if complete < self.sent {
                    self.shrink(complete);
                }
                let mut results = results.into_iter();
                for _ in 0..complete {
                    self.finish(Ok(match &self.rest[0].change {
                        Change::Transaction(parts) => {
                            ChangeResult::Transaction(results.by_ref().take(parts.len()).collect())
                        }
                        _ => results.next().expect("they were counted"),
                    }));
                }
            }
            Ok(ChangeResult::Reply(Reply::Integer(room))) => {
                self.shrink(self.commands_within(room as usize).min(self.sent - 1))
            }
            // Reads and deletes need no space, and damage may concern one key only.
            Ok(_)
            | Err(Failure::Rejected(
                Rejected::DiskFull | Rejected::RecordTooLarge | Rejected::Damaged | Rejected::BadRequest,
            )) => self.apart = self.sent,
            // A plain command may do without a majority, and one lock must not fail the commands on other keys.
            Err(failure) if !cx.env.is_namespaced() && !failure.may_be_applied() => self.apart = self.sent,
            Err(failure) => (0..self.sent).for_each(|_| self.finish(Err(failure.clone()))),
        }
    }

    fn finish(&mut self, result: CommandResult) {
        let result = self.rest.pop_front().expect("each result has a command").result(result);
        self.result_bytes += bytes_of(&result);
        self.results.push(result);
    }
}

impl Procedure for OrderedRound {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event {
            let result = ending.and_then(Answer::into_result);
            let bytes = bytes_of(&result);
            // A whole read has reserved its memory, and takes too long to be repeated.
            let is_dropped =
                cx.reply_room.is_some_and(|room| bytes > room) && !self.writes() && cx.work_bytes == 0;
            if !is_dropped {
                self.on_result(result, bytes, cx);
            }
            let is_full = cx.reply_room.is_some() && self.result_bytes >= ROUND_RESULT_BYTES.get();
            if is_dropped || is_full && !self.rest.is_empty() {
                return Ok(Next::Pause(take(&mut self.results), bytes.max(take(&mut self.result_bytes))));
            }
        }
        Ok(self.send(cx))
    }

    fn memory_bytes(&self) -> usize {
        self.bytes + self.result_bytes
    }
}
