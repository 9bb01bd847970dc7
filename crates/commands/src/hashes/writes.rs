//! Commands that change a hash.

use crate::{
    Draft,
    args::{integer_at, is},
    collection::{Collection, Entries, Item, ValueType},
    command::{row::*, wrong_arity},
    items::lookup::remove_all,
    reply::{error, integer, ok},
    strings::numbers::{add_decimals, is_decimal, is_infinite},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

const fn row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    write(name, Group::Hash, flags, Metric::HashWrite)
        .complexity("O(log N) for each field that is named or answered, with N fields in the hash")
}

pub(crate) static HSET: CommandSpec = row("hset", &[DenyOom, Fast])
    .small_reply()
    .args(-4, "key field value [field value ...]")
    .docs("2.0.0", "Sets fields of a hash, and answers how many are new")
    .key_flags(&[Rw, Update])
    .modify(|args, draft| set_fields("hset", args, draft).map(integer))
    .event(KeyEvent::OnSuccess("hset"));

pub(crate) static HMSET: CommandSpec = row("hmset", &[DenyOom, Fast])
    .small_reply()
    .args(-4, "key field value [field value ...]")
    .docs("2.0.0", "Sets fields of a hash")
    .key_flags(&[Rw, Update])
    .modify(|args, draft| set_fields("hmset", args, draft).map(|_| ok()))
    .event(KeyEvent::OnSuccess("hset"));

/// Returns the number of new fields.
fn set_fields(name: &str, args: &Args, draft: &mut Draft) -> Result<usize, WireError> {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(name));
    }
    let mut hash = draft.entries(ValueType::Hash)?;
    let before = hash.len();
    let given = (2..args.len()).step_by(2).map(|index| pair_at(args, index));
    if !draft.admits(ValueType::Hash, given.clone())? {
        return Ok(0);
    }
    match &mut hash {
        Entries::Paged(tree) => tree.put_all(&given.collect::<Vec<_>>())?,
        Entries::Inline(old) if args.len() == 4 => {
            let (rank, _) = old.find(pair_at(args, 2).key).unzip();
            put_field(&mut hash, rank, pair_at(args, 2))?;
        }
        Entries::Inline(old) => {
            // A repeated field gets its last value, at the place of its first.
            let mut values = BTreeMap::new();
            values.extend(given.clone().map(|item| (item.key, item.value)));
            let mut items = Vec::with_capacity(old.len() + values.len());
            items.extend(
                old.iter().map(|item| Item { value: values.remove(item.key).unwrap_or(item.value), ..item }),
            );
            items.extend(given.filter_map(|item| Some(Item { value: values.remove(item.key)?, ..item })));
            *old = Collection::pack(ValueType::Hash, items)?;
        }
    }
    let added = hash.len() - before;
    draft.save(hash).map(|()| added)
}

fn pair_at(args: &Args, index: usize) -> Item<'_> {
    Item { key: args.get(index).unwrap_or_default(), value: args.get(index + 1).unwrap_or_default() }
}

/// Sets a field. `rank`: where an inline hash has the field; without it the field goes to the end.
fn put_field(hash: &mut Entries, rank: Option<usize>, item: Item<'_>) -> Result<(), WireError> {
    match hash {
        Entries::Inline(_) => hash.splice(rank.map_or(hash.len()..hash.len(), |rank| rank..rank + 1), [item]),
        Entries::Paged(tree) => tree.put_all(&[item]),
    }
}

pub(crate) static HSETNX: CommandSpec = row("hsetnx", &[DenyOom, Fast])
    .args(4, "key field value")
    .docs("2.0.0", "Sets a field that does not exist; answers 1 if it did")
    .key_flags(&[Rw, Insert])
    .modify(|args, draft| {
        let (mut hash, given) = (draft.entries(ValueType::Hash)?, pair_at(args, 2));
        let is_new = hash.get(given.key)?.is_none();
        if is_new {
            put_field(&mut hash, None, given)?;
            draft.save(hash)?;
        }
        Ok(integer(is_new))
    })
    .event(KeyEvent::OnChange("hset"));

pub(crate) static HDEL: CommandSpec = row("hdel", &[Fast])
    .small_reply()
    .args(-3, "key field [field ...]")
    .docs("2.0.0", "Deletes fields of a hash, and answers how many existed")
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove_all(args, draft, ValueType::Hash))
    .event(KeyEvent::OnChange("hdel"));

pub(crate) static HGETDEL: CommandSpec = row("hgetdel", &[Fast])
    .args(-5, "key FIELDS numfields field [field ...]")
    .docs("8.0.0", "Answers the values of fields, and deletes the fields")
    .key_flags(&[Rw, Access, Delete])
    .modify(get_del)
    .event(KeyEvent::OnChange("hdel"));

fn get_del(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    if !is(args.get(2).unwrap_or_default(), "fields") {
        return Err(WireError::answer(
            "ERR Mandatory argument FIELDS is missing or not at the right position",
        ));
    }
    match integer_at(args, 3) {
        Ok(count) if count == args.len() as i64 - 4 => {}
        Ok(1..) => {
            return Err(WireError::answer(
                "ERR The `numfields` parameter must match the number of arguments",
            ));
        }
        _ => return Err(WireError::answer("ERR Number of fields must be a positive integer")),
    }
    let (mut hash, mut taken) = (draft.entries(ValueType::Hash)?, BTreeSet::new());
    let found = hash.get_all(args.iter().skip(4))?.into_iter().zip(args.iter().skip(4));
    // A repeated field is gone at its second turn.
    let values = found
        .map(|(item, field)| match item {
            Some(item) if taken.insert(field) => hash.bulk(item.value),
            _ => Reply::Null,
        })
        .collect();
    if !taken.is_empty() {
        hash.remove_all(taken.into_iter().collect())?;
        draft.save(hash)?;
    }
    Ok(Reply::Array(values))
}

pub(crate) static HINCRBY: CommandSpec = row("hincrby", &[DenyOom, Fast])
    .args(4, "key field increment")
    .docs("2.0.0", "Adds to the number in a field, and answers the new number")
    .modify(incr_by)
    .event(KeyEvent::OnSuccess("hincrby"));

fn incr_by(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let by = integer_at(args, 3)?;
    let (mut hash, field) = (draft.entries(ValueType::Hash)?, pair_at(args, 2).key);
    let old = hash.find(field)?;
    let Some(number) = old.map_or(Some(0), |(_, item)| decimal::parse_i64(item.value)) else {
        return Ok(error("ERR hash value is not an integer"));
    };
    let Some(sum) = number.checked_add(by) else {
        return Ok(error("ERR increment or decrement would overflow"));
    };
    let mut text = Vec::new();
    decimal::push_i64(&mut text, sum);
    let rank = old.and_then(|(rank, _)| rank);
    put_field(&mut hash, rank, Item { key: field, value: &text })?;
    draft.save(hash)?;
    Ok(Reply::Integer(sum))
}

pub(crate) static HINCRBYFLOAT: CommandSpec = row("hincrbyfloat", &[DenyOom, Fast])
    .args(4, "key field increment")
    .docs("2.6.0", "Adds to the number in a field, which may have a fraction, and answers the new number")
    .modify(incr_by_float)
    .event(KeyEvent::OnSuccess("hincrbyfloat"));

fn incr_by_float(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let Item { key: field, value: by } = pair_at(args, 2);
    if !is_decimal(by) {
        return Err(WireError::answer("ERR value is not a valid float"));
    }
    if is_infinite(by) {
        return Err(WireError::answer("ERR value is NaN or Infinity"));
    }
    let mut hash = draft.entries(ValueType::Hash)?;
    let old = hash.find(field)?;
    let number = old.map_or(&b"0"[..], |(_, item)| item.value);
    if !is_decimal(number) {
        return Ok(error("ERR hash value is not a float"));
    }
    let Some(sum) = add_decimals(number, by) else {
        return Ok(error("ERR increment would produce NaN or Infinity"));
    };
    let rank = old.and_then(|(rank, _)| rank);
    put_field(&mut hash, rank, Item { key: field, value: sum.as_bytes() })?;
    draft.save(hash)?;
    Ok(Reply::Bulk(sum.into()))
}
