//! `BITFIELD` and `BITFIELD_RO`: numbers of any width in the bits of a value.

use crate::{
    Change, Command, Draft, FieldOp, FieldStep, Overflow,
    args::{LimitedArgs, Params, has_word, is, syntax},
    command::row::*,
    limits::CHANGES,
    reply::error,
    string_value::{EditedBytes, StringEdit},
};
use alloc::vec::Vec;
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

const BAD_OFFSET: &str = "ERR bit offset is not an integer or out of range";

pub(crate) static BITFIELD: CommandSpec = write("bitfield", Group::Bitmap, &[DenyOom], Metric::Bitfield)
    .args(
        -2,
        "key [GET encoding offset] [OVERFLOW WRAP|SAT|FAIL] [SET encoding offset value] [INCRBY encoding \
         offset increment]",
    )
    .docs("3.2.0", "Reads and changes numbers in the bits of a value")
    .complexity("O(1) for each subcommand")
    .key_flags(&[Rw, Access, Update, Variable])
    .flags_by_key(|args, _| {
        let writes = has_word(args, 2, "set") || has_word(args, 2, "incrby");
        if writes { &[Rw, Access, Update] } else { &[Ro, Access] }
    })
    .parse(|args| parse_bitfield(args, false))
    .event(KeyEvent::OnChange("setbit"));

pub(crate) static BITFIELD_RO: CommandSpec =
    readonly("bitfield_ro", Group::Bitmap, &[Fast], Metric::Bitfield)
        .args(-2, "key [GET encoding offset]")
        .docs("6.0.0", "Reads numbers in the bits of a value")
        .complexity("O(1) for each subcommand")
        .parse(|args| parse_bitfield(args, true));

fn parse_bitfield(args: &Args, reads_only: bool) -> Result<Command, WireError> {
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
        let offset = field_offset(params.value()?, width)?;
        let op = match (gets, sets) {
            (true, _) => FieldOp::Get,
            (_, true) => FieldOp::Set(params.integer()?),
            _ => FieldOp::Add(params.integer()?),
        };
        steps.push(FieldStep { offset, width, signed, op, overflow });
    }
    if reads_only && steps.iter().any(|step| step.op != FieldOp::Get) {
        return Err(WireError::answer("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    if steps.len() > CHANGES {
        return Err(WireError::answer("ERR too many subcommands: send several commands"));
    }
    Ok(Command::Modify { key, change: Change::BitField(steps) })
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

/// Parses an offset in bits, or with `#` in fields of this width.
fn field_offset(text: &[u8], width: u8) -> Result<u32, WireError> {
    let (text, unit) = match text.strip_prefix(b"#") {
        Some(fields) => (fields, i64::from(width)),
        None => (text, 1),
    };
    let bits = decimal::parse_i64(text).and_then(|number| number.checked_mul(unit));
    bits.and_then(|bits| u32::try_from(bits).ok()).ok_or(WireError::answer(BAD_OFFSET))
}

pub(crate) fn bit_field(steps: &[FieldStep], draft: &mut Draft) -> Reply {
    let writes = || steps.iter().filter(|step| step.op != FieldOp::Get).map(FieldStep::bytes);
    if writes().any(|bytes| bytes.start >= STRING_BYTES) && !draft.takes_long_string() {
        return error(BAD_OFFSET);
    }
    let least_bytes = writes().map(|bytes| bytes.end).max().unwrap_or(0);
    let edit = StringEdit { ranges: steps.iter().map(FieldStep::bytes), least_bytes, written_bytes: 0 };
    edit.apply(draft, |mut value| {
        let before: Vec<i128> = steps.iter().map(|step| step.read(&mut value)).collect();
        let replies =
            steps.iter().map(|step| step.apply(&mut value).map_or(Reply::Null, Reply::Integer)).collect();
        let differs = steps.iter().zip(before).any(|(step, number)| step.read(&mut value) != number);
        (Reply::Array(replies), differs)
    })
}

impl FieldStep {
    /// The bytes of the value that have bits of the field.
    fn bytes(&self) -> Range<usize> {
        let first = self.offset as usize / 8;
        first..first + self.bits().end.div_ceil(8)
    }

    /// The bits of the field in those bytes.
    fn bits(&self) -> Range<usize> {
        let first = self.offset as usize % 8;
        first..first + usize::from(self.width)
    }

    fn read(&self, value: &mut EditedBytes<'_>) -> i128 {
        let value = value.at(self.bytes().start);
        let bits = self.bits().map(|bit| {
            let byte = value.get(bit / 8).copied().unwrap_or(0);
            u64::from(byte >> (7 - bit % 8) & 1)
        });
        self.number(bits.fold(0, |number, bit| number << 1 | bit))
    }

    /// The number that these bits mean.
    fn number(&self, bits: u64) -> i128 {
        let unused = 64 - u32::from(self.width);
        match self.signed {
            true => i128::from((bits << unused) as i64 >> unused),
            false => i128::from(bits << unused >> unused),
        }
    }

    /// Applies the overflow policy to `target`. `None`: nothing is written.
    fn fitting(&self, target: i128) -> Option<i128> {
        let all = 1_i128 << self.width;
        let (least, most) = if self.signed { (-all / 2, all / 2 - 1) } else { (0, all - 1) };
        match self.overflow {
            _ if (least..=most).contains(&target) => Some(target),
            Overflow::Wrap => Some(self.number(target as u64)),
            Overflow::Saturate => Some(target.clamp(least, most)),
            Overflow::Fail => None,
        }
    }

    fn write(&self, number: i128, value: &mut [u8]) {
        for (place, bit) in self.bits().rev().enumerate() {
            let mask = 0x80_u8 >> (bit % 8);
            let is_set = number >> place & 1 == 1;
            value[bit / 8] = if is_set { value[bit / 8] | mask } else { value[bit / 8] & !mask };
        }
    }

    /// Returns the number for the reply. For a write, the caller has already made the value long enough.
    fn apply(&self, value: &mut EditedBytes<'_>) -> Option<i64> {
        let old = self.read(value);
        let new = self.fitting(match self.op {
            FieldOp::Get => return Some(old as i64),
            FieldOp::Set(number) if self.signed => i128::from(number),
            FieldOp::Set(number) => i128::from(number as u64),
            FieldOp::Add(by) => old + i128::from(by),
        })?;
        self.write(new, value.at(self.bytes().start));
        Some(if matches!(self.op, FieldOp::Set(_)) { old } else { new } as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{borrow::ToOwned, vec};
    use clockwise_core::changes::change::{Effect, Entry};

    fn step(kind: &str, offset: u32, op: FieldOp, overflow: Overflow) -> FieldStep {
        let width = kind[1..].parse().expect("a width");
        FieldStep { offset, width, signed: kind.starts_with('i'), op, overflow }
    }

    fn run(steps: &[FieldStep], old: &str) -> (Vec<Reply>, Effect) {
        let old = Entry::string(old.to_owned().into(), None);
        let mut draft = Draft::new(Some(old), 0);
        let Reply::Array(answers) = bit_field(steps, &mut draft) else { panic!("a list") };
        (answers, draft.effect())
    }

    #[test]
    fn numbers_are_read_written_and_added_at_any_bit() {
        let get = |kind, offset| step(kind, offset, FieldOp::Get, Overflow::Wrap);
        let (answers, effect) = run(&[get("u8", 0), get("i4", 1), get("u16", 40)], "Hello");
        assert_eq!(answers, [Reply::Integer(72), Reply::Integer(-7), Reply::Integer(0)]);
        assert_eq!(effect, Effect::None);
        let set = step("u8", 4, FieldOp::Set(255), Overflow::Wrap);
        let (answers, effect) = run(&[set, get("u16", 0)], "\0\0");
        assert_eq!(answers, [Reply::Integer(0), Reply::Integer(0x0ff0)]);
        assert_eq!(effect, Effect::Set(Entry::string(vec![0x0f, 0xf0].into(), None)));
    }

    #[test]
    fn an_overflow_wraps_saturates_or_fails() {
        let add = |kind, by, overflow| step(kind, 0, FieldOp::Add(by), overflow);
        let of = |kind, by, overflow| run(&[add(kind, by, overflow)], "\x7f").0.remove(0);
        assert_eq!(of("i8", 1, Overflow::Wrap), Reply::Integer(-128));
        assert_eq!(of("i8", 1, Overflow::Saturate), Reply::Integer(127));
        assert_eq!(of("i8", 1, Overflow::Fail), Reply::Null);
        assert_eq!(of("u8", -128, Overflow::Wrap), Reply::Integer(255));
        assert_eq!(of("u8", -128, Overflow::Saturate), Reply::Integer(0));
        let set = step("u8", 0, FieldOp::Set(-1), Overflow::Saturate);
        assert_eq!(run(&[set, step("u8", 0, FieldOp::Get, Overflow::Wrap)], "").0[1], Reply::Integer(255));
        let most = step("i64", 0, FieldOp::Set(i64::MAX), Overflow::Wrap);
        let more = step("i64", 0, FieldOp::Add(1), Overflow::Wrap);
        assert_eq!(run(&[most, more], "").0, [Reply::Integer(0), Reply::Integer(i64::MIN)]);
    }
}
