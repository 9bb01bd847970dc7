//! The sparse encoding: runs of registers with the same value. `None` means that the runs are damaged.

use alloc::{format, string::String, vec::Vec};
use core::ops::Range;

/// The limits of a run that is not zero.
const MOST_VALUE: u8 = 32;
const MOST_REPEATS: usize = 4;
/// More zeros than these take two bytes.
const SHORT_ZEROS: usize = 64;
/// After an edit, so many pairs of neighbours are joined if possible. With another number the bytes would differ from those of Redis.
const JOIN_STEPS: usize = 5;

struct Run {
    value: u8,
    len: usize,
    /// Where it is encoded.
    bytes: Range<usize>,
}

fn run_at(bytes: &[u8], at: usize) -> Option<Run> {
    let (value, extra, width) = match *bytes.get(at)? {
        byte @ 0x80.. => ((byte >> 2 & 31) + 1, usize::from(byte & 3), 1),
        byte @ 0x40.. => (0, usize::from(byte & 63) << 8 | usize::from(*bytes.get(at + 1)?), 2),
        byte => (0, usize::from(byte), 1),
    };
    Some(Run { value, len: extra + 1, bytes: at..at + width })
}

fn runs(bytes: &[u8]) -> impl Iterator<Item = Run> {
    core::iter::successors(run_at(bytes, 0), |run| run_at(bytes, run.bytes.end))
}

fn repeats(value: u8, len: usize) -> u8 {
    0x80 | (value - 1) << 2 | (len - 1) as u8
}

fn push_run(out: &mut Vec<u8>, value: u8, len: usize) {
    match (value, len) {
        (_, 0) => {}
        (0, 1..=SHORT_ZEROS) => out.push((len - 1) as u8),
        (0, _) => out.extend((0x4000 | (len - 1) as u16).to_be_bytes()),
        _ => out
            .extend((0..len).step_by(MOST_REPEATS).map(|done| repeats(value, MOST_REPEATS.min(len - done)))),
    }
}

/// Encodes registers that come from sparse values.
pub(super) fn encode(registers: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    registers.chunk_by(u8::eq).for_each(|run| push_run(&mut out, run[0], run.len()));
    out
}

/// Raises each of the `registers` to its value in the runs, which must cover exactly all.
pub(super) fn fold_into(bytes: &[u8], registers: &mut [u8]) -> Option<()> {
    let (mut next, mut end) = (0, 0);
    for run in runs(bytes) {
        let covered = registers.get_mut(next..next + run.len)?;
        if run.value > 0 {
            covered.iter_mut().for_each(|register| *register = run.value.max(*register));
        }
        (next, end) = (next + run.len, run.bytes.end);
    }
    (next == registers.len() && end == bytes.len()).then_some(())
}

/// The reply to `PFDEBUG DECODE`.
pub(super) fn text(bytes: &[u8]) -> String {
    let word = |Run { value, len, bytes }| match (value, bytes.len()) {
        (0, 1) => format!("z:{len}"),
        (0, _) => format!("Z:{len}"),
        _ => format!("v:{value},{len}"),
    };
    runs(bytes).map(word).collect::<Vec<_>>().join(" ")
}

pub(super) enum Raised {
    /// With whether the register was lower.
    Done(bool),
    /// Nothing has changed.
    NeedsDense,
}

/// Raises one register in the runs that begin at `start`.
pub(super) fn raise(
    bytes: &mut Vec<u8>,
    start: usize,
    (index, value): (usize, u8),
    most_bytes: usize,
) -> Option<Raised> {
    if value > MOST_VALUE {
        return Some(Raised::NeedsDense);
    }
    let (mut run, mut offset, mut previous) = (run_at(bytes, start)?, index, start);
    while offset >= run.len {
        (offset, previous) = (offset - run.len, run.bytes.start);
        run = run_at(bytes, run.bytes.end)?;
    }
    if run.value >= value {
        return Some(Raised::Done(false));
    }
    let mut parts = Vec::new();
    for (value, len) in [(run.value, offset), (value, 1), (run.value, run.len - offset - 1)] {
        push_run(&mut parts, value, len);
    }
    if bytes.len() + parts.len() - run.bytes.len() > most_bytes.max(bytes.len()) {
        return Some(Raised::NeedsDense);
    }
    bytes.splice(run.bytes, parts);
    (0..JOIN_STEPS).try_fold(previous, |at, _| join(bytes, at));
    Some(Raised::Done(true))
}

/// Joins the run at `at` with the next one if possible. Returns where to go on, unless it is the last.
fn join(bytes: &mut Vec<u8>, at: usize) -> Option<usize> {
    let run = run_at(bytes, at)?;
    let next = run_at(bytes, run.bytes.end)?;
    if run.value == 0 || run.value != next.value || run.len + next.len > MOST_REPEATS {
        return Some(run.bytes.end);
    }
    bytes.splice(at..next.bytes.end, [repeats(run.value, run.len + next.len)]);
    Some(at)
}
