//! The state of a connection, and the checks that need nothing else. Nothing here starts a request.

pub(super) mod access;
mod audit;
mod audited;
mod cork;
mod cut_off;
mod held;
mod listing;
mod migration;
mod output;
mod pending;
mod pop;
mod queues;
mod reader;
mod replies;
mod reply_mode;
mod runs;
pub(super) mod spare;
mod state;
mod wait;

pub(super) use held::Held;
pub(super) use migration::PortableState;
pub(super) use output::render_replies;
pub(super) use pending::{
    CallState, ClientList, LeadingGets, Pending, PendingWork, Ready, Rendered, UncheckedValues, outcome_bytes,
};
pub(super) use pop::{PendingPop, PopState};
pub(super) use queues::{Queues, raise_estimate};
pub(super) use reader::{ReadBatcher, ReadRequest, Reader};
pub(super) use runs::PendingRun;
pub(super) use spare::TOO_MANY;
pub(super) use state::Connection;
pub(super) use wait::{PendingWait, WaitStep};
