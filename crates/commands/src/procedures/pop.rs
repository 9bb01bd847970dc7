//! The requests of a blocking pop: one turn at the keys of a slot, and the return of elements whose client has gone.

use super::single::atomically;
use crate::{
    Change, ChangeResult, KeyProbe, Pop, PopFinding, Steps,
    collection::WRONG_TYPE,
    compound::moving::Moving,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_wire::resp::Reply;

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
                // A waiting client could not act on a refusal, so the reply has fewer elements.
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

/// The turn of a move to another slot. A probe tells the proposer that this server waits, and spares an empty list the transaction.
#[derive(Debug)]
pub(super) struct MoveTurn {
    pub(super) moving: Box<Moving>,
    pub(super) is_moving: bool,
}

impl Procedure for MoveTurn {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else {
            return Ok(Next::Ask(Query::Await(
                [self.moving.keys[0].clone()].into(),
                self.moving.probe(),
                Impact::Unseen,
            )));
        };
        let result = match ending?.into_result()? {
            ChangeResult::Reply(Reply::Integer(0) | Reply::Null) => Reply::NullArray.into(),
            ChangeResult::Reply(Reply::Integer(_)) => {
                self.is_moving = true;
                return Ok(Next::Ask(Query::Run(atomically(Steps::Move(self.moving.clone())))));
            }
            // The plain error would tell the clients that wait for the source that it is no list.
            ChangeResult::Reply(error @ Reply::Error(_)) if self.is_moving => ChangeResult::resp3(&error),
            result => result,
        };
        Ok(Next::Done(Answer::Result(result)))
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

#[cfg(test)]
mod tests {
    use crate::{
        Call, Command, Runner, Steps,
        memory_store::{Store, args, words},
    };

    #[test]
    fn elements_that_go_back_keep_the_expiry_of_their_key() {
        for (fill, line) in [
            ("rpush {q}b x", "blpop {q}b 0"),
            ("rpush {q}b x y", "blmpop 0 2 {q}a {q}b right count 5"),
            ("zadd {q}b 1 x", "bzpopmin {q}a {q}b 0"),
        ] {
            for (pause_ms, refill, expected) in
                [(0, None, "9000"), (9_000, None, "-2"), (0, Some(fill), "-1")]
            {
                let mut store = Store { has_large_limits: true, ..Store::default() };
                store.run(fill);
                store.run("pexpireat {q}b 9000");
                let Command::Steps(Steps::Pop(mut pop)) = Call::parse(&args(line)).unwrap().command else {
                    panic!("{line}")
                };
                pop.join_slots();
                let turn = store.drive(Runner::of_turn(&pop, 0, store.env()), |_, _| {});
                let result = turn.unwrap().into_result().unwrap();
                assert!(words(&result.clone().into_reply()).starts_with("{q}b "), "{line}");
                store.wall_ms += pause_ms;
                refill.into_iter().for_each(|refill| drop(store.run(refill)));
                store.steps(Runner::of_push_back(&pop, result, store.env()).unwrap(), |_, _| {});
                assert_eq!(words(&store.run("pexpiretime {q}b")), expected, "{line}");
            }
        }
    }

    #[test]
    fn a_push_back_and_the_result_of_its_pop_keep_their_bytes() {
        use crate::{Change, ChangeResult};
        let change = Change::PushBack { change: Change::Delete.into(), expires_ms: Some(300) };
        assert_eq!(change.encode(), [32, 1, 0xac, 2, 11][..]);
        assert_eq!(ChangeResult::Expiring(("x".into(), 300).into()).encode(), [14, 1, b'x', 0xac, 2][..]);
    }
}
