//! `cjson.decode`. Like Redis's cjson, it accepts more than JSON: any bytes in strings, and C number syntax such as `0x1F`.
//!
//! Lua values are made while the text is read, so the memory limit of the interpreter holds for all of them.

use super::Settings;
use crate::{
    limits::{JSON_BYTES, JSON_DEPTH},
    lua::budget::Budget,
};
use mlua::{Error, Lua, Number, Result, Table, Value};
use std::rc::Rc;

pub(super) fn value(lua: &Lua, budget: &Rc<Budget>, settings: Settings, text: &[u8]) -> Result<Value> {
    if text.len() > JSON_BYTES {
        return Err(Error::runtime("The text is too long"));
    }
    let mut decoder = Decoder { lua, budget, settings, text, at: 0, values: 0 };
    let value = decoder.value(1)?;
    if decoder.peek().is_some() { Err(decoder.expected("the end")) } else { Ok(value) }
}

/// Values decoded between two checks of the budget.
const SAMPLE_EVERY: usize = 16;

struct Decoder<'a> {
    lua: &'a Lua,
    budget: &'a Rc<Budget>,
    settings: Settings,
    text: &'a [u8],
    at: usize,
    values: usize,
}

impl Decoder<'_> {
    /// The next byte that is not white space.
    fn peek(&mut self) -> Option<u8> {
        while matches!(self.text.get(self.at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    /// Skips this word, if it comes next.
    fn takes(&mut self, word: &[u8]) -> bool {
        let is_next = self.peek().is_some() && self.text[self.at..].starts_with(word);
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    fn expected(&self, what: &str) -> Error {
        let found = if self.at < self.text.len() { "invalid token" } else { "T_END" };
        Error::runtime(format!("Expected {what} but found {found} at character {}", self.at + 1))
    }

    fn value(&mut self, depth: i32) -> Result<Value> {
        match self.peek() {
            Some(b'[' | b'{') => self.table(depth).map(Value::Table),
            _ => self.scalar(),
        }
    }

    /// This function and [`Decoder::value`] recurse once per nesting level. Helpers do all other work, to keep the stack frames small.
    fn table(&mut self, depth: i32) -> Result<Table> {
        let (table, is_array) = self.open(depth)?;
        let mut count = 0;
        while let Some(key) = self.key(is_array, count)? {
            count += 1;
            put(&table, key, self.value(depth + 1))?;
        }
        Ok(table)
    }

    /// Begins a table, and returns whether it is an array.
    #[inline(never)]
    fn open(&mut self, depth: i32) -> Result<(Table, bool)> {
        if depth > self.settings.decode_depth.min(JSON_DEPTH) {
            let at = self.at + 1;
            return Err(Error::runtime(format!(
                "Found too many nested data structures ({depth}) at character {at}"
            )));
        }
        self.at += 1;
        Ok((self.lua.create_table()?, self.text[self.at - 1] == b'['))
    }

    /// The key of the next value of a table that has `count` values. `None`: the table ends.
    #[inline(never)]
    fn key(&mut self, is_array: bool, count: i32) -> Result<Option<Value>> {
        self.values += 1;
        if self.values.is_multiple_of(SAMPLE_EVERY) {
            self.budget.sample(self.lua)?;
        }
        if self.takes(if is_array { b"]" } else { b"}" }) {
            return Ok(None);
        }
        if count > 0 && !self.takes(b",") {
            return Err(self.expected(if is_array { "comma or array end" } else { "comma or object end" }));
        }
        if is_array {
            return Ok(Some(Value::Integer((count + 1).into())));
        }
        if self.peek() != Some(b'"') {
            return Err(self.expected("object key string"));
        }
        let name = self.string()?;
        if self.takes(b":") { Ok(Some(name)) } else { Err(self.expected("colon")) }
    }

    #[inline(never)]
    fn scalar(&mut self) -> Result<Value> {
        match self.peek() {
            Some(b'"') => self.string(),
            _ if self.takes(b"true") => Ok(Value::Boolean(true)),
            _ if self.takes(b"false") => Ok(Value::Boolean(false)),
            _ if self.takes(b"null") => Ok(Value::NULL),
            _ => self.number().map(Value::Number).ok_or_else(|| self.expected("value")),
        }
    }

    fn string(&mut self) -> Result<Value> {
        self.at += 1;
        let mut bytes = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let plain = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            bytes.extend_from_slice(&rest[..plain]);
            self.at += plain;
            if rest.get(plain) == Some(&b'"') {
                self.at += 1;
                return self.lua.create_string(bytes).map(Value::String);
            }
            let (letter, length) =
                escape(&rest[plain..]).ok_or_else(|| self.expected("the rest of a string"))?;
            bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            self.at += length;
        }
    }

    fn number(&mut self) -> Option<Number> {
        let rest = &self.text[self.at..];
        let length =
            rest.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let text = std::str::from_utf8(&rest[..length]).ok().filter(|text| !text.starts_with('.'))?;
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let is_valid = !text.starts_with('+')
            && matches!(digits.as_bytes(), [b'1'..=b'9', ..] | [b'0'] | [b'0', b'.' | b'e' | b'E', ..]);
        if !is_valid && self.settings.decodes_invalid == 0 {
            return None;
        }
        let number = match digits.strip_prefix("0x").or(digits.strip_prefix("0X")) {
            Some(hex) if text.starts_with('-') => -(u64::from_str_radix(hex, 16).ok()? as Number),
            Some(hex) => u64::from_str_radix(hex, 16).ok()? as Number,
            None => text.parse().ok()?,
        };
        self.at += length;
        Some(number)
    }
}

#[inline(never)]
fn put(table: &Table, key: Value, value: Result<Value>) -> Result<()> {
    table.raw_set(key, value?)
}

/// Decodes the escape sequence at the start of `text`. Returns the character and the length of the sequence.
fn escape(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let letter = match *text.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let letter =
                char::decode_utf16([unit(0), unit(6)].into_iter().map_while(|unit| unit)).next()?.ok()?;
            return Some((letter, 6 * letter.len_utf16()));
        }
    };
    Some((letter, 2))
}
