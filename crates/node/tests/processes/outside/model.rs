//! One key of a single Redis server, as a model for the linearizability checker `porcupine-rs`.
//!
//! The checker knows only when commands were sent and answered. The order within a connection, and writes that may take
//! effect late or never, are part of the model.

use super::history::{Answer, Command, Value};
use porcupine_rs::Model;

/// A set of the steps of one history.
pub type Steps = u128;

/// What is demanded of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Demand {
    /// It takes effect before its reply, and gives this answer.
    Answer(Answer),
    /// It takes effect before its reply.
    Effect,
    /// It takes effect at most once, at any time after it was sent.
    AtMostOnce,
    /// The read that ends the history. The steps that have not taken effect by then never do.
    Last(Value),
}

/// A command as the checker gets it.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub command: Command,
    pub demand: Demand,
    /// The set with only this step, if another step refers to it. Otherwise empty.
    pub own: Steps,
    /// Steps that must have taken effect before this one.
    pub after: Steps,
    /// Steps after which this one must not take effect any more.
    pub not_after: Steps,
}

/// The state of the key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    value: Value,
    applied: Steps,
    /// The value before the optional steps that have just taken effect, if there are any.
    without_optional: Option<Value>,
    has_ended: bool,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct RedisKey;

impl Model for RedisKey {
    type State = State;
    type Op = Step;
    type Metadata = ();

    fn init() -> State {
        State::default()
    }

    /// An optional step is accepted only right before a step that needs it. It could as well be put off or left out
    /// otherwise, so no legal history is lost, and the checker need not try every subset of these steps.
    fn step(state: &State, step: &Step) -> (bool, State) {
        if state.has_ended {
            return (step.demand == Demand::AtMostOnce, *state);
        }
        let is_in_order = state.applied & step.after == step.after && state.applied & step.not_after == 0;
        let (value, _) = execute(step.command, state.value);
        let mut next = State { value, applied: state.applied | step.own, ..State::default() };
        let is_possible = if step.demand == Demand::AtMostOnce {
            next.without_optional = state.without_optional.or(Some(state.value));
            let hides_optional = state.without_optional.is_some() && !step.command.is_change();
            value != state.value && !hides_optional
        } else {
            next.has_ended = matches!(step.demand, Demand::Last(_));
            fits(step, state.value) && !state.without_optional.is_some_and(|before| fits(step, before))
        };
        (is_in_order && is_possible, next)
    }
}

/// Whether a step gives the demanded answer if the key has this value.
fn fits(step: &Step, value: Value) -> bool {
    match step.demand {
        Demand::Answer(answer) => execute(step.command, value).1 == answer,
        Demand::Last(last) => value == last,
        Demand::Effect | Demand::AtMostOnce => true,
    }
}

/// What Redis does: the new value and the answer.
fn execute(command: Command, old: Value) -> (Value, Answer) {
    let only_if = |holds: bool, new: Value| (if holds { new } else { old }, Answer::Did(holds));
    match command {
        Command::Get => (old, Answer::Value(old)),
        Command::Set(new) => (Some(new), Answer::Did(true)),
        Command::Del => only_if(old.is_some(), None),
        Command::SetNx(new) => only_if(old.is_none(), Some(new)),
        Command::GetSet(new) => (Some(new), Answer::Value(old)),
        Command::GetDel => (None, Answer::Value(old)),
        Command::Add(step) => {
            let sum = Some(old.unwrap_or(0) + step);
            (sum, Answer::Value(sum))
        }
        Command::Release(holder) => only_if(old == Some(holder), None),
        Command::Commit { read, write } => only_if(old == read, Some(write)),
    }
}
