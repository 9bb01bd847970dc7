//! `CW.FETCH` and `CW.LOAD`, with which backups, exports and imports move a collection in parts. No server holds more than one part, so the
//! collection may have any size.

use crate::{
    Change, Draft, Fault, PagedChange, SlotDraft,
    args::{LimitedArgs, integer_at, is, syntax},
    change::WANTED_PAGES,
    collection::{BulkLoad, Collection, Root, ValueType, WhichTree, changed_pages, read_page, segments},
    command::row::*,
    limits::{FETCH_BYTES, LOAD_EXPIRY_MS, LOAD_PART_BYTES},
    reply::{BUSY, error, ok},
    stored::{free_generation, write_header},
    stream_form::items::is_well_formed,
};
use alloc::{collections::BTreeMap, string::ToString, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    changes::pages::{generation_of, name_hash},
    limits::VALUE_BYTES,
    records::key,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// The error of a load that must begin again.
pub const LOAD_LOST: &str =
    "TRYAGAIN storing the collection was interrupted for too long; nothing was applied";

pub(crate) static CW_FETCH: CommandSpec = readonly("cw.fetch", Group::Generic, &[NoScript], Metric::Dump)
    .split(Division::ByClient)
    .args(-4, "key generation changes [number version [number version ...]]")
    .docs("0.1.0", "Answers the root and some pages of a large collection")
    .complexity("O(N) for N pages")
    .not_redirected()
    .read(fetch);

pub(crate) static CW_LOAD: CommandSpec = write("cw.load", Group::Generic, &[DenyOom, NoScript], Metric::Set)
    .split(Division::ByClient)
    .args(-7, "key id length offset expiry items [NX]")
    .docs("0.1.0", "Stores a part of a large collection; the last part replaces the key")
    .complexity("O(N) for N bytes")
    .key_flags(&[Ow, Update])
    .categories(&[Category::Keyspace, Category::Dangerous])
    .not_redirected()
    .modify(load);

/// Integers of the protocol are signed, and generations and ids use all 64 bits.
fn bits_at(args: &Args, index: usize) -> Result<u64, WireError> {
    integer_at(args, index).map(i64::cast_unsigned)
}

fn command_with(name: &'static str, key: &Bytes, numbers: impl IntoIterator<Item = u64>) -> Vec<Bytes> {
    let mut command = vec![name.into(), key.clone()];
    command.extend(numbers.into_iter().map(|bits| Bytes::from(bits.cast_signed().to_string())));
    command
}

/// The `CW.FETCH` that a client sends for a change of its [`WholeRead`](crate::WholeRead). `None`: it is another change.
pub fn fetch_command(key: &Bytes, change: &Change) -> Option<Vec<Bytes>> {
    let Change::Paged(paged) = change else { return None };
    let PagedChange::Fetch { generation, known_changes, wanted, .. } = &**paged else { return None };
    let pages = wanted.iter().flat_map(|(number, version)| [*number, *version]);
    Some(command_with("CW.FETCH", key, [*generation, *known_changes].into_iter().chain(pages)))
}

fn fetch(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    if args.len() % 2 == 1 {
        return Err(syntax());
    }
    if args.len() > 4 + 2 * WANTED_PAGES.real {
        return Err(WireError::answer("ERR CW.FETCH takes at most 512 pages"));
    }
    let pair = |index| Ok((bits_at(args, index)?, bits_at(args, index + 1)?));
    let wanted = (4..args.len()).step_by(2).map(pair).collect::<Result<Vec<_>, WireError>>()?;
    let known = pair(2)?;
    if draft.entry().and_then(generation_of).is_none() {
        return Ok(Reply::Null);
    }
    let (slot, _) = draft.place().ok_or(WireError::answer(Fault::OtherSlot.text()))?;
    fetch_pages(draft.entry(), slot, known, WhichTree::First, &wanted)
}

// The text above contains this number.
const _: () = assert!(WANTED_PAGES.real == 512);

/// Answers the root, its expiry, and the number and the bytes of each page. Null: the key has no root of this generation.
pub(crate) fn fetch_pages(
    value: Option<&Entry>,
    slot: &SlotDraft<'_>,
    (generation, known_changes): (u64, u64),
    tree: WhichTree,
    wanted: &[(u64, u64)],
) -> Result<Reply, WireError> {
    let Some(entry) = value else { return Ok(Reply::Null) };
    let Some(root) = Root::of(entry).filter(|root| root.generation() == generation) else {
        return Ok(Reply::Null);
    };
    // After an error the other pages are asked for too, so that all that are not in memory are loaded together.
    let changed = changed_pages(&root, tree, known_changes, slot, FETCH_BYTES.get() * 3 / 4);
    let mut failure = changed.as_ref().err().cloned();
    let mut pages: BTreeMap<u64, Bytes> = changed.into_iter().flatten().collect();
    let mut bytes: usize = pages.values().map(Bytes::len).sum();
    for &(number, version) in wanted {
        if bytes >= FETCH_BYTES.get() || slot.fault().is_some_and(|fault| fault != Fault::Unavailable) {
            break;
        }
        if pages.contains_key(&number) {
            continue;
        }
        match read_page(&root, number, version, slot) {
            Ok(Some(page)) => {
                bytes += page.len();
                pages.insert(number, page);
            }
            Ok(None) if root.changes() == known_changes => return Err(slot.fail(Fault::Damaged)),
            Ok(None) => {}
            Err(error) => failure = Some(error),
        }
    }
    let expiry = entry.expires_ms.map_or(Reply::Null, |ms| Reply::Integer(ms.cast_signed()));
    let mut reply = vec![Reply::Bulk(entry.bytes.clone()), expiry];
    reply.extend(
        pages
            .into_iter()
            .flat_map(|(number, page)| [Reply::Integer(number.cast_signed()), Reply::Bulk(page)]),
    );
    failure.map_or(Ok(Reply::Array(reply)), Err)
}

/// The `CW.LOAD`s that store a collection, to be sent one after another. `id`: a random number.
pub fn load_commands(
    key: &Bytes,
    id: u64,
    collection: &Collection,
    expires_ms: Option<u64>,
) -> Vec<Vec<Bytes>> {
    let command = load_encoder(key, id, collection.len(), expires_ms);
    BulkLoad::parts(collection, LOAD_PART_BYTES).into_iter().map(command).collect()
}

/// Makes the `CW.LOAD` for each part of a collection with `len` items.
pub fn load_encoder(
    key: &Bytes,
    id: u64,
    len: usize,
    expires_ms: Option<u64>,
) -> impl FnMut(Collection) -> Vec<Bytes> {
    let mut offset = 0;
    move |part| {
        let mut command = command_with("CW.LOAD", key, [id, len as u64, offset, expires_ms.unwrap_or(0)]);
        offset += part.len() as u64;
        command.push(part.into_entry(None).bytes);
        command
    }
}

fn load(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (id, len, offset, at_ms) =
        (bits_at(args, 2)?, bits_at(args, 3)?, bits_at(args, 4)?, bits_at(args, 5)?);
    if len == 0 || (len | offset) >> 48 != 0 || at_ms.cast_signed() < 0 {
        return Err(WireError::answer("ERR length, offset or expiry is out of range"));
    }
    let (len, offset, items) = (len as usize, offset as usize, args.limited(6, "value", VALUE_BYTES)?);
    match args.get(7) {
        Some(option) if args.len() > 8 || !is(option, "nx") => return Err(syntax()),
        // Earlier parts expire with their temporary key.
        Some(_) if draft.exists() => return Ok(error(BUSY)),
        _ => {}
    }
    let Some((slot, key)) = draft.place() else { return Ok(error(Fault::OtherSlot.text())) };
    // The key is a part of the name, so that the right to write one key gives no access to the load of another.
    let temporary = key::temporary(slot.slot().number(), u128::from(name_hash(key)) << 64 | u128::from(id));
    let held = slot.get(&temporary)?;
    let part = BulkLoad::check_part(items)?;
    if part.kind() == ValueType::Stream && !part.iter().all(is_well_formed) {
        return Err(WireError::answer("ERR the items are not those of a stream"));
    }
    if part.kind() == ValueType::String {
        segments::check_allowed(key)?;
        if !segments::are_well_formed(&part, offset, len) {
            return Err(WireError::answer(
                "ERR the items are not those of a string above 8 and up to 64 MiB",
            ));
        }
    }
    let (mut load, new_generation) = match held.as_ref().and_then(BulkLoad::decode) {
        Some(load) if load.offset() == offset => (load, None),
        // The client repeats a part whose reply was lost.
        Some(load) if load.offset() == offset + part.len() => return Ok(ok()),
        None if offset == 0 => {
            let generation = free_generation(slot, draft.wall_ms())?;
            (BulkLoad::new(part.kind(), len, generation, draft.random()), Some(generation))
        }
        _ => return Ok(error(LOAD_LOST)),
    };
    if let Some(root) = load.append(part, len, slot)? {
        slot.put(&temporary, None)?;
        draft.adopt(Entry { expires_ms: (at_ms > 0).then_some(at_ms), ..root })?;
    } else {
        new_generation.map(|generation| write_header(slot, generation, &temporary)).transpose()?;
        slot.put(
            &temporary,
            Some(Entry { expires_ms: Some(draft.wall_ms() + LOAD_EXPIRY_MS), ..load.encode() }),
        )?;
    }
    Ok(ok())
}
