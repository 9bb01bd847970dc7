//! Commands about the own connection: authentication, protocol, transactions, `WAIT`.
//!
//! A connection may still write after `READONLY`, because several clients rely on it.

use crate::{
    Command, CommandSpec, ConnectionCommand, Hello, Metric, Steps, Watched,
    args::{LimitedArgs, Params, is, syntax},
    command::{Handler::Parse, constant},
    reply::{ok, simple},
    server::client::check_name,
};
use alloc::format;
use clockwise_wire::{
    decimal,
    error::{Text, WireError, echo},
    limits::CREDENTIAL_BYTES,
    resp::{Args, Protocol, Reply, ReplyWriter},
};

pub(crate) static PING: CommandSpec = CommandSpec {
    name: "ping",
    metric: Metric::Ping,
    arity: -1,
    flags: &["fast"],
    categories: &["@fast", "@connection"],
    tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    summary: "Answers PONG, or the message",
    syntax: "[message]",
    handler: Parse(parse_ping),
    ..CommandSpec::BASE
};

fn parse_ping(args: &Args) -> Result<Command, WireError> {
    if args.len() > 2 {
        return Err(PING.wrong_arity());
    }
    constant(args.bytes(1).map_or(simple("PONG"), Reply::Bulk))
}

pub(crate) static ECHO: CommandSpec = CommandSpec {
    name: "echo",
    metric: Metric::Ping,
    arity: 2,
    flags: &["loading", "stale", "fast"],
    categories: &["@fast", "@connection"],
    summary: "Answers the message",
    syntax: "message",
    handler: Parse(|args| constant(Reply::Bulk(Params::from(args, 1).bytes()?))),
    ..CommandSpec::BASE
};

pub(crate) static AUTH: CommandSpec = CommandSpec {
    name: "auth",
    arity: -2,
    flags: &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"],
    categories: &["@fast", "@connection"],
    summary: "Authenticates the connection",
    syntax: "[user] password",
    handler: Parse(parse_auth),
    ..CommandSpec::BASE
};

fn parse_auth(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    let (user, password) = match args.len() {
        2 => (None, params.bytes()?),
        3 => (Some(params.bytes()?), params.bytes()?),
        _ => return Err(syntax()),
    };
    if password.len().max(user.as_ref().map_or(0, |user| user.len())) > CREDENTIAL_BYTES {
        return Err(WireError::answer("WRONGPASS invalid username-password pair or user is disabled."));
    }
    Ok(Command::Connection(ConnectionCommand::Auth { user, password }))
}

/// The version of Redis that the server reports. Clients use it to decide which features to use.
pub const REDIS_VERSION: &str = "7.2.0";

pub(crate) static HELLO: CommandSpec = CommandSpec {
    name: "hello",
    barrier: true,
    arity: -1,
    flags: &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"],
    categories: &["@fast", "@connection"],
    summary: "Chooses the protocol version, and authenticates and names the connection",
    syntax: "[protover [AUTH user password] [SETNAME name]]",
    since: "6.0.0",
    handler: Parse(parse_hello),
    ..CommandSpec::BASE
};

/// The answer to `HELLO`.
#[derive(Clone, Copy, Debug)]
pub struct HelloReply {
    /// The connection's number.
    pub id: u64,
    /// Whether this is a cluster port instead of a plain one.
    pub cluster: bool,
}

fn parse_hello(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    let mut hello = Hello::default();
    let Some(version) = params.next() else {
        return Ok(Command::Connection(ConnectionCommand::Hello(hello)));
    };
    hello.protocol = Some(match decimal::parse_i64(version) {
        Some(2) => Protocol::Resp2,
        Some(3) => Protocol::Resp3,
        Some(_) => return Err(WireError::answer("NOPROTO unsupported protocol version")),
        None => return Err(WireError::answer("ERR Protocol version is not an integer or out of range")),
    });
    while let Some(word) = params.next() {
        let bad_option =
            || WireError::Answer(Text::Owned(format!("ERR Syntax error in HELLO option '{}'", echo(word))));
        if is(word, "auth") {
            let user = params.bytes().map_err(|_| bad_option())?;
            let password = params.bytes().map_err(|_| bad_option())?;
            if user.len().max(password.len()) > CREDENTIAL_BYTES {
                return Err(WireError::answer(
                    "WRONGPASS invalid username-password pair or user is disabled.",
                ));
            }
            hello.credentials = Some((user, password));
        } else if is(word, "setname") {
            let name = params.bytes().map_err(|_| bad_option())?;
            check_name(&name)?;
            hello.name = Some(name);
        } else {
            return Err(bad_option());
        }
    }
    Ok(Command::Connection(ConnectionCommand::Hello(hello)))
}

impl HelloReply {
    /// Writes the answer in the writer's protocol version, which is part of it. The server reports the name `redis`,
    /// because clients expect it; the real name is in `INFO`.
    pub fn write(&self, writer: &mut ReplyWriter<'_>) {
        writer.map(7);
        for (name, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
            writer.bulk(name.as_bytes());
            writer.bulk(value.as_bytes());
        }
        writer.bulk(b"proto");
        writer.integer(i64::from(writer.protocol().number()));
        writer.bulk(b"id");
        writer.integer(self.id.min(i64::MAX as u64) as i64);
        writer.bulk(b"mode");
        writer.bulk(if self.cluster { b"cluster" } else { b"standalone" });
        writer.bulk(b"role");
        writer.bulk(b"master");
        writer.bulk(b"modules");
        writer.array(0);
    }
}

pub(crate) static SELECT: CommandSpec = CommandSpec {
    name: "select",
    arity: 2,
    flags: &["loading", "stale", "fast"],
    categories: &["@fast", "@connection"],
    summary: "Selects the database; there is only number 0",
    syntax: "index",
    handler: Parse(|args| Params::from(args, 1).database().and(constant(ok()))),
    ..CommandSpec::BASE
};

pub(crate) static READONLY: CommandSpec = CommandSpec {
    name: "readonly",
    summary: "Welcomes reads from any replica on this connection",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::ReadOnly))),
    ..READONLY_BASE
};

pub(crate) static READWRITE: CommandSpec = CommandSpec {
    name: "readwrite",
    summary: "Takes READONLY back",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::ReadOnly))),
    ..READONLY_BASE
};

const READONLY_BASE: CommandSpec = CommandSpec {
    flags: &["loading", "stale", "fast"],
    categories: &["@fast", "@connection"],
    group: "cluster",
    since: "3.0.0",
    ..CommandSpec::BASE
};

pub(crate) static RESET: CommandSpec = CommandSpec {
    name: "reset",
    barrier: true,
    queued: false,
    flags: &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"],
    categories: &["@fast", "@connection"],
    summary: "Makes the connection as it was when it was new",
    since: "6.2.0",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Reset))),
    ..CommandSpec::BASE
};

pub(crate) static QUIT: CommandSpec = CommandSpec {
    name: "quit",
    queued: false,
    arity: -1,
    flags: &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"],
    categories: &["@fast", "@connection"],
    summary: "Closes the connection",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Quit))),
    ..CommandSpec::BASE
};

pub(crate) static WAIT: CommandSpec = CommandSpec {
    name: "wait",
    metric: Metric::Wait,
    barrier: true,
    arity: 3,
    flags: &["noscript"],
    categories: &["@slow", "@connection"],
    tips: &["request_policy:all_shards", "response_policy:agg_min"],
    summary: "Waits until the connection's writes are on that many replicas, and answers on how many they are",
    syntax: "replicas timeout-ms",
    group: "generic",
    since: "3.0.0",
    handler: Parse(parse_wait),
    ..CommandSpec::BASE
};

fn parse_wait(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    let replicas = params.integer()?.max(0) as u64;
    match params.integer() {
        Ok(timeout_ms @ 0..) => {
            Ok(Command::Connection(ConnectionCommand::Wait { replicas, timeout_ms: timeout_ms as u64 }))
        }
        Ok(_) => Err(WireError::answer("ERR timeout is negative")),
        Err(_) => Err(WireError::answer("ERR timeout is not an integer or out of range")),
    }
}

const MULTI_BASE: CommandSpec = CommandSpec {
    flags: &["noscript", "loading", "stale", "fast", "allow_busy"],
    categories: &["@fast", "@transaction"],
    group: "transactions",
    since: "1.2.0",
    ..CommandSpec::BASE
};

pub(crate) static MULTI: CommandSpec = CommandSpec {
    name: "multi",
    queued: false,
    summary: "Begins a transaction: the next commands are queued until EXEC or DISCARD",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Multi))),
    ..MULTI_BASE
};

pub(crate) static EXEC: CommandSpec = CommandSpec {
    name: "exec",
    metric: Metric::Exec,
    queued: false,
    flags: &["noscript", "loading", "stale", "skip_slowlog"],
    categories: &["@slow", "@transaction"],
    summary: "Executes the commands of a transaction; at once if they all have the same key",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Exec))),
    ..MULTI_BASE
};

pub(crate) static DISCARD: CommandSpec = CommandSpec {
    name: "discard",
    queued: false,
    summary: "Ends a transaction without executing it",
    since: "2.0.0",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Discard))),
    ..MULTI_BASE
};

pub(crate) static WATCH: CommandSpec = CommandSpec {
    name: "watch",
    metric: Metric::Watch,
    queued: false,
    arity: -2,
    first: 1,
    last: -1,
    step: 1,
    key_flags: &["RO"],
    summary: "Executes the next transaction only if these keys have not changed until then",
    syntax: "key [key ...]",
    since: "2.2.0",
    handler: Parse(|args| {
        Ok(Command::Steps(Steps::Watch { keys: args.keys()?, read: 0, watched: Watched::new() }))
    }),
    ..MULTI_BASE
};

pub(crate) static UNWATCH: CommandSpec = CommandSpec {
    name: "unwatch",
    summary: "Forgets the watched keys",
    since: "2.2.0",
    handler: Parse(|_| Ok(Command::Connection(ConnectionCommand::Unwatch))),
    ..MULTI_BASE
};
