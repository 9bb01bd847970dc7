//! What a local command returns.

use crate::{
    redis::{render::Report, session::Login},
    state::Shared,
    state::queues::{Purpose, ReplyTo, ShardMessage},
};
use clockwise_core::records::slot::Slot;
use clockwise_policy::{EditResult, PolicyEdit};
use clockwise_wire::resp::Reply;
use clockwise_wire::resp::ReplyWriter;
use std::sync::Arc;

type WriteReply = Box<dyn FnOnce(&mut ReplyWriter<'_>)>;
/// Hands work to another thread, which answers to the given place. The error is the reply if no work has begun.
type StartWork = Box<dyn FnOnce(&Arc<Shared>, ReplyTo) -> Result<(), String>>;

/// The reply to a command, or the way to get it.
#[must_use]
pub(crate) enum LocalReply {
    Now(WriteReply),
    /// The command has no reply.
    Silent,
    /// Another thread replies. `is_barrier`: later commands of the connection wait until then.
    Later {
        is_barrier: bool,
        start: StartWork,
    },
    /// Every shard answers for its connections.
    FromShards(Purpose),
    /// The text of `INFO`, which lacks the number of keys.
    WithKeyCount(Report),
    /// The number of keys in this slot.
    KeysInSlot(Slot),
}

impl LocalReply {
    pub(crate) fn with(write: impl FnOnce(&mut ReplyWriter<'_>) + 'static) -> LocalReply {
        LocalReply::Now(Box::new(write))
    }

    pub(super) fn of(reply: Reply) -> LocalReply {
        LocalReply::with(move |writer| writer.reply(&reply))
    }

    pub(crate) fn ok() -> LocalReply {
        LocalReply::with(|writer| writer.ok())
    }

    pub(crate) fn error(text: impl AsRef<str> + 'static) -> LocalReply {
        LocalReply::with(move |writer| writer.error(text.as_ref()))
    }

    pub(super) fn json(value: &impl serde::Serialize) -> LocalReply {
        match serde_json::to_string(value) {
            Ok(text) => LocalReply::with(move |writer| writer.bulk(text.as_bytes())),
            Err(error) => LocalReply::error(format!("ERR internal: {error}")),
        }
    }

    /// Another thread replies, and later commands wait for that.
    pub(super) fn awaited(
        start: impl FnOnce(&Arc<Shared>, ReplyTo) -> Result<(), String> + 'static,
    ) -> LocalReply {
        LocalReply::Later { is_barrier: true, start: Box::new(start) }
    }

    /// Edits the policy. The reply comes when the edit is decided and spread, and later commands wait for it.
    pub(super) fn edit_policy(login: &Login, edit: PolicyEdit) -> LocalReply {
        LocalReply::edit_policy_then(login, edit, |result| result)
    }

    /// Like [`Self::edit_policy`]. `then` gets the result first, on any thread, and returns the one for the reply.
    pub(super) fn edit_policy_then(
        login: &Login,
        edit: PolicyEdit,
        then: impl FnOnce(EditResult) -> EditResult + Send + 'static,
    ) -> LocalReply {
        let author = login.author();
        LocalReply::awaited(move |shared, ReplyTo { shard, connection, seq }| {
            let mailboxes = shared.mailboxes.clone();
            shared.policy.submit(edit, author, move |result| {
                let edited = ShardMessage::PolicyEdited { connection, seq, result: then(result) };
                mailboxes[usize::from(shard)].post(edited);
            });
            Ok(())
        })
    }
}
