//! Commands on one set. An inline set keeps its members in the order of [`member_order`](crate::collection::member_order).

use crate::{
    Draft,
    args::{count_at, syntax},
    collection::{Collection, Entries, Item, ValueType, member_sort_key},
    command::row::*,
    items::{
        lookup::remove_all,
        random::{popped_picks, random_below, random_items},
        scan::scan,
    },
    reply::integer,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{Knob, changes::pages::name_hash, knob};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const COMPLEXITY: &str = "O(log N) for each member that is named or answered, with N members in the set";
/// A `SADD` with more arguments probably makes a set that needs pages.
const MANY_MEMBERS: Knob = knob!(MANY_MEMBERS, 4_096, 1..=4);

const fn read_row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    readonly(name, Group::Set, flags, Metric::SetRead).complexity(COMPLEXITY)
}

const fn write_row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    write(name, Group::Set, flags, Metric::SetWrite).complexity(COMPLEXITY)
}

pub(crate) static SADD: CommandSpec = write_row("sadd", &[DenyOom, Fast])
    .small_reply()
    .args(-3, "key member [member ...]")
    .docs("1.0.0", "Adds members to a set, and answers how many are new")
    .key_flags(&[Rw, Insert])
    .modify(add)
    .event(KeyEvent::OnChange("sadd"));

fn add(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let mut set = draft.entries(ValueType::Set)?;
    let member_at = |index| Item::member(args.get(index).unwrap_or_default());
    if !draft.admits(ValueType::Set, (2..args.len()).map(member_at))? {
        return Ok(integer(0));
    }
    let before = set.len();
    match &mut set {
        Entries::Paged(tree) => {
            // Pages with only known members stay as they are.
            let found = tree.get_all(args.iter().skip(2))?;
            let new = args.iter().skip(2).zip(found).filter(|(_, found)| found.is_none());
            let new: Vec<_> = new.map(|(member, _)| Item::member(member)).collect();
            tree.put_all(&new)?;
        }
        Entries::Inline(old) if args.len() == 3 => {
            let member = args.get(2).unwrap_or_default();
            let place = member_sort_key(member);
            let rank = match old.iter().enumerate().find(|(_, item)| member_sort_key(item.key) >= place) {
                Some((_, item)) if item.key == member => return Ok(integer(0)),
                Some((rank, _)) => rank,
                None => old.len(),
            };
            *old = old.splice(rank..rank, [Item::member(member)])?;
        }
        Entries::Inline(old) if args.len() > MANY_MEMBERS.get() => {
            let all = in_page_order(old, args)?;
            *old = if draft.stores_in_pages(&all) { all } else { all.in_member_order() };
        }
        Entries::Inline(old) => {
            let members = old.iter().map(|item| item.key).chain(args.iter().skip(2));
            let mut members: Vec<_> = members.map(|member| (member_sort_key(member), member)).collect();
            // The stable sort finds that the old members are in order, and merges the new ones in.
            members.sort_by_key(|(place, _)| *place);
            members.dedup();
            *old = Collection::pack(
                ValueType::Set,
                members.into_iter().map(|(_, member)| Item::member(member)),
            )?;
        }
    }
    let added = set.len() - before;
    if added > 0 {
        draft.save(set)?;
    }
    Ok(integer(added))
}

/// The old and the new members, each once, in the order of their hashes. Building pages of them needs no second sort.
#[inline(never)]
fn in_page_order(old: &Collection, args: &Args) -> Result<Collection, WireError> {
    let all = old.iter().map(|item| item.key).chain(args.iter().skip(2));
    let mut members = Vec::with_capacity(old.len() + args.len());
    members.extend(all.map(|member| (name_hash(member), member)));
    members.sort_unstable();
    members.dedup();
    Collection::pack(ValueType::Set, members.into_iter().map(|(_, member)| Item::member(member)))
}

pub(crate) static SREM: CommandSpec = write_row("srem", &[Fast])
    .small_reply()
    .args(-3, "key member [member ...]")
    .docs("1.0.0", "Removes members from a set, and answers how many existed")
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove_all(args, draft, ValueType::Set))
    .event(KeyEvent::OnChange("srem"));

pub(crate) static SPOP: CommandSpec = write_row("spop", &[Fast])
    .args(-2, "key [count]")
    .docs("1.0.0", "Removes and answers random members of a set")
    .key_flags(&[Rw, Access, Delete])
    .tips(&[Nondeterministic])
    .modify(|args, draft| match args.len() {
        2 => Ok(pop(draft, 1)?.pop().unwrap_or(Reply::Null)),
        3 => pop(draft, count_at(args, 2)?).map(Reply::Set),
        _ => Err(syntax()),
    })
    .event(KeyEvent::OnChange("spop"));

fn pop(draft: &mut Draft, count: usize) -> Result<Vec<Reply>, WireError> {
    let mut entries = draft.entries(ValueType::Set)?;
    let count = count.min(entries.len());
    let set = match entries {
        _ if count == 0 => return Ok(Vec::new()),
        Entries::Inline(set) => set,
        Entries::Paged(tree) if count == tree.root().len() => tree.whole()?,
        Entries::Paged(ref tree) => {
            let picked = popped_picks(tree, count)?;
            let members: Vec<Bytes> = picked.iter().map(|item| Bytes::copy_from_slice(item.key)).collect();
            entries.remove_all(members.iter().map(|member| &member[..]).collect())?;
            draft.save(entries)?;
            return Ok(members.into_iter().map(Reply::Bulk).collect());
        }
    };
    // Selection sampling: each member is taken with the probability "still wanted / still to come".
    let (mut taken, mut to_come) = (Vec::with_capacity(count), set.len());
    let stays = |item: &Item<'_>| {
        let is_taken = random_below(to_come, draft) < count - taken.len();
        to_come -= 1;
        if is_taken {
            taken.push(set.bulk(item.key));
        }
        !is_taken
    };
    let rest = Collection::pack(ValueType::Set, set.iter().filter(stays))?;
    draft.store(rest)?;
    Ok(taken)
}

pub(crate) static SMOVE: CommandSpec = write_row("smove", &[Fast])
    .moves(MoveKind::Member)
    .args(4, "source destination member")
    .docs("1.0.0", "Moves a member from a set to a set")
    .key_range(1, 2, 1)
    .key_flags(&[Rw, Access, Delete])
    .flags_by_key(|_, index| if index == 1 { &[Rw, Access, Delete] } else { &[Rw, Insert] })
    .modify(|args, draft| has_member(args, 3, draft));

pub(crate) static SISMEMBER: CommandSpec = read_row("sismember", &[Fast])
    .args(3, "key member")
    .docs("1.0.0", "Answers 1 if a set has a member")
    .key_flags(&[Ro])
    .read(|args, draft| has_member(args, 2, draft));

fn has_member(args: &Args, index: usize, draft: &Draft) -> Result<Reply, WireError> {
    Ok(integer(draft.entries(ValueType::Set)?.get(args.get(index).unwrap_or_default())?.is_some()))
}

pub(crate) static SMISMEMBER: CommandSpec = read_row("smismember", &[Fast])
    .split(Division::Lookup)
    .args(-3, "key member [member ...]")
    .docs("6.2.0", "Answers for each of several members whether a set has it")
    .read(|args, draft| {
        let set = draft.entries(ValueType::Set)?;
        Ok(Reply::Array(
            set.get_all(args.iter().skip(2))?.iter().map(|item| integer(item.is_some())).collect(),
        ))
    });

pub(crate) static SCARD: CommandSpec = read_row("scard", &[Fast])
    .args(2, "key")
    .docs("1.0.0", "Answers the number of members in a set")
    .complexity("O(1)")
    .key_flags(&[Ro])
    .read(|_, draft| Ok(integer(draft.len_of(ValueType::Set)?)));

pub(crate) static SMEMBERS: CommandSpec = read_row("smembers", &[])
    .args(2, "key")
    .docs("1.0.0", "Answers all members of a set")
    .tips(&[Unordered])
    .read(|_, draft| {
        let set = draft.whole(ValueType::Set)?;
        Ok(Reply::Set(set.iter().map(|item| set.bulk(item.key)).collect()))
    });

pub(crate) static SRANDMEMBER: CommandSpec = read_row("srandmember", &[])
    .split(Division::Picks)
    .args(-2, "key [count]")
    .docs("1.0.0", "Answers random members of a set; a negative count allows repetitions")
    .tips(&[Nondeterministic])
    .read(|args, draft| random_items(args, draft, ValueType::Set, None, |_, _| Reply::Null));

pub(crate) static SSCAN: CommandSpec = read_row("sscan", &[])
    .args(-3, "key cursor [MATCH pattern] [COUNT count]")
    .docs("2.8.0", "Answers some members, and the cursor for the next call")
    .tips(&[Nondeterministic])
    .read(|args, draft| scan(args, draft, ValueType::Set, |_, _| None));
