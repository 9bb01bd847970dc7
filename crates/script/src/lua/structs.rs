//! The library `struct`: numbers and strings as binary records, described by a format.
//!
//! Sizes, alignment and the default byte order are those of Redis on x86-64, whatever the server's processor is.

use super::{
    State,
    arguments::{Arguments, bad_argument},
    budget::{Budget, Excess},
    number,
};
use crate::limits::PACKED_VALUES;
use mlua::{Error, Lua, LuaString, MultiValue, Number, Result, Table, Value};
use std::rc::Rc;

/// The widest integer of a format, in bytes. Only the lowest 8 bytes carry a value.
const INTEGER_BYTES: usize = 32;
/// The alignment that `!` sets without a number.
const DEFAULT_ALIGNMENT: usize = 8;

pub(super) fn library(lua: &Lua, state: &Rc<State>) -> Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("pack", state.function(lua, pack)?)?;
    table.raw_set("unpack", state.function(lua, unpack)?)?;
    table.raw_set("size", state.function(lua, size)?)?;
    Ok(table)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Double,
    Padding,
    /// A string of the field's size. Size 0: of any size.
    Chars,
    /// A string that ends with a zero byte.
    Terminated,
}

/// One option of a format that stands for bytes.
struct Field {
    kind: Kind,
    size: usize,
    /// The field begins at a multiple of this.
    alignment: usize,
    is_big_endian: bool,
}

impl Field {
    /// Where the field begins if the one before it ends at `end`.
    fn start(&self, end: usize) -> usize {
        end.saturating_add(self.alignment.wrapping_sub(end & (self.alignment - 1)) & (self.alignment - 1))
    }

    fn write(&self, bits: u64, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend(bits.to_le_bytes().into_iter().chain(std::iter::repeat(0)).take(self.size));
        if self.is_big_endian {
            out[start..].reverse();
        }
    }

    /// The number in the field's bytes.
    fn read(&self, bytes: &[u8]) -> Number {
        let push = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = if self.is_big_endian { bytes.iter().fold(0, push) } else { bytes.iter().rfold(0, push) };
        let unused_bits = 64 - 8 * self.size.clamp(1, 8);
        match self.kind {
            Kind::Float => f32::from_bits(bits as u32).into(),
            Kind::Double => Number::from_bits(bits),
            Kind::Signed => ((bits << unused_bits) as i64 >> unused_bits) as Number,
            _ => bits as Number,
        }
    }
}

/// Reads a format field by field.
struct Format<'a> {
    function: &'static str,
    budget: &'a Budget,
    rest: &'a [u8],
    alignment: usize,
    is_big_endian: bool,
}

impl<'a> Format<'a> {
    fn new(function: &'static str, budget: &'a Budget, text: &'a [u8]) -> Format<'a> {
        Format { function, budget, rest: text, alignment: 1, is_big_endian: false }
    }

    fn next_field(&mut self) -> Result<Option<Field>> {
        // As a string of C, the format ends at a zero byte.
        while let Some(&option @ 1..) = self.rest.split_off_first() {
            self.budget.check()?;
            let integer = if option.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
            let (kind, size) = match option {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => (integer, self.integer_size()?),
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Double, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Chars, self.number_or(1)?),
                b's' => (Kind::Terminated, 0),
                _ => {
                    self.change_setting(option)?;
                    continue;
                }
            };
            let alignment = if kind == Kind::Chars { 1 } else { size.clamp(1, self.alignment) };
            return Ok(Some(Field { kind, size, alignment, is_big_endian: self.is_big_endian }));
        }
        Ok(None)
    }

    fn change_setting(&mut self, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => match self.number_or(DEFAULT_ALIGNMENT)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => return Err(Error::runtime(format!("alignment {other} is not a power of 2"))),
            },
            // As in Redis.
            _ if self.function == "size" && option.is_ascii_alphanumeric() => {}
            _ => {
                let why = format!("invalid format option '{}'", option.escape_ascii());
                return Err(bad_argument(self.function, 1, &why));
            }
        }
        Ok(())
    }

    fn integer_size(&mut self) -> Result<usize> {
        match self.number_or(4)? {
            size @ 0..=INTEGER_BYTES => Ok(size),
            size => {
                Err(Error::runtime(format!("integral size {size} is larger than limit of {INTEGER_BYTES}")))
            }
        }
    }

    /// The number behind an option, if there is one.
    fn number_or(&mut self, default: usize) -> Result<usize> {
        let length = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let Some(digits @ [_, ..]) = self.rest.split_off(..length) else { return Ok(default) };
        let append = |number: i32, digit: &u8| number.checked_mul(10)?.checked_add((digit - b'0').into());
        let number =
            digits.iter().try_fold(0, append).ok_or_else(|| Error::runtime("integral size overflow"))?;
        Ok(number as usize)
    }
}

/// The 64 bits of an integer field. A number out of range becomes what it does on x86-64.
fn integer_bits(number: Number) -> u64 {
    const HALF: Number = 9_223_372_036_854_775_808.0;
    if number >= HALF { number::whole(number - HALF) as u64 ^ 1 << 63 } else { number::whole(number) as u64 }
}

fn pack(lua: &Lua, state: &Rc<State>, mut args: MultiValue) -> Result<LuaString> {
    // Redis reports a missing value as nil.
    if !args.is_empty() {
        args.push_back(Value::Nil);
    }
    lua.create_string(packed(&state.budget, Arguments::new(lua, "pack", args))?)
}

fn packed(budget: &Budget, mut args: Arguments<'_>) -> Result<Vec<u8>> {
    let text = args.text()?;
    let (mut format, mut out) = (Format::new("pack", budget, &text), Vec::new());
    while let Some(field) = format.next_field()? {
        out.resize(field.start(out.len()), 0);
        match field.kind {
            Kind::Signed | Kind::Unsigned => field.write(integer_bits(args.number()?), &mut out),
            Kind::Float => field.write((args.number()? as f32).to_bits().into(), &mut out),
            Kind::Double => field.write(args.number()?.to_bits(), &mut out),
            Kind::Padding => out.push(0),
            Kind::Chars | Kind::Terminated => {
                let text = args.text()?;
                // Redis names the argument behind the string.
                let too_short = || bad_argument("pack", args.position() + 1, "string too short");
                let bytes =
                    if field.size == 0 { &text } else { text.get(..field.size).ok_or_else(too_short)? };
                if out.len() + bytes.len() > budget.free_string_bytes() {
                    return Err(budget.exceed(Excess::Memory));
                }
                out.extend_from_slice(bytes);
                if field.kind == Kind::Terminated {
                    out.push(0);
                }
            }
        }
    }
    Ok(out)
}

/// The values, and then the position of the first byte that was not read.
fn unpack(lua: &Lua, state: &Rc<State>, args: MultiValue) -> Result<MultiValue> {
    let mut args = Arguments::new(lua, "unpack", args);
    let (text, data, position) = (args.text()?, args.text()?, args.integer_or(1)?);
    drop(args);
    let before_start = || bad_argument("unpack", 3, "offset must be 1 or greater");
    let mut at = usize::try_from(position.saturating_sub(1)).map_err(|_| before_start())?;
    let too_short = || bad_argument("unpack", 2, "data string too short");
    if at > data.len() && !text.is_empty() {
        return Err(too_short());
    }
    let (mut format, mut values) = (Format::new("unpack", &state.budget, &text), MultiValue::new());
    while let Some(field) = format.next_field()? {
        at = field.start(at);
        let rest = data.get(at..).ok_or_else(too_short)?;
        let size = match field.kind {
            Kind::Chars if field.size == 0 => previous_size(lua, &mut values)?,
            Kind::Terminated => {
                memchr::memchr(0, rest).ok_or_else(|| Error::runtime("unfinished string in data"))?
            }
            _ => field.size,
        };
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        at += size + usize::from(field.kind == Kind::Terminated);
        match field.kind {
            Kind::Padding => {}
            _ if values.len() == PACKED_VALUES => return Err(Error::runtime("too many results")),
            Kind::Chars | Kind::Terminated => values.push_back(Value::String(lua.create_string(bytes)?)),
            _ => values.push_back(Value::Number(field.read(bytes))),
        }
    }
    values.push_back(Value::Number(at as Number + 1.0));
    Ok(values)
}

/// For `c0`: takes the value before it, which is its size.
fn previous_size(lua: &Lua, values: &mut MultiValue) -> Result<usize> {
    let size = values.pop_back().map(|value| lua.coerce_number(value)).transpose()?.flatten();
    let size = size.ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))?;
    Ok(usize::try_from(integer_bits(size)).unwrap_or(usize::MAX))
}

fn size(lua: &Lua, state: &Rc<State>, args: MultiValue) -> Result<Number> {
    let text = Arguments::new(lua, "size", args).text()?;
    let (mut format, mut end) = (Format::new("size", &state.budget, &text), 0);
    while let Some(field) = format.next_field()? {
        let unfixed = |option| Err(bad_argument("size", 1, &format!("option '{option}' has no fixed size")));
        match field.kind {
            Kind::Terminated => return unfixed("s"),
            Kind::Chars if field.size == 0 => return unfixed("c0"),
            _ => end = field.start(end).saturating_add(field.size),
        }
    }
    Ok(end as Number)
}
