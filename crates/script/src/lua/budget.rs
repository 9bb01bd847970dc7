//! The time and memory that a script may still use. Once a limit is exceeded, every further check fails, so a script cannot catch the error
//! and go on.
//!
//! Lua can only be stopped between instructions, and an instruction's time grows with the size of its operands. So the budget
//! samples the interpreter's memory ([`Budget::sample`]). The growth between two samples bounds the size of the largest object.
//! The larger that bound, the more often the budget samples.

use crate::limits::{
    ANSWER_VALUES, COMMAND_TIME_MS, INLINE_OBJECT_BYTES, KEY_TIME_US, MEMORY_BYTES, SAMPLE_EVERY,
    STRING_BYTES, TIME_MS, UNPROTECTED_BYTES, UNWATCHED_BYTES,
};
use clockwise_commands::limits::ChangeLimits;
use mlua::{Error, HookTriggers, Lua, Result, VmState};
use rustix::time::{ClockId, clock_gettime};
use std::{
    cell::Cell,
    rc::Rc,
    time::{Duration, Instant},
};

/// The limit that a script has exceeded. Nothing of such a script is applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Excess {
    Time,
    Memory,
    Writes,
    Answer,
    /// An object is too large for the shard's thread. The script runs again on a worker.
    Inline,
    /// A command has ended the script, and has noted why.
    Ended,
}

impl Excess {
    /// The error for the client.
    pub(super) fn text(self) -> String {
        let what = match self {
            Excess::Time | Excess::Inline => {
                format!("took longer than {TIME_MS} ms, beside {COMMAND_TIME_MS} ms for its commands")
            }
            Excess::Memory => format!("needs more than {} MiB", MEMORY_BYTES >> 20),
            Excess::Writes => {
                format!("writes too many bytes (at most {} MiB)", ChangeLimits::LARGE.work >> 20)
            }
            Excess::Ended => "was cut off".to_owned(),
            Excess::Answer => {
                format!("answers too much (at most {} MiB and {ANSWER_VALUES} values)", STRING_BYTES >> 20)
            }
        };
        format!("ERR the script {what}; nothing of it was applied")
    }
}

/// The time that the scripts of a read-modify-write have left.
#[derive(Clone, Copy, Default)]
pub(super) struct TimeLeft {
    /// CPU time.
    pub(super) own: Duration,
    /// The time of commands that does not count against `own`.
    pub(super) commands: Duration,
    /// What further keys can add to `own`.
    pub(super) keys: Duration,
}

impl TimeLeft {
    /// Combines each part with that of `other`.
    pub(super) fn zip(self, other: TimeLeft, combine: fn(Duration, Duration) -> Duration) -> TimeLeft {
        TimeLeft {
            own: combine(self.own, other.own),
            commands: combine(self.commands, other.commands),
            keys: combine(self.keys, other.keys),
        }
    }
}

/// The limits of the running script on time and memory, and which of them it has exceeded.
#[derive(Default)]
pub(super) struct Budget {
    /// When the script has to end, in CPU time of the thread.
    deadline: Cell<Duration>,
    /// The deadline cannot pass before this instant. Checked first, because reading the CPU time is slower.
    sure_until: Cell<Option<Instant>>,
    /// See [`TimeLeft::commands`].
    command_time: Cell<Duration>,
    /// See [`TimeLeft::keys`].
    key_time: Cell<Duration>,
    excess: Cell<Option<Excess>>,
    /// The script runs on a worker, where its objects may be large.
    pub(super) is_on_worker: Cell<bool>,
    /// The memory of the interpreter at the last sample.
    used_bytes: Cell<usize>,
    /// An approximate upper bound on the size of the script's strings and tables.
    largest_bytes: Cell<usize>,
    /// Instructions between two samples.
    interval: Cell<u32>,
    /// Bytes of unfinished strings that Rust functions such as `gsub` hold while they call back into the script.
    outside_bytes: Cell<usize>,
}

impl Budget {
    /// Begins a run that may use `left` of CPU time, counted from `began`, a reading of [`thread_cpu_time`]. `text_bytes` is the length of
    /// the source, which bounds the size of its constants.
    pub(super) fn begin(
        self: &Rc<Self>,
        lua: &Lua,
        (began, left): (Duration, TimeLeft),
        text_bytes: usize,
    ) -> Result<()> {
        self.deadline.set(began + left.own);
        self.command_time.set(left.commands);
        self.key_time.set(left.keys);
        self.sure_until.set(Some(Instant::now() + left.own));
        self.excess.set(None);
        self.used_bytes.set(lua.used_memory());
        self.largest_bytes.set(text_bytes);
        self.outside_bytes.set(0);
        self.sample(lua)
    }

    pub(super) fn left(&self) -> TimeLeft {
        TimeLeft {
            own: self.deadline.get().saturating_sub(thread_cpu_time()),
            commands: self.command_time.get(),
            keys: self.key_time.get(),
        }
    }

    /// Runs a command, or converts the arguments or the answer. That uses the time for commands first.
    pub(super) fn as_command<T>(&self, act: impl FnOnce() -> T) -> T {
        let (began, granted) = (Instant::now(), self.command_time.take());
        self.deadline.set(self.deadline.get() + granted);
        let sure_until = self.sure_until.get();
        let result = act();
        self.command_time.set(granted.saturating_sub(began.elapsed()));
        self.deadline.set(self.deadline.get() - self.command_time.get());
        self.sure_until.set(sure_until);
        result
    }

    /// The script has used so many further keys.
    pub(super) fn earn(&self, keys: usize) {
        let earned = Duration::from_micros(KEY_TIME_US * keys as u64).min(self.key_time.get());
        self.key_time.set(self.key_time.get() - earned);
        self.deadline.set(self.deadline.get() + earned);
    }

    /// The growth of the memory from `used_before` consists of objects of at most this size.
    pub(super) fn explain_growth(&self, used_before: usize, lua: &Lua, largest_bytes: usize) {
        self.used_bytes.set(self.used_bytes.get() + lua.used_memory().saturating_sub(used_before));
        self.largest_bytes.set(self.largest_bytes.get().max(largest_bytes));
    }

    /// The limit that was exceeded first, if any. Also checks the time.
    pub(super) fn excess(&self) -> Option<Excess> {
        self.check().err().and(self.excess.get())
    }

    /// Whether the script has been told to end.
    pub(super) fn is_over(&self) -> bool {
        self.excess.get().is_some()
    }

    /// Ends the script. Returns the error to raise.
    pub(super) fn exceed(&self, excess: Excess) -> Error {
        self.excess.set(self.excess.get().or(Some(excess)));
        Error::runtime("the script has exceeded a limit")
    }

    /// Fails if the script has to end.
    pub(super) fn check(&self) -> Result<()> {
        if let Some(excess) = self.excess.get() {
            return Err(self.exceed(excess));
        }
        let now = Instant::now();
        if self.sure_until.get().is_some_and(|until| now < until) {
            return Ok(());
        }
        let left = self.deadline.get().saturating_sub(thread_cpu_time());
        self.sure_until.set(Some(now + left));
        if left.is_zero() { Err(self.exceed(Excess::Time)) } else { Ok(()) }
    }

    /// Samples the memory, then calls [`Budget::check`]. For use after any step that may have created a large object.
    pub(super) fn sample(self: &Rc<Self>, lua: &Lua) -> Result<()> {
        let used_bytes = lua.used_memory();
        let grown_bytes = used_bytes.saturating_sub(self.used_bytes.replace(used_bytes));
        let largest_bytes = self.largest_bytes.get().max(grown_bytes);
        self.largest_bytes.set(largest_bytes);
        if largest_bytes > INLINE_OBJECT_BYTES && !self.is_on_worker.get() {
            return Err(self.exceed(Excess::Inline));
        }
        let interval = SAMPLE_EVERY.iter().find(|(most, _)| largest_bytes <= *most).map_or(1, |row| row.1);
        if self.interval.replace(interval) != interval {
            self.arm(lua)?;
        }
        self.check()
    }

    /// Sets the running coroutine's hook to the current interval. Each coroutine counts its own instructions.
    pub(super) fn arm(self: &Rc<Self>, lua: &Lua) -> Result<()> {
        let (budget, triggers) = (Rc::clone(self), HookTriggers::new());
        lua.set_global_hook(triggers.every_nth_instruction(self.interval.get()), move |lua, _| {
            budget.sample(lua).map(|()| VmState::Continue)
        })
    }

    /// An approximate upper bound on the size of the script's strings and tables.
    pub(super) fn largest_bytes(&self) -> usize {
        self.largest_bytes.get()
    }

    /// Whether a loop ends soon even if each of its steps reads the largest object.
    pub(super) fn is_short(&self, steps: usize) -> bool {
        steps.saturating_mul(self.largest_bytes.get().max(SAMPLE_EVERY[0].0)) <= UNWATCHED_BYTES
    }

    /// How long a string outside of the interpreter may become.
    pub(super) fn free_string_bytes(&self) -> usize {
        STRING_BYTES.saturating_sub(self.outside_bytes.get())
    }

    /// Runs `act`, a call back into the script, and meanwhile counts `bytes` as held outside of the interpreter.
    pub(super) fn holding<T>(&self, bytes: usize, act: impl FnOnce() -> T) -> T {
        let before = self.outside_bytes.replace(self.outside_bytes.get() + bytes);
        let result = act();
        self.outside_bytes.set(before);
        result
    }
}

/// Runs `convert`, which makes Lua values from so many bytes and runs no code of the script. With a limit on memory, `mlua` protects each
/// allocation with two new closures. A small conversion far from the limit can do without.
pub(super) fn converting<T>(lua: &Lua, bytes: usize, convert: impl FnOnce() -> Result<T>) -> Result<T> {
    if bytes > UNPROTECTED_BYTES || lua.used_memory() > MEMORY_BYTES / 4 {
        return convert();
    }
    let limit = lua.set_memory_limit(0)?;
    let result = convert();
    lua.set_memory_limit(limit).and(result)
}

/// The CPU time of this thread. Unlike wall time, it does not charge a script for the load of other programs.
pub(super) fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}
