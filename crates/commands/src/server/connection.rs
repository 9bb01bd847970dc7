//! Commands about the current connection: authentication, protocol, transactions, `WAIT`.
//!
//! A connection may still write after `READONLY`, because several clients rely on it.

use crate::{
    Command, ConnectionCommand, Flag, Hello, Steps,
    args::{LimitedArgs, Params, answer, count_at, integer_at, is, syntax},
    command::{constant, row::*, wrong_arity},
    reply::simple,
    server::client::check_name,
};
use alloc::format;
use clockwise_wire::{
    decimal,
    error::{WireError, echo},
    limits::CREDENTIAL_BYTES,
    resp::{Args, Protocol, Reply, ReplyWriter},
};

/// The flags of commands that need no authentication.
pub(crate) const BEFORE_AUTH: &[Flag] = &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy];
/// The flags of commands that prepare or discard a transaction.
const TRANSACTION: &[Flag] = &[NoScript, Loading, Stale, Fast, AllowBusy];

pub(crate) static PING: CommandSpec = command("ping", Group::Connection, &[Fast])
    .args(-1, "[message]")
    .docs("1.0.0", "Answers PONG, or the message")
    .tips(&[AllShards, AllSucceeded])
    .metric(Metric::Ping)
    .parse(parse_ping);

fn parse_ping(args: &Args) -> Result<Command, WireError> {
    if args.len() > 2 {
        return Err(wrong_arity("ping"));
    }
    constant(args.bytes(1).map_or(simple("PONG"), Reply::Bulk))
}

pub(crate) static ECHO: CommandSpec = command("echo", Group::Connection, &[Loading, Stale, Fast])
    .args(2, "message")
    .docs("1.0.0", "Answers the message")
    .metric(Metric::Ping)
    .parse(|args| constant(Reply::Bulk(Params::from(args, 1).bytes()?)));

pub(crate) static AUTH: CommandSpec = command("auth", Group::Connection, BEFORE_AUTH)
    .args(-2, "[user] password")
    .docs("1.0.0", "Authenticates the connection")
    // A login must see the changes of users that precede it in its pipeline.
    .barrier()
    .parse(parse_auth);

fn parse_auth(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    let (user, password) = match args.len() {
        2 => (None, params.bytes()?),
        3 => (Some(params.bytes()?), params.bytes()?),
        _ => return Err(syntax()),
    };
    check_credentials(user.as_deref().unwrap_or_default(), &password)?;
    Ok(Command::Connection(ConnectionCommand::Auth { user, password }))
}

fn check_credentials(user: &[u8], password: &[u8]) -> Result<(), WireError> {
    if user.len().max(password.len()) > CREDENTIAL_BYTES {
        return Err(WireError::answer("WRONGPASS invalid username-password pair or user is disabled."));
    }
    Ok(())
}

/// The version of Redis that the server reports. Clients use it to decide which features to use.
pub const REDIS_VERSION: &str = "7.2.0";

pub(crate) static HELLO: CommandSpec = command("hello", Group::Connection, BEFORE_AUTH)
    .args(-1, "[protover [AUTH user password] [SETNAME name]]")
    .docs("6.0.0", "Chooses the protocol version, and authenticates and names the connection")
    .barrier()
    .parse(parse_hello);

/// The answer to `HELLO`.
#[derive(Clone, Copy, Debug)]
pub struct HelloReply {
    /// The connection is in a namespace.
    pub has_tracking: bool,
    /// The connection's number.
    pub id: u64,
    /// `cluster`, `standalone` or `sentinel`, by the port.
    pub mode: &'static str,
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
        let bad_option = || answer(format!("ERR Syntax error in HELLO option '{}'", echo(word)));
        if is(word, "auth") {
            let user = params.bytes().map_err(|_| bad_option())?;
            let password = params.bytes().map_err(|_| bad_option())?;
            check_credentials(&user, &password)?;
            hello.credentials = Some((user, password));
        } else if is(word, "setname") {
            let name = params.bytes().map_err(|_| bad_option())?;
            check_name(&name)?;
            hello.name = Some(name);
        } else if is(word, "cw.namespace") {
            hello.asks_namespace = true;
        } else {
            return Err(bad_option());
        }
    }
    Ok(Command::Connection(ConnectionCommand::Hello(hello)))
}

impl HelloReply {
    /// Writes the reply in the writer's protocol version, which the reply also states. The server reports the name `redis`,
    /// because clients expect it; the real name is in `INFO`.
    pub fn write(&self, writer: &mut ReplyWriter<'_>) {
        // redis-py caches on the client only if this reply names 7.4. `INFO` does not, because libraries look there for commands of 7.4.
        let version =
            if self.has_tracking && writer.protocol().number() == 3 { "7.4.0" } else { REDIS_VERSION };
        writer.map(7);
        for (name, value) in [("server", "redis"), ("version", version)] {
            writer.bulk(name.as_bytes());
            writer.bulk(value.as_bytes());
        }
        writer.bulk(b"proto");
        writer.integer(i64::from(writer.protocol().number()));
        writer.bulk(b"id");
        writer.integer(self.id.min(i64::MAX as u64) as i64);
        writer.bulk(b"mode");
        writer.bulk(self.mode.as_bytes());
        writer.bulk(b"role");
        writer.bulk(if self.mode == "sentinel" { b"sentinel" } else { b"master" });
        writer.bulk(b"modules");
        writer.array(0);
    }
}

pub(crate) static SELECT: CommandSpec = command("select", Group::Connection, &[Loading, Stale, Fast])
    .args(2, "index")
    .docs("1.0.0", "Selects the database, 0 to 15, for the later commands of the connection")
    .parse(|args| Ok(Command::Connection(ConnectionCommand::Select(Params::from(args, 1).database()?))));

pub(crate) static READONLY: CommandSpec = command("readonly", Group::Cluster, &[Loading, Stale, Fast])
    .docs("3.0.0", "Welcomes reads from any replica on this connection")
    .categories(&[Category::Connection])
    .parse(|_| Ok(Command::Connection(ConnectionCommand::ReadOnly)));

pub(crate) static READWRITE: CommandSpec = command("readwrite", Group::Cluster, &[Loading, Stale, Fast])
    .docs("3.0.0", "Takes READONLY back")
    .categories(&[Category::Connection])
    .parse(|_| Ok(Command::Connection(ConnectionCommand::ReadOnly)));

pub(crate) static RESET: CommandSpec = command("reset", Group::Connection, BEFORE_AUTH)
    .docs("6.2.0", "Makes the connection as it was when it was new")
    .barrier()
    .not_queued()
    .parse(|_| Ok(Command::Connection(ConnectionCommand::Reset)));

pub(crate) static QUIT: CommandSpec = command("quit", Group::Connection, BEFORE_AUTH)
    .args(-1, "")
    .docs("1.0.0", "Closes the connection")
    .not_queued()
    .parse(|_| Ok(Command::Connection(ConnectionCommand::Quit)));

pub(crate) static WAIT: CommandSpec = command("wait", Group::Generic, &[NoScript])
    .args(3, "replicas timeout-ms")
    .docs(
        "3.0.0",
        "Waits until the connection's writes are on that many replicas, and answers on how many they are",
    )
    .categories(&[Category::Connection])
    .tips(&[AllShards, AggMin])
    .metric(Metric::Wait)
    .barrier()
    .parse(|args| wait(args, integer_at(args, 1)?.max(0) as u64, None));

pub(crate) static WAITAOF: CommandSpec = command("waitaof", Group::Generic, &[NoScript])
    .args(4, "numlocal replicas timeout-ms")
    .docs("7.2.0", "Like WAIT, for copies that are synced to disk")
    .categories(&[Category::Connection])
    .tips(&[AllShards, AggMin])
    .metric(Metric::Wait)
    .barrier()
    .parse(|args| match integer_at(args, 1)? {
        local @ 0..=1 => wait(args, count_at(args, 2)? as u64, Some(local == 1)),
        _ => Err(WireError::answer("ERR value is out of range, value must between 0 and 1")),
    });

fn wait(args: &Args, replicas: u64, local: Option<bool>) -> Result<Command, WireError> {
    match integer_at(args, args.len() - 1) {
        Ok(timeout_ms @ 0..) => Ok(Command::Connection(ConnectionCommand::Wait {
            replicas,
            timeout_ms: timeout_ms as u64,
            local,
        })),
        Ok(_) => Err(WireError::answer("ERR timeout is negative")),
        Err(_) => Err(WireError::answer("ERR timeout is not an integer or out of range")),
    }
}

pub(crate) static MULTI: CommandSpec = command("multi", Group::Transactions, TRANSACTION)
    .docs("1.2.0", "Begins a transaction: the next commands are queued until EXEC or DISCARD")
    .not_queued()
    .parse(|_| Ok(Command::Connection(ConnectionCommand::Multi)));

pub(crate) static EXEC: CommandSpec =
    command("exec", Group::Transactions, &[NoScript, Loading, Stale, SkipSlowLog])
        .docs("1.2.0", "Executes the commands of a transaction; at once if all their keys are in one slot")
        .metric(Metric::Exec)
        .not_queued()
        .parse(|_| Ok(Command::Connection(ConnectionCommand::Exec)));

pub(crate) static DISCARD: CommandSpec = command("discard", Group::Transactions, TRANSACTION)
    .docs("2.0.0", "Ends a transaction without executing it")
    .not_queued()
    .parse(|_| Ok(Command::Connection(ConnectionCommand::Discard)));

pub(crate) static WATCH: CommandSpec = command("watch", Group::Transactions, TRANSACTION)
    .args(-2, "key [key ...]")
    .docs("2.2.0", "Executes the next transaction only if these keys have not changed until then")
    .key_range(1, -1, 1)
    .key_flags(&[Ro])
    .metric(Metric::Watch)
    .not_queued()
    .parse(|args| Ok(Command::Steps(Steps::Watch { keys: args.keys()? })));

pub(crate) static UNWATCH: CommandSpec = command("unwatch", Group::Transactions, TRANSACTION)
    .docs("2.2.0", "Forgets the watched keys")
    .parse(|_| Ok(Command::Connection(ConnectionCommand::Unwatch)));
