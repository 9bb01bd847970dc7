//! Applies the changes with which a client's server reads and writes a collection in pages.

use super::{Abort, siblings::ValueUse, state::Executor};
use crate::{
    Call, Change, ChangeResult, Command, Draft, Exceeded, Fault, PagedChange, SetReply, SlotDraft, Steps,
    args::is,
    collection::{Root, SearchCursor, SearchStep, WhichTree, page_entry},
    cw::fetch_load::{LOAD_LOST, fetch_pages},
    limits::{LOAD_EXPIRY_MS, SEARCH_BYTES, UNRESERVED_BYTES},
    reply::{error, integer, memory_bytes, ok},
    strings,
    table::list_search_of,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    changes::pages::{PageId, generation_of},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

pub(super) fn apply(
    executor: &mut Executor<'_>,
    key: &Bytes,
    change: PagedChange,
) -> Result<ChangeResult, Abort> {
    executor.write_trees()?;
    let slot = executor.slot;
    let reply = match change {
        PagedChange::Read { seed, args } => {
            executor.own = core::mem::take(&mut executor.own).with_seed(seed);
            let reply = executor.args(key, &args)?;
            let bytes =
                if args.get(0).is_some_and(|name| is(name, "mget")) { memory_bytes(&reply) } else { 0 };
            return Ok(ChangeResult::from(if bytes > UNRESERVED_BYTES.get() {
                integer(bytes)
            } else {
                reply
            }));
        }
        PagedChange::Search { budget_bytes, args, cursor } => {
            let command = list_search_of(&args).ok_or(Abort::UnknownCommand)?;
            let mut step = SearchStep {
                cursor,
                budget_bytes: budget_bytes as usize,
                writes: command.writes(),
                is_unfinished: false,
            };
            let reply = executor.on_for(key, ValueUse::of_source(step.writes), |draft| {
                command.run(&args, draft, &mut step)
            })?;
            if step.is_unfinished {
                let next = PagedChange::Search { budget_bytes, args, cursor: step.cursor };
                return Ok(ChangeResult::too_large(
                    Change::from(next).encode(),
                    Exceeded::ReadBytes(step.budget_bytes).text(),
                ));
            }
            reply
        }
        PagedChange::Select { args } => return select(executor, key, &args),
        PagedChange::Fetch { generation, known_changes, wanted, tree } => executor.read(key, |draft| {
            fetch_pages(draft.entry(), slot, (generation, known_changes), tree, &wanted)
        })?,
        PagedChange::FetchHidden { root, wanted } => {
            let entry = Entry::new(root, None, true);
            let root = Root::of(&entry).ok_or(Abort::Fault(Fault::Damaged))?;
            let known = (root.generation(), root.changes());
            executor.read(key, |_| fetch_pages(Some(&entry), slot, known, WhichTree::First, &wanted))?
        }
        PagedChange::Load { root, is_first, pages } => {
            executor.on(key, |draft| load(draft, slot, root, is_first, pages))?
        }
        PagedChange::Adopt { temporary, expiry, only_if, reply } => {
            let taken = executor.on(&temporary, take_entry)?;
            // The other changes of a transaction rely on the value, so none may be applied without it.
            let root = taken.ok_or(Abort::LoadLost)?;
            let expires_ms = expiry.map(|expiry| expiry.at_ms(executor.own.wall_ms()));
            executor.on_for(key, ValueUse::of_set(only_if, reply), |draft| {
                adopt(Entry { expires_ms, ..root }, only_if, reply, draft)
            })?
        }
    };
    Ok(reply.unwrap_or_else(|failure| Reply::from(&failure)).into())
}

fn select(executor: &mut Executor<'_>, key: &Bytes, args: &Args) -> Result<ChangeResult, Abort> {
    let Ok(Command::Steps(Steps::Derive(derivation))) = Call::parse(args).map(|call| call.command) else {
        return Err(Abort::UnknownCommand);
    };
    let (_, selection) = derivation.selection_in_pages().ok_or(Abort::UnknownCommand)?;
    Ok(ChangeResult::from(
        match executor.on_for(key, ValueUse::of_source(derivation.writes()), |draft| selection.of(draft))? {
            Ok(selected) if selected.is_empty() => Reply::Null,
            Ok(selected) => Reply::Bulk(selected.into_entry(None).bytes),
            Err(failure) => Reply::from(&failure),
        },
    ))
}

fn search_args(change: &Change) -> Option<&Args> {
    let args = match change {
        Change::Command(args) => args,
        Change::Paged(paged) => match &**paged {
            PagedChange::Read { args, .. } => args,
            _ => return None,
        },
        _ => return None,
    };
    list_search_of(args).map(|_| args)
}

/// Turns a request that searches a long list into the first step of its search. `value`: that of its key.
#[inline(never)]
pub(super) fn limit_search(change: &mut Change, value: &Entry) {
    if let Some(args) = search_args(change)
        && Root::of(value).is_some_and(|root| root.item_bytes() > SEARCH_BYTES.get())
    {
        let (args, cursor) = (args.clone(), SearchCursor::default());
        *change = PagedChange::Search { budget_bytes: SEARCH_BYTES.get() as u32, args, cursor }.into();
    }
}

/// `draft` is that of the temporary key.
fn load(
    draft: &mut Draft,
    slot: &SlotDraft<'_>,
    root: Bytes,
    is_first: bool,
    pages: Vec<(u64, Bytes)>,
) -> Result<Reply, WireError> {
    let root = Entry::new(root, Some(draft.wall_ms() + LOAD_EXPIRY_MS), true);
    let generation = generation_of(&root).ok_or_else(|| slot.fail(Fault::Damaged))?;
    let keys: Vec<Bytes> =
        pages.iter().map(|(number, _)| PageId { generation, number: *number }.key(slot.slot())).collect();
    if draft.entry().is_some_and(|held| held.bytes == root.bytes) {
        draft.replace(root);
    } else if is_first && slot.get(&PageId::header(generation).key(slot.slot()))?.is_none() {
        draft.adopt(root)?;
    } else {
        // The sweep may have deleted earlier pages.
        return Ok(error(LOAD_LOST));
    }
    keys.iter().zip(pages).try_for_each(|(key, (_, page))| slot.put(key, Some(page_entry(page))))?;
    Ok(ok())
}

fn adopt(root: Entry, only_if: Option<bool>, reply: SetReply, draft: &mut Draft) -> Result<Reply, WireError> {
    let is_allowed = only_if.is_none_or(|exists| exists == draft.exists());
    let reply = strings::set(root.clone(), only_if, reply, draft);
    if is_allowed {
        draft.adopt(root)?;
    }
    Ok(reply)
}

/// Deletes a key, and returns its value.
fn take_entry(draft: &mut Draft) -> Option<Entry> {
    let entry = draft.entry().cloned()?;
    draft.delete().then_some(entry)
}
