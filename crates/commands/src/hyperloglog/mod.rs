//! `PFADD` and its relatives. Unlike in Redis, `PFCOUNT` does not cache its result in the value, so it stays a read.

#[cfg(test)]
mod tests;

use crate::{
    Command, Derivation, Draft, Flag, Steps,
    args::{LimitedArgs, answer, is},
    command::{constant, row::*},
    compound::derivation::Recipe,
    reply::{error, integer, ok, simple},
    sketch::Sketch,
};
use alloc::{boxed::Box, format, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::{
    error::{WireError, echo},
    resp::{Args, Reply},
};

/// The work of passing all registers.
const COUNT_WORK: usize = 16_384;

const fn writes(name: &'static str, flags: &[Flag]) -> CommandSpec {
    write(name, Group::HyperLogLog, flags, Metric::HyperLogLogWrite)
}

fn save(sketch: Sketch, draft: &mut Draft) {
    draft.set(sketch.into_bytes(), draft.expires_ms());
}

pub(crate) static PFADD: CommandSpec = writes("pfadd", &[DenyOom, Fast])
    .args(-2, "key [element [element ...]]")
    .docs("2.8.9", "Adds elements to a HyperLogLog; answers 1 if it has changed")
    .complexity("O(N) for N elements")
    .key_flags(&[Rw, Insert])
    .modify(add)
    .event(KeyEvent::OnChange("pfadd"));

fn add(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    // All arguments are valid.
    if draft.is_trial() {
        return Ok(integer(true));
    }
    let mut sketch = Sketch::of(draft.entry())?;
    let added = sketch.add(args.iter().skip(2));
    draft.charge(sketch.work);
    let has_changed = added? || !draft.exists();
    if has_changed {
        sketch.invalidate_count();
        // Its bytes have already counted as work.
        draft.replace(Entry::string(sketch.into_bytes(), draft.expires_ms()));
    }
    Ok(integer(has_changed))
}

pub(crate) static PFCOUNT: CommandSpec =
    readonly("pfcount", Group::HyperLogLog, &[], Metric::HyperLogLogRead)
        .args(-2, "key [key ...]")
        .docs("2.8.9", "Estimates the number of distinct elements in the union of HyperLogLogs")
        .complexity("O(N) for N keys")
        .key_range(1, -1, 1)
        .parse(|args| if args.len() == 2 { Command::read(args, 1, count) } else { unite(args, None) });

fn count(_: &Args, draft: &Draft) -> Result<Reply, WireError> {
    draft.count_scanned(COUNT_WORK);
    Sketch::of(draft.entry())?.count().map(Reply::Integer)
}

pub(crate) static PFMERGE: CommandSpec = writes("pfmerge", &[DenyOom])
    .args(-2, "destination [source [source ...]]")
    .docs("2.8.9", "Adds the elements of other HyperLogLogs to one")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 1)
    .key_flags(&[Ro, Access])
    .destination(&[Rw, Access, Insert])
    .parse(|args| unite(args, Some(args.key(1)?)))
    .event(KeyEvent::OnSuccess("pfadd"));

fn unite(args: &Args, destination: Option<Bytes>) -> Result<Command, WireError> {
    let derivation = Derivation::new(args.clone(), args.keys()?, destination, Recipe::Sketches);
    Ok(Command::Steps(Steps::Derive(Box::new(derivation))))
}

/// [`Change::MergeSketch`](crate::Change::MergeSketch).
#[cold]
pub(crate) fn merge(other: &[u8], draft: &mut Draft) -> Reply {
    let merged = Sketch::of(draft.entry()).and_then(|mut sketch| {
        sketch.merge(&Sketch::parse(other)?)?;
        draft.charge(sketch.work);
        save(sketch, draft);
        Ok(ok())
    });
    merged.unwrap_or_else(|error| Reply::from(&error))
}

pub(crate) static PFDEBUG: CommandSpec = writes("pfdebug", &[DenyOom, Admin])
    .args(3, "GETREG|DECODE|ENCODING|TODENSE key")
    .docs("2.8.9", "Shows the registers or the encoding of a HyperLogLog, or makes it dense")
    .key_range(2, 2, 1)
    .key_flags(&[Rw, Access])
    .modify(debug);

fn debug(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    if !draft.exists() {
        return Ok(error("ERR The specified key does not exist"));
    }
    draft.charge(COUNT_WORK);
    let mut sketch = Sketch::of(draft.entry())?;
    let reply = match args.get(1).unwrap_or_default() {
        word if is(word, "encoding") => {
            return Ok(simple(if sketch.is_dense() { "dense" } else { "sparse" }));
        }
        word if is(word, "decode") => {
            let text = sketch.runs_text().ok_or(WireError::answer("ERR HLL encoding is not sparse"))?;
            return Ok(Reply::Bulk(text.into()));
        }
        word if is(word, "getreg") => Reply::Array(sketch.registers()?.into_iter().map(integer).collect()),
        word if is(word, "todense") => integer(!sketch.is_dense()),
        word => return Err(answer(format!("ERR Unknown PFDEBUG subcommand '{}'", echo(word)))),
    };
    if !sketch.is_dense() {
        sketch.make_dense()?;
        save(sketch, draft);
    }
    Ok(reply)
}

pub(crate) static PFSELFTEST: CommandSpec = command("pfselftest", Group::HyperLogLog, &[Admin])
    .docs("2.8.9", "Checks that both encodings of a HyperLogLog count a small sample rightly")
    .parse(|_| constant(self_test()?));

fn self_test() -> Result<Reply, WireError> {
    let sample: Vec<u8> = (0..100).collect();
    let (mut sparse, mut dense) = (Sketch::of(None)?, Sketch::of(None)?);
    dense.make_dense()?;
    for sketch in [&mut sparse, &mut dense] {
        sketch.add(sample.chunks(1))?;
        sketch.invalidate_count();
    }
    let is_right = sparse.registers()? == dense.registers()? && (97..=103).contains(&dense.count()?);
    Ok(if is_right { ok() } else { error("TESTFAILED the sample is counted wrongly") })
}
