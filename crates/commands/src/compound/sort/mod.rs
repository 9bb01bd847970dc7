//! The steps of `SORT`: read the collection, read the weights of `BY`, sort, read the values of `GET`, answer or store.
//!
//! The reads are no snapshot: each sees its key at its own moment. Without patterns and `STORE` the first read is the only step.

pub(crate) mod options;

use crate::{
    Change, Step, StepOutcome,
    args::answer,
    collection::{Collection, Item, Score, ValueType, segments, wrong_type},
    compound::set_entry,
    items::replies::ReplyBudget,
    limits::{ITEMS_REPLY_BYTES, SORT_READS},
    reply::integer,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    limits::KEY_BYTES,
    records::key::{self, Database, StoredKey},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::{cmp::Ordering, mem::take};
use options::{Pattern, SortOptions};

/// `SORT` or `SORT_RO` with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sort {
    key: Bytes,
    options: SortOptions,
    phase: Phase,
    elements: Vec<Bytes>,
    /// The length of the collection's value, which `elements` share.
    source_bytes: usize,
    /// The weights, and later the results, that are known so far.
    values: Vec<Option<Bytes>>,
    budget: ReplyBudget,
    /// The last key that a pattern has named, with its value once that has arrived. Several `GET`s of fields share the read.
    last_read: Option<(Bytes, Option<Entry>)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Source,
    Weights,
    Results,
    Store { length: usize },
}

impl Sort {
    pub(crate) fn parse(args: &Args, key: Bytes, may_store: bool) -> Result<Sort, WireError> {
        Ok(Sort {
            key,
            options: SortOptions::parse(args, may_store)?,
            phase: Phase::Source,
            elements: Vec::new(),
            source_bytes: 0,
            values: Vec::new(),
            budget: ReplyBudget::default(),
            last_read: None,
        })
    }

    pub(crate) fn stores(&self) -> bool {
        self.options.destination.is_some()
    }

    /// Whether the value of the sorted key alone determines the reply.
    pub(crate) fn is_one_read(&self) -> bool {
        !self.stores() && !self.options.names_keys()
    }

    pub(crate) fn names_keys(&self) -> bool {
        self.options.names_keys()
    }

    pub(crate) fn for_each_key(&mut self, mut visit: impl FnMut(&mut Bytes, Option<Database>)) {
        [&mut self.key].into_iter().chain(&mut self.options.destination).for_each(|key| visit(key, None));
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let entry = self.last_read.as_ref().and_then(|(_, entry)| entry.as_ref());
        (self.elements.len() + self.values.len()) * size_of::<Bytes>()
            + self.source_bytes
            + self.budget.used_bytes()
            + entry.map_or(0, |entry| entry.bytes.len())
    }

    pub(crate) fn next(&mut self, outcome: StepOutcome) -> Step {
        let step = match (self.phase, outcome) {
            (Phase::Source, StepOutcome::Value(entry)) => {
                self.load(entry.as_ref()).and_then(|()| self.advance())
            }
            (Phase::Source, _) => Ok(Step::Read(self.key.clone())),
            (Phase::Store { length }, _) => Ok(Step::Reply(integer(length))),
            (Phase::Weights | Phase::Results, outcome) => {
                if let (Some((_, known)), StepOutcome::Value(entry)) = (&mut self.last_read, outcome) {
                    *known = entry;
                }
                self.advance()
            }
        };
        step.unwrap_or_else(|error| Step::Reply(Reply::from(&error)))
    }

    fn load(&mut self, entry: Option<&Entry>) -> Result<(), WireError> {
        self.phase = Phase::Weights;
        let Some(entry) = entry else { return Ok(()) };
        let source = Collection::of(entry)
            .filter(|found| !matches!(found.kind(), ValueType::Hash | ValueType::Stream | ValueType::String))
            .ok_or_else(wrong_type)?;
        let options = &mut self.options;
        let key_gets = options.gets.iter().filter(|get| get.names_keys()).count();
        let weight_reads = if options.by.names_keys() { source.len() } else { 0 };
        if options.window(source.len()).len().saturating_mul(key_gets).saturating_add(weight_reads)
            > SORT_READS
        {
            return Err(answer(format!("ERR the patterns of SORT may name at most {SORT_READS} keys")));
        }
        // A set has no order to keep. Redis sorts it like this where the order matters: for `STORE` and in scripts.
        if source.kind() == ValueType::Set && options.by == Pattern::Nothing {
            (options.by, options.alpha) = (Pattern::Element, true);
        }
        self.elements = source.iter().map(|item| entry.bytes.slice_ref(item.key)).collect();
        self.source_bytes = entry.bytes.len();
        Ok(())
    }

    /// Goes on until a key must be read or written, or the reply is known.
    fn advance(&mut self) -> Result<Step, WireError> {
        if self.phase == Phase::Weights {
            while self.options.by.names_keys() && self.values.len() < self.elements.len() {
                if let Some(read) = self.resolve(&self.options.by.clone(), self.values.len())? {
                    return Ok(read);
                }
            }
            self.sort()?;
            (self.phase, self.budget) = (Phase::Results, ReplyBudget::default());
        }
        let gets = self.options.gets.len();
        while self.values.len() / gets < self.elements.len() {
            let pattern = self.options.gets[self.values.len() % gets].clone();
            if let Some(read) = self.resolve(&pattern, self.values.len() / gets)? {
                return Ok(read);
            }
        }
        let results = take(&mut self.values);
        let Some(destination) = self.options.destination.clone() else {
            let replies = results.into_iter().map(|value| value.map_or(Reply::Null, Reply::Bulk));
            return Ok(Step::Reply(Reply::Array(replies.collect())));
        };
        let items = results.iter().map(|value| Item::member(value.as_deref().unwrap_or_default()));
        self.phase = Phase::Store { length: results.len() };
        let list = Collection::pack(ValueType::List, items)?;
        Ok(Step::Change(
            destination,
            if list.is_empty() { Change::Delete } else { set_entry(list.into_entry(None), None) },
        ))
    }

    /// Appends the value that a pattern names for the element at `rank`, or returns the read that is needed first.
    fn resolve(&mut self, pattern: &Pattern, rank: usize) -> Result<Option<Step>, WireError> {
        let element = &self.elements[rank];
        let value = match pattern {
            Pattern::Element => Some(element.clone()),
            Pattern::Nothing => None,
            Pattern::Key { prefix, suffix, .. }
                if prefix.len() + element.len() + suffix.len() > KEY_BYTES =>
            {
                None
            }
            Pattern::Key { prefix, suffix, field } => {
                // Patterns name keys in the database of the sorted key.
                let database = StoredKey::parse(&self.key).database().unwrap_or_default();
                let key = key::stored(database, [&prefix[..], element, suffix].concat().into());
                match &self.last_read {
                    Some((last, entry)) if *last == key => {
                        entry.as_ref().and_then(|entry| named_value(entry, field.as_deref()))
                    }
                    _ => {
                        self.last_read = Some((key.clone(), None));
                        return Ok(Some(Step::Read(key)));
                    }
                }
            }
        };
        // Each element once is no more than the collection itself.
        if self.options.gets == [Pattern::Element] && *pattern == Pattern::Element {
            self.values.push(value);
            return Ok(None);
        }
        self.budget.add(value.as_ref().map_or(0, Bytes::len)).map_err(|_| {
            answer(format!("ERR the weights or results of SORT exceed {} MiB", ITEMS_REPLY_BYTES >> 20))
        })?;
        self.values.push(value);
        Ok(None)
    }

    /// Orders the elements by their weights, and keeps those that `LIMIT` selects.
    fn sort(&mut self) -> Result<(), WireError> {
        let (weights, elements, options) = (take(&mut self.values), &self.elements, &self.options);
        let weight = |rank: usize| match options.by {
            Pattern::Key { .. } => weights[rank].as_deref(),
            Pattern::Element | Pattern::Nothing => Some(&elements[rank][..]),
        };
        let directed = |order: Ordering| if options.descending { order.reverse() } else { order };
        let mut ranks: Vec<usize> = (0..elements.len()).collect();
        match options.by {
            Pattern::Nothing if options.descending => ranks.reverse(),
            Pattern::Nothing => {}
            _ if options.alpha => ranks.sort_by(|a, b| directed(weight(*a).cmp(&weight(*b)))),
            _ => {
                let scores = ranks.iter().map(|rank| weight(*rank).map_or(Some(0.0), parse_weight));
                let scores: Vec<f64> = (scores.collect::<Option<_>>())
                    .ok_or(WireError::answer("ERR One or more scores can't be converted into double"))?;
                ranks.sort_unstable_by(|a, b| {
                    directed(scores[*a].total_cmp(&scores[*b]).then_with(|| elements[*a].cmp(&elements[*b])))
                });
            }
        }
        self.elements =
            ranks[options.window(ranks.len())].iter().map(|rank| elements[*rank].clone()).collect();
        Ok(())
    }
}

/// The string, or the field of the hash. A copy, so that the rest of the value is freed.
fn named_value(entry: &Entry, field: Option<&[u8]>) -> Option<Bytes> {
    if field.is_none() && segments::is_long_string(entry) {
        return Collection::of(entry).map(|all| segments::join(&all).into());
    }
    let Some(field) = field else { return (!entry.typed).then(|| Bytes::copy_from_slice(&entry.bytes)) };
    let hash = Collection::of(entry).filter(|found| found.kind() == ValueType::Hash)?;
    hash.find(field).map(|(_, item)| Bytes::copy_from_slice(item.value))
}

/// Reads a weight as `strtod` in C does: up to a zero byte, after white space, and 0 for an empty text. −0 becomes 0.
fn parse_weight(text: &[u8]) -> Option<f64> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or(text);
    if text.is_empty() {
        return Some(0.0);
    }
    // `strtod` reports a subnormal number as out of range.
    Score::parse(text.trim_ascii_start()).filter(|number| !number.is_subnormal()).map(|number| number + 0.0)
}
