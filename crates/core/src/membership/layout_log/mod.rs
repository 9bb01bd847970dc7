//! The layout log: a replicated log of layouts, with one Paxos instance for each record.
//!
//! A layout change has three steps: new owners copy their slots, then operations need both the old and the new owners
//! for a short time, then the old owners drop the slots. Each step is a record with an epoch of its own, decided once
//! by a majority of the members of the previous record.
//!
//! | file | contents |
//! |---|---|
//! | `record` | the records, which may follow which, and whom each step waits for |
//! | `ballot` | single-decree Paxos for the next record |
//! | `follow` | one server's replica of the log: fetches, enters and proposes records |
//! | `leave` | how long a removed server must stay |

mod ballot;
mod follow;
mod leave;
mod record;

pub use crate::protocol::message::{
    AcceptedRecord, BallotMessage, BallotStep, LayoutMessage, ProposalNumber,
};
pub use ballot::{Ballot, BallotOut, Vote};
pub use follow::{LayoutChange, LayoutLog, LayoutLogOut};
pub use record::{InvalidStep, LayoutRecord, NextLayout, Stage};
