//! Delta encoding: a *target* as literal bytes and copies from a *base* (rule R81). The format is in `docs/internals/formats/delta.md`.
//!
//! Changes of values and pages are few and keep the order of the rest. So the encoder compares in place, and searches only after a
//! difference. It builds no index of the base, which would take longer than to send or log the whole target.

use crate::{
    Knob,
    base::varint::{Malformed, Reader, put_bytes, put_i64, put_u64},
    knob,
};
use alloc::vec::Vec;
use bytes::Bytes;
use memchr::memmem;
use xxhash_rust::xxh3::xxh3_64;

/// A shorter target is not worth a delta.
pub const MIN_TARGET_BYTES: Knob = knob!(MIN_TARGET_BYTES, 256, 32..=64);
/// The length of the strings that a search looks for.
const NEEDLE_BYTES: usize = 16;
/// A shorter match may be a neighbouring item with the same prefix, so the encoder searches for a better one.
const SURE_MATCH_BYTES: usize = 32;
/// How far a search goes in each direction: at first, and at most.
const NEAR_BYTES: usize = 256;
const WINDOW_BYTES: Knob = knob!(WINDOW_BYTES, 64 * 1024, 256..=512);
/// All searches together read at most so many bytes for each byte of the target.
const SEARCH_FACTOR: usize = 12;

/// Equal bytes of target and base.
#[derive(Clone, Copy)]
struct Match {
    target: usize,
    base: usize,
    length: usize,
}

struct Matcher<'a> {
    base: &'a [u8],
    target: &'a [u8],
    /// Where the last match has ended in the target, and in the base.
    at: usize,
    from: usize,
    search_bytes: usize,
    /// How many matches in a row were short.
    short_matches: u32,
}

impl Matcher<'_> {
    /// The longest match that includes the eight bytes at these positions.
    #[inline]
    fn match_at(&self, target: usize, base: usize) -> Option<Match> {
        let (new, old) = (self.target.get(target..)?, self.base.get(base..)?);
        if new.first_chunk::<8>()? != old.first_chunk()? {
            return None;
        }
        let back = common_suffix(&self.target[self.at..target], &self.base[..base]);
        Some(Match { target: target - back, base: base - back, length: back + common_prefix(new, old) })
    }

    /// Looks for the bytes at a position of the target, up to `reach` bytes from the end of the last match.
    fn search(&mut self, target: usize, reach: usize) -> Option<Match> {
        let needle = self.target.get(target..target + NEEDLE_BYTES)?;
        let finder = (self.search_bytes > 0).then(|| memmem::Finder::new(needle))?;
        let ranges =
            [(self.from, self.from + reach), (self.from.saturating_sub(reach), self.from + NEEDLE_BYTES)];
        ranges.into_iter().find_map(|(start, end)| {
            let window = &self.base[start..end.min(self.base.len())];
            let found = finder.find(window);
            self.search_bytes = self.search_bytes.saturating_sub(NEAR_BYTES + found.unwrap_or(window.len()));
            self.match_at(target, start + found?)
        })
    }

    /// The match that follows a difference of a few bytes in place, such as a counter.
    fn in_place(&self) -> Option<Match> {
        let (new, old) = (self.target[self.at..].windows(8), self.base[self.from..].windows(8));
        let skip = new
            .zip(old)
            .take(NEEDLE_BYTES)
            .position(|(new, old)| new.first_chunk::<8>() == old.first_chunk())?;
        self.match_at(self.at + skip, self.from + skip)
    }

    fn next(&mut self) -> Option<Match> {
        let (at, from) = (self.at, self.from);
        if let Some(found) = self.in_place() {
            self.short_matches = if found.length < SURE_MATCH_BYTES { self.short_matches + 1 } else { 0 };
            let is_doubtful = self.short_matches > 1 && self.short_matches.is_power_of_two();
            let other = if is_doubtful { self.search(at, NEAR_BYTES) } else { None };
            return other.filter(|other| other.length > found.length).or(Some(found));
        }
        let last = self.target.len().checked_sub(at + NEEDLE_BYTES)?;
        let mut skip = NEEDLE_BYTES;
        // Most differences are one short item, so the first searches stay near.
        while skip <= last {
            let reach =
                if skip < NEAR_BYTES { NEAR_BYTES } else { WINDOW_BYTES.get().min(8 * self.target.len()) };
            let found = self.match_at(at + skip, from + skip).filter(|it| it.length >= SURE_MATCH_BYTES);
            if let Some(found) = found.or_else(|| self.search(at + skip, reach)) {
                return Some(found);
            }
            skip = 2 * skip + NEEDLE_BYTES;
        }
        None
    }
}

fn common_suffix(left: &[u8], right: &[u8]) -> usize {
    fn in_chunks<const N: usize>(left: &[u8], right: &[u8], known: usize) -> usize {
        let [left, right] =
            [left, right].map(|bytes| bytes[..bytes.len() - known].as_rchunks::<N>().1.iter().rev());
        known + N * left.zip(right).take_while(|(a, b)| a == b).count()
    }
    in_chunks::<1>(left, right, in_chunks::<16>(left, right, 0))
}

fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    fn in_chunks<const N: usize>(left: &[u8], right: &[u8]) -> usize {
        N * left.as_chunks::<N>().0.iter().zip(right.as_chunks::<N>().0).take_while(|(a, b)| a == b).count()
    }
    let length = in_chunks::<16>(left, right);
    length + in_chunks::<1>(&left[length..], &right[length..])
}

/// Appends a delta that turns `base` into `target`. False: it would save less than a quarter, and nothing was appended.
pub fn encode(base: &[u8], target: &[u8], out: &mut Vec<u8>) -> bool {
    let (start, most) = (out.len(), target.len() / 4 * 3);
    let length = common_suffix(base, target);
    let suffix = Match { target: target.len() - length, base: base.len() - length, length };
    let search_bytes = SEARCH_FACTOR * target.len();
    let mut matcher =
        Matcher { base, target: &target[..suffix.target], at: 0, from: 0, search_bytes, short_matches: 0 };
    put_u64(out, target.len() as u64);
    while matcher.at < target.len() {
        let copy = matcher.next().unwrap_or(suffix);
        let literal = &target[matcher.at..copy.target];
        if out.len() - start + literal.len() > most {
            out.truncate(start);
            return false;
        }
        put_bytes(out, literal);
        put_i64(out, copy.base as i64 - matcher.from as i64);
        put_u64(out, copy.length as u64);
        matcher.at = copy.target + copy.length;
        matcher.from = copy.base + copy.length;
    }
    out.extend_from_slice(&xxh3_64(target).to_le_bytes());
    true
}

/// Reads a delta, and appends its target. Fails if `out` would exceed `most_bytes`, or if this is not the base of the delta.
pub fn decode(
    base: &[u8],
    delta: &mut Reader,
    most_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let start = out.len();
    let end = start.saturating_add(delta.u32()? as usize);
    if end > most_bytes {
        return Err(Malformed);
    }
    out.reserve(end - start);
    let mut from = 0_usize;
    while out.len() < end {
        let literal: Bytes = delta.bytes()?;
        from = from.checked_add_signed(delta.i64()? as isize).ok_or(Malformed)?;
        let length = delta.u32()? as usize;
        let copy = base.get(from..).and_then(|rest| rest.get(..length)).ok_or(Malformed)?;
        if literal.len() + length > end - out.len() {
            return Err(Malformed);
        }
        out.extend_from_slice(&literal);
        out.extend_from_slice(copy);
        from += length;
    }
    if delta.array()? == xxh3_64(&out[start..]).to_le_bytes() { Ok(()) } else { Err(Malformed) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{format, vec};
    use fastrand::Rng;

    fn target_of(base: &[u8], delta: &[u8]) -> Result<Vec<u8>, Malformed> {
        let mut out = Vec::new();
        decode(base, &mut Reader::new(Bytes::copy_from_slice(delta)), 1 << 20, &mut out).map(|()| out)
    }

    fn delta_of(base: &[u8], target: &[u8]) -> Option<Vec<u8>> {
        let mut delta = Vec::new();
        assert_eq!(encode(base, target, &mut delta), !delta.is_empty());
        if delta.is_empty() {
            return None;
        }
        assert_eq!(target_of(base, &delta).unwrap(), target);
        Some(delta)
    }

    fn noise(length: usize, rng: &mut Rng) -> Vec<u8> {
        (0..length).map(|_| rng.u8(..)).collect()
    }

    #[test]
    fn a_delta_keeps_its_bytes() {
        let base = Vec::from_iter(0..100);
        let target = [&base[..40], b"ab", &base[50..]].concat();
        let head = [92, 0, 0, 40, 2, b'a', b'b', 20, 50];
        assert_eq!(delta_of(&base, &target).unwrap(), [&head[..], &xxh3_64(&target).to_le_bytes()].concat());
    }

    #[test]
    fn the_size_follows_the_change() {
        let rng = &mut Rng::with_seed(1);
        let items: [fn(&mut Rng) -> Vec<u8>; 3] = [
            |rng| noise(100, rng),
            |rng| format!("member:{:012}", rng.u32(..100_000)).into(),
            |rng| [noise(4, rng), vec![b'x'; 100]].concat(),
        ];
        for item in items {
            let (mut total, mut changed) = (0, 0);
            for _ in 0..300 {
                let mut all = Vec::from_iter((0..100).map(|_| item(rng)));
                let base = all.concat();
                for _ in 0..rng.usize(1..4) {
                    let at = rng.usize(..all.len());
                    changed += all[0].len() + 16;
                    all.splice(at..at + rng.usize(..2), rng.bool().then(|| item(rng)));
                }
                total += delta_of(&base, &all.concat()).unwrap().len();
            }
            assert!(total < 2 * changed, "{total} bytes for {changed}");
        }
    }

    #[test]
    fn any_edit_is_restored_and_unrelated_bytes_get_no_delta() {
        let rng = &mut Rng::with_seed(2);
        for _ in 0..3_000 {
            let alphabet = rng.u8(1..);
            let base = Vec::from_iter((0..rng.usize(..600)).map(|_| rng.u8(..alphabet)));
            let mut target = base.clone();
            for _ in 0..rng.usize(..6) {
                let at = rng.usize(..=target.len());
                target.splice(at..target.len().min(at + rng.usize(..40)), noise(rng.usize(..40), rng));
                let by = if rng.u8(..8) == 0 { rng.usize(..=target.len()) } else { 0 };
                target.rotate_left(by);
            }
            delta_of(&base, &target);
        }
        assert_eq!(delta_of(&noise(9_000, rng), &noise(9_000, rng)), None);
    }

    #[test]
    fn another_base_or_a_damaged_delta_never_gives_other_bytes() {
        let rng = &mut Rng::with_seed(3);
        let mut base = noise(500, rng);
        let target = [&base[..200], b"new", &base[230..]].concat();
        let delta = delta_of(&base, &target).unwrap();
        for bit in 0..8 * delta.len() {
            let mut damaged = delta.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(target_of(&base, &damaged), Err(Malformed));
            assert_eq!(target_of(&base, &delta[..bit / 8]), Err(Malformed));
        }
        base[7] ^= 1;
        assert_eq!(target_of(&base, &delta), Err(Malformed));
    }
}
