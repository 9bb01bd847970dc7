//! Group commit (rule R129): small transactions go to the proposer of their primary key, where those that wait run concatenated.
//!
//! A request is `GROUPED · whether it may move · the commands as one change`. Its reply is the result, or the key to which the transaction
//! should move, or null if it must run alone.

use super::{AcrossSlots, Part};
use crate::{
    Change, ChangeResult,
    limits::{GROUPED_BYTES, GROUPED_COMMANDS},
    procedures::Member,
    runner::{Answer, Environment, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use alloc::{boxed::Box, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::transaction::GROUPED;
use clockwise_wire::resp::Reply;

/// A transaction at its client's server.
#[derive(Debug)]
pub(crate) struct Grouped {
    /// `None` once it runs alone.
    alone: Option<AcrossSlots>,
    commands: Bytes,
    has_moved: bool,
}

impl Grouped {
    /// The procedure of a transaction. A guard would abort its whole group, and a script has limits of its own.
    pub(crate) fn if_possible(parts: Vec<Part>, env: &Environment) -> Box<dyn Procedure> {
        let change = |part: &Part| match part {
            Part::Change(Member { key, change, .. })
                if !change.is_condition() && !matches!(change, Change::Eval(_)) =>
            {
                Some(Change::On { key: key.clone(), change: Box::new(change.clone()) })
            }
            _ => None,
        };
        let writes = parts.iter().any(|part| matches!(part, Part::Change(member) if member.writes));
        let may_join = writes && parts.len() <= GROUPED_COMMANDS.get() && env.writes_at_majority();
        let commands = may_join
            .then(|| parts.iter().map(change).collect::<Option<_>>())
            .flatten()
            .map(Change::Transaction);
        let alone = AcrossSlots::new(parts);
        match commands.filter(|it| it.value_bytes() <= GROUPED_BYTES.get()) {
            Some(commands) => {
                Box::new(Grouped { alone: Some(alone), commands: commands.encode(), has_moved: false })
            }
            None => Box::new(alone),
        }
    }
}

impl Procedure for Grouped {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let (alone, ending) = match (&mut self.alone, event) {
            (Some(alone), Event::Ready) => {
                let request = [&[GROUPED, u8::from(!self.has_moved)], &self.commands[..]].concat();
                return Ok(Next::Ask(Query::Encoded(
                    alone.primary().clone(),
                    request.into(),
                    Impact::Decisive,
                )));
            }
            (Some(alone), Event::Ended(_, ending)) => (alone, ending),
            (None, Event::Ended(_, ending)) => return ending.map(Next::Done),
            (None, Event::Ready) => unreachable!("it waits for the transaction"),
        };
        let Answer::Encoded(reply) = ending? else { return Err(Failure::mismatch()) };
        match ChangeResult::decode(&reply).ok_or_else(Failure::mismatch)? {
            ChangeResult::Transaction(results) => {
                cx.transactions.commits += 1;
                cx.transactions.keys.extend(alone.written());
                Ok(Next::Done(Answer::Results(results.into_iter().map(Ok).collect())))
            }
            ChangeResult::Reply(Reply::Bulk(contended)) => {
                (*alone.primary(), self.has_moved) = (contended, true);
                cx.transactions.retries += 1;
                Ok(Next::Continue)
            }
            _ => Ok(Next::run(self.alone.take().expect("it was matched"))),
        }
    }
}

/// A group at the proposer of its primary key. Answers the reply for each transaction. After a failure their outcome is unknown.
#[derive(Debug)]
pub(super) struct GroupRun {
    transaction: Option<AcrossSlots>,
    /// The number of commands in each transaction.
    lengths: Vec<usize>,
}

impl GroupRun {
    pub(super) fn new(primary: Bytes, requests: &[Bytes]) -> GroupRun {
        let (mut parts, mut lengths) = (Vec::new(), Vec::new());
        for request in requests {
            let commands = request.get(2..).and_then(|it| Change::decode(&request.slice_ref(it)));
            let commands =
                if let Some(Change::Transaction(commands)) = commands { commands } else { Vec::new() };
            lengths.push(commands.len());
            parts
                .extend(commands.into_iter().map(|change| Part::Change(Member::of_change(&primary, change))));
        }
        let transaction = lengths.iter().all(|length| *length > 0).then(|| {
            let mut transaction = AcrossSlots::new(parts);
            // Rivals of a single transaction meet at the key that blocks it. A group has met them already.
            transaction.gives_way = matches!(requests, [only] if only[1] != 0);
            *transaction.primary() = primary;
            transaction
        });
        GroupRun { transaction, lengths }
    }
}

impl Procedure for GroupRun {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        let ending = match (event, self.transaction.take()) {
            (Event::Ready, Some(transaction)) => return Ok(Next::run(transaction)),
            (Event::Ready, None) => Err(Failure::mismatch()),
            (Event::Ended(_, ending), _) => ending.and_then(Answer::into_result),
        };
        let reply = match ending {
            Ok(ChangeResult::Transaction(results)) => {
                let mut results = results.into_iter();
                let own =
                    |length: &usize| Ok(ChangeResult::Transaction(results.by_ref().take(*length).collect()));
                return Ok(Next::Done(Answer::Results(self.lengths.iter().map(own).collect())));
            }
            Err(failure) if failure.may_be_applied() => return Err(failure),
            Err(Failure::Blocked(key)) if self.lengths.len() == 1 => Reply::Bulk(key),
            _ => Reply::Null,
        };
        Ok(Next::Done(Answer::Results(vec![Ok(reply.into()); self.lengths.len()])))
    }
}
