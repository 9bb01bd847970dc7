//! Commands on collections that are too large for one atomic change, as steps of the client's server.
//!
//! [`LargeSteps`] runs a command that knows only whole values. It turns a read that finds a root into a [`WholeRead`], and
//! a write of a large collection into a load of its pages.

mod each_key;
mod load;
mod parts;
mod pieces;
mod scattered;
mod search;
mod task;
mod whole;

#[cfg(test)]
mod tests;

pub use task::WholeReply;
pub use whole::{ReadProgress, WholeRead};

use crate::{
    Change, ChangeResult, Step, StepOutcome, Steps,
    limits::{REPLACED_READS, SHARD_VALUE_BYTES},
};
use alloc::{boxed::Box, collections::BTreeMap};
use bytes::Bytes;
use clockwise_core::{change::Entry, key, pages::generation_of, slot::Slot};
use clockwise_wire::{error::WireError, resp::Reply};
use load::Load;
use parts::Parts;
use task::Task;

#[derive(Debug)]
enum Plan {
    Command(Task),
    Transaction(Box<Parts>),
}

/// What the present step is for.
#[derive(Debug)]
enum Stage {
    /// It is a step of the command, or there is none yet.
    Command,
    /// A read of the command, which may find a root.
    Get(Bytes),
    /// The command begins with the pages of this root, which a newer sibling hides.
    Hidden(Bytes, Entry),
    Fetch(Bytes, Box<WholeRead>),
    Load(Box<Load>),
}

/// A command in steps, for values of any size.
#[derive(Debug)]
pub struct LargeSteps {
    plan: Plan,
    stage: Stage,
    /// Random. `None`: the cluster allows no pages.
    seed: Option<u128>,
    /// For a key and the digest of its whole value: the digest of the root, which is what the proposer compares.
    digests: BTreeMap<(Bytes, u128), u128>,
    /// How often a collection was replaced while it was read.
    replaced: usize,
    /// The size of the collections that the command has read or will write.
    large_bytes: usize,
    /// The present step is a change that clients can see.
    is_writing: bool,
    has_written: bool,
}

impl LargeSteps {
    fn with(plan: Plan, large_bytes: usize) -> LargeSteps {
        LargeSteps {
            plan,
            stage: Stage::Command,
            seed: None,
            digests: BTreeMap::new(),
            replaced: 0,
            large_bytes,
            is_writing: false,
            has_written: false,
        }
    }

    /// A command that always goes in steps.
    pub fn new(steps: Steps) -> LargeSteps {
        // A short payload may be a large collection that is compressed.
        let bytes = if matches!(steps, Steps::Restore(_)) {
            steps.memory_bytes().max(SHARD_VALUE_BYTES + 1)
        } else {
            0
        };
        LargeSteps::with(Plan::Command(Task::steps(steps)), bytes)
    }

    /// A reply that needs the whole value of a stored key.
    pub fn read(key: Bytes, reply: Box<dyn WholeReply>) -> LargeSteps {
        LargeSteps::with(Plan::Command(Task::Read { key, reply }), 0)
    }

    /// A reply that needs the collection of a root that a newer sibling of its stored key hides.
    pub fn read_hidden(key: Bytes, root: Entry, reply: Box<dyn WholeReply>) -> LargeSteps {
        // A batch on the key itself might seal it (rule R51).
        let unused = key::temporary(Slot::of(&key).number(), 0);
        LargeSteps { stage: Stage::Hidden(unused, root), ..LargeSteps::read(key, reply) }
    }

    /// The steps for a change of a stored key that was [too large](ChangeResult::TooLarge). `None`: it must be atomic,
    /// or cannot be divided. `wall_ms`: the wall clock in milliseconds.
    pub fn instead_of(key: &Bytes, change: Change, wall_ms: u64) -> Option<LargeSteps> {
        // Without a worker between them, the steps of a server that is alone would leave no time for other clients.
        let bytes = change.value_bytes().max(SHARD_VALUE_BYTES + 1);
        let plan = match change {
            Change::Transaction(changes) => Plan::Transaction(Box::new(Parts::new(key, changes, wall_ms))),
            change => Plan::Command(Task::instead_of(key, change, wall_ms)?),
        };
        Some(LargeSteps::with(plan, bytes))
    }

    /// Lets the command store collections in pages. `seed`: a random number, which names them while they are loaded.
    pub fn with_pages(self, seed: u128) -> LargeSteps {
        LargeSteps { seed: Some(seed), ..self }
    }

    /// Whether a write that clients can see was applied, so that the command cannot be refused any more.
    pub fn has_written(&self) -> bool {
        self.has_written
    }

    /// About how much memory the command will have when the collection that it is reading is complete. 0: it reads none.
    pub fn expected_bytes(&self) -> usize {
        let Stage::Fetch(_, read) = &self.stage else { return 0 };
        self.plan_bytes() + read.expected_bytes()
    }

    /// Whether [`LargeSteps::next`], or encoding its reply, may take too long for a thread that serves other clients.
    pub fn is_slow(&self) -> bool {
        self.large_bytes > SHARD_VALUE_BYTES
    }

    /// Memory of the values that have been read.
    pub fn memory_bytes(&self) -> usize {
        let stage = match &self.stage {
            Stage::Command | Stage::Get(_) | Stage::Hidden(..) => 0,
            Stage::Fetch(_, read) => read.memory_bytes(),
            Stage::Load(load) => load.memory_bytes(),
        };
        stage + self.plan_bytes()
    }

    fn plan_bytes(&self) -> usize {
        match &self.plan {
            Plan::Command(task) => task.memory_bytes(),
            Plan::Transaction(parts) => parts.memory_bytes(),
        }
    }

    /// The command that gets the next outcome. `None`: a piece of a transaction does.
    fn task(&self) -> Option<&Task> {
        match &self.plan {
            Plan::Command(task) => Some(task),
            Plan::Transaction(parts) => parts.task(),
        }
    }

    /// Takes the outcome of the last step, and returns the next step.
    pub fn next(&mut self, outcome: StepOutcome) -> Step {
        if let StepOutcome::Changed(result) = &outcome {
            let is_applied = !matches!(result, ChangeResult::TooLarge(_));
            // A pop goes on only after a step that has changed nothing.
            let is_pop = matches!(self.plan, Plan::Command(Task::Steps { steps: Steps::Pop(_), .. }));
            self.has_written |= self.is_writing && is_applied && !is_pop;
        }
        let step = self.try_next(outcome).unwrap_or_else(|failure| {
            let reply = Reply::from(&failure);
            match &mut self.plan {
                Plan::Command(_) if self.has_written => {
                    Step::Reply(pieces::in_part(failure.text().as_bytes()))
                }
                Plan::Command(_) => Step::Reply(reply),
                // As in Redis, a failed command does not stop the others.
                Plan::Transaction(_) => self.next(StepOutcome::Changed(reply.into())),
            }
        });
        self.is_writing = matches!(&step, Step::Change(_, change) if !change.is_repeatable());
        step
    }

    fn try_next(&mut self, outcome: StepOutcome) -> Result<Step, WireError> {
        match (core::mem::replace(&mut self.stage, Stage::Command), outcome) {
            (Stage::Get(key), StepOutcome::Value(Some(root))) if generation_of(&root).is_some() => {
                let (read, change) = match self.task().and_then(Task::lookup) {
                    Some(args) => WholeRead::begin_lookup(&root, args)?,
                    None => WholeRead::begin(&root)?,
                };
                self.large_bytes += read.expected_bytes();
                Ok(self.fetch(key, Box::new(read), change))
            }
            (Stage::Hidden(key, root), _) => {
                let (read, change) = WholeRead::begin_hidden(&root)?;
                self.large_bytes += read.expected_bytes();
                Ok(self.fetch(key, Box::new(read), change))
            }
            (Stage::Fetch(key, mut read), StepOutcome::Changed(result)) => match read.on_result(result)? {
                ReadProgress::Ask(change) => {
                    self.large_bytes = self.large_bytes.max(read.expected_bytes());
                    Ok(self.fetch(key, read, change))
                }
                ReadProgress::Replaced if self.replaced == REPLACED_READS => Err(WireError::answer(
                    "TRYAGAIN other clients replace the collection faster than it can be read",
                )),
                ReadProgress::Replaced => {
                    self.replaced += 1;
                    self.stage = Stage::Get(key.clone());
                    Ok(Step::Read(key))
                }
                ReadProgress::Whole { value, root } => {
                    drop(read);
                    self.note_root(&key, &value, &root);
                    self.command(StepOutcome::Value(Some(value)))
                }
            },
            (Stage::Load(_), StepOutcome::Changed(ChangeResult::Reply(Reply::Error(text)))) => {
                self.command(StepOutcome::Changed(ChangeResult::error(text)))
            }
            (Stage::Load(load), _) => Ok(self.load(load)),
            (_, outcome) => self.command(outcome),
        }
    }

    fn fetch(&mut self, key: Bytes, read: Box<WholeRead>, change: Change) -> Step {
        self.stage = Stage::Fetch(key.clone(), read);
        Step::Change(key, change)
    }

    fn load(&mut self, mut load: Box<Load>) -> Step {
        match load.next_pages() {
            Some(step) => {
                self.stage = Stage::Load(load);
                step
            }
            None => load.finish(),
        }
    }

    fn note_root(&mut self, key: &Bytes, value: &Entry, root: &Entry) {
        if self.task().is_some_and(Task::compares_values) {
            self.digests.insert((key.clone(), value.digest()), root.digest());
        }
    }

    /// Passes an outcome to the command, and translates its next step.
    fn command(&mut self, outcome: StepOutcome) -> Result<Step, WireError> {
        let step = match &mut self.plan {
            Plan::Command(task) => task.next(outcome),
            Plan::Transaction(parts) => parts.next(outcome),
        };
        // Many small values add up. The other commands hold few, or must not pay for a thread with each small step.
        if !matches!(&self.plan, Plan::Command(Task::Steps { steps, .. }) if !matches!(steps, Steps::Derive(_)))
        {
            self.large_bytes = self.large_bytes.max(self.plan_bytes());
        }
        match step {
            Step::Read(key) if self.task().is_some_and(Task::needs_items) => {
                self.stage = Stage::Get(key.clone());
                Ok(Step::Read(key))
            }
            Step::Change(key, change) => self.write(key, change),
            step => Ok(step),
        }
    }

    fn write(&mut self, key: Bytes, mut change: Change) -> Result<Step, WireError> {
        if let Change::Transaction(changes) = &mut change
            && let Some(Change::IfUnchanged { digest: Some(digest) }) = changes.first_mut()
            && let Some(root) = self.digests.get(&(key.clone(), *digest))
        {
            *digest = *root;
        }
        let is_command = self.task().is_some();
        let Some(value) = load::large_value(&change).filter(|_| is_command) else {
            return Ok(Step::Change(key, change));
        };
        let Some(seed) = &mut self.seed else {
            return load::check_inline(&value).map(|()| Step::Change(key, change));
        };
        *seed = seed.wrapping_add(1);
        let load = Load::new(key.clone(), change, &value, *seed)?;
        self.note_root(&key, &value, &Entry { bytes: load.root(), ..value.clone() });
        Ok(self.load(Box::new(load)))
    }
}
