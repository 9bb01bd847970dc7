//! Commands on parts of a string value: `STRLEN`, `GETRANGE`, `APPEND`, `SETRANGE`.

use crate::{
    Change, Command, Draft,
    args::{LimitedArgs, integer_at},
    command::row::*,
    reply::integer,
    string_value::{StringEdit, StringReader},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::{iter::once, ops::Range};

pub(crate) static STRLEN: CommandSpec = readonly("strlen", Group::String, &[Fast], Metric::Strlen)
    .args(2, "key")
    .docs("2.2.0", "Answers the length of a value in bytes, 0 without the key")
    .key_flags(&[Ro])
    .read(strlen);

fn strlen(_: &Args, draft: &Draft) -> Result<Reply, WireError> {
    Ok(integer(StringReader::of(draft)?.length()))
}

pub(crate) static GETRANGE: CommandSpec = readonly("getrange", Group::String, &[], Metric::Getrange)
    .args(4, "key start end")
    .docs(
        "2.4.0",
        "Answers the bytes of a value from start to end, both included; negative ones count from the end",
    )
    .complexity("O(N) for N bytes answered")
    .read(get_range);

pub(crate) static SUBSTR: CommandSpec = readonly("substr", Group::String, &[], Metric::Getrange)
    .args(4, "key start end")
    .docs("1.0.0", "The old name of GETRANGE")
    .complexity("O(N) for N bytes answered")
    .read(get_range);

/// The indices from `start` to `end`, both included, in a value of this length. Negative numbers count from the end.
fn byte_range(start: i64, end: i64, length: usize) -> Range<usize> {
    let length = i64::try_from(length).unwrap_or(i64::MAX);
    let from_front = |at: i64| if at < 0 { at.saturating_add(length).max(0) } else { at };
    // Two negative numbers in the wrong order select nothing, even if both would be clamped to the first byte.
    let reversed = start < 0 && end < 0 && start > end;
    let (start, end) = (from_front(start), from_front(end).min(length - 1));
    if reversed || start > end { 0..0 } else { start as usize..end as usize + 1 }
}

fn get_range(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let (start, end) = (integer_at(args, 2)?, integer_at(args, 3)?);
    let string = StringReader::of(draft)?;
    string.bytes(byte_range(start, end, string.length())).map(Reply::Bulk)
}

pub(crate) static APPEND: CommandSpec = write("append", Group::String, &[DenyOom, Fast], Metric::Append)
    .args(3, "key value")
    .docs("2.0.0", "Appends to a value, and answers its new length")
    .key_flags(&[Rw, Insert])
    .parse(|args| Ok(Command::Modify { key: args.key(1)?, change: Change::Append { bytes: args.value(2)? } }))
    .event(KeyEvent::OnSuccess("append"));

pub(crate) fn append(part: &[u8], draft: &mut Draft) -> Reply {
    overwrite(StringReader::of(draft).map_or(0, StringReader::length), part, draft)
}

fn overwrite(offset: usize, part: &[u8], draft: &mut Draft) -> Reply {
    let end = offset.saturating_add(part.len());
    StringEdit { ranges: once(offset..end), least_bytes: end, written_bytes: part.len() }.apply(
        draft,
        |mut value| {
            value.at(offset)[..part.len()].copy_from_slice(part);
            (integer(value.length), true)
        },
    )
}

pub(crate) static SETRANGE: CommandSpec = write("setrange", Group::String, &[DenyOom], Metric::Setrange)
    .args(4, "key offset value")
    .docs("2.2.0", "Overwrites a part of a value, and answers the new length")
    .key_flags(&[Rw, Update])
    .parse(parse_setrange)
    .event(KeyEvent::OnSuccess("setrange"));

fn parse_setrange(args: &Args) -> Result<Command, WireError> {
    let offset = integer_at(args, 2)?;
    if offset < 0 {
        return Err(WireError::answer("ERR offset is out of range"));
    }
    // Saturate: `set_range` refuses such an offset because the value would be too long.
    let offset = u32::try_from(offset).unwrap_or(u32::MAX);
    let change = Change::SetRange { offset, bytes: args.value(3)? };
    Ok(Command::Modify { key: args.key(1)?, change })
}

pub(crate) fn set_range(offset: usize, part: &[u8], draft: &mut Draft) -> Reply {
    if part.is_empty() {
        integer(StringReader::of(draft).map_or(0, StringReader::length))
    } else {
        overwrite(offset, part, draft)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_count_from_both_ends_and_stay_within_the_value() {
        let cases = [
            ((0, 2), 0..3),
            ((-3, -1), 2..5),
            ((0, -1), 0..5),
            ((3, 100), 3..5),
            ((5, 9), 0..0),
            ((-100, 0), 0..1),
            ((-100, -50), 0..1),
            ((-50, -100), 0..0),
            ((2, 1), 0..0),
            ((i64::MIN, i64::MAX), 0..5),
        ];
        for ((start, end), range) in cases {
            assert_eq!(byte_range(start, end, 5), range, "{start} {end}");
            assert!(byte_range(start, end, 0).is_empty());
        }
    }
}
