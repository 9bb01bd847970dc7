//! Lua pattern matching, with limits on time and recursion depth. Lua's own matcher has neither limit: one search
//! could run for ever, or overflow the thread's stack.
//!
//! In the private methods, `place` is an offset into the text, and `at` is an offset into the pattern.

use crate::limits::{PATTERN_CAPTURES, PATTERN_DEPTH, PATTERN_STEPS};
use mlua::{Error, Result};
use std::cell::Cell;

/// A captured part of the text, as byte offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capture {
    /// The start of a capture that is not closed yet.
    Open(usize),
    /// The start and the exclusive end.
    Text(usize, usize),
    /// A position capture, `()`.
    Position(usize),
}

/// One search: a pattern on a text.
pub(crate) struct Search<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    depth: usize,
    /// Bytes compared since the last call of `may_go_on`.
    steps: Cell<usize>,
    /// Fails if the script has to end.
    may_go_on: &'a dyn Fn() -> Result<()>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(
        text: &'a [u8],
        pattern: &'a [u8],
        may_go_on: &'a dyn Fn() -> Result<()>,
    ) -> Search<'a> {
        Search { text, pattern, captures: Vec::new(), depth: 0, steps: Cell::new(0), may_go_on }
    }

    /// Matches the pattern at exactly `start`. Returns the end of the match.
    pub(crate) fn at(&mut self, start: usize) -> Result<Option<usize>> {
        self.captures.clear();
        self.rest(start, 0)
    }

    /// The capture with this zero-based index. A pattern without captures has one: the whole match.
    pub(crate) fn capture(&self, number: usize, start: usize, end: usize) -> Result<Capture> {
        match self.captures.get(number) {
            Some(Capture::Open(_)) => Err(Error::runtime("unfinished capture")),
            Some(capture) => Ok(*capture),
            None if number == 0 => Ok(Capture::Text(start, end)),
            None => Err(Error::runtime("invalid capture index")),
        }
    }

    /// How many captures there are.
    pub(crate) fn count(&self) -> usize {
        self.captures.len()
    }

    /// Matches the pattern from `at` on with the text from `place` on.
    fn rest(&mut self, place: usize, at: usize) -> Result<Option<usize>> {
        if self.depth == PATTERN_DEPTH {
            return Err(Error::runtime("pattern too complex"));
        }
        self.depth += 1;
        let found = self.items(place, at);
        self.depth -= 1;
        found
    }

    fn items(&mut self, mut place: usize, mut at: usize) -> Result<Option<usize>> {
        loop {
            self.spend(1)?;
            let next = self.pattern.get(at + 1).copied();
            match (self.pattern.get(at), next) {
                (None, _) => return Ok(Some(place)),
                (Some(b'('), Some(b')')) => return self.opened(Capture::Position(place), place, at + 2),
                (Some(b'('), _) => return self.opened(Capture::Open(place), place, at + 1),
                (Some(b')'), _) => return self.closed(place, at + 1),
                (Some(b'$'), None) => return Ok((place == self.text.len()).then_some(place)),
                (Some(b'%'), Some(b'b')) => match self.balanced(place, at + 2)? {
                    Some(end) => (place, at) = (end, at + 4),
                    None => return Ok(None),
                },
                (Some(b'%'), Some(b'f')) => {
                    if self.pattern.get(at + 2) != Some(&b'[') {
                        return Err(Error::runtime("missing '[' after '%f' in pattern"));
                    }
                    let end = self.item_end(at + 2)?;
                    self.spend(end - at)?;
                    let before = place.checked_sub(1).map_or(0, |before| self.text[before]);
                    let here = self.text.get(place).copied().unwrap_or(0);
                    if self.in_set(before, at + 2, end) || !self.in_set(here, at + 2, end) {
                        return Ok(None);
                    }
                    at = end;
                }
                (Some(b'%'), Some(digit @ b'0'..=b'9')) => {
                    let number = usize::from(digit - b'0').checked_sub(1);
                    let Some(Capture::Text(from, to)) = number.and_then(|number| self.captures.get(number))
                    else {
                        return Err(Error::runtime("invalid capture index"));
                    };
                    let same = &self.text[*from..*to];
                    self.spend(same.len())?;
                    if !self.text[place..].starts_with(same) {
                        return Ok(None);
                    }
                    (place, at) = (place + same.len(), at + 2);
                }
                _ => {
                    let end = self.item_end(at)?;
                    self.spend(end - at)?;
                    let fits = self.fits(place, at, end);
                    match self.pattern.get(end) {
                        Some(b'*') => return self.longest(place, at, end),
                        Some(b'+') if fits => return self.longest(place + 1, at, end),
                        Some(b'-') => return self.shortest(place, at, end),
                        Some(b'?') => {
                            if fits && let Some(found) = self.rest(place + 1, end + 1)? {
                                return Ok(Some(found));
                            }
                            at = end + 1;
                        }
                        Some(b'+') => return Ok(None),
                        _ if fits => (place, at) = (place + 1, end),
                        _ => return Ok(None),
                    }
                }
            }
        }
    }

    /// Counts work on this many bytes. Fails if the script has to end.
    pub(crate) fn spend(&self, bytes: usize) -> Result<()> {
        let steps = self.steps.get() + bytes;
        self.steps.set(if steps < PATTERN_STEPS { steps } else { 0 });
        if steps < PATTERN_STEPS { Ok(()) } else { (self.may_go_on)() }
    }

    fn opened(&mut self, capture: Capture, place: usize, at: usize) -> Result<Option<usize>> {
        if self.captures.len() == PATTERN_CAPTURES {
            return Err(Error::runtime("too many captures"));
        }
        let number = self.captures.len();
        self.captures.push(capture);
        let found = self.rest(place, at)?;
        if found.is_none() {
            self.captures.truncate(number);
        }
        Ok(found)
    }

    fn closed(&mut self, place: usize, at: usize) -> Result<Option<usize>> {
        let open = self.captures.iter().rposition(|capture| matches!(capture, Capture::Open(_)));
        let Some(number) = open else { return Err(Error::runtime("invalid pattern capture")) };
        let before = self.captures[number];
        if let Capture::Open(start) = before {
            self.captures[number] = Capture::Text(start, place);
        }
        let found = self.rest(place, at)?;
        if found.is_none() {
            self.captures[number] = before;
        }
        Ok(found)
    }

    /// `%bxy`: from an `x` to its matching `y`.
    fn balanced(&mut self, place: usize, at: usize) -> Result<Option<usize>> {
        let (Some(&open), Some(&close)) = (self.pattern.get(at), self.pattern.get(at + 1)) else {
            return Err(Error::runtime("unbalanced pattern"));
        };
        if self.text.get(place) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        for end in place + 1..self.text.len() {
            self.spend(1)?;
            match self.text[end] {
                byte if byte == close => depth -= 1,
                byte if byte == open => depth += 1,
                _ => {}
            }
            if depth == 0 {
                return Ok(Some(end + 1));
            }
        }
        Ok(None)
    }

    /// Greedy repetition (`*`, `+`): repeats the item as often as possible, then backtracks until the rest of the pattern matches.
    fn longest(&mut self, place: usize, at: usize, end: usize) -> Result<Option<usize>> {
        let mut last = place;
        while self.fits(last, at, end) {
            self.spend(end - at)?;
            last += 1;
        }
        for place in (place..=last).rev() {
            if let Some(found) = self.rest(place, end + 1)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Lazy repetition (`-`): repeats the item only until the rest of the pattern matches.
    fn shortest(&mut self, mut place: usize, at: usize, end: usize) -> Result<Option<usize>> {
        loop {
            if let Some(found) = self.rest(place, end + 1)? {
                return Ok(Some(found));
            }
            self.spend(end - at)?;
            if !self.fits(place, at, end) {
                return Ok(None);
            }
            place += 1;
        }
    }

    /// Where the item that begins at `at` ends: a character, a class, or a set.
    fn item_end(&self, at: usize) -> Result<usize> {
        match self.pattern[at] {
            b'%' if at + 1 == self.pattern.len() => Err(Error::runtime("malformed pattern (ends with '%')")),
            b'%' => Ok(at + 2),
            b'[' => {
                let mut end = at + 1 + usize::from(self.pattern.get(at + 1) == Some(&b'^'));
                // The first character belongs to the set, even if it is a bracket.
                loop {
                    end += if self.pattern.get(end) == Some(&b'%') { 2 } else { 1 };
                    match self.pattern.get(end) {
                        None => return Err(Error::runtime("malformed pattern (missing ']')")),
                        Some(b']') => return Ok(end + 1),
                        Some(_) => {}
                    }
                }
            }
            _ => Ok(at + 1),
        }
    }

    /// Whether the character at `place` matches the pattern item from `at` to `end`.
    fn fits(&self, place: usize, at: usize, end: usize) -> bool {
        let Some(&byte) = self.text.get(place) else { return false };
        match self.pattern[at] {
            b'.' => true,
            b'%' => is_in_class(byte, self.pattern[at + 1]),
            b'[' => self.in_set(byte, at, end),
            other => other == byte,
        }
    }

    fn in_set(&self, byte: u8, at: usize, end: usize) -> bool {
        let set = &self.pattern[at + 1..end - 1];
        let (is_in, mut set) = set.strip_prefix(b"^").map_or((true, set), |rest| (false, rest));
        loop {
            let found;
            (found, set) = match set {
                [] => return !is_in,
                [b'%', class, rest @ ..] => (is_in_class(byte, *class), rest),
                [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
                [one, rest @ ..] => (*one == byte, rest),
            };
            if found {
                return is_in;
            }
        }
    }
}

fn is_in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}
