//! The table of all commands, and the parser that looks them up. The commands that are about other commands are here too.

mod acl;
pub(crate) mod describe;
mod isolation;
mod once;
pub(crate) mod syntax;

#[cfg(test)]
mod reply_tests;
#[cfg(test)]
pub(crate) mod tests;

use crate::{
    Call, Change, Command, CommandSpec, Draft, KeyRead, ServerCommand, Steps,
    args::{LimitedArgs, is, too_long},
    bits::{self, fields},
    blocking, combinations,
    command::Handler,
    command::division::{Division, ListSearch},
    compound::moving::Moving,
    cw::{self, admin},
    geo, hashes, hyperloglog,
    items::moves::Move,
    keys::{self, dump, expire, keyspace},
    limits::ENCODING_BYTES,
    lists,
    server::{self, client, connection, diagnostics, pubsub, scripts},
    sets, sorted_sets, streams,
    strings::{self, lcs, numbers, ranges},
};
use alloc::boxed::Box;
use alloc::format;
use clockwise_core::records::key::Database;
use clockwise_core::records::slot::Slot;
use clockwise_wire::{
    error::{Text, WireError, echo},
    limits::{CHANGE_BYTES, ECHOED_BYTES},
    resp::Args,
};

/// All commands, sorted by name.
pub static COMMANDS: &[&CommandSpec] = &[
    &acl::ACL,
    &ranges::APPEND,
    &connection::AUTH,
    &bits::BITCOUNT,
    &fields::BITFIELD,
    &fields::BITFIELD_RO,
    &bits::BITOP,
    &bits::BITPOS,
    &blocking::BLMOVE,
    &blocking::BLMPOP,
    &blocking::BLPOP,
    &blocking::BRPOP,
    &blocking::BRPOPLPUSH,
    &blocking::BZMPOP,
    &blocking::BZPOPMAX,
    &blocking::BZPOPMIN,
    &client::CLIENT,
    &server::CLUSTER,
    &describe::COMMAND,
    &server::CONFIG,
    &keys::COPY,
    &admin::CW_BACKUP,
    &admin::CW_CHANGE,
    &cw::changes::CW_CHANGES,
    &server::CW_CONFIG,
    &cw::CW_DEL,
    &cw::transfer::CW_DUMP,
    &cw::CW_EXPLAIN,
    &cw::fetch_load::CW_FETCH,
    &admin::CW_FORCE_COMPLETE,
    &cw::CW_GET,
    &admin::CW_IDENTIFY,
    &admin::CW_INSTALL,
    &cw::key_reports::CW_KEYS,
    &cw::transfer::CW_LIST,
    &cw::fetch_load::CW_LOAD,
    &admin::CW_MEET,
    &cw::namespace::CW_NAMESPACE,
    &once::CW_ONCE,
    &admin::CW_POLICY,
    &cw::prove::CW_PROVE,
    &cw::put::CW_PUT,
    &cw::CW_READ,
    &admin::CW_SCALE,
    &cw::CW_SESSION,
    &cw::CW_SET,
    &cw::transfer::CW_SNAPSHOT,
    &admin::CW_STATUS,
    &once::CW_TOKEN,
    &cw::key_reports::CW_VERIFY,
    &keyspace::DBSIZE,
    &diagnostics::DEBUG,
    &numbers::DECR,
    &numbers::DECRBY,
    &keys::DEL,
    &strings::DELIFEQ,
    &connection::DISCARD,
    &dump::DUMP,
    &connection::ECHO,
    &scripts::EVAL,
    &scripts::EVAL_RO,
    &scripts::EVALSHA,
    &scripts::EVALSHA_RO,
    &connection::EXEC,
    &keys::EXISTS,
    &expire::EXPIRE,
    &expire::EXPIREAT,
    &expire::EXPIRETIME,
    &keyspace::FLUSHALL,
    &keyspace::FLUSHDB,
    &scripts::FUNCTION,
    &geo::GEOADD,
    &geo::GEODIST,
    &geo::GEOHASH,
    &geo::GEOPOS,
    &geo::GEORADIUS,
    &geo::GEORADIUS_RO,
    &geo::GEORADIUSBYMEMBER,
    &geo::GEORADIUSBYMEMBER_RO,
    &geo::GEOSEARCH,
    &geo::GEOSEARCHSTORE,
    &strings::GET,
    &bits::GETBIT,
    &strings::GETDEL,
    &strings::GETEX,
    &ranges::GETRANGE,
    &strings::GETSET,
    &hashes::writes::HDEL,
    &connection::HELLO,
    &hashes::reads::HEXISTS,
    &hashes::reads::HGET,
    &hashes::reads::HGETALL,
    &hashes::writes::HGETDEL,
    &hashes::writes::HINCRBY,
    &hashes::writes::HINCRBYFLOAT,
    &hashes::reads::HKEYS,
    &hashes::reads::HLEN,
    &hashes::reads::HMGET,
    &hashes::writes::HMSET,
    &hashes::reads::HRANDFIELD,
    &hashes::reads::HSCAN,
    &hashes::writes::HSET,
    &hashes::writes::HSETNX,
    &hashes::reads::HSTRLEN,
    &hashes::reads::HVALS,
    &numbers::INCR,
    &numbers::INCRBY,
    &numbers::INCRBYFLOAT,
    &server::INFO,
    &keyspace::KEYS,
    &server::LASTSAVE,
    &diagnostics::LATENCY,
    &lcs::LCS,
    &lists::reads::LINDEX,
    &lists::writes::LINSERT,
    &lists::reads::LLEN,
    &lists::writes::LMOVE,
    &blocking::LMPOP,
    &server::LOLWUT,
    &lists::writes::LPOP,
    &lists::reads::LPOS,
    &lists::writes::LPUSH,
    &lists::writes::LPUSHX,
    &lists::reads::LRANGE,
    &lists::writes::LREM,
    &lists::writes::LSET,
    &lists::writes::LTRIM,
    &diagnostics::MEMORY,
    &strings::MGET,
    &server::MODULE,
    &keys::MOVE,
    &strings::MSET,
    &strings::MSETNX,
    &connection::MULTI,
    &keys::OBJECT,
    &expire::PERSIST,
    &expire::PEXPIRE,
    &expire::PEXPIREAT,
    &expire::PEXPIRETIME,
    &hyperloglog::PFADD,
    &hyperloglog::PFCOUNT,
    &hyperloglog::PFDEBUG,
    &hyperloglog::PFMERGE,
    &hyperloglog::PFSELFTEST,
    &connection::PING,
    &strings::PSETEX,
    &pubsub::PSUBSCRIBE,
    &expire::PTTL,
    &pubsub::PUBLISH,
    &pubsub::PUBSUB,
    &pubsub::PUNSUBSCRIBE,
    &connection::QUIT,
    &keyspace::RANDOMKEY,
    &connection::READONLY,
    &connection::READWRITE,
    &keys::RENAME,
    &keys::RENAMENX,
    &connection::RESET,
    &dump::RESTORE,
    &dump::RESTORE_ASKING,
    &server::ROLE,
    &lists::writes::RPOP,
    &lists::writes::RPOPLPUSH,
    &lists::writes::RPUSH,
    &lists::writes::RPUSHX,
    &sets::SADD,
    &keyspace::SCAN,
    &sets::SCARD,
    &scripts::SCRIPT,
    &combinations::SDIFF,
    &combinations::SDIFFSTORE,
    &connection::SELECT,
    &strings::SET,
    &bits::SETBIT,
    &strings::SETEX,
    &strings::SETNX,
    &ranges::SETRANGE,
    &combinations::SINTER,
    &combinations::SINTERCARD,
    &combinations::SINTERSTORE,
    &sets::SISMEMBER,
    &diagnostics::SLOWLOG,
    &sets::SMEMBERS,
    &sets::SMISMEMBER,
    &sets::SMOVE,
    &keys::sort::SORT,
    &keys::sort::SORT_RO,
    &sets::SPOP,
    &pubsub::SPUBLISH,
    &sets::SRANDMEMBER,
    &sets::SREM,
    &sets::SSCAN,
    &pubsub::SSUBSCRIBE,
    &ranges::STRLEN,
    &pubsub::SUBSCRIBE,
    &ranges::SUBSTR,
    &combinations::SUNION,
    &combinations::SUNIONSTORE,
    &pubsub::SUNSUBSCRIBE,
    &server::TIME,
    &keys::TOUCH,
    &expire::TTL,
    &keys::TYPE,
    &keys::UNLINK,
    &pubsub::UNSUBSCRIBE,
    &connection::UNWATCH,
    &connection::WAIT,
    &connection::WAITAOF,
    &connection::WATCH,
    &streams::pending::XACK,
    &streams::writes::XADD,
    &streams::claims::XAUTOCLAIM,
    &streams::claims::XCLAIM,
    &streams::writes::XDEL,
    &streams::group_admin::XGROUP,
    &streams::info::XINFO,
    &streams::reads::XLEN,
    &streams::pending::XPENDING,
    &streams::reads::XRANGE,
    &streams::reads::XREAD,
    &streams::reads::XREADGROUP,
    &streams::reads::XREVRANGE,
    &streams::writes::XSETID,
    &streams::writes::XTRIM,
    &sorted_sets::add::ZADD,
    &sorted_sets::ZCARD,
    &sorted_sets::ranges::ZCOUNT,
    &combinations::ZDIFF,
    &combinations::ZDIFFSTORE,
    &sorted_sets::add::ZINCRBY,
    &combinations::ZINTER,
    &combinations::ZINTERCARD,
    &combinations::ZINTERSTORE,
    &sorted_sets::ranges::ZLEXCOUNT,
    &blocking::ZMPOP,
    &sorted_sets::ZMSCORE,
    &sorted_sets::ZPOPMAX,
    &sorted_sets::ZPOPMIN,
    &sorted_sets::ZRANDMEMBER,
    &sorted_sets::ranges::ZRANGE,
    &sorted_sets::ranges::ZRANGEBYLEX,
    &sorted_sets::ranges::ZRANGEBYSCORE,
    &combinations::ZRANGESTORE,
    &sorted_sets::ZRANK,
    &sorted_sets::ZREM,
    &sorted_sets::ranges::ZREMRANGEBYLEX,
    &sorted_sets::ranges::ZREMRANGEBYRANK,
    &sorted_sets::ranges::ZREMRANGEBYSCORE,
    &sorted_sets::ranges::ZREVRANGE,
    &sorted_sets::ranges::ZREVRANGEBYLEX,
    &sorted_sets::ranges::ZREVRANGEBYSCORE,
    &sorted_sets::ZREVRANK,
    &sorted_sets::ZSCAN,
    &sorted_sets::ZSCORE,
    &combinations::ZUNION,
    &combinations::ZUNIONSTORE,
];

/// All commands, each followed by its subcommands.
pub fn all_specs() -> impl Iterator<Item = &'static CommandSpec> {
    COMMANDS.iter().flat_map(|&spec| core::iter::once(spec).chain(spec.subcommands))
}

/// The command with this name, in any case.
pub fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    let places = BY_HASH[place_of(name)..].iter();
    places.map_while(|spec| *spec).find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The position of a command in [`COMMANDS`]. A subcommand has that of its command.
pub fn position_of(spec: &CommandSpec) -> Option<u16> {
    let name = spec.name.as_bytes().split(|byte| *byte == b'|').next()?;
    POSITIONS[place_of(name)..]
        .iter()
        .map_while(|it| *it)
        .find(|at| COMMANDS[usize::from(*at)].name.as_bytes() == name)
}

/// The places at which a search of [`BY_HASH`] can begin.
const PLACES: usize = 1_024;

/// Each command is at the first free place from that of its name. Most commands are looked up several times on their way.
static POSITIONS: [Option<u16>; PLACES + 16] = {
    let (mut table, mut next) = ([None; PLACES + 16], 0);
    while next < COMMANDS.len() {
        let mut place = place_of(COMMANDS[next].name.as_bytes());
        while table[place].is_some() {
            place += 1;
        }
        table[place] = Some(next as u16);
        next += 1;
    }
    table
};

/// The rows at [`POSITIONS`], which saves a lookup.
static BY_HASH: [Option<&CommandSpec>; PLACES + 16] = {
    let (mut table, mut place) = ([None; PLACES + 16], 0);
    while place < table.len() {
        if let Some(at) = POSITIONS[place] {
            table[place] = Some(COMMANDS[at as usize]);
        }
        place += 1;
    }
    table
};

/// A hash of the first bytes of a name, in any case.
const fn place_of(name: &[u8]) -> usize {
    let (mut hash, mut at) = (0usize, 0);
    while at < name.len() && at < 16 {
        hash = hash.wrapping_mul(31).wrapping_add((name[at] | 0x20) as usize);
        at += 1;
    }
    hash % PLACES
}

/// The command or subcommand (`client|list`) with this name, in any case.
pub(crate) fn find_full(name: &[u8]) -> Option<&'static CommandSpec> {
    match name.iter().position(|&byte| byte == b'|') {
        None => find(name),
        Some(bar) => find(&name[..bar])?.subcommand(&name[bar + 1..]),
    }
}

impl Call {
    /// Parses a command of the sharded keyspace. An error is the reply to it, and the connection stays open.
    #[inline]
    pub fn parse(args: &Args) -> Result<Call, WireError> {
        Call::parse_in(args, Database::ZERO)
    }

    /// The same for the keyspace of `database`. The keys keep their names until [`Command::enter`].
    #[inline]
    pub fn parse_in(args: &Args, database: Database) -> Result<Call, WireError> {
        // The most frequent commands need no search in the table.
        if let Some(&[a, b, c]) = args.get(0) {
            match (&[a | 0x20, b | 0x20, c | 0x20], args.len()) {
                (b"get", 2) => {
                    return Ok(Call { spec: &strings::GET, command: Command::Get { key: args.key(1)? } });
                }
                (b"set", 3) => {
                    let command = Command::Set { key: args.key(1)?, value: args.value(2)?, expiry: None };
                    return Ok(Call { spec: &strings::SET, command });
                }
                (b"del", 2) => {
                    return Ok(Call { spec: &keys::DEL, command: Command::Delete { keys: args.keys()? } });
                }
                _ => {}
            }
        }
        Call::parse_any(args, database)
    }

    pub(crate) fn parse_any(args: &Args, database: Database) -> Result<Call, WireError> {
        let spec = resolve(args)?;
        let mut command = match spec.handler {
            _ if args.len() > 1 && !spec.subcommands.is_empty() => Command::Server(ServerCommand::Help(spec)),
            _ if core::ptr::eq(spec, &once::CW_ONCE) => return once::parse_once(args, database),
            Handler::Parse(parse) => parse(args)?,
            Handler::Read(function) => {
                function(args, &Draft::default())?;
                let read = KeyRead { function, args: args.clone(), reads_age: spec.reads_age };
                Command::Read { key: args.key(spec.first as usize)?, read: read.into() }
            }
            Handler::Write(function) => {
                function(args, &mut Draft::default())?;
                let (key, change) = (args.key(spec.first as usize)?, Change::Command(args.clone()));
                if change.value_bytes() + ENCODING_BYTES > CHANGE_BYTES {
                    return Err(too_long("command", CHANGE_BYTES));
                }
                Command::Modify { key, change }
            }
        };
        if let Some(item) = Move::between_keys(spec.moves, args)
            && let keys = [args.key(1)?, args.key(2)?]
            && database.namespace().is_none()
            && Slot::of(&keys[0]) != Slot::of(&keys[1])
        {
            let moving = Box::new(Moving::new(keys, item));
            match &mut command {
                Command::Steps(Steps::Pop(pop)) => pop.moving = Some(moving),
                other => *other = Command::Steps(Steps::Move(moving)),
            }
        }
        Ok(Call { spec, command })
    }
}

/// The row of the command or subcommand, if it takes this many arguments. For `CLIENT HELP`, the row of `CLIENT`.
pub fn resolve(args: &Args) -> Result<&'static CommandSpec, WireError> {
    let spec = find(args.get(0).unwrap_or_default()).ok_or_else(|| unknown_command(args))?;
    spec.check_arity(args.len())?;
    if spec.subcommands.is_empty() {
        return Ok(spec);
    }
    match args.get(1) {
        Some(word) if is(word, "help") && args.len() > 2 => Err(WireError::Refuse(
            format!("ERR wrong number of arguments for '{}|help' command", spec.name).into(),
        )),
        Some(word) if !is(word, "help") => {
            let sub = spec.subcommand(word).ok_or_else(|| unknown_subcommand(spec, word))?;
            sub.check_arity(args.len()).map(|()| sub)
        }
        _ => Ok(spec),
    }
}

/// How the command in these arguments is divided.
pub(crate) fn division_of(args: &Args) -> Option<Division> {
    resolve(args).ok()?.division
}

/// `None`: the command searches no list.
pub(crate) fn list_search_of(args: &Args) -> Option<ListSearch> {
    if let Division::Search(search) = division_of(args)? { Some(search) } else { None }
}

/// The error for a command of Redis that is missing on purpose, with the reason.
#[cold]
pub fn unsupported(name: &[u8]) -> Option<&'static str> {
    is(name, "swapdb").then_some(
        "ERR SWAPDB is not supported: the database is part of every stored key. MOVE moves single keys",
    )
}

#[cold]
fn unknown_command(args: &Args) -> WireError {
    if let Some(text) = args.get(0).and_then(unsupported) {
        return WireError::Refuse(Text::Owned(text.into()));
    }
    let mut text = format!(
        "ERR unknown command '{}', with args beginning with: ",
        echo(args.get(0).unwrap_or_default())
    );
    for argument in args.iter().skip(1) {
        if text.len() >= 2 * ECHOED_BYTES {
            break;
        }
        text.push_str(&format!("'{}' ", echo(argument)));
    }
    WireError::Refuse(Text::Owned(text))
}

#[cold]
fn unknown_subcommand(spec: &CommandSpec, word: &[u8]) -> WireError {
    let text =
        format!("ERR unknown subcommand '{}'. Try {} HELP.", echo(word), spec.name.to_ascii_uppercase());
    WireError::Refuse(Text::Owned(text))
}
