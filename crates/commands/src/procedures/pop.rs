//! The requests of a blocking pop: one turn at the keys of a slot, and the return of elements whose client has gone.

use crate::{
    Change, ChangeResult, KeyProbe, Pop, PopFinding,
    collection::WRONG_TYPE,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use bytes::Bytes;

#[derive(Debug)]
pub(super) struct PopTurn {
    pop: Pop,
    /// A key of another type may hide the elements of a later one from a blocked client, so the turn has asked for the types.
    has_other_type: bool,
}

impl PopTurn {
    pub(super) fn new(pop: Pop) -> PopTurn {
        PopTurn { pop, has_other_type: false }
    }

    /// Leaves out the keys of other types. Returns whether one of the rest has elements.
    fn narrow(&mut self, types: &ChangeResult) -> bool {
        let (kind, pop) = (self.pop.kind(), &mut self.pop);
        let all = pop.names.iter().cloned().zip(pop.keys.iter().cloned()).zip(KeyProbe::types(types));
        (pop.names, pop.keys) =
            all.filter(|(_, found)| found.is_none_or(|it| it == kind)).map(|(key, _)| key).unzip();
        KeyProbe::types(types).any(|found| found == Some(kind))
    }
}

impl Procedure for PopTurn {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        let other_type = || Ok(Next::Undone(Ok(Answer::Result(ChangeResult::error(WRONG_TYPE)))));
        if let Event::Ended(_, ending) = event {
            match (PopFinding::of_ending(&ending), ending?.into_result()?) {
                (PopFinding::OtherType, _) if self.pop.is_blocked && self.pop.keys.len() > 1 => {
                    self.has_other_type = true;
                    let probe = KeyProbe(self.pop.keys.to_vec());
                    return Ok(Next::change(&probe.0[0], probe.change(), Impact::Unseen));
                }
                (PopFinding::Nothing, _) if self.has_other_type => return other_type(),
                (_, types @ ChangeResult::Transaction(_)) => {
                    if !self.narrow(&types) {
                        return other_type();
                    }
                }
                // Pieces could lose their elements if the client goes between them, so the reply has fewer elements.
                (_, ChangeResult::TooLarge(_)) if self.pop.lower_count() => {}
                (_, result) => return Ok(Next::Done(Answer::Result(result))),
            }
        }
        Ok(Next::Ask(Query::Await(
            self.pop.keys.to_vec(),
            self.pop.change_of(&self.pop.names),
            Impact::Write,
        )))
    }
}

#[derive(Debug)]
pub(super) struct PushBack {
    pub(super) key: Bytes,
    pub(super) change: Change,
    pub(super) since_ms: Option<u64>,
}

impl Procedure for PushBack {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let may_keep_waiting = cx.env.may_keep_waiting(*self.since_ms.get_or_insert(cx.wall_ms), cx.wall_ms);
        match event {
            Event::Ready => Ok(Next::change(&self.key, self.change.clone(), Impact::Write)),
            // No client can repeat this command, so it also waits for a majority to return.
            Event::Ended(_, ending)
                if may_keep_waiting && PopFinding::of_ending(&ending) == PopFinding::Refused =>
            {
                Ok(Next::Sleep)
            }
            Event::Ended(_, ending) => ending.map(Next::Done),
        }
    }
}
