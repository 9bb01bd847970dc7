//! Turns outcomes and the state of the server into the bytes of replies. Nothing here knows a connection.

pub(super) mod cluster;
pub(super) mod dump;
mod info;
mod kind;
mod outcome;
mod sentinel;
mod values;
mod whole_versions;

pub(super) use dump::WholeDump;
pub(super) use info::Report;
pub(super) use kind::ReplyKind;
pub(super) use outcome::{Verdict, draft_for_read, fail, write_outcome};
pub(super) use sentinel::{SentinelReplies, role_reply};
pub(super) use values::is_root;
pub(super) use whole_versions::WholeVersions;
