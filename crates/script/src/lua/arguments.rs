//! The arguments of a library function, converted and refused as Lua's C functions do.

use super::number;
use mlua::{BorrowedBytes, Error, Lua, MultiValue, Number, Result, Value};
use std::ops::Deref;

/// The significant digits of a number that Lua converts to a string.
const DIGITS: i32 = 14;

/// A string argument. A number is converted outside of the interpreter, because the arguments may hold all of its handles.
pub(super) enum Text {
    String(BorrowedBytes),
    Number(String),
}

impl Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Text::String(text) => text,
            Text::Number(text) => text.as_bytes(),
        }
    }
}

/// Takes the arguments of one call in their order.
pub(super) struct Arguments<'a> {
    lua: &'a Lua,
    function: &'static str,
    rest: MultiValue,
    taken: usize,
}

impl<'a> Arguments<'a> {
    pub(super) fn new(lua: &'a Lua, function: &'static str, all: MultiValue) -> Arguments<'a> {
        Arguments { lua, function, rest: all, taken: 0 }
    }

    /// The position of the argument that was taken last, from 1.
    pub(super) fn position(&self) -> usize {
        self.taken
    }

    fn next(&mut self) -> Option<Value> {
        self.taken += 1;
        self.rest.pop_front()
    }

    fn wrong_type(&self, expected: &str, found: Option<&Value>) -> Error {
        let found = match found {
            None => "no value",
            Some(Value::Integer(_)) => "number",
            Some(Value::LightUserData(_) | Value::Error(_)) => "userdata",
            Some(other) => other.type_name(),
        };
        bad_argument(self.function, self.taken, &format!("{expected} expected, got {found}"))
    }

    pub(super) fn text(&mut self) -> Result<Text> {
        let value = self.next();
        match (&value, value.as_ref().and_then(number::of)) {
            (Some(Value::String(text)), _) => Ok(Text::String(text.as_bytes())),
            (_, Some(number)) => Ok(Text::Number(number::text(number, DIGITS))),
            _ => Err(self.wrong_type("string", value.as_ref())),
        }
    }

    pub(super) fn number(&mut self) -> Result<Number> {
        let value = self.next();
        let number = match &value {
            Some(text @ Value::String(_)) => self.lua.coerce_number(text.clone())?,
            other => other.as_ref().and_then(number::of),
        };
        number.ok_or_else(|| self.wrong_type("number", value.as_ref()))
    }

    /// A whole number that may be `nil` or missing.
    pub(super) fn integer_or(&mut self, default: i64) -> Result<i64> {
        if self.rest.front().is_none_or(Value::is_nil) {
            self.next();
            return Ok(default);
        }
        self.number().map(number::whole)
    }
}

pub(super) fn bad_argument(function: &str, position: usize, why: &str) -> Error {
    Error::runtime(format!("bad argument #{position} to '{function}' ({why})"))
}
