//! `string.rep`, and `string.find` and its relatives: as in Lua 5.1, with the limits of [`Search`].

use super::{
    State,
    budget::Excess,
    pattern::{Capture, Search},
};
use memchr::memmem;
use mlua::{Error, Lua, LuaString, MultiValue, Number, Result, Table, Value};
use std::rc::Rc;

/// Replaces the functions of the library `string` that search for patterns. The guards build `gmatch` from `next_match`.
pub(super) fn replace(lua: &Lua, state: &Rc<State>, native: &Table) -> Result<()> {
    let library: Table = lua.globals().raw_get("string")?;
    library.raw_set("find", state.function(lua, |lua, state, args| search(lua, state, &args, true))?)?;
    library.raw_set("match", state.function(lua, |lua, state, args| search(lua, state, &args, false))?)?;
    native.raw_set("next_match", state.function(lua, |lua, state, args| next_match(lua, state, args))?)?;
    native.raw_set("rep", state.function(lua, repeat)?)?;
    let gsub = |lua: &Lua, state: &Rc<State>, args: (LuaString, LuaString, Value, Option<Number>)| {
        substitute(lua, state, &args.0.as_bytes(), &args.1.as_bytes(), &args.2, args.3)
    };
    library.raw_set("gsub", state.function(lua, gsub)?)
}

/// `string.rep`. Lua's own version takes time for each repetition, even of an empty string.
fn repeat(lua: &Lua, state: &Rc<State>, (text, times): (LuaString, Number)) -> Result<LuaString> {
    let (text, times) = (text.as_bytes(), times as usize);
    match text.len().saturating_mul(times) {
        0 => lua.create_string(""),
        bytes if bytes > state.budget.free_string_bytes() => Err(state.budget.exceed(Excess::Memory)),
        _ => lua.create_string(text.repeat(times)),
    }
}

/// Text, pattern, where to begin, and whether the pattern is plain text.
type Finding = (LuaString, LuaString, Option<Number>, Option<Value>);

/// `string.find` and `string.match`.
fn search(lua: &Lua, state: &State, args: &Finding, finds: bool) -> Result<MultiValue> {
    let (text, pattern) = (args.0.as_bytes(), args.1.as_bytes());
    let begin = match args.2.unwrap_or(1.0) as i64 {
        from @ 1.. => from as usize - 1,
        0 => 0,
        from => text.len().saturating_sub(from.unsigned_abs() as usize),
    };
    let begin = begin.min(text.len());
    let is_plain = args.3.as_ref().is_some_and(|plain| !matches!(plain, Value::Nil | Value::Boolean(false)));
    if finds && (is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte))) {
        let found = memmem::find(&text[begin..], &pattern).map(|at| begin + at);
        return Ok(found.map_or_else(nothing, |at| span(at, at + pattern.len())));
    }
    let go_on = || state.budget.check();
    let anchored = pattern.first() == Some(&b'^');
    let mut search = Search::new(&text, &pattern[usize::from(anchored)..], &go_on);
    for start in begin..=if anchored { begin } else { text.len() } {
        if let Some(end) = search.at(start)? {
            let mut found = if finds { span(start, end) } else { MultiValue::new() };
            let count = if finds { search.count() } else { search.count().max(1) };
            for number in 0..count {
                found.push_back(value(lua, &text, search.capture(number, start, end)?)?);
            }
            return Ok(found);
        }
    }
    Ok(nothing())
}

fn nothing() -> MultiValue {
    MultiValue::from_vec(vec![Value::Nil])
}

/// The start and the end of a match as Lua counts them: from 1, and inclusive.
fn span(start: usize, end: usize) -> MultiValue {
    MultiValue::from_vec(vec![Value::Number(start as Number + 1.0), Value::Number(end as Number)])
}

fn value(lua: &Lua, text: &[u8], capture: Capture) -> Result<Value> {
    Ok(match capture {
        Capture::Text(from, to) => Value::String(lua.create_string(&text[from..to])?),
        Capture::Position(at) | Capture::Open(at) => Value::Number(at as Number + 1.0),
    })
}

/// One step of `string.gmatch`, from the offset `begin`. Returns the offset for the next step, followed by the captures.
fn next_match(
    lua: &Lua,
    state: &State,
    (text, pattern, begin): (LuaString, LuaString, Number),
) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let go_on = || state.budget.check();
    let mut search = Search::new(&text, &pattern, &go_on);
    for start in begin as usize..=text.len() {
        if let Some(end) = search.at(start)? {
            let next = Value::Number(end.max(start + 1) as Number);
            let captures = (0..search.count().max(1)).map(|number| search.capture(number, start, end));
            return std::iter::once(Ok(next))
                .chain(captures.map(|capture| value(lua, &text, capture?)))
                .collect();
        }
    }
    Ok(MultiValue::from_vec(vec![Value::Number(text.len() as Number + 1.0)]))
}

/// `string.gsub`.
fn substitute(
    lua: &Lua,
    state: &State,
    text: &[u8],
    pattern: &[u8],
    by: &Value,
    most: Option<Number>,
) -> Result<(LuaString, Number)> {
    if !matches!(
        by,
        Value::String(_) | Value::Integer(_) | Value::Number(_) | Value::Table(_) | Value::Function(_)
    ) {
        return Err(Error::runtime("bad argument #3 to 'gsub' (string/function/table expected)"));
    }
    let go_on = || state.budget.check();
    let anchored = pattern.first() == Some(&b'^');
    let mut search = Search::new(text, &pattern[usize::from(anchored)..], &go_on);
    let (mut out, mut place, mut count) = (Vec::new(), 0, 0.0);
    while most.is_none_or(|most| count < most.trunc()) {
        let end = search.at(place)?;
        if let Some(end) = end {
            count += 1.0;
            put_replacement(lua, state, &search, (text, place, end), by, &mut out)?;
        }
        match end {
            Some(end) if end > place => place = end,
            _ if place < text.len() => {
                out.push(text[place]);
                place += 1;
            }
            _ => break,
        }
        fits(state, out.len())?;
        if anchored {
            break;
        }
    }
    fits(state, out.len() + text.len() - place)?;
    out.extend(&text[place..]);
    Ok((lua.create_string(out)?, count))
}

/// Fails if a result of `string.gsub` is too long, together with the unfinished results of the enclosing calls.
fn fits(state: &State, bytes: usize) -> Result<()> {
    let is_within_limit = bytes <= state.budget.free_string_bytes();
    if is_within_limit { Ok(()) } else { Err(Error::runtime("the resulting string is too long")) }
}

fn put_replacement(
    lua: &Lua,
    state: &State,
    search: &Search<'_>,
    (text, start, end): (&[u8], usize, usize),
    by: &Value,
    out: &mut Vec<u8>,
) -> Result<()> {
    let capture = |number| value(lua, text, search.capture(number, start, end)?);
    let new = match by {
        Value::Table(table) => state.budget.holding(out.len(), || table.get(capture(0)?)),
        Value::Function(function) => {
            let captures: MultiValue = (0..search.count().max(1)).map(capture).collect::<Result<_>>()?;
            state.budget.holding(out.len(), || function.call(captures))
        }
        _ => {
            let Some(form) = lua.coerce_string(by.clone())? else { return Ok(()) };
            let form = form.as_bytes();
            let mut bytes = form.iter();
            while let Some(&byte) = bytes.next() {
                match (byte, if byte == b'%' { bytes.next() } else { None }) {
                    (b'%', Some(b'0')) => out.extend(&text[start..end]),
                    (b'%', Some(digit @ b'1'..=b'9')) => {
                        match search.capture(usize::from(digit - b'1'), start, end)? {
                            Capture::Text(from, to) => out.extend(&text[from..to]),
                            place => put_text(lua, &value(lua, text, place)?, out)?,
                        }
                    }
                    (b'%', Some(other)) => out.push(*other),
                    (b'%', None) => out.push(0),
                    _ => out.push(byte),
                }
                search.spend(1).and(fits(state, out.len()))?;
            }
            return Ok(());
        }
    };
    if let Err(error) = state.budget.check() {
        // Each `gsub` that the error passes would build a traceback, and the names in it can be megabytes long.
        lua.set_memory_limit(1)?;
        return Err(error);
    }
    match new? {
        Value::Nil | Value::Boolean(false) => out.extend(&text[start..end]),
        new => put_text(lua, &new, out)?,
    }
    Ok(())
}

fn put_text(lua: &Lua, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    let text = match value {
        Value::String(_) | Value::Integer(_) | Value::Number(_) => lua.coerce_string(value.clone())?,
        _ => None,
    };
    let Some(text) = text else {
        return Err(Error::runtime(format!("invalid replacement value (a {})", value.type_name())));
    };
    out.extend(&*text.as_bytes());
    Ok(())
}
