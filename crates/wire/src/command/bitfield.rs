//! `BITFIELD` and `BITFIELD_RO`.

use super::{
    Command, Row,
    params::{Params, is, syntax},
};
use crate::{
    change::{Change, FieldAct, FieldStep, Overflow},
    decimal,
    error::WireError,
    limits::CHANGES,
    resp::Args,
};
use alloc::vec::Vec;
use clockwise_core::limits::VALUE_BYTES;

pub(super) static ROW: Row = Row {
    name: "bitfield",
    arity: -2,
    flags: &["write", "denyoom"],
    key_flags: &["RW", "access", "update", "variable_flags"],
    categories: &["@write", "@bitmap", "@slow"],
    summary: "Reads and changes numbers in the bits of a value",
    syntax: "key [GET encoding offset] [OVERFLOW WRAP|SAT|FAIL] [SET encoding offset value] \
             [INCRBY encoding offset increment]",
    group: "bitmap",
    since: "3.2.0",
    complexity: "O(1) for each subcommand",
    parse: |args| parse(args, false),
    ..Row::ONE_KEY
};

pub(super) static READ_ONLY: Row = Row {
    name: "bitfield_ro",
    arity: -2,
    flags: &["readonly", "fast"],
    key_flags: &["RO", "access"],
    categories: &["@read", "@bitmap", "@fast"],
    summary: "Reads numbers in the bits of a value",
    syntax: "key [GET encoding offset]",
    group: "bitmap",
    since: "6.0.0",
    complexity: "O(1) for each subcommand",
    parse: |args| parse(args, true),
    ..Row::ONE_KEY
};

fn parse(args: &Args, reads_only: bool) -> Result<Command, WireError> {
    let key = args.key(1)?;
    let mut params = Params::from(args, 2);
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let Some(word) = params.next() {
        let left = args.len() - params.position();
        let (gets, sets, adds) = (is(word, "get"), is(word, "set"), is(word, "incrby"));
        if is(word, "overflow") && left > 0 {
            overflow = match params.value()? {
                how if is(how, "wrap") => Overflow::Wrap,
                how if is(how, "sat") => Overflow::Saturate,
                how if is(how, "fail") => Overflow::Fail,
                _ => return Err(WireError::answer("ERR Invalid OVERFLOW type specified")),
            };
            continue;
        }
        if !(gets && left > 1 || (sets || adds) && left > 2) {
            return Err(syntax());
        }
        let (signed, width) = encoding(params.value()?)?;
        let offset = offset(params.value()?, width, gets)?;
        let act = match (gets, sets) {
            (true, _) => FieldAct::Get,
            (_, true) => FieldAct::Set(params.integer()?),
            _ => FieldAct::Add(params.integer()?),
        };
        steps.push(FieldStep { offset, width, signed, act, overflow });
    }
    if reads_only && steps.iter().any(|step| step.act != FieldAct::Get) {
        return Err(WireError::answer("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    if steps.len() > CHANGES {
        return Err(WireError::answer("ERR too many subcommands: send several commands"));
    }
    Ok(Command::Modify { key, change: Change::Fields(steps) })
}

/// `i16`, `u8`: whether the number is signed, and its width.
fn encoding(text: &[u8]) -> Result<(bool, u8), WireError> {
    let number = text.get(1..).and_then(decimal::parse_i64);
    let width = number.and_then(|width| u8::try_from(width).ok()).filter(|width| *width > 0);
    match (text.first(), width) {
        (Some(b'i'), Some(width @ ..=64)) => Ok((true, width)),
        (Some(b'u'), Some(width @ ..=63)) => Ok((false, width)),
        _ => Err(WireError::answer(
            "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
        )),
    }
}

/// A number of bits, or with `#` a number of fields of this width. A read may begin wherever it may in Redis.
fn offset(text: &[u8], width: u8, reads: bool) -> Result<u32, WireError> {
    let (text, unit) = match text.strip_prefix(b"#") {
        Some(fields) => (fields, i64::from(width)),
        None => (text, 1),
    };
    let bits = decimal::parse_i64(text).and_then(|number| number.checked_mul(unit));
    let most = if reads { i64::MAX } else { VALUE_BYTES as i64 * 8 };
    bits.filter(|bits| (0..most).contains(bits))
        .and_then(|bits| u32::try_from(bits).ok())
        .ok_or(WireError::answer("ERR bit offset is not an integer or out of range"))
}
