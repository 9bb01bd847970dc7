//! `CLIENT …`: information about connections, and the settings of the own one.
//!
//! Subcommands that request push messages are refused (`TRACKING`) or unknown (`MAINT_NOTIFICATIONS`). Clients then
//! continue without them.

use crate::{
    ClientCommand, ClientFilter, ClientKill, Command, CommandSpec, ConnectionCommand, ReplyMode,
    args::{Params, is, not_an_integer, syntax},
    command::{Handler::Parse, constant},
    reply::{bulk, ok},
};
use alloc::{format, vec, vec::Vec};
use clockwise_wire::{
    decimal,
    error::{Text, WireError, echo},
    limits::CLIENT_NAME_BYTES,
    resp::{Args, Reply},
};

const SUB: CommandSpec = CommandSpec {
    arity: 2,
    flags: &["noscript", "loading", "stale"],
    categories: &["@slow", "@connection"],
    since: "5.0.0",
    ..CommandSpec::BASE
};

const ADMIN: CommandSpec = CommandSpec {
    flags: &["admin", "noscript", "loading", "stale"],
    categories: &["@admin", "@slow", "@dangerous", "@connection"],
    ..SUB
};

pub(crate) static CLIENT: CommandSpec = CommandSpec {
    name: "client",
    summary: "The connection's own data",
    since: "2.4.0",
    subcommands: &[
        &CLIENT_CACHING,
        &CLIENT_GETNAME,
        &CLIENT_GETREDIR,
        &CLIENT_ID,
        &CLIENT_INFO,
        &CLIENT_KILL,
        &CLIENT_LIST,
        &CLIENT_NO_EVICT,
        &CLIENT_NO_TOUCH,
        &CLIENT_PAUSE,
        &CLIENT_REPLY,
        &CLIENT_SETINFO,
        &CLIENT_SETNAME,
        &CLIENT_TRACKING,
        &CLIENT_TRACKINGINFO,
        &CLIENT_UNBLOCK,
        &CLIENT_UNPAUSE,
    ],
    ..CommandSpec::PARENT
};

static CLIENT_GETNAME: CommandSpec = CommandSpec {
    name: "client|getname",
    summary: "Answers the connection's name",
    since: "2.6.9",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::GetName)))),
    ..SUB
};

static CLIENT_ID: CommandSpec = CommandSpec {
    name: "client|id",
    summary: "Answers the connection's number",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Id)))),
    ..SUB
};

static CLIENT_INFO: CommandSpec = CommandSpec {
    name: "client|info",
    tips: &["nondeterministic_output"],
    summary: "Describes this connection",
    since: "6.2.0",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Info)))),
    ..SUB
};

static CLIENT_LIST: CommandSpec = CommandSpec {
    name: "client|list",
    arity: -2,
    tips: &["nondeterministic_output"],
    summary: "Describes all connections of the server",
    syntax: "[TYPE NORMAL|MASTER|REPLICA|PUBSUB] [ID id [id ...]]",
    since: "2.4.0",
    complexity: "O(N) for N connections",
    handler: Parse(parse_list),
    ..ADMIN
};

static CLIENT_NO_EVICT: CommandSpec = CommandSpec {
    name: "client|no-evict",
    arity: 3,
    summary: "Keeps the connection when memory is short; always so here",
    syntax: "ON|OFF",
    since: "7.0.0",
    handler: Parse(|args| {
        Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::NoEvict(on_or_off(args)?))))
    }),
    ..ADMIN
};

static CLIENT_NO_TOUCH: CommandSpec = CommandSpec {
    name: "client|no-touch",
    arity: 3,
    summary: "Lets reads leave no trace on keys; always so here",
    syntax: "ON|OFF",
    since: "7.2.0",
    handler: Parse(|args| {
        Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::NoTouch(on_or_off(args)?))))
    }),
    ..SUB
};

static CLIENT_REPLY: CommandSpec = CommandSpec {
    name: "client|reply",
    barrier: true,
    arity: 3,
    summary: "Chooses which replies the connection gets",
    syntax: "ON|OFF|SKIP",
    since: "3.2.0",
    handler: Parse(parse_reply),
    ..SUB
};

static CLIENT_SETINFO: CommandSpec = CommandSpec {
    name: "client|setinfo",
    arity: 4,
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Names the client library or its version",
    syntax: "LIB-NAME name|LIB-VER version",
    since: "7.2.0",
    handler: Parse(parse_setinfo),
    ..SUB
};

static CLIENT_SETNAME: CommandSpec = CommandSpec {
    name: "client|setname",
    arity: 3,
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Names the connection",
    syntax: "name",
    since: "2.6.9",
    handler: Parse(parse_setname),
    ..SUB
};

/// Printable ASCII without spaces, so that lists of connections stay readable.
pub(crate) fn check_name(name: &[u8]) -> Result<(), WireError> {
    if is_plain(name) {
        return Ok(());
    }
    Err(WireError::answer("ERR Client names cannot contain spaces, newlines or special characters."))
}

fn is_plain(name: &[u8]) -> bool {
    name.len() <= CLIENT_NAME_BYTES && name.iter().all(u8::is_ascii_graphic)
}

fn parse_setname(args: &Args) -> Result<Command, WireError> {
    let name = Params::from(args, 2).bytes()?;
    check_name(&name)?;
    Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::SetName(name))))
}

fn parse_setinfo(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 2);
    let attribute = params.value()?;
    let value = params.bytes()?;
    let (name, command) = match attribute {
        word if is(word, "lib-name") => ("lib-name", ClientCommand::SetLibraryName(value.clone())),
        word if is(word, "lib-ver") => ("lib-ver", ClientCommand::SetLibraryVersion(value.clone())),
        other => {
            return Err(WireError::Answer(Text::Owned(format!("ERR Unrecognized option '{}'", echo(other)))));
        }
    };
    if is_plain(&value) {
        return Ok(Command::Connection(ConnectionCommand::Client(command)));
    }
    let text = format!("ERR {name} cannot contain spaces, newlines or special characters.");
    Err(WireError::Answer(Text::Owned(text)))
}

fn parse_reply(args: &Args) -> Result<Command, WireError> {
    let mode = match Params::from(args, 2).value()? {
        word if is(word, "on") => ReplyMode::On,
        word if is(word, "off") => ReplyMode::Off,
        word if is(word, "skip") => ReplyMode::Skip,
        _ => return Err(syntax()),
    };
    Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Reply(mode))))
}

fn on_or_off(args: &Args) -> Result<bool, WireError> {
    match Params::from(args, 2).value()? {
        word if is(word, "on") => Ok(true),
        word if is(word, "off") => Ok(false),
        _ => Err(syntax()),
    }
}

fn parse_list(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 2);
    let filter = match params.next() {
        None => ClientFilter::All,
        Some(word) if is(word, "type") && args.len() == 4 => client_type(params.value()?)?,
        Some(word) if is(word, "id") && args.len() > 3 => {
            let mut ids = Vec::new();
            while let Some(id) = params.next() {
                ids.push(decimal::parse_u64(id).ok_or(WireError::answer("ERR Invalid client ID"))?);
            }
            ClientFilter::Ids(ids)
        }
        Some(_) => return Err(syntax()),
    };
    Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::List(filter))))
}

fn client_type(word: &[u8]) -> Result<ClientFilter, WireError> {
    match word {
        word if is(word, "normal") => Ok(ClientFilter::Normal),
        word if ["master", "replica", "slave", "pubsub"].iter().any(|kind| is(word, kind)) => {
            Ok(ClientFilter::Nobody)
        }
        other => Err(WireError::Answer(Text::Owned(format!("ERR Unknown client type '{}'", echo(other))))),
    }
}

static CLIENT_KILL: CommandSpec = CommandSpec {
    name: "client|kill",
    arity: -3,
    summary: "Closes connections",
    syntax: "ip:port|[ID id] [TYPE NORMAL|MASTER|REPLICA|PUBSUB] [USER username] [ADDR ip:port] [LADDR ip:port] \
             [SKIPME YES|NO]",
    since: "2.4.0",
    complexity: "O(N) for N connections",
    handler: Parse(parse_kill),
    ..ADMIN
};

static CLIENT_PAUSE: CommandSpec = CommandSpec {
    name: "client|pause",
    arity: -3,
    summary: "Lets the commands of all clients of the server wait, or only writes",
    syntax: "timeout-ms [WRITE|ALL]",
    since: "3.0.0",
    handler: Parse(parse_pause),
    ..ADMIN
};

static CLIENT_UNBLOCK: CommandSpec = CommandSpec {
    name: "client|unblock",
    arity: -3,
    summary: "Ends the WAIT of another connection",
    syntax: "id [TIMEOUT|ERROR]",
    handler: Parse(parse_unblock),
    ..ADMIN
};

static CLIENT_UNPAUSE: CommandSpec = CommandSpec {
    name: "client|unpause",
    summary: "Ends a pause",
    since: "6.2.0",
    handler: Parse(|_| {
        Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Pause { ms: 0, writes_only: false })))
    }),
    ..ADMIN
};

fn parse_kill(args: &Args) -> Result<Command, WireError> {
    let none =
        ClientKill { id: None, address: None, local: None, nobody: false, spare_me: true, counted: true };
    if args.len() == 3 {
        let old = ClientKill { address: args.bytes(2), spare_me: false, counted: false, ..none };
        return Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Kill(old))));
    }
    let (mut kill, mut params) = (none, Params::from(args, 2));
    while let Some(word) = params.next() {
        match word {
            word if is(word, "id") => {
                let id = decimal::parse_u64(params.value()?).filter(|id| *id > 0);
                kill.id = Some(id.ok_or(WireError::answer("ERR client-id should be greater than 0"))?);
            }
            word if is(word, "type") => {
                kill.nobody |= client_type(params.value()?)? == ClientFilter::Nobody;
            }
            word if is(word, "addr") => kill.address = Some(params.bytes()?),
            word if is(word, "laddr") => kill.local = Some(params.bytes()?),
            word if is(word, "user") => match params.value()? {
                b"default" => {}
                user => {
                    let text = format!("ERR No such user '{}'", echo(user));
                    return Err(WireError::Answer(Text::Owned(text)));
                }
            },
            word if is(word, "skipme") => match params.value()? {
                word if is(word, "yes") => kill.spare_me = true,
                word if is(word, "no") => kill.spare_me = false,
                _ => return Err(syntax()),
            },
            _ => return Err(syntax()),
        }
    }
    Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Kill(kill))))
}

fn parse_pause(args: &Args) -> Result<Command, WireError> {
    let writes_only = match args.get(3) {
        _ if args.len() > 4 => return Err(CLIENT_PAUSE.wrong_arity()),
        None => false,
        Some(word) if is(word, "all") => false,
        Some(word) if is(word, "write") => true,
        Some(_) => return Err(WireError::answer("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    match decimal::parse_i64(args.get(2).unwrap_or_default()) {
        Some(ms @ 0..) => Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Pause {
            ms: ms as u64,
            writes_only,
        }))),
        Some(_) => Err(WireError::answer("ERR timeout is negative")),
        None => Err(WireError::answer("ERR timeout is not an integer or out of range")),
    }
}

fn parse_unblock(args: &Args) -> Result<Command, WireError> {
    let error = match args.get(3) {
        _ if args.len() > 4 => return Err(CLIENT_UNBLOCK.wrong_arity()),
        None => false,
        Some(word) if is(word, "timeout") => false,
        Some(word) if is(word, "error") => true,
        Some(_) => return Err(WireError::answer("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
    };
    let id = decimal::parse_i64(args.get(2).unwrap_or_default()).ok_or_else(not_an_integer)?;
    Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::Unblock { id: id as u64, error })))
}

static CLIENT_CACHING: CommandSpec = CommandSpec {
    name: "client|caching",
    arity: 3,
    summary: "Refused: keys are not tracked",
    syntax: "YES|NO",
    since: "6.0.0",
    handler: Parse(|_| {
        Err(WireError::answer(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        ))
    }),
    ..SUB
};

static CLIENT_GETREDIR: CommandSpec = CommandSpec {
    name: "client|getredir",
    summary: "Answers -1: keys are not tracked",
    since: "6.0.0",
    handler: Parse(|_| constant(Reply::Integer(-1))),
    ..SUB
};

static CLIENT_TRACKING: CommandSpec = CommandSpec {
    name: "client|tracking",
    arity: -3,
    summary: "Can only be switched off: keys are not tracked",
    syntax: "ON|OFF",
    since: "6.0.0",
    handler: Parse(parse_tracking),
    ..SUB
};

static CLIENT_TRACKINGINFO: CommandSpec = CommandSpec {
    name: "client|trackinginfo",
    summary: "Answers that keys are not tracked",
    since: "6.2.0",
    handler: Parse(|_| {
        let fields = vec![
            (bulk("flags"), Reply::Set(vec![bulk("off")])),
            (bulk("redirect"), Reply::Integer(-1)),
            (bulk("prefixes"), Reply::Array(Vec::new())),
        ];
        constant(Reply::Map(fields))
    }),
    ..SUB
};

fn parse_tracking(args: &Args) -> Result<Command, WireError> {
    match args.get(2) {
        Some(word) if is(word, "off") => constant(ok()),
        Some(word) if is(word, "on") => Err(WireError::answer(
            "ERR CLIENT TRACKING is not supported: clients are not told when a key changes",
        )),
        _ => Err(syntax()),
    }
}
