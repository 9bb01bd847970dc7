//! Patterns with `*`, `?`, `[set]` and `\`, as Redis reads them.
//!
//! Matching takes at most pattern length × text length steps. It only backtracks to the last `*`. This is enough,
//! because the last `*` can absorb any extra text that an earlier `*` could have matched.
//!
//! Even that is too slow for long patterns over many long keys. So a [`Pattern`] tracks all positions in a long pattern
//! in parallel, 64 per machine word.

use alloc::{vec, vec::Vec};
use bytes::Bytes;

/// Patterns up to this length are matched by backtracking, which needs no table.
const SHORT_BYTES: usize = 32;

/// A pattern that is compiled for matching many texts. Case-sensitive.
#[derive(Debug)]
pub struct Pattern(Prepared);

#[derive(Debug)]
enum Prepared {
    Short(Bytes),
    Long(Bytes, Automaton),
}

impl Pattern {
    /// Compiles a pattern. A long pattern takes about 32 times its length in memory.
    pub fn new(pattern: Bytes) -> Pattern {
        let is_short = pattern.len() <= SHORT_BYTES;
        Pattern(if is_short {
            Prepared::Short(pattern)
        } else {
            Prepared::Long(pattern.clone(), Automaton::new(&pattern))
        })
    }

    /// The bytes with which every matching text begins, and further bytes that it contains. Both may be empty.
    pub fn literals(&self) -> (Bytes, Bytes) {
        let (Prepared::Short(pattern) | Prepared::Long(pattern, _)) = &self.0;
        let plain = pattern.split(|byte| b"[\\".contains(byte)).next().unwrap_or_default();
        let mut parts = plain.split(|byte| b"*?".contains(byte)).map(|part| pattern.slice_ref(part));
        (parts.next().unwrap_or_default(), parts.max_by_key(Bytes::len).unwrap_or_default())
    }

    /// Whether the whole text matches the whole pattern.
    pub fn matches(&self, text: &[u8]) -> bool {
        self.match_counting(text, |_| {})
    }

    /// Like [`Self::matches`], with the number of steps that it took. A step is about one comparison of bytes or words.
    pub fn matches_with_steps(&self, text: &[u8]) -> (bool, usize) {
        let mut steps = 0;
        (self.match_counting(text, |more| steps += more), steps)
    }

    fn match_counting(&self, text: &[u8], count: impl FnMut(usize)) -> bool {
        match &self.0 {
            Prepared::Short(pattern) => backtrack(pattern, text, false, count),
            Prepared::Long(_, automaton) => automaton.matches(text, count),
        }
    }

    /// Its memory, in bytes.
    pub fn held(&self) -> usize {
        match &self.0 {
            Prepared::Short(pattern) => pattern.len(),
            Prepared::Long(_, automaton) => size_of_val(&automaton.accepts[..]),
        }
    }
}

/// A bit-parallel automaton (shift-and). Bit `n` is the state in which `n` elements have matched. A star is not an element.
#[derive(Debug)]
struct Automaton {
    /// For each byte, the states whose next element matches it.
    accepts: Vec<u64>,
    /// The states that a star follows.
    stars: Vec<u64>,
    elements: usize,
}

impl Automaton {
    fn new(pattern: &[u8]) -> Automaton {
        let words = pattern.len() / 64 + 1;
        let (mut accepts, mut stars) = (vec![0; 256 * words], vec![0; words]);
        let (mut p, mut elements) = (0, 0);
        while let Some(&first) = pattern.get(p) {
            let (word, bit) = (elements / 64, 1 << (elements % 64));
            let mut accept = |byte: u8| accepts[usize::from(byte) * words + word] |= bit;
            elements += usize::from(first != b'*');
            p += 1;
            match (first, pattern.get(p)) {
                (b'*', _) => stars[word] |= bit,
                (b'?', _) => (0..=u8::MAX).for_each(accept),
                (b'[', _) => {
                    (0..=u8::MAX).filter(|byte| set(pattern, p, *byte, false).0).for_each(accept);
                    p = set(pattern, p, 0, false).1;
                }
                (b'\\', Some(&literal)) => {
                    accept(literal);
                    p += 1;
                }
                (literal, _) => accept(literal),
            }
        }
        Automaton { accepts, stars, elements }
    }

    fn matches(&self, text: &[u8], mut count: impl FnMut(usize)) -> bool {
        if text.len() < self.elements {
            return false;
        }
        let words = self.stars.len();
        let mut states = vec![0u64; words];
        states[0] = 1;
        for &byte in text {
            count(words + 1);
            let accepts = &self.accepts[usize::from(byte) * words..][..words];
            let (mut carry, mut any) = (0, 0);
            for ((state, accepts), stars) in states.iter_mut().zip(accepts).zip(&self.stars) {
                let advanced = *state & accepts;
                *state = (advanced << 1) | carry | (*state & stars);
                (carry, any) = (advanced >> 63, any | *state);
            }
            if any == 0 {
                return false;
            }
        }
        states[self.elements / 64] & (1 << (self.elements % 64)) != 0
    }
}

/// Whether the whole text matches the whole pattern. Bytes, not characters; `fold` ignores ASCII case.
pub fn matches(pattern: &[u8], text: &[u8], fold: bool) -> bool {
    backtrack(pattern, text, fold, |_| {})
}

/// `count` gets the steps.
#[inline]
fn backtrack(pattern: &[u8], text: &[u8], fold: bool, mut count: impl FnMut(usize)) -> bool {
    let (mut p, mut t) = (0, 0);
    // Where to continue after a mismatch: the pattern after the last star, and the text after what that star matches.
    let mut retry: Option<(usize, usize)> = None;
    loop {
        count(if pattern.get(p) == Some(&b'[') { pattern.len() - p } else { 1 });
        if pattern.get(p) == Some(&b'*') {
            p += 1;
            if p == pattern.len() {
                return true;
            }
            retry = Some((p, t));
            continue;
        }
        let step = match text.get(t) {
            None if p == pattern.len() => return true,
            // Backtracking would only make a star match more, but no text is left.
            None => return false,
            Some(&byte) => one(pattern, p, byte, fold),
        };
        match (step, retry) {
            (Some(next), _) => (p, t) = (next, t + 1),
            (None, Some((behind, from))) => {
                retry = Some((behind, from + 1));
                (p, t) = (behind, from + 1);
            }
            (None, None) => return false,
        }
    }
}

/// Matches one byte against the pattern's element at `p`. Returns where the next element starts.
fn one(pattern: &[u8], p: usize, byte: u8, fold: bool) -> Option<usize> {
    match *pattern.get(p)? {
        b'?' => Some(p + 1),
        b'[' => {
            let (found, end) = set(pattern, p + 1, byte, fold);
            found.then_some(end)
        }
        b'\\' if p + 1 < pattern.len() => same(pattern[p + 1], byte, fold).then_some(p + 2),
        literal => same(literal, byte, fold).then_some(p + 1),
    }
}

/// Matches one byte against a set that starts after its `[` at `p`. A set without `]` ends with the pattern, as in
/// Redis. Also returns where the next element starts.
fn set(pattern: &[u8], mut p: usize, byte: u8, fold: bool) -> (bool, usize) {
    let negated = pattern.get(p) == Some(&b'^');
    p += usize::from(negated);
    let mut found = false;
    let end = loop {
        match pattern.get(p..).unwrap_or_default() {
            [] => break pattern.len(),
            [b']', ..] => break p + 1,
            [b'\\', literal, ..] => {
                found |= same(*literal, byte, fold);
                p += 2;
            }
            [from, b'-', to, ..] => {
                found |= within(*from, *to, byte, fold);
                p += 3;
            }
            [literal, ..] => {
                found |= same(*literal, byte, fold);
                p += 1;
            }
        }
    };
    (found != negated, end)
}

fn same(a: u8, b: u8, fold: bool) -> bool {
    a == b || (fold && a.eq_ignore_ascii_case(&b))
}

fn within(a: u8, b: u8, byte: u8, fold: bool) -> bool {
    let (a, b, byte) = match fold {
        true => (a.to_ascii_lowercase(), b.to_ascii_lowercase(), byte.to_ascii_lowercase()),
        false => (a, b, byte),
    };
    (a.min(b)..=a.max(b)).contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        let cases = [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("*", "anything", true),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeello", true),
            ("h*llo", "hell", false),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hallo", true),
            ("h[a-b]llo", "hcllo", false),
            ("h\\*llo", "h*llo", true),
            ("h\\*llo", "hello", false),
            ("[\\]]", "]", true),
            ("[abc", "b", true),
            ("[", "x", false),
            ("a\\", "a\\", true),
            ("*a*b*c*", "xxaxxbxxcxx", true),
            ("*a*b*c*", "xxaxxcxxbxx", false),
            ("**", "ab", true),
            ("a*", "b", false),
            ("*ab", "aab", true),
            ("?", "", false),
        ];
        for (pattern, text, expected) in cases {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes(), false), expected, "{pattern} {text}");
            assert_eq!(
                Automaton::new(pattern.as_bytes()).matches(text.as_bytes(), |_| {}),
                expected,
                "{pattern} {text}"
            );
        }
        assert!(matches(b"MAX*", b"maxmemory", true) && !matches(b"MAX*", b"maxmemory", false));
        assert!(matches(b"[A-Z]", b"q", true));
    }

    /// All strings of these bytes up to a length.
    fn all(bytes: &[u8], longest: u32) -> impl Iterator<Item = Vec<u8>> {
        let spell = move |length, number: usize| {
            (0..length).map(|at| bytes[number / bytes.len().pow(at) % bytes.len()]).collect()
        };
        (0..=longest).flat_map(move |length| (0..bytes.len().pow(length)).map(move |it| spell(length, it)))
    }

    #[test]
    fn long_patterns_match_the_same_as_short_ones() {
        // The varied elements lie on both sides of the end of a word.
        let padded = |end: Vec<u8>| [vec![b'x'; 62], end].concat();
        let texts: Vec<Vec<u8>> = all(b"ab]", 3).map(padded).collect();
        for pattern in all(b"ab*?[]^-\\", 4).map(padded) {
            let prepared = Pattern::new(pattern.clone().into());
            for text in &texts {
                assert_eq!(prepared.matches(text), matches(&pattern, text, false), "{pattern:?} {text:?}");
            }
        }
    }

    #[test]
    fn the_longest_pattern_matches_the_longest_keys() {
        let pattern = Pattern::new([&b"*"[..], &[b'a'; 2000], b"?b*"].concat().into());
        let mut text = vec![b'a'; 4096];
        assert!(!pattern.matches(&text));
        text[2001] = b'b';
        assert!(pattern.matches(&text));
        text[0] = b'c';
        assert!(!pattern.matches(&text));
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = b"a*".repeat(2000);
        let text = b"a".repeat(20_000);
        let mut wrong = pattern.clone();
        wrong.push(b'b');
        assert!(matches(&pattern, &text, false));
        assert!(!matches(&wrong, &text, false));
    }
}
