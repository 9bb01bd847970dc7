//! Applies changes and the commands of scripts to the keys of a slot. What each command does is in the module of its family.

mod executor;
mod exempt;
mod key_uses;
mod listed;
mod messages;
mod notifications;
mod one_slot;
mod paged;
mod piece;
mod script;
mod several;
mod siblings;
mod stream_reads;
mod value;

#[cfg(test)]
mod sibling_tests;
#[cfg(test)]
mod slot_tests;
#[cfg(test)]
mod tests;

pub(crate) use key_uses::{database_of, named_keys};
pub use script::{RunScript, ScriptEnd, ScriptRefusal, ScriptState, no_scripts};

use crate::{
    Change, ChangeResult, Draft, Exceeded, Fault, ListingQuery, PagedChange, SlotDraft,
    change::{ChangeRefusal, preview::Preview},
    collection::ValueType,
    cw::fetch_load::LOAD_LOST,
    limits::{ChangeLimits, ENCODING_BYTES},
    reply::HAS_SIBLINGS,
    slot_draft::ChangeScope,
    table::resolve,
};
use alloc::{boxed::Box, format, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Changed, Conditions, Effect, Entry, READ_ONLY, Target},
    changes::{events::Messages, pages::generation_of},
    protocol::{message::ProtocolLevel, sizes::Sizes},
};
use executor::Executor;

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
    let is_script = matches!(decoded, Change::Eval(_));
    let (result, effect, others, messages) = decoded.run(target, conditions, run).unwrap_or_else(|abort| {
        let result = match abort {
            Abort::NeedsListing(query) => ask_for_listing(change, &query, conditions),
            abort if is_script => abort.result(None, conditions),
            abort => abort.result(Some(change), conditions),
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
fn ask_for_listing(change: &Bytes, query: &ListingQuery, conditions: Conditions) -> ChangeResult {
    let (error, limits) = (query.to_error(), ChangeLimits::at(conditions.level));
    match Change::decode(change) {
        // The token would keep this result, and answer the next run with it.
        Some(Change::Once { .. }) => Abort::NeedsListing(query.clone().into()).result(None, conditions),
        _ if change.len() + error.len() > limits.echo_bytes() => {
            ChangeResult::error(Exceeded::RequestBytes(limits.sizes.change_bytes).text())
        }
        _ => ChangeResult::too_large(change.clone(), error),
    }
}

/// Bytes that are no change are a numbered write, a read or a piece in its envelope, or come from a later release.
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
    match crate::change::piece::open(bytes) {
        Some(opened) => {
            piece::apply(opened, target, conditions, &|change, target| apply(change, target, conditions, run))
        }
        None => Changed::new(Effect::None, Abort::UnknownCommand.result(None, conditions).encode()),
    }
}

/// Why a change is aborted with nothing stored.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Abort {
    /// A later release has sent a command that this release lacks.
    UnknownCommand,
    /// The change exceeds a limit of a batch.
    Exceeds(Exceeded),
    /// A transaction writes or answers more than the limits allow.
    TooLarge(Exceeded),
    /// One command answers more than a result may hold.
    ReplyTooLarge,
    /// Only so many results meet [`Change::IfResultsFit`].
    ResultsFit(usize),
    /// The change writes a collection, which some member would take for damage, or publishes.
    OlderMember,
    /// The same when all members are upgraded. The client's server may have heard before the proposer that all have raised their format.
    UpgradeEnding,
    /// The change writes a value that some member would take for damage, because of its length.
    LongValue,
    /// The command needs a protocol level that the cluster lacks, as far as the proposer has heard.
    NewCommand,
    /// The change cannot be a batch.
    Fault(Fault),
    /// A command of a script names a second key, and the cluster allows no batches.
    OtherKey,
    /// The pages of a new collection have expired before their root was stored.
    LoadLost,
    /// The command would drop a sibling. It has changed nothing, so the rest of its transaction goes on.
    Siblings,
    /// The client's server must list these keys first.
    NeedsListing(Box<ListingQuery>),
}

impl Abort {
    /// `divisible`: the encoded change, if the client's server may be able to divide it.
    #[cold]
    fn result(self, divisible: Option<&Bytes>, conditions: Conditions) -> ChangeResult {
        let limits = ChangeLimits::at(conditions.level);
        let answers = limits.sizes.change_bytes >> 20;
        let text = match self {
            Abort::UnknownCommand => ChangeRefusal::UnknownCommand.text().into(),
            Abort::NeedsListing(_) => "ERR a script with CW.ONCE cannot list keys; nothing was applied".into(),
Abort::ResultsFit(count) => return crate::reply::integer(count).into(),
            Abort::LoadLost => LOAD_LOST.into(),
            Abort::Siblings => HAS_SIBLINGS.into(),
            Abort::Fault(fault) => fault.text().into(),
            Abort::OtherKey => Fault::NoBatches.text().into(),
            Abort::Exceeds(limit) => limit.text(),
            Abort::TooLarge(limit) => {
                let what = ChangeRefusal::TooManyBytes.text();
                format!("{what} (it may {}); nothing was applied", limit.allowance())
            }
            Abort::ReplyTooLarge => {
                format!("ERR the reply of a write may have at most {answers} MiB; nothing was applied")
            }
            Abort::LongValue => {
                "ERR a value or an item may have at most 1 MiB until the upgrade of all servers is finished; nothing was applied".into()
            }
            Abort::NewCommand => {
                "TRYAGAIN the upgrade is not finished: this command works a few seconds after all servers run this version".into()
            }
            Abort::OlderMember => {
                "ERR a server runs a version that does not know collections and PUBLISH: upgrade it first"
                    .into()
            }
            Abort::UpgradeEnding => {
                "TRYAGAIN the upgrade is not finished: collections and PUBLISH work a few seconds after all servers run this version".into()
            }
        };
        match (self, divisible.filter(|change| change.len() <= limits.echo_bytes())) {
            (Abort::Exceeds(_) | Abort::Fault(Fault::TooLarge), Some(change)) => {
                ChangeResult::too_large(change.clone(), text)
            }
            _ => ChangeResult::error(text),
        }
    }
}

/// Whether a command that needs this level must not run. Up to V8, the proposer checks what a change writes instead.
fn is_too_new(needed: Option<ProtocolLevel>, conditions: Conditions) -> bool {
    needed.is_some_and(|level| level > conditions.level.max(ProtocolLevel::V8))
}

/// The result of a change, what it does to the request's key and to other keys, and its messages.
type Applied = (ChangeResult, Effect, Vec<(Bytes, Effect)>, Messages);

#[cold]
fn stores(own: &Effect, others: &[(Bytes, Effect)], is_sought: fn(&Entry) -> bool) -> bool {
    let mut effects = others.iter().map(|(_, effect)| effect).chain([own]);
    effects.any(|it| matches!(it, Effect::Set(entry) if is_sought(entry)))
}

impl Change {
    #[inline]
    fn run(mut self, target: Target<'_>, conditions: Conditions, run: RunScript) -> Result<Applied, Abort> {
        // A target without a name is the key of the script.
        let script_key = if target.key.is_empty() { self.script_key().cloned() } else { None };
        let key = script_key.as_ref().unwrap_or(target.key);
        let mut slot = SlotDraft::new(key, target.others, conditions);
        slot.scope = self.scope();
        if let Some(root) = target.old.filter(|old| generation_of(old).is_some()) {
            paged::limit_search(&mut self, root);
        }
        let mut executor =
            Executor::new(&slot, Draft::new(target.old.cloned(), conditions.wall_ms), Some(run));
        let result = executor.change(key, self).and_then(|result| match result {
            ChangeResult::Resp3(bytes) | ChangeResult::Pairs(bytes) | ChangeResult::Streams(bytes)
                if bytes.len() + ENCODING_BYTES > slot.limits().sizes.change_bytes =>
            {
                Err(Abort::ReplyTooLarge)
            }
            result => Ok(result),
        });
        let is_upgrade_ending = conditions.level == ProtocolLevel::V8Ready;
        let is_paged =
            || [target.old, executor.own.entry()].into_iter().flatten().any(|it| generation_of(it).is_some());
        let result = result.map_err(|abort| match abort {
            Abort::TooLarge(limit) if executor.has_pieces || is_paged() => Abort::Exceeds(limit),
            Abort::ReplyTooLarge if executor.has_pieces || is_paged() => {
                Abort::Exceeds(Exceeded::ReplyBytes(slot.limits().sizes.change_bytes))
            }
            Abort::Fault(Fault::NoBatches) if is_upgrade_ending => Abort::UpgradeEnding,
            abort => abort,
        })?;
        let Executor { own, messages, popped_expiry, .. } = executor;
        let result = match (result, popped_expiry) {
            (ChangeResult::Resp3(reply), Some(at_ms)) if slot.scope == ChangeScope::Write => {
                ChangeResult::Expiring((reply, at_ms).into())
            }
            (result, _) => result,
        };
        let effect = own.effect();
        // The client's server cannot know what a script writes or publishes.
        if conditions.level < ProtocolLevel::V8
            && (matches!(effect, Effect::Set(Entry { typed: true, .. })) || result.publishes())
        {
            return Err(if is_upgrade_ending { Abort::UpgradeEnding } else { Abort::OlderMember });
        }
        let others = slot.effects();
        if conditions.level < ProtocolLevel::V10
            && stores(&effect, &others, |it| it.bytes.len() > Sizes::SMALL.value_bytes)
        {
            return Err(Abort::LongValue);
        }
        // `RESTORE` and `CW.LOAD` are older than streams.
        if conditions.level < ProtocolLevel::V10
            && stores(&effect, &others, |it| ValueType::of(it) == ValueType::Stream)
        {
            return Err(Abort::NewCommand);
        }
        Ok((result, effect, others, messages))
    }

    #[inline]
    fn scope(&self) -> ChangeScope {
        match self {
            Change::Command(_) => ChangeScope::Write,
            Change::Paged(paged) => match &**paged {
                PagedChange::Remove { .. } => ChangeScope::Piece,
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

    /// The key of a script that runs on the request's key.
    fn script_key(&self) -> Option<&Bytes> {
        match self {
            Change::Eval(script) if script.keys > 0 => Some(&script.key),
            Change::Transaction(changes) => changes.iter().find_map(Change::script_key),
            _ => None,
        }
    }

    /// Applies the change to one value, in a cluster without batches.
    #[cfg(test)]
    pub(crate) fn apply(self, old: Option<&Entry>, wall_ms: u64, run: RunScript) -> (ChangeResult, Effect) {
        let conditions = Conditions { allows_batches: false, ..Conditions::at(wall_ms) };
        match self.run(Target::alone(old), conditions, run) {
            Ok((result, effect, ..)) => (result, effect),
            Err(abort) => (abort.result(None, conditions), Effect::None),
        }
    }
}
