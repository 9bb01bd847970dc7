//! The commands that add and remove entries.

use super::{
    arguments::{distinct_ids, word},
    open::{ItemWrites, OpenStream},
    replies::id_reply,
};
use crate::{
    Draft,
    args::{integer_at, is, syntax},
    command::{row::*, wrong_arity},
    compound::{rename::NO_SUCH_KEY, stream_read::id_at},
    reply::{error, integer, ok},
    stream_form::{StreamEntry, StreamId, items::ItemKey},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// An approximate trim removes multiples of this many entries, or of as many as have this many bytes. That is about a node of Redis.
const TRIM_STEP_ENTRIES: usize = 100;
const TRIM_STEP_BYTES: usize = 8 * 1024;
/// Its default `LIMIT`. With any limit it also ends after about this many bytes, so that it fits into a script.
const TRIM_ENTRIES: usize = 10_000;
const TRIM_BYTES: usize = 16 * 1024 * 1024;

pub(crate) static XADD: CommandSpec = write("xadd", Group::Stream, &[DenyOom, Fast], Metric::StreamWrite)
    .enqueues()
    .args(-5, "key [NOMKSTREAM] [MAXLEN [=|~] count|MINID [=|~] min-id] [LIMIT count] entry-id field value [field value ...]")
    .docs("5.0.0", "Appends an entry to a stream, and answers its id")
    .complexity("O(log N + M) for N entries, of which M are trimmed")
    .key_flags(&[Rw, Update])
    .tips(&[Nondeterministic])
    .modify(add).event(KeyEvent::OnChange("xadd"));

pub(crate) static XTRIM: CommandSpec = write("xtrim", Group::Stream, &[], Metric::StreamWrite)
    .args(-4, "key MAXLEN|MINID [=|~] threshold [LIMIT count]")
    .docs("5.0.0", "Removes the oldest entries of a stream, and answers their number")
    .complexity("O(log N + M) for N entries, of which M are removed")
    .key_flags(&[Rw, Delete])
    .tips(&[Nondeterministic])
    .modify(trim)
    .event(KeyEvent::OnChange("xtrim"));

pub(crate) static XDEL: CommandSpec = write("xdel", Group::Stream, &[Fast], Metric::StreamWrite)
    .small_reply()
    .args(-3, "key entry-id [entry-id ...]")
    .docs("5.0.0", "Removes entries from a stream, and answers how many existed")
    .complexity("O(M log N) for M ids and N entries")
    .key_flags(&[Rw, Delete])
    .modify(delete)
    .event(KeyEvent::OnChange("xdel"));

pub(crate) static XSETID: CommandSpec = write("xsetid", Group::Stream, &[DenyOom, Fast], Metric::StreamWrite)
    .args(-3, "key last-id [ENTRIESADDED count] [MAXDELETEDID max-deleted-id]")
    .docs("5.0.0", "Sets the id that new entries of a stream must exceed")
    .complexity("O(log N) for N entries")
    .key_flags(&[Rw, Update])
    .modify(set_id)
    .event(KeyEvent::OnSuccess("xsetid"));

#[derive(Clone, Copy, Debug)]
enum Threshold {
    Length(usize),
    LowestId(StreamId),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default, Debug)]
struct TrimOptions {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<usize>,
    /// `NOMKSTREAM`.
    needs_key: bool,
}

fn unsigned_at(args: &Args, index: usize, error: &'static str) -> Result<usize, WireError> {
    usize::try_from(integer_at(args, index)?).map_err(|_| WireError::answer(error))
}

impl TrimOptions {
    /// Also returns the index of the first argument that is no option.
    fn parse(args: &Args, adds: bool) -> Result<(TrimOptions, usize), WireError> {
        let (mut options, mut at) = (TrimOptions::default(), 2);
        loop {
            let (option, has_value) = (word(args, at), at + 1 < args.len());
            if has_value && (is(option, "maxlen") || is(option, "minid")) {
                if options.threshold.is_some() {
                    return Err(WireError::answer(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
                    ));
                }
                if at + 2 < args.len() && matches!(word(args, at + 1), b"~" | b"=") {
                    at += 1;
                    options.is_approximate = word(args, at) == b"~";
                }
                options.threshold = Some(match is(option, "minid") {
                    true => Threshold::LowestId(id_at(args, at + 1)?),
                    false => {
                        Threshold::Length(unsigned_at(args, at + 1, "ERR The MAXLEN argument must be >= 0.")?)
                    }
                });
                at += 2;
            } else if has_value && is(option, "limit") {
                options.limit = Some(unsigned_at(args, at + 1, "ERR The LIMIT argument must be >= 0.")?);
                at += 2;
            } else if adds && is(option, "nomkstream") {
                options.needs_key = true;
                at += 1;
            } else {
                return Ok((options, at));
            }
        }
    }

    fn check(&self, adds: bool) -> Result<(), WireError> {
        Err(WireError::answer(match (self.threshold, self.limit) {
            (None, Some(1..)) => {
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
            }
            (None, _) if !adds => "ERR syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "ERR syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        }))
    }

    /// How many of the oldest entries go, after one with the id `added` is appended.
    fn count(&self, stream: &OpenStream<'_>, added: Option<StreamId>) -> Result<usize, WireError> {
        let len = stream.len + usize::from(added.is_some());
        let exact = match self.threshold {
            None => 0,
            Some(Threshold::Length(most)) => len.saturating_sub(most),
            Some(Threshold::LowestId(lowest)) if added.is_some_and(|added| added < lowest) => len,
            Some(Threshold::LowestId(lowest)) => stream.rank(ItemKey::Entry(lowest))?,
        };
        let count = match self.limit.unwrap_or(TRIM_ENTRIES) {
            _ if !self.is_approximate => return Ok(exact),
            0 => exact,
            limit => exact.min(limit).min(stream.items_in(TRIM_BYTES)),
        };
        let step = stream.items_in(TRIM_STEP_BYTES).min(TRIM_STEP_ENTRIES);
        Ok(if count == len { count } else { count - count % step })
    }
}

/// The id that `XADD` asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NewId {
    Any,
    InMillisecond(u64),
    Exactly(StreamId),
}

impl NewId {
    fn parse(args: &Args, index: usize) -> Result<NewId, WireError> {
        let Some(text) = args.get(index).filter(|text| *text != b"*") else { return Ok(NewId::Any) };
        match text.strip_suffix(b"-*").filter(|ms| !ms.contains(&b'-')).and_then(StreamId::parse) {
            Some(id) => Ok(NewId::InMillisecond(id.ms)),
            None => id_at(args, index).map(NewId::Exactly),
        }
    }

    /// The last id is stored with the entries, so a clock that is behind cannot lower an id (rule R66).
    fn after(self, last: StreamId, wall_ms: u64) -> Result<StreamId, WireError> {
        let exhausted = "ERR The stream has exhausted the last possible ID, unable to add more items";
        let next = last.successor().ok_or(WireError::answer(exhausted))?;
        match self {
            NewId::Any => Ok(next.max(StreamId { ms: wall_ms, sequence: 0 })),
            NewId::InMillisecond(ms) if ms >= next.ms => Ok(next.max(StreamId { ms, sequence: 0 })),
            NewId::Exactly(id) if id >= next => Ok(id),
            _ => Err(WireError::answer(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}

fn add(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (options, id_index) = TrimOptions::parse(args, true)?;
    let (wanted, strings) = (NewId::parse(args, id_index)?, args.len().saturating_sub(id_index + 1));
    options.check(true)?;
    if strings == 0 || strings % 2 == 1 {
        return Err(wrong_arity("xadd"));
    }
    if wanted == NewId::Exactly(StreamId::ZERO) {
        return Err(WireError::answer("ERR The ID specified in XADD must be greater than 0-0"));
    }
    if draft.is_trial() || options.needs_key && !draft.exists() {
        return Ok(Reply::Null);
    }
    let (mut stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let id = wanted.after(stream.head.last_id, draft.wall_ms())?;
    writes.removed = 0..options.count(&stream, Some(id))?;
    writes.put(ItemKey::Entry(id), StreamEntry::encode(args.iter().skip(id_index + 1)));
    stream.head.last_id = id;
    stream.head.entries_added = stream.head.entries_added.saturating_add(1);
    stream.save(writes, draft).map(|()| id_reply(id))
}

fn trim(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (options, end) = TrimOptions::parse(args, false)?;
    if end < args.len() {
        return Err(syntax());
    }
    options.check(false)?;
    if !draft.exists() {
        return Ok(integer(0));
    }
    let (stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let count = options.count(&stream, None)?;
    writes.removed = 0..count;
    stream.save(writes, draft).map(|()| integer(count))
}

fn delete(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    if !draft.exists() {
        return Ok(integer(0));
    }
    let (mut stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let (mut count, mut highest) = (0, stream.head.max_deleted_id);
    for entry in stream.find_entries(distinct_ids(args, 2)?.into_iter())?.into_iter().flatten() {
        writes.remove(ItemKey::Entry(entry.id));
        (count, highest) = (count + 1, highest.max(entry.id));
    }
    stream.head.max_deleted_id = highest;
    stream.save(writes, draft).map(|()| integer(count))
}

fn set_id(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (id, mut added, mut deleted) = (id_at(args, 2)?, None, StreamId::ZERO);
    for at in (3..args.len()).step_by(2) {
        match word(args, at) {
            _ if at + 1 == args.len() => return Err(syntax()),
            option if is(option, "entriesadded") => {
                added = Some(unsigned_at(args, at + 1, "ERR entries_added must be positive")?)
            }
            option if is(option, "maxdeletedid") => deleted = id_at(args, at + 1)?,
            _ => return Err(syntax()),
        }
        if id < deleted {
            return Err(WireError::answer(
                "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
            ));
        }
    }
    let mut stream = OpenStream::of(draft)?;
    if !draft.exists() {
        return Ok(error(NO_SUCH_KEY));
    } else if id < stream.head.max_deleted_id {
        return Ok(error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id"));
    } else if stream.last_entry()?.is_some_and(|last| id < last.id) {
        return Ok(error("ERR The ID specified in XSETID is smaller than the target stream top item"));
    } else if added.is_some_and(|added| added < stream.len) {
        return Ok(error(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        ));
    }
    stream.head.last_id = id;
    stream.head.entries_added = added.map_or(stream.head.entries_added, |added| added as u64);
    if deleted != StreamId::ZERO {
        stream.head.max_deleted_id = deleted;
    }
    stream.save(ItemWrites::default(), draft).map(|()| ok())
}
