//! `CLIENT …`: information about connections, and the settings of the current connection.
//!
//! `MAINT_NOTIFICATIONS` is unknown. Clients then continue without it.

use crate::{
    ClientCommand, ClientFilter, ClientKill, Command, ReplyMode, TrackingCommand, TrackingMode,
    TrackingOptions,
    args::{Params, answer, integer_at, is, syntax},
    command::{row::*, wrong_arity},
};
use alloc::{format, vec::Vec};
use clockwise_wire::{
    decimal,
    error::{WireError, echo},
    limits::CLIENT_NAME_BYTES,
    resp::Args,
};

pub(crate) static CLIENT: CommandSpec = container("client", Group::Connection)
    .docs("2.4.0", "The connection's own data")
    .subcommands(&[
        subcommand("client|caching", Group::Connection, &[NoScript, Loading, Stale])
            .args(3, "YES|NO")
            .docs("6.0.0", "Says whether the keys of the next command are tracked")
            .parse(parse_caching),
        subcommand("client|getname", Group::Connection, &[NoScript, Loading, Stale])
            .docs("2.6.9", "Answers the connection's name")
            .parse(|_| Ok(ClientCommand::GetName.into())),
        subcommand("client|getredir", Group::Connection, &[NoScript, Loading, Stale])
            .docs("6.0.0", "Answers which connection gets the invalidations")
            .parse(|_| Ok(TrackingCommand::Redirection.into())),
        subcommand("client|id", Group::Connection, &[NoScript, Loading, Stale])
            .docs("5.0.0", "Answers the connection's number")
            .parse(|_| Ok(ClientCommand::Id.into())),
        subcommand("client|info", Group::Connection, &[NoScript, Loading, Stale])
            .docs("6.2.0", "Describes this connection")
            .tips(&[Nondeterministic])
            .parse(|_| Ok(ClientCommand::Info.into())),
        subcommand("client|kill", Group::Connection, ADMIN)
            .args(
                -3,
                "ip:port|[ID id] [TYPE NORMAL|MASTER|REPLICA|PUBSUB] [USER username] [ADDR ip:port] [LADDR \
                 ip:port] [SKIPME YES|NO]",
            )
            .docs("2.4.0", "Closes connections")
            .complexity("O(N) for N connections")
            .parse(parse_kill),
        subcommand("client|list", Group::Connection, ADMIN)
            .args(-2, "[TYPE NORMAL|MASTER|REPLICA|PUBSUB] [ID id [id ...]]")
            .docs("2.4.0", "Describes all connections of the server")
            .complexity("O(N) for N connections")
            .tips(&[Nondeterministic])
            .parse(parse_list),
        subcommand("client|no-evict", Group::Connection, ADMIN)
            .args(3, "ON|OFF")
            .docs("7.0.0", "Keeps the connection when memory is short; always so here")
            .parse(|args| {
                Ok(ClientCommand::NoEvict(on_or_off(args)?).into())
            }),
        subcommand("client|no-touch", Group::Connection, &[NoScript, Loading, Stale])
            .args(3, "ON|OFF")
            .docs("7.2.0", "Lets reads leave no trace on keys; always so here")
            .parse(|args| {
                Ok(ClientCommand::NoTouch(on_or_off(args)?).into())
            }),
        subcommand("client|pause", Group::Connection, ADMIN)
            .args(-3, "timeout-ms [WRITE|ALL]")
            .docs("3.0.0", "Lets the commands of all clients of the server wait, or only writes")
            .parse(parse_pause),
        subcommand("client|reply", Group::Connection, &[NoScript, Loading, Stale])
            .args(3, "ON|OFF|SKIP")
            .docs("3.2.0", "Chooses which replies the connection gets")
            .barrier()
            .parse(parse_reply),
        subcommand("client|setinfo", Group::Connection, &[NoScript, Loading, Stale])
            .args(4, "LIB-NAME name|LIB-VER version")
            .docs("7.2.0", "Names the client library or its version")
            .tips(&[AllNodes, AllSucceeded])
            .parse(parse_setinfo),
        subcommand("client|setname", Group::Connection, &[NoScript, Loading, Stale])
            .args(3, "name")
            .docs("2.6.9", "Names the connection")
            .tips(&[AllNodes, AllSucceeded])
            .parse(parse_setname),
        subcommand("client|tracking", Group::Connection, &[NoScript, Loading, Stale])
            .args(-3, "ON|OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]")
            .barrier()
            .docs("6.0.0", "In a namespace, tells the client when keys in its cache change")
            .parse(parse_tracking),
        subcommand("client|trackinginfo", Group::Connection, &[NoScript, Loading, Stale])
            .docs("6.2.0", "Answers how the connection tracks keys")
            .parse(|_| Ok(TrackingCommand::Info.into())),
        subcommand("client|unblock", Group::Connection, ADMIN)
            .args(-3, "id [TIMEOUT|ERROR]")
            .docs("5.0.0", "Ends the WAIT of another connection")
            .parse(parse_unblock),
        subcommand("client|unpause", Group::Connection, ADMIN)
            .docs("6.2.0", "Ends a pause")
            .parse(|_| {
                Ok(ClientCommand::Pause { ms: 0, writes_only: false }.into())
            }),
    ]);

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
    Ok(ClientCommand::SetName(name).into())
}

fn parse_setinfo(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 2);
    let attribute = params.value()?;
    let value = params.bytes()?;
    let (name, command) = match attribute {
        word if is(word, "lib-name") => ("lib-name", ClientCommand::SetLibraryName(value.clone())),
        word if is(word, "lib-ver") => ("lib-ver", ClientCommand::SetLibraryVersion(value.clone())),
        other => {
            return Err(answer(format!("ERR Unrecognized option '{}'", echo(other))));
        }
    };
    if is_plain(&value) {
        return Ok(command.into());
    }
    Err(answer(format!("ERR {name} cannot contain spaces, newlines or special characters.")))
}

fn parse_reply(args: &Args) -> Result<Command, WireError> {
    let mode = match Params::from(args, 2).value()? {
        word if is(word, "on") => ReplyMode::On,
        word if is(word, "off") => ReplyMode::Off,
        word if is(word, "skip") => ReplyMode::Skip,
        _ => return Err(syntax()),
    };
    Ok(ClientCommand::Reply(mode).into())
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
    Ok(ClientCommand::List(filter).into())
}

fn client_type(word: &[u8]) -> Result<ClientFilter, WireError> {
    match word {
        word if is(word, "normal") => Ok(ClientFilter::Normal),
        word if is(word, "pubsub") => Ok(ClientFilter::Subscribers),
        word if ["master", "replica", "slave"].iter().any(|kind| is(word, kind)) => Ok(ClientFilter::Nobody),
        other => Err(answer(format!("ERR Unknown client type '{}'", echo(other)))),
    }
}

fn parse_kill(args: &Args) -> Result<Command, WireError> {
    let none = ClientKill {
        id: None,
        address: None,
        local: None,
        user: None,
        kind: ClientFilter::All,
        spare_me: true,
        counted: true,
    };
    if args.len() == 3 {
        let old = ClientKill { address: args.bytes(2), spare_me: false, counted: false, ..none };
        return Ok(ClientCommand::Kill(old).into());
    }
    let (mut kill, mut params) = (none, Params::from(args, 2));
    while let Some(word) = params.next() {
        match word {
            word if is(word, "id") => {
                let id = decimal::parse_u64(params.value()?).filter(|id| *id > 0);
                kill.id = Some(id.ok_or(WireError::answer("ERR client-id should be greater than 0"))?);
            }
            word if is(word, "type") => {
                kill.kind = client_type(params.value()?)?;
            }
            word if is(word, "addr") => kill.address = Some(params.bytes()?),
            word if is(word, "laddr") => kill.local = Some(params.bytes()?),
            word if is(word, "user") => kill.user = Some(params.bytes()?),
            word if is(word, "skipme") => match params.value()? {
                word if is(word, "yes") => kill.spare_me = true,
                word if is(word, "no") => kill.spare_me = false,
                _ => return Err(syntax()),
            },
            _ => return Err(syntax()),
        }
    }
    Ok(ClientCommand::Kill(kill).into())
}

fn parse_pause(args: &Args) -> Result<Command, WireError> {
    let writes_only = match args.get(3) {
        _ if args.len() > 4 => return Err(wrong_arity("client|pause")),
        None => false,
        Some(word) if is(word, "all") => false,
        Some(word) if is(word, "write") => true,
        Some(_) => return Err(WireError::answer("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    match decimal::parse_i64(args.get(2).unwrap_or_default()) {
        Some(ms @ 0..) => Ok(ClientCommand::Pause { ms: ms as u64, writes_only }.into()),
        Some(_) => Err(WireError::answer("ERR timeout is negative")),
        None => Err(WireError::answer("ERR timeout is not an integer or out of range")),
    }
}

fn parse_unblock(args: &Args) -> Result<Command, WireError> {
    let error = match args.get(3) {
        _ if args.len() > 4 => return Err(wrong_arity("client|unblock")),
        None => false,
        Some(word) if is(word, "timeout") => false,
        Some(word) if is(word, "error") => true,
        Some(_) => return Err(WireError::answer("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
    };
    let id = integer_at(args, 2)?;
    Ok(ClientCommand::Unblock { id: id as u64, error }.into())
}

fn parse_caching(args: &Args) -> Result<Command, WireError> {
    let word = args.get(2).unwrap_or_default();
    Ok(TrackingCommand::Caching((is(word, "yes") || is(word, "no")).then_some(is(word, "yes"))).into())
}

fn parse_tracking(args: &Args) -> Result<Command, WireError> {
    let (mut options, mut modes, mut at) = (TrackingOptions::default(), [false; 3], 3);
    match args.get(2) {
        Some(word) if is(word, "off") => return Ok(TrackingCommand::Off.into()),
        Some(word) if is(word, "on") => {}
        _ => return Err(syntax()),
    }
    while let Some(word) = args.get(at) {
        at += 1;
        match (["bcast", "optin", "optout"].iter().position(|it| is(word, it)), args.get(at)) {
            (Some(mode), _) => modes[mode] = true,
            _ if is(word, "noloop") => options.no_loop = true,
            (_, Some(prefix)) if is(word, "prefix") => {
                options.prefixes.push(bytes::Bytes::copy_from_slice(prefix));
                at += 1;
            }
            (_, Some(_)) if is(word, "redirect") => {
                if options.redirect.replace(integer_at(args, at)? as u64).is_some() {
                    return Err(WireError::answer("ERR A client can only redirect to a single other client"));
                }
                at += 1;
            }
            _ => return Err(syntax()),
        }
    }
    options.mode = match modes {
        [false, ..] if !options.prefixes.is_empty() => {
            return Err(WireError::answer("ERR PREFIX option requires BCAST mode to be enabled"));
        }
        [true, false, false] => TrackingMode::Broadcast,
        [true, ..] => return Err(WireError::answer("ERR OPTIN and OPTOUT are not compatible with BCAST")),
        [_, true, true] => return Err(WireError::answer("ERR You can't use both OPTIN and OPTOUT")),
        [_, true, _] => TrackingMode::OptIn,
        [.., true] => TrackingMode::OptOut,
        _ => TrackingMode::Reads,
    };
    Ok(TrackingCommand::On(options.into()).into())
}
