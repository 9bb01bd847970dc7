//! The interpreter of a thread, and a run with its limits.
//!
//! | file | task |
//! |---|---|
//! | `budget` | the time and the memory that a script may still spend |
//! | `worker` | a second thread for scripts with large objects |
//! | `guards.lua` | keeps the C functions of Lua within the budget |
//! | `prelude.lua` | what scripts see: global functions, libraries, `redis` |
//! | `native` | Rust functions that these two Lua files call |
//! | `raised` | the errors of `redis.call` and the like |
//! | `call` | `redis.call`: commands on the keys of the script |
//! | `view` | lends the keys of the slot to the interpreter |
//! | `convert` | replies as Lua values, and the other way round |
//! | `json`, `msgpack`, `structs`, `bits` | the libraries `cjson`, `cmsgpack`, `struct` and `bit` |
//! | `arguments` | the arguments of these libraries' functions |
//! | `strings`, `pattern` | `string.find` and its relatives |
//! | `header` | the first line of a script: `#!lua` |
//! | `log` | `redis.log` |
//! | `number` | numbers as text |
//! | `random` | `math.random` |

mod arguments;
mod bits;
mod budget;
mod call;
mod convert;
mod header;
mod json;
mod log;
mod msgpack;
mod native;
mod number;
mod pattern;
mod raised;
mod random;
#[cfg(test)]
mod slot_tests;
mod strings;
mod structs;
#[cfg(test)]
mod tests;
mod view;
mod worker;

use crate::{
    digest,
    limits::{
        COMMAND_TIME_MS, COMPILED, COMPILED_BYTES, ELEMENT_BYTES, ERROR_CHARS, KEPT_BYTES, KEYS_TIME_MS,
        LATE_TIME_MS, LEAST_TIME_MS, LEFT_BYTES, LEFT_OBJECT_BYTES, MEMORY_BYTES, SHORT_TIME_MS,
        START_TIME_US, TIME_MS,
    },
};
use budget::{Budget, Excess, TimeLeft, thread_cpu_time};
use bytes::Bytes;
use call::Running;
use clockwise_commands::{
    ChangeResult, Exceeded, Fault, Script, ScriptEnd, ScriptState, limits::ChangeLimits,
};
use clockwise_core::changes::change::{NoKeys, View};
use clockwise_policy::User;
use header::Header;
use mlua::{
    Error, FromLuaMulti, Function, IntoLuaMulti, Lua, LuaOptions, LuaString, RegistryKey, Result, StdLib,
    Table, Value, chunk::ChunkMode,
};
use random::Random;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    time::{Duration, Instant},
};

/// The name of a script in error messages.
const NAME: &str = "user_script";

/// A result whose error is the answer to the client.
type Answered<T> = std::result::Result<T, String>;

/// What a script has answered and done.
type Ran = std::result::Result<(ChangeResult, ScriptState), ScriptEnd>;

thread_local! {
    static INTERPRETER: RefCell<Option<Interpreter>> = const { RefCell::new(None) };
    /// The remaining CPU time for the scripts of this read-modify-write.
    static LEFT: Cell<TimeLeft> = Cell::default();
    /// The part of the full time that these scripts get only as a large change. `None` once they are one, or have used it.
    static WITHHELD: Cell<Option<TimeLeft>> = const { Cell::new(None) };
    /// The last script that has needed that part. For a second it asks for it at once. Not for longer: another server may run it then.
    static LONG: RefCell<Option<(Bytes, Instant)>> = const { RefCell::new(None) };
    /// Whether these scripts have got their full time, and none has failed for lack of it.
    static IS_IN_TIME: Cell<bool> = const { Cell::new(false) };
    /// The current step of the thread, and whether a script has run out of time in that step.
    static STEP: Cell<(u64, bool)> = const { Cell::new((0, false)) };
    static WORKERS: RefCell<worker::Workers> = RefCell::default();
    /// The last script that had large objects. It goes straight to the worker.
    static LARGE: RefCell<Option<Bytes>> = const { RefCell::new(None) };
}

/// Like [`begin`], with less time if a script of this step has run out of time.
pub(crate) fn begin_in(step: u64) {
    begin();
    match STEP.get() == (step, true) {
        true => {
            LEFT.set(TimeLeft { own: Duration::from_millis(LATE_TIME_MS), ..TimeLeft::default() });
            IS_IN_TIME.set(false);
            WITHHELD.set(None);
        }
        false => STEP.set((step, false)),
    }
}

/// Resets the budgets of time and log lines, for the scripts of the next read-modify-write.
pub(crate) fn begin() {
    IS_IN_TIME.set(true);
    let beyond = |less_ms: u64| {
        let part = |ms: u64| Duration::from_millis(ms - less_ms);
        TimeLeft { own: part(TIME_MS), commands: part(COMMAND_TIME_MS), keys: part(KEYS_TIME_MS) }
    };
    LEFT.set(beyond(0));
    WITHHELD.set(Some(beyond(SHORT_TIME_MS)));
    log::begin();
}

/// See [`crate::run`].
pub(crate) fn run(script: &Script, state: &ScriptState, view: &dyn View) -> Ran {
    let (before, step) = (LEFT.get().own, STEP.get());
    let result = run_short_or_long(script, state, view)?;
    let left = LEFT.get();
    if result.is_ok() || !left.own.is_zero() {
        let refund =
            before.saturating_sub(left.own).min(Duration::from_micros(START_TIME_US)).min(left.commands);
        LEFT.set(TimeLeft { own: left.own + refund, commands: left.commands - refund, ..left });
    } else if IS_IN_TIME.replace(false) && before < Duration::from_millis(LEAST_TIME_MS) {
        // No script is to blame, so the pieces get their full time.
        STEP.set(step);
        return Err(ScriptEnd::Exceeds(Exceeded::ScriptMs(TIME_MS)));
    } else if state.fails_with_transaction() {
        return Err(ScriptEnd::Exceeds(Exceeded::ScriptMs(TIME_MS)));
    }
    result.unwrap_or_else(|error| Err(ScriptEnd::Error(error)))
}

/// See [`crate::check`].
pub(crate) fn check(text: Bytes) -> Answered<()> {
    with(&text.clone(), &NoKeys, TimeLeft::default(), move |interpreter, _| interpreter.check(&text))
}

/// Runs a script within a short time. If that is not enough, the script runs again with the full time, as a large change (rule R58).
fn run_short_or_long(
    script: &Script,
    state: &ScriptState,
    view: &dyn View,
) -> std::result::Result<Answered<Ran>, ScriptEnd> {
    let run = |withheld| {
        let (own, start) = (script.clone(), state.clone());
        with(&script.text, view, withheld, move |interpreter, view| {
            interpreter.run(&own, start.clone(), view)
        })
    };
    let Some(withheld) = WITHHELD.get() else { return Ok(run(TimeLeft::default())) };
    let (full, step) = (LEFT.get(), STEP.get());
    let was_long = LONG.with_borrow(|long| {
        long.as_ref().is_some_and(|(text, at)| *text == script.text && at.elapsed().as_secs() == 0)
    });
    if !was_long {
        LEFT.set(full.zip(withheld, Duration::saturating_sub));
        let (result, left) = (run(withheld), LEFT.get());
        if WITHHELD.get().is_none() {
            return Ok(result);
        }
        if !left.own.is_zero() {
            LEFT.set(left.zip(withheld, Duration::saturating_add));
            return Ok(result);
        }
        LEFT.set(full);
        STEP.set(step);
        // Earlier scripts may have left it too little.
        if full.own > withheld.own + Duration::from_millis(SHORT_TIME_MS / 2) {
            LONG.set(Some((Bytes::copy_from_slice(&script.text), Instant::now())));
        }
    }
    if state.is_in_round() {
        return Err(ScriptEnd::Exceeds(Exceeded::ScriptMs(TIME_MS)));
    }
    view.begin_long_run().map_err(|_| ScriptEnd::Fault(Fault::Unavailable))?;
    WITHHELD.set(None);
    let (began, result) = (thread_cpu_time(), run(TimeLeft::default()));
    let is_long =
        LEFT.get().own.is_zero() || thread_cpu_time() >= began + Duration::from_millis(SHORT_TIME_MS);
    LONG.set(is_long.then(|| (Bytes::copy_from_slice(&script.text), Instant::now())));
    Ok(result)
}

/// Runs `act` for the script `text` within the limits: on this thread, or on its worker if the script has large objects.
/// A worker that cannot be stopped gets the `withheld` time too, so that it is abandoned only once.
fn with<T, A>(text: &Bytes, view: &dyn View, withheld: TimeLeft, act: A) -> Answered<T>
where
    T: Send + 'static,
    A: Fn(&mut Interpreter, &dyn View) -> Answered<T> + Send + 'static,
{
    let left = LEFT.get();
    if left.own.is_zero() {
        return Err(Excess::Time.text());
    }
    let was_large = LARGE.with_borrow(|large| large.as_ref() == Some(text));
    let inline = (!was_large).then(|| attempt(text.len(), left, false, |interpreter| act(interpreter, view)));
    let (result, left) = match inline {
        Some((Err(Excess::Inline), _)) | None => {
            LARGE.set(Some(Bytes::copy_from_slice(text)));
            let text_bytes = text.len();
            let job = move |view: &dyn View| {
                log::begin();
                attempt(text_bytes, left, true, |interpreter| act(interpreter, view))
            };
            let done = WORKERS.with_borrow_mut(|workers| {
                workers.run(left.zip(withheld, Duration::saturating_add), view, job)
            });
            done.unwrap_or_else(|| {
                WITHHELD.set(None);
                (Err(Excess::Time), TimeLeft::default())
            })
        }
        Some(done) => done,
    };
    LEFT.set(left);
    if left.own.is_zero() {
        STEP.set((STEP.get().0, true));
    }
    result.unwrap_or_else(|excess| Err(excess.text()))
}

/// Runs `act` with the interpreter of this thread. Also returns the remaining time. Creating the interpreter and
/// cleaning it up count as time of the script.
fn attempt<T>(
    text_bytes: usize,
    left: TimeLeft,
    is_on_worker: bool,
    act: impl Fn(&mut Interpreter) -> Answered<T>,
) -> (std::result::Result<Answered<T>, Excess>, TimeLeft) {
    let began = thread_cpu_time();
    INTERPRETER.with_borrow_mut(|kept| {
        let unable = |error| format!("ERR no interpreter for scripts: {error}");
        let mut interpreter = match kept.take().map_or_else(Interpreter::new, Ok) {
            Ok(interpreter) => interpreter,
            Err(error) => return (Ok(Err(unable(error))), left),
        };
        let budget = Rc::clone(&interpreter.state.budget);
        budget.is_on_worker.set(is_on_worker);
        let begun = budget.begin(&interpreter.lua, (began, left), text_bytes).map_err(unable);
        let result = begun.and_then(|()| act(&mut interpreter));
        if let Some(excess) = budget.excess().filter(|excess| *excess != Excess::Ended) {
            drop(interpreter);
            return (Err(excess), budget.left());
        }
        *kept = interpreter.cleaned();
        (Ok(result), budget.left())
    })
}

/// The state that the Rust functions share with the interpreter.
#[derive(Default)]
struct State {
    running: RefCell<Option<Running>>,
    view: view::LentView,
    budget: Rc<Budget>,
    random: Random,
    /// The settings of the global `cjson`.
    json: Rc<Cell<json::Settings>>,
}

impl State {
    /// Wraps a Rust function for scripts. The budget is checked after each call.
    fn function<A: FromLuaMulti, R: IntoLuaMulti>(
        self: &Rc<Self>,
        lua: &Lua,
        act: impl Fn(&Lua, &Rc<State>, A) -> Result<R> + 'static,
    ) -> Result<Function> {
        let state = Rc::clone(self);
        lua.create_function(move |lua, args| match act(lua, &state, args) {
            Err(Error::MemoryError(_)) => Err(state.budget.exceed(Excess::Memory)),
            result => state.budget.sample(lua).and(result),
        })
    }
}

/// A script that is ready to run.
#[derive(Clone)]
struct Compiled {
    digest: String,
    header: Option<Header>,
    /// The index of its function in [`Interpreter::functions`].
    place: usize,
    is_one_line: bool,
}

pub(crate) struct Interpreter {
    lua: Lua,
    state: Rc<State>,
    /// Compiles source text. Returns a function of `KEYS` and `ARGV`, or nothing and the error.
    compile: RegistryKey,
    /// Compiled scripts by source. To compare a long source is faster than to hash it.
    compiled: BTreeMap<Bytes, Compiled>,
    /// The compiled functions, in a Lua table. Rust handles are scarce: each argument of `redis.call` needs one of 8,000.
    functions: RegistryKey,
    /// The total length of the sources in `compiled`, in bytes.
    compiled_bytes: usize,
    /// The latest limited user with the text of its rights, so that the text is not parsed for every run.
    user: Option<(Bytes, Rc<User>)>,
    /// Memory in use after the last collection, in bytes.
    settled_bytes: usize,
    /// Whether the interpreter can be used again.
    sound: bool,
}

impl Interpreter {
    fn new() -> Result<Interpreter> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        let state = Rc::new(State::default());
        let native = native::functions(&lua, &state)?;
        let own = |text: &'static str| lua.load(text).set_name("=prelude").set_mode(ChunkMode::Text);
        let guards: Table = own(include_str!("guards.lua")).call(&native)?;
        let compile: Function = own(include_str!("prelude.lua")).call((native, &guards))?;
        lua.set_memory_limit(MEMORY_BYTES)?;
        Ok(Interpreter {
            state,
            compile: lua.create_registry_value(compile)?,
            compiled: BTreeMap::new(),
            functions: lua.create_registry_value(lua.create_table()?)?,
            compiled_bytes: 0,
            user: None,
            settled_bytes: lua.used_memory(),
            sound: true,
            lua,
        })
    }

    /// Collects garbage if needed, so that the next script does not pay for this one. `None`: a new interpreter is needed.
    fn cleaned(mut self) -> Option<Interpreter> {
        let has_garbage = self.lua.used_memory() > self.settled_bytes + LEFT_BYTES
            || self.state.budget.largest_bytes() > LEFT_OBJECT_BYTES;
        if self.sound && has_garbage {
            self.lua.gc_collect().ok()?;
            self.settled_bytes = self.lua.used_memory();
        }
        (self.sound && self.settled_bytes <= KEPT_BYTES).then_some(self)
    }

    /// Marks the interpreter as unusable, and returns the reply for an error that Lua code has not caught.
    fn broken(&mut self, error: &Error) -> String {
        self.sound = false;
        match error {
            Error::MemoryError(_) => Excess::Memory.text(),
            error => format!("ERR {}", short(first_line(&message(error)).as_bytes())),
        }
    }

    /// Checks the syntax of a script.
    pub(crate) fn check(&mut self, text: &[u8]) -> Answered<()> {
        self.compiled(text).map(|_| ())
    }

    fn compiled(&mut self, text: &[u8]) -> Answered<Compiled> {
        if let Some(known) = self.compiled.get(text) {
            return Ok(known.clone());
        }
        let (header, body) = Header::take(text)?;
        let place = self.keep(body, text.len()).map_err(|error| self.broken(&error))??;
        let is_one_line = !text.trim_ascii_end().contains(&b'\n');
        let known = Compiled { digest: digest(text), header, place, is_one_line };
        self.compiled.insert(Bytes::copy_from_slice(text), known.clone());
        Ok(known)
    }

    /// Compiles a script, and returns the index of its function in `functions`.
    fn keep(&mut self, body: &[u8], text_bytes: usize) -> Result<Answered<usize>> {
        let args = (self.lua.create_string(body)?, format!("@{NAME}"));
        let (function, error): (Option<Function>, Option<LuaString>) =
            self.lua.registry_value::<Function>(&self.compile)?.call(args)?;
        let Some(function) = function else {
            let error = error.map(|error| short(&error.as_bytes())).unwrap_or_default();
            return Ok(Err(format!("ERR Error compiling script (new function): {}", first_line(&error))));
        };
        self.compiled_bytes += text_bytes;
        if self.compiled.len() >= COMPILED || self.compiled_bytes > COMPILED_BYTES {
            self.compiled.clear();
            self.lua.replace_registry_value(&mut self.functions, self.lua.create_table()?)?;
            self.compiled_bytes = text_bytes;
        }
        let place = self.compiled.len() + 1;
        self.lua.registry_value::<Table>(&self.functions)?.raw_set(place, function)?;
        Ok(Ok(place))
    }

    pub(crate) fn run(
        &mut self,
        script: &Script,
        keys: ScriptState,
        view: &dyn View,
    ) -> Answered<std::result::Result<(ChangeResult, ScriptState), ScriptEnd>> {
        let Compiled { digest, header, place, is_one_line } = self.compiled(&script.text)?;
        let user = script.rights.as_deref().map(|rights| self.user(rights)).transpose()?;
        self.state.running.replace(Some(Running {
            user,
            denial: None,
            messages: Vec::new(),
            published: (0, 0),
            report: script.reports_keys.then(Default::default),
            keys,
            end: None,
            reads_only: Header::reads_only(header, script.reads_only)?,
            resp3: false,
            is_one_line,
        }));
        self.state.json.take();
        let result = self.state.view.lend(&self.lua, view, || self.start(script, place));
        let mut running = self.state.running.take().expect("it was put there above");
        // The interpreter is kept: a proposer cuts off many scripts, to run them again with more keys.
        if let Some(end) = running.end {
            return Ok(Err(end));
        }
        let result = match result {
            Ok((true, answer)) => convert::answer(&self.lua, &self.state.budget, &answer, running.resp3),
            Ok((false, Value::Table(problem))) => match explained(&problem, &digest) {
                text if text.starts_with(Fault::OtherSlot.text()) => {
                    return Ok(Err(ScriptEnd::Fault(Fault::OtherSlot)));
                }
                text => Ok(ChangeResult::error(text)),
            },
            // When memory runs out, Lua does not call the error handler, so the error is no table.
            Ok((false, _)) => Err(self.state.budget.exceed(Excess::Memory)),
            Err(error) => Err(error),
        };
        let mut result = result.map_err(|error| self.broken(&error))?;
        if let Some(denial) = running.denial {
            result = ChangeResult::Denied((denial, result).into());
        }
        running.messages.extend(running.report.and_then(|it| it.into_message()));
        if !running.messages.is_empty() {
            result = ChangeResult::Published((running.messages, result).into());
            let most = ChangeLimits::LARGE.change_bytes;
            if result.value_bytes() > most {
                return Err(format!(
                    "ERR the answer and the messages of the script are too large (at most {} MiB); nothing was applied",
                    most >> 20
                ));
            }
        }
        Ok(Ok((result, running.keys)))
    }

    fn user(&mut self, rights: &Bytes) -> Answered<Rc<User>> {
        if let Some((_, user)) = self.user.as_ref().filter(|(known, _)| known == rights) {
            return Ok(Rc::clone(user));
        }
        let unknown = "ERR the server that changes this key cannot read the rights of the user";
        let user = Rc::new(User::from_line(rights).ok_or(unknown)?);
        self.user = Some((Bytes::copy_from_slice(rights), Rc::clone(&user)));
        Ok(user)
    }

    /// Returns whether the script has ended without an error, and its result or the error.
    fn start(&self, script: &Script, place: usize) -> Result<(bool, Value)> {
        let list = |texts: &[Bytes]| {
            let used_before = self.lua.used_memory();
            let list = self.lua.create_table_with_capacity(texts.len(), 0)?;
            self.state.budget.explain_growth(used_before, &self.lua, texts.len() * ELEMENT_BYTES);
            for text in texts {
                list.raw_push(self.lua.create_string(text)?)?;
                self.state.budget.sample(&self.lua)?;
            }
            Result::Ok(list)
        };
        let list = |texts: &[Bytes]| {
            let bytes = texts.iter().map(|text| 1 + text.len()).sum();
            self.state.budget.as_command(|| budget::converting(&self.lua, bytes, || list(texts)))
        };
        let keys = if script.has_names {
            list(script.names())?
        } else {
            let key = self.lua.create_string(clockwise_core::records::key::name(&script.key))?;
            self.lua.create_sequence_from(std::iter::repeat_n(key, script.keys as usize))?
        };
        let args = list(script.arguments())?;
        let function: Function = self.lua.registry_value::<Table>(&self.functions)?.raw_get(place)?;
        function.call((keys, args))
    }
}

/// The text of an error, with the script and the line.
fn explained(problem: &Table, digest: &str) -> String {
    let text: Option<LuaString> = problem.raw_get("err").ok();
    let text = text.map(|text| short(&text.as_bytes())).unwrap_or_default();
    match problem.raw_get::<Option<usize>>("line") {
        Ok(Some(line)) => format!("{text} script: {digest}, on @{NAME}:{line}."),
        _ => format!("{text} script: {digest}."),
    }
}

fn message(error: &Error) -> String {
    match error {
        Error::SyntaxError { message, .. } | Error::RuntimeError(message) => {
            short(without_guard_prefixes(message).as_bytes())
        }
        Error::CallbackError { cause, .. } => message(cause),
        other => other.to_string(),
    }
}

/// An error message without the `prelude:<line>: ` prefixes that the guards have added.
fn without_guard_prefixes(mut text: &str) -> &str {
    while let Some((_, rest)) = text.strip_prefix("prelude:").and_then(|rest| rest.split_once(": ")) {
        text = rest;
    }
    text
}

/// Truncates a text that a script may have produced.
fn short(text: &[u8]) -> String {
    let beginning = &text[..text.len().min(ERROR_CHARS * size_of::<char>())];
    String::from_utf8_lossy(beginning).chars().take(ERROR_CHARS).collect()
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
