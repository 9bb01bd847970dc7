//! The steps, as a counterexample tells them.

use std::fmt;

use super::record::Value;

/// `at` is the owner that acts. A `SET` or a swap is named by the value that it writes.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Offer { at: usize, set: usize, shared_by: usize, only: Option<usize> },
    Accept { at: usize, set: usize },
    Refuse { at: usize, set: usize },
    Decline { at: usize, set: usize },
    Store { at: usize, set: usize },
    MintAgain { at: usize, set: usize },
    Drop { at: usize, set: usize },
    AnswerSet { set: usize },
    Report { at: usize, reader: usize, value: Value },
    AnswerRead { reader: usize, value: Value },
    Promise { at: usize, writer: usize },
    Vote { at: usize, writer: usize },
    AnswerSwap { writer: usize, old: Value },
    Receive { at: usize, value: Value },
    Sync { at: usize },
    Restart { at: usize, loses_write: bool },
}

const OWNER: [&str; 3] = ["A", "B", "C"];
const VALUE: [&str; 4] = ["w", "x", "y", "z"];

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.writer().map_or("nothing", |writer| VALUE[writer]))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Step::Offer { at, set, shared_by, only } => {
                write!(
                    out,
                    "{} offers {} to {}",
                    OWNER[at],
                    VALUE[set],
                    only.map_or("both", |it| OWNER[it])
                )?;
                if shared_by > 1 { write!(out, ", for {shared_by} SETs") } else { Ok(()) }
            }
            Step::Accept { at, set } => write!(out, "{} accepts {}", OWNER[at], VALUE[set]),
            Step::Refuse { at, set } => write!(out, "{} refuses {}", OWNER[at], VALUE[set]),
            Step::Decline { at, set } => write!(out, "{} declines {}", OWNER[at], VALUE[set]),
            Step::Store { at, set } => write!(out, "{} gets an acceptance, stores {}", OWNER[at], VALUE[set]),
            Step::MintAgain { at, set } => write!(out, "{} stores {} with a new time", OWNER[at], VALUE[set]),
            Step::Drop { at, set } => write!(out, "{} gives up {}", OWNER[at], VALUE[set]),
            Step::AnswerSet { set } => write!(out, "SET {} returns OK", VALUE[set]),
            Step::Report { at, reader, value } => write!(out, "{} tells reader {reader}: {value}", OWNER[at]),
            Step::AnswerRead { reader, value } => write!(out, "reader {reader} returns {value}"),
            Step::Promise { at, writer } => write!(out, "{} promises for {}", OWNER[at], VALUE[writer]),
            Step::Vote { at, writer } => write!(out, "{} votes for {}", OWNER[at], VALUE[writer]),
            Step::AnswerSwap { writer, old } => write!(out, "the swap to {} returns {old}", VALUE[writer]),
            Step::Receive { at, value } => write!(out, "{} gets {value} unconditionally", OWNER[at]),
            Step::Sync { at } => write!(out, "{} syncs", OWNER[at]),
            Step::Restart { at, loses_write: false } => write!(out, "{} restarts", OWNER[at]),
            Step::Restart { at, loses_write: true } => write!(out, "{} restarts, loses a write", OWNER[at]),
        }
    }
}
