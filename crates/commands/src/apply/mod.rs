//! Applies changes and the commands of scripts to the keys of a slot. What each command does is in the module of its family.

mod executor;
mod exempt;
mod key_uses;
mod listed;
mod locks;
mod messages;
mod notifications;
mod one_slot;
mod paged;
mod script;
mod script_state;
mod several;
mod siblings;
mod state;
mod stream_reads;
mod value;

#[cfg(test)]
mod sibling_tests;
#[cfg(test)]
mod slot_tests;
#[cfg(test)]
mod tests;

pub(crate) use key_uses::database_of;
pub(crate) use one_slot::crosses_slots;
pub use script::ScriptRefusal;
pub use script_state::{RunScript, ScriptEnd, ScriptState, no_scripts};

use crate::{
    Change, ChangeResult, Draft, Exceeded, Fault, ListingQuery, PagedChange, SlotDraft,
    change::{lock_step::LockStep, preview::Preview},
    cw::fetch_load::LOAD_LOST,
    limits::{ChangeLimits, ENCODING_BYTES},
    reply::HAS_SIBLINGS,
    slot_draft::ChangeScope,
    table::resolve,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Changed, Conditions, Effect, READ_ONLY, Target},
    changes::{events::Messages, pages::generation_of},
};
use state::Executor;

/// Applies an encoded change, for [`ShardConfig::apply`](clockwise_core::shard::ShardConfig).
pub fn apply(change: &Bytes, target: Target<'_>, conditions: Conditions, run: RunScript) -> Changed {
    match Change::decode(change) {
        Some(decoded) => apply_decoded(decoded, change, target, conditions, run),
        None => apply_envelope(change, target, conditions, run),
    }
}

fn apply_decoded(
    decoded: Change,
    change: &Bytes,
    target: Target<'_>,
    conditions: Conditions,
    run: RunScript,
) -> Changed {
    let is_indivisible = matches!(decoded, Change::Eval(_) | Change::Transaction(_));
    let (result, effect, others, messages) = decoded.run(target, conditions, run).unwrap_or_else(|abort| {
        let result = match abort {
            Abort::NeedsListing(query) => ask_for_listing(change, &query),
            abort if is_indivisible => abort.result(None),
            abort => abort.result(Some(change)),
        };
        (result, Effect::None, Vec::new(), Messages::default())
    });
    Changed {
        effect,
        others,
        messages,
        writer: 0,
        reply: result.encode(),
        unstored_bytes: result.unstored_bytes(),
    }
}

#[cold]
fn ask_for_listing(change: &Bytes, query: &ListingQuery) -> ChangeResult {
    let (error, limits) = (query.to_error(), ChangeLimits::get());
    match Change::decode(change) {
        // The token would keep this result, and answer the next run with it.
        Some(Change::Once { .. }) => Abort::NeedsListing(query.clone().into()).result(None),
        _ if change.len() + error.len() > limits.echo_bytes() => {
            ChangeResult::error(Exceeded::RequestBytes(limits.change_bytes).text())
        }
        _ => ChangeResult::too_large(change.clone(), error),
    }
}

/// Bytes that are no change are a numbered write, a read or a step of a transaction across slots, in its envelope.
#[inline(never)]
fn apply_envelope(bytes: &Bytes, target: Target<'_>, conditions: Conditions, run: RunScript) -> Changed {
    if let Some((attempt, change)) = crate::change::numbered::Attempt::open(bytes) {
        let preview = |reply: &Bytes| {
            // A long change would be sent twice.
            let Change::Transaction(parts) =
                (change.len() < reply.len()).then(|| Change::decode(&change))??
            else {
                return None;
            };
            Preview::of_result(
                reply,
                parts.iter().filter(|part| !part.is_condition()).map(key_uses::only_reads),
            )
        };
        return attempt.once(target, conditions.wall_ms, preview, || apply(&change, target, conditions, run));
    }
    if bytes.starts_with(clockwise_core::changes::pages::RECLAIM) {
        return crate::collection::reclaim(bytes, target, conditions);
    }
    if let [READ_ONLY, ..] = bytes[..] {
        let change = bytes.slice(1..);
        if let Some(decoded) = Change::decode(&change) {
            return apply_decoded(decoded, &change, target, conditions, run);
        }
    }
    match LockStep::decode(bytes) {
        Some(opened) => {
            locks::apply(opened, target, conditions, &|change, target| apply(change, target, conditions, run))
        }
        None => Changed::new(Effect::None, Abort::UnknownCommand.result(None).encode()),
    }
}

/// Why a change is aborted with nothing stored.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Abort {
    /// The change names no command that a proposer can run.
    UnknownCommand,
    /// The change exceeds a limit of a batch.
    Exceeds(Exceeded),
    /// Only so many results meet [`Change::IfResultsFit`].
    ResultsFit(usize),
    /// The change cannot be a batch.
    Fault(Fault),
    /// The pages of a new collection have expired before their root was stored.
    LoadLost,
    /// The command would drop a sibling. It has changed nothing, so the rest of its transaction goes on.
    Siblings,
    /// The client's server must list these keys first.
    NeedsListing(Box<ListingQuery>),
}

impl Abort {
    /// `divisible`: the encoded change, if the client's server may be able to run it in steps.
    #[cold]
    fn result(self, divisible: Option<&Bytes>) -> ChangeResult {
        let limits = ChangeLimits::get();
        let text = match self {
            Abort::UnknownCommand => "ERR the server that changes this key does not know the command".into(),
            Abort::NeedsListing(_) => {
                "ERR a script with CW.ONCE cannot list keys; nothing was applied".into()
            }
            Abort::ResultsFit(count) => return crate::reply::integer(count).into(),
            Abort::LoadLost => LOAD_LOST.into(),
            Abort::Siblings => HAS_SIBLINGS.into(),
            Abort::Fault(fault) => fault.text().into(),
            Abort::Exceeds(limit) => limit.text(),
        };
        match (self, divisible.filter(|change| change.len() <= limits.echo_bytes())) {
            (Abort::Exceeds(_) | Abort::Fault(Fault::TooLarge), Some(change)) => {
                ChangeResult::too_large(change.clone(), text)
            }
            _ => ChangeResult::error(text),
        }
    }
}

/// The result of a change, what it does to the request's key and to other keys, and its messages.
type Applied = (ChangeResult, Effect, Vec<(Bytes, Effect)>, Messages);

impl Change {
    #[inline]
    fn run(mut self, target: Target<'_>, conditions: Conditions, run: RunScript) -> Result<Applied, Abort> {
        let key = target.key;
        let mut slot = SlotDraft::new(key, target.others, conditions);
        slot.scope = self.scope();
        if let Some(root) = target.old.filter(|old| generation_of(old).is_some()) {
            paged::limit_search(&mut self, root);
        }
        let mut executor =
            Executor::new(&slot, Draft::new(target.old.cloned(), conditions.wall_ms), Some(run));
        let result = executor.change(key, self).and_then(|result| match result {
            ChangeResult::Resp3(bytes) | ChangeResult::Pairs(bytes) | ChangeResult::Streams(bytes)
                if bytes.len() + ENCODING_BYTES > slot.limits().change_bytes =>
            {
                Err(Abort::Exceeds(Exceeded::ReplyBytes(slot.limits().change_bytes)))
            }
            result => Ok(result),
        })?;
        let Executor { own, messages, popped_expiry, .. } = executor;
        let result = match (result, popped_expiry) {
            (ChangeResult::Resp3(reply), Some(at_ms)) if slot.scope == ChangeScope::Write => {
                ChangeResult::Expiring((reply, at_ms).into())
            }
            (result, _) => result,
        };
        Ok((result, own.effect(), slot.effects(), messages))
    }

    #[inline]
    fn scope(&self) -> ChangeScope {
        match self {
            Change::Command(_) => ChangeScope::Write,
            Change::Paged(paged) => match &**paged {
                PagedChange::Select { .. } => ChangeScope::Read,
                // Snapshots of several keys would not be from one moment.
                PagedChange::Read { args, .. }
                    if !resolve(args).is_ok_and(|spec| spec.has_several_keys()) =>
                {
                    ChangeScope::Read
                }
                _ => ChangeScope::Indivisible,
            },
            _ => ChangeScope::Indivisible,
        }
    }

    /// Applies the change to one value.
    #[cfg(test)]
    pub(crate) fn apply(
        self,
        old: Option<&clockwise_core::changes::change::Entry>,
        wall_ms: u64,
        run: RunScript,
    ) -> (ChangeResult, Effect) {
        let conditions = Conditions::at(wall_ms);
        match self.run(Target::alone(old), conditions, run) {
            Ok((result, effect, ..)) => (result, effect),
            Err(abort) => (abort.result(None), Effect::None),
        }
    }
}
