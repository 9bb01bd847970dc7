//! The requests of a blocking pop: one turn at a key, and the return of elements whose client has gone.

use crate::{
    Change, ChangeResult, Pop, PopFinding,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use bytes::Bytes;
use clockwise_core::request::Op;

#[derive(Debug)]
pub(super) struct PopTurn {
    pub(super) pop: Pop,
}

impl Procedure for PopTurn {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event {
            let answer = ending?;
            // Pieces could lose their elements if the client goes between them, so the reply has fewer elements.
            if !(matches!(answer, Answer::Result(ChangeResult::TooLarge(_))) && self.pop.lower_count()) {
                return Ok(Next::Done(answer));
            }
        }
        Ok(Next::Ask(Query::Write(
            self.pop.keys[0].clone(),
            Op::Await { change: self.pop.change(0).encode() },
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
        let has_patience = cx.env.has_patience(*self.since_ms.get_or_insert(cx.wall_ms), cx.wall_ms);
        match event {
            Event::Ready => Ok(Next::change(&self.key, self.change.clone(), Impact::Write)),
            // No client can repeat this command, so it also waits for a majority to return.
            Event::Ended(_, ending)
                if has_patience && PopFinding::of_ending(&ending) == PopFinding::Refused =>
            {
                Ok(Next::Sleep)
            }
            Event::Ended(_, ending) => ending.map(Next::Done),
        }
    }
}
