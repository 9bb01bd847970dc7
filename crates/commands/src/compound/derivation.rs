//! The steps of commands that derive a collection from others: `SINTER`, `ZUNIONSTORE`, `ZRANGESTORE` and their relatives.
//!
//! The sources are read one after another. Then the result is answered, or written to the destination.

use super::{
    algebra::{Combination, Formula, PortionEnd},
    set_entry,
    sources::{Extent, SourceOrder},
};
use crate::{
    Change, Draft, Keys, Step, StepOutcome,
    collection::{Collection, Root, ValueType, wrong_type},
    reply::{integer, ok},
    sketch::{Sketch, SketchUnion},
};
use bytes::Bytes;
use clockwise_core::{changes::change::Entry, records::slot::Slot};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// How the result follows from the sources.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Recipe {
    Combine(Formula),
    Select(Selection),
    /// The union of HyperLogLogs: counted, or merged into the destination, which is also the first source.
    Sketches,
    /// A command on sorted sets with wrong options. Redis reports a source of the wrong type first.
    Invalid(WireError),
}

/// A part of the only source.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) function: SelectFn,
    pub(crate) args: Args,
}

pub(crate) type SelectFn = fn(&Args, &Draft) -> Result<Collection, WireError>;

impl Selection {
    pub(crate) fn of(&self, source: &Draft) -> Result<Collection, WireError> {
        (self.function)(&self.args, source)
    }
}

impl PartialEq for Selection {
    /// The arguments begin with the name, which determines the function.
    fn eq(&self, other: &Selection) -> bool {
        self.args == other.args
    }
}

/// A command that derives a collection from others, with its progress.
#[derive(Clone, PartialEq, Debug)]
pub struct Derivation {
    args: Args,
    sources: Keys,
    destination: Option<Bytes>,
    recipe: Recipe,
    progress: Progress,
}

/// No weight or score is NaN.
impl Eq for Derivation {}

#[derive(Clone, PartialEq, Debug, Default)]
struct Progress {
    order: SourceOrder,
    combination: Combination,
    sketches: SketchUnion,
    /// The result of a selection, until it is written.
    selected: Option<Collection>,
    /// The number of members that the write stores.
    stored: usize,
}

impl Progress {
    /// Takes the value of the current one of `count` sources. A missing key counts as empty.
    fn add(&mut self, value: Option<Entry>, formula: &Formula, count: usize) -> Result<(), WireError> {
        check_type(value.as_ref(), formula.kind)?;
        if let Some(root) = value.as_ref().and_then(Root::of) {
            self.order.defer(root.len());
            return Ok(());
        }
        let source = value
            .as_ref()
            .map_or(Some(Collection::empty(formula.kind)), Collection::of)
            .ok_or_else(wrong_type)?;
        let index = self.order.current(count).expect("it was read");
        let len = self.order.take(&source, formula.operation, count);
        self.combination.add(source, formula.weights.get(index).copied().unwrap_or(1.0), (len, index));
        Ok(())
    }
}

impl Derivation {
    pub(crate) fn new(args: Args, sources: Keys, destination: Option<Bytes>, recipe: Recipe) -> Derivation {
        Derivation { args, sources, destination, recipe, progress: Progress::default() }
    }

    pub(crate) fn keys_mut(&mut self) -> impl Iterator<Item = &mut Bytes> {
        self.sources.iter_mut().chain(&mut self.destination)
    }

    /// The first key and the arguments, if the command only reads, and has several keys that are all in one slot.
    pub(crate) fn as_read_of_slot(&self) -> Option<(&Bytes, &Args)> {
        let (first, rest) =
            self.sources.split_first().filter(|(_, rest)| !rest.is_empty() && !self.writes())?;
        let slot = Slot::of(first);
        rest.iter().all(|key| Slot::of(key) == slot).then_some((first, &self.args))
    }

    /// The source and the selection. That first runs at the proposer of the source, where it reads only the pages that it needs.
    pub(crate) fn selection_in_pages(&self) -> Option<(&Bytes, &Selection)> {
        match &self.recipe {
            Recipe::Select(selection) => Some((&self.sources[0], selection)),
            _ => None,
        }
    }

    /// Makes the next step store the result of that selection.
    pub(crate) fn take_selected(&mut self, selected: Collection) {
        self.progress.selected = Some(selected);
    }

    /// Whether the source that is read next is also written.
    pub(crate) fn reads_destination(&self) -> bool {
        self.current_source() == self.destination.as_ref()
    }

    /// See [`Steps::extent`](super::Steps::extent).
    pub(super) fn extent(&self) -> Extent<'_> {
        match &self.recipe {
            Recipe::Combine(formula) => self.progress.order.extent(formula.operation, self.sources.len()),
            Recipe::Select(_) => Extent::Whole,
            Recipe::Sketches | Recipe::Invalid(_) => Extent::Root,
        }
    }

    fn current_source(&self) -> Option<&Bytes> {
        self.progress.order.current(self.sources.len()).map(|index| &self.sources[index])
    }

    pub(crate) fn writes(&self) -> bool {
        self.destination.is_some()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.sources.len() * size_of::<Bytes>()
            + self.progress.combination.memory_bytes()
            + self.progress.sketches.memory_bytes()
    }

    pub(crate) fn next(&mut self, outcome: StepOutcome) -> Step {
        self.try_next(outcome).unwrap_or_else(|error| Step::Reply(Reply::from(&error)))
    }

    fn try_next(&mut self, outcome: StepOutcome) -> Result<Step, WireError> {
        match outcome {
            StepOutcome::Begun => {}
            StepOutcome::Value(value) => match &self.recipe {
                Recipe::Select(selection) => self.take_selected(selection.of(&Draft::new(value, 0))?),
                Recipe::Sketches => self.add_sketch(&Sketch::of(value.as_ref())?)?,
                Recipe::Combine(formula) => self.progress.add(value, formula, self.sources.len())?,
                Recipe::Invalid(_) => {
                    check_type(value.as_ref(), ValueType::SortedSet)?;
                    self.progress.order.skip();
                }
            },
            StepOutcome::Changed(_) if self.recipe == Recipe::Sketches => return Ok(Step::Reply(ok())),
            StepOutcome::Changed(_) => return Ok(Step::Reply(integer(self.progress.stored))),
        }
        if let Some(selected) = self.progress.selected.take() {
            return Ok(self.store(selected));
        }
        let has_all = self.current_source().is_none();
        let portion = match &self.recipe {
            Recipe::Combine(formula) => self.progress.combination.advance(formula, has_all)?,
            Recipe::Invalid(error) if has_all => return Err(error.clone()),
            Recipe::Sketches if has_all => match self.destination.clone() {
                Some(key) => {
                    return Ok(Step::Change(key, Change::MergeSketch(self.progress.sketches.encode())));
                }
                None => PortionEnd::Reply(Reply::Integer(self.progress.sketches.count())),
            },
            Recipe::Invalid(_) | Recipe::Select(_) | Recipe::Sketches => PortionEnd::NeedsSource,
        };
        Ok(match portion {
            PortionEnd::NeedsSource => Step::Read(self.current_source().expect("a source is left").clone()),
            PortionEnd::Paused => Step::Pause,
            PortionEnd::Reply(reply) => Step::Reply(reply),
            PortionEnd::Collection(result) => self.store(result),
        })
    }

    fn add_sketch(&mut self, sketch: &Sketch) -> Result<(), WireError> {
        match self.reads_destination() {
            // The last step merges into it.
            true => drop(sketch.registers()?),
            false => self.progress.sketches.add(sketch)?,
        }
        self.progress.order.skip();
        Ok(())
    }

    /// Replaces the destination, whatever its type and expiry. An empty result deletes the destination.
    fn store(&mut self, result: Collection) -> Step {
        self.progress = Progress { stored: result.len(), ..Progress::default() };
        let change =
            if result.is_empty() { Change::Delete } else { set_entry(result.into_entry(None), None) };
        Step::Change(
            self.destination.clone().expect("only commands with a destination make a collection"),
            change,
        )
    }
}

/// Checks a source for a result of this type. Commands on sorted sets also take sets.
fn check_type(value: Option<&Entry>, kind: ValueType) -> Result<(), WireError> {
    let fits = value.is_none_or(|entry| [kind, ValueType::Set].contains(&ValueType::of(entry)));
    if fits { Ok(()) } else { Err(wrong_type()) }
}
