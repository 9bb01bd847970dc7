//! `redis.call` and `redis.pcall`: commands on the keys of the script.

use super::{
    State,
    arguments::Text,
    budget::{Excess, converting},
    convert::{largest_object_bytes, to_lua},
    number,
    raised::raised,
};
use crate::limits::STRING_BYTES;
use bytes::Bytes;
use clockwise_commands::{
    Call, Command, Fault, Flag, PubSubCommand, Publication, ScriptDenial, ScriptEnd, ScriptKeys,
    ScriptRefusal, ScriptState, find, limits::ChangeLimits, resolve, unsupported,
};
use clockwise_core::{changes::change::View, limits::KEY_BYTES};
use clockwise_policy::{Denial, User};
use clockwise_wire::resp::{Args, Reply};
use mlua::{Error, Lua, MultiValue, Result, Value};
use std::rc::Rc;

/// The significant digits of a number that is passed as an argument, as in Redis.
const DIGITS: i32 = 17;
/// With more, the stack of a C function has no room left for the call that looks a key up.
const WORDS: usize = 7_998;
const NOT_ALLOWED: &[u8] = b"ERR This Redis command is not allowed from script";
const READS_ONLY: &[u8] = b"ERR Write commands are not allowed from read-only scripts.";

/// The state of a script that is running.
pub(crate) struct Running {
    pub(crate) keys: ScriptState,
    /// Why a command has ended the script.
    pub(crate) end: Option<ScriptEnd>,
    pub(crate) reads_only: bool,
    /// The user, if its rights are limited.
    pub(crate) user: Option<Rc<User>>,
    /// The first command that was refused for lack of a right.
    pub(crate) denial: Option<ScriptDenial>,
    /// The messages for the script's result.
    pub(crate) messages: Vec<Publication>,
    /// How many messages the script has published, and their bytes.
    pub(crate) published: (usize, usize),
    pub(crate) report: Option<ScriptKeys>,
    pub(crate) resp3: bool,
    /// The source has only one line.
    pub(crate) is_one_line: bool,
}

/// Why a command has no reply.
enum Refusal {
    Error(Bytes),
    /// The script has written too much: nothing of it may be stored.
    Excess,
    /// A key is in another slot. Symfony's cache catches that error of `redis.call`, as Redis Cluster allows, and then deletes the
    /// key itself. `redis.pcall` ends the script, because it would drop the command unnoticed.
    OtherSlot,
    End(ScriptEnd),
}

fn refuse<T>(text: &'static [u8]) -> std::result::Result<T, Refusal> {
    Err(Refusal::Error(Bytes::from_static(text)))
}

/// Executes a command. `raises`: an error is raised (`redis.call`) instead of returned (`redis.pcall`).
pub(super) fn invoke(lua: &Lua, state: &State, words: MultiValue, raises: bool) -> Result<Value> {
    let mut running = state.running.borrow_mut();
    let Some(running) = &mut *running else { return Err(Error::runtime("no script is running")) };
    let keys = running.keys.key_count();
    let reply = state.budget.as_command(|| {
        arguments(words)
            .and_then(|args| running.command(&args, &super::view::ProxyView(|lookup| state.view.ask(lookup))))
    });
    state.budget.earn(running.keys.key_count().saturating_sub(keys));
    let reply = match reply {
        Ok(reply) => reply,
        Err(Refusal::Error(text)) => Reply::Error(text),
        Err(Refusal::Excess) => return Err(state.budget.exceed(Excess::Writes)),
        Err(Refusal::OtherSlot) if raises => Reply::Error(Fault::OtherSlot.text().into()),
        Err(Refusal::OtherSlot) => return Err(running.cut_off(ScriptEnd::Fault(Fault::OtherSlot), state)),
        Err(Refusal::End(end)) => return Err(running.cut_off(end, state)),
    };
    match reply {
        Reply::Error(text) if raises => Err(raised(&String::from_utf8_lossy(&text))),
        reply => {
            let used_before = lua.used_memory();
            let convert = || to_lua(lua, &state.budget, &reply, running.resp3);
            let value = match reply {
                Reply::Integer(_) | Reply::Null => convert(),
                _ => state.budget.as_command(|| converting(lua, flat_bytes(&reply), convert)),
            };
            // Many short strings must not count as one long one, which would make the rest of the script slow.
            // With RESP3, a reply may become a hash table, which counts in full.
            if !running.resp3 {
                state.budget.explain_growth(used_before, lua, largest_object_bytes(&reply));
            }
            value
        }
    }
}

/// The number of values and bytes in a reply of strings, integers, arrays and maps. Any other reply counts as huge.
fn flat_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Integer(_) | Reply::Null => 1,
        Reply::Bulk(text) | Reply::Simple(text) | Reply::Double(text) => 1 + text.len(),
        Reply::Array(items) => items.iter().map(flat_bytes).fold(1, usize::saturating_add),
        Reply::Map(pairs) => pairs
            .iter()
            .flat_map(|(field, value)| [field, value])
            .map(flat_bytes)
            .fold(1, usize::saturating_add),
        _ => usize::MAX,
    }
}

/// Copies the arguments out of the interpreter. One string may be passed many times, so the lengths are added up first.
fn arguments(words: MultiValue) -> std::result::Result<Args, Refusal> {
    if words.len() > WORDS {
        return Err(Refusal::Error(
            format!("ERR a command in a script may have at most {WORDS} arguments, including its name")
                .into(),
        ));
    }
    let words = words.into_iter().map(|word| match word {
        Value::String(text) => Ok(Text::String(text.as_bytes())),
        Value::Integer(number) => Ok(Text::Number(number.to_string())),
        Value::Number(number) => Ok(Text::Number(number::text(number, DIGITS))),
        _ => refuse(b"ERR Lua redis lib command arguments must be strings or integers"),
    });
    let words = words.collect::<std::result::Result<Vec<_>, _>>()?;
    let slices: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
    if slices.iter().map(|slice| slice.len()).sum::<usize>() > STRING_BYTES {
        let text =
            format!("ERR the arguments of a command in a script may have at most {STRING_BYTES} bytes");
        return Err(Refusal::Error(text.into()));
    }
    Ok(Args::from_slices(&slices))
}

/// `redis.acl_check_cmd`: whether the user of the script may run a command.
pub(super) fn may_run(state: &State, words: MultiValue) -> Result<bool> {
    let args = arguments(words).ok().filter(|args| args.get(0).and_then(find).is_some());
    let args = args.ok_or_else(|| raised("ERR Invalid command passed to redis.acl_check_cmd()"))?;
    let running = state.running.borrow();
    let Some(user) = running.as_ref().and_then(|running| running.user.as_ref()) else { return Ok(true) };
    // `User::check` passes a wrong number of arguments, which leaves only the name to judge.
    let allows_name = || args.get(0).and_then(find).is_some_and(|spec| user.check_command(spec).is_ok());
    Ok(if resolve(&args).is_ok() { user.check(&args).is_ok() } else { allows_name() })
}

impl Running {
    fn cut_off(&mut self, end: ScriptEnd, state: &State) -> Error {
        self.end.get_or_insert(end);
        state.budget.exceed(Excess::Ended)
    }

    fn check_rights(&mut self, name: &'static str, arguments: &Args) -> std::result::Result<(), Refusal> {
        let Some(user) = &self.user else { return Ok(()) };
        let Err(denial) = user.check(arguments) else { return Ok(()) };
        let error = denial.error(user.name()).replacen("NOPERM", "ERR ACL failure in script:", 1);
        self.denial.get_or_insert_with(|| match denial {
            Denial::Command(name) => ScriptDenial { command: name.into(), key: None },
            Denial::Key(key) | Denial::Channel(key) => {
                ScriptDenial { command: name.into(), key: Some(key.slice(..key.len().min(KEY_BYTES))) }
            }
        });
        Err(Refusal::Error(error.into()))
    }

    /// Keeps a message until the script has ended.
    fn publish(&mut self, message: Publication, view: &dyn View) -> std::result::Result<Reply, Refusal> {
        let ChangeLimits { commands: most, published_bytes, .. } = ChangeLimits::LARGE;
        let (count, bytes) = &mut self.published;
        if self.reads_only {
            return refuse(READS_ONLY);
        }
        if *count == most || *bytes + message.encoded_bytes() > published_bytes {
            let text =
                format!("ERR a script may publish at most {most} messages and {published_bytes} bytes");
            return Err(Refusal::Error(text.into()));
        }
        let receivers = self.keys.publish(&message, view).map_err(Refusal::End)?;
        *bytes += message.encoded_bytes();
        *count += 1;
        if let Some(receivers) = receivers {
            return Ok(receivers);
        }
        let receivers = self.keys.count_receivers(&message, view).map_err(Refusal::End)?;
        self.messages.push(message);
        Ok(receivers)
    }

    fn command(&mut self, arguments: &Args, view: &dyn View) -> std::result::Result<Reply, Refusal> {
        let Some(name) = arguments.get(0) else {
            return refuse(b"ERR Please specify at least one argument for this redis lib call");
        };
        let Some(spec) = find(name) else {
            return refuse(
                unsupported(name).unwrap_or("ERR Unknown Redis command called from script").as_bytes(),
            );
        };
        if !spec.takes(arguments.len()) {
            return refuse(b"ERR Wrong number of args calling Redis command from script");
        }
        // `WAIT` has the flags of Redis 7.0, but 7.2 lets scripts call it.
        if spec.has_flag(Flag::NoScript) && spec.name != "wait" {
            return refuse(NOT_ALLOWED);
        }
        self.check_rights(spec.name, arguments)?;
        if self.reads_only && spec.has_flag(Flag::Write) {
            return refuse(READS_ONLY);
        }
        let call = Call::parse_in(arguments, self.keys.database()).map_err(|error| match error.text() {
            text if text == Fault::OtherSlot.text() => Refusal::OtherSlot,
            text => Refusal::Error(text.to_owned().into()),
        })?;
        if let Command::PubSub(PubSubCommand::Publish(message)) = call.command {
            return self.publish(*message, view);
        }
        if let Some(report) = &mut self.report {
            let names = call.spec.key_indices(arguments, 0).filter_map(|at| arguments.get(at));
            names.for_each(|name| report.add(!call.spec.has_flag(Flag::Write), name));
        }
        self.keys.call(call.command, arguments, view).or_else(|refusal| match refusal {
            ScriptRefusal::NotAllowed => refuse(NOT_ALLOWED),
            ScriptRefusal::OtherKey => {
                refuse(b"ERR a script may only use the key that it is called with in KEYS")
            }
            ScriptRefusal::OtherDatabase => refuse(
                b"ERR a script stays in the database of its key: SELECT the database before the script",
            ),
            ScriptRefusal::OtherSlot => Err(Refusal::OtherSlot),
            ScriptRefusal::TooLarge => Err(Refusal::Excess),
            ScriptRefusal::End(end) => Err(Refusal::End(end)),
        })
    }
}
