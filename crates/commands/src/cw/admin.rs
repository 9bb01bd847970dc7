//! The own commands for operation, which the command line sends: status, layouts, scaling, backups, repair.

use crate::{
    AdminCommand, Command, CommandSpec, LayoutCommand, Metric, ScaleCommand,
    args::{Params, is, not_an_integer, syntax, unhex},
    command::Handler::Parse,
};
use alloc::{string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    ids::{Epoch, MemberNumber, NodeId},
    limits::{MEMBERS, NAME_BYTES},
    slot::Slot,
};
use clockwise_wire::{decimal, error::WireError, resp::Args};

pub(crate) static CW_STATUS: CommandSpec = CommandSpec {
    name: "cw.status",
    metric: Metric::CwStatus,
    flags: &["loading", "stale"],
    categories: &["@slow", "@connection"],
    tips: &["nondeterministic_output"],
    summary: "Answers the members and their state as this server sees them",
    group: "cluster",
    since: "0.1.0",
    handler: Parse(|_| Ok(Command::Admin(AdminCommand::Status))),
    ..CommandSpec::BASE
};

pub(crate) static CW_IDENTIFY: CommandSpec = CommandSpec {
    name: "cw.identify",
    metric: Metric::CwIdentify,
    flags: &["loading", "stale", "fast"],
    categories: &["@fast", "@connection"],
    summary: "Answers node id, addresses, weight, data centre, rack and epoch of this server",
    group: "cluster",
    since: "0.1.0",
    handler: Parse(|_| Ok(Command::Admin(AdminCommand::Identify))),
    ..CommandSpec::BASE
};

pub(crate) static CW_INSTALL: CommandSpec = CommandSpec {
    name: "cw.install",
    metric: Metric::CwInstall,
    arity: 2,
    summary: "Gives a server that has no layout its first one",
    syntax: "layout-as-hex",
    group: "cluster",
    since: "0.1.0",
    complexity: "O(N) for N members",
    handler: Parse(parse_cw_install),
    ..CommandSpec::ADMIN
};

fn parse_cw_install(args: &Args) -> Result<Command, WireError> {
    let layout = unhex(args.get(1).unwrap_or_default())
        .ok_or(WireError::answer("ERR invalid layout: expected an even number of hex digits"))?;
    Ok(Command::Admin(AdminCommand::Install { layout: Bytes::from(layout) }))
}

pub(crate) static CW_MEET: CommandSpec = CommandSpec {
    name: "cw.meet",
    arity: -2,
    summary: "Names addresses at which other servers of the cluster may be found",
    syntax: "host:port [host:port ...]",
    group: "cluster",
    since: "0.1.0",
    complexity: "O(N) for N addresses",
    handler: Parse(parse_cw_meet),
    ..CommandSpec::ADMIN
};

fn parse_cw_meet(args: &Args) -> Result<Command, WireError> {
    let addresses: Option<Vec<String>> = args.iter().skip(1).map(address).collect();
    let addresses = addresses.ok_or(WireError::answer("ERR invalid address: expected host:port"))?;
    Ok(Command::Admin(AdminCommand::Meet { addresses }))
}

fn address(text: &[u8]) -> Option<String> {
    let text = core::str::from_utf8(text).ok()?;
    let (host, port) = text.rsplit_once(':')?;
    let fits = text.len() <= NAME_BYTES && text.bytes().all(|byte| byte.is_ascii_graphic());
    (fits && !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)).then(|| text.into())
}

const CHANGE_BASE: CommandSpec = CommandSpec { group: "cluster", since: "0.1.0", ..CommandSpec::ADMIN };

pub(crate) static CW_CHANGE: CommandSpec = CommandSpec {
    name: "cw.change",
    arity: -2,
    summary: "Changes members, weights and replicas while the cluster serves",
    complexity: "Depends on subcommand.",
    subcommands: &[
        &CW_CHANGE_ABORT,
        &CW_CHANGE_BEGIN,
        &CW_CHANGE_PACE,
        &CW_CHANGE_RECOVER,
        &CW_CHANGE_RENEW,
        &CW_CHANGE_STATUS,
    ],
    ..CHANGE_BASE
};

static CW_CHANGE_ABORT: CommandSpec = CommandSpec {
    name: "cw.change|abort",
    arity: 3,
    summary: "Gives up the change that is under way",
    syntax: "epoch",
    handler: Parse(|args| {
        Ok(Command::Admin(AdminCommand::Layout(LayoutCommand::Abort { on: epoch(args)? })))
    }),
    ..CHANGE_BASE
};

static CW_CHANGE_BEGIN: CommandSpec = CommandSpec {
    name: "cw.change|begin",
    arity: -4,
    summary: "Proposes a change to another layout",
    syntax: "epoch layout-as-hex [DEAD number [number ...]]",
    complexity: "O(N) for N members",
    handler: Parse(parse_begin),
    ..CHANGE_BASE
};

static CW_CHANGE_PACE: CommandSpec = CommandSpec {
    name: "cw.change|pace",
    arity: 3,
    summary: "Limits how many bytes the server copies in a second for changes; 0 pauses",
    syntax: "bytes|NONE",
    handler: Parse(parse_pace),
    ..CHANGE_BASE
};

static CW_CHANGE_RECOVER: CommandSpec = CommandSpec {
    name: "cw.change|recover",
    arity: -4,
    summary: "Goes on without a majority of the members that is gone for good",
    syntax: "epoch number [number ...]",
    complexity: "O(N) for N members",
    handler: Parse(parse_recover),
    ..CHANGE_BASE
};

static CW_CHANGE_RENEW: CommandSpec = CommandSpec {
    name: "cw.change|renew",
    arity: 5,
    summary: "Proposes a new node id for a member that has lost its disk",
    syntax: "epoch number node-id",
    handler: Parse(parse_renew),
    ..CHANGE_BASE
};

static CW_CHANGE_STATUS: CommandSpec = CommandSpec {
    name: "cw.change|status",
    arity: 2,
    summary: "Answers how far a change has come, as JSON",
    complexity: "O(N) for N members",
    handler: Parse(|_| Ok(Command::Admin(AdminCommand::Layout(LayoutCommand::Status)))),
    ..CHANGE_BASE
};

fn epoch(args: &Args) -> Result<Epoch, WireError> {
    let number = decimal::parse_i64(args.get(2).unwrap_or_default());
    let number = number.and_then(|number| u64::try_from(number).ok()).filter(|number| *number > 0);
    number.map(Epoch).ok_or(WireError::answer("ERR invalid epoch: expected a number from 1"))
}

fn parse_begin(args: &Args) -> Result<Command, WireError> {
    let on = epoch(args)?;
    let mut params = Params::from(args, 3);
    let layout = unhex(params.value()?)
        .ok_or(WireError::answer("ERR invalid layout: expected an even number of hex digits"))?;
    let mut dead = Vec::new();
    if let Some(word) = params.next() {
        if !is(word, "dead") || args.len() == 5 {
            return Err(syntax());
        }
        dead = members(args, params, 5)?;
    }
    Ok(Command::Admin(AdminCommand::Layout(LayoutCommand::Begin { on, layout: Bytes::from(layout), dead })))
}

fn member(number: &[u8]) -> Result<MemberNumber, WireError> {
    let number = decimal::parse_i64(number).and_then(|number| u32::try_from(number).ok());
    number.map(MemberNumber).ok_or_else(not_an_integer)
}

/// The numbers of members from this argument on, which is the next one.
fn members(args: &Args, mut params: Params<'_>, from: usize) -> Result<Vec<MemberNumber>, WireError> {
    if args.len() - from > MEMBERS {
        return Err(WireError::answer("ERR too many members"));
    }
    let mut members = Vec::new();
    while let Some(number) = params.next() {
        members.push(member(number)?);
    }
    Ok(members)
}

fn parse_recover(args: &Args) -> Result<Command, WireError> {
    let (on, lost) = (epoch(args)?, members(args, Params::from(args, 3), 3)?);
    Ok(Command::Admin(AdminCommand::Layout(LayoutCommand::Recover { on, lost })))
}

fn parse_renew(args: &Args) -> Result<Command, WireError> {
    let on = epoch(args)?;
    let member = member(args.get(3).unwrap_or_default())?;
    let node = core::str::from_utf8(args.get(4).unwrap_or_default()).ok().and_then(NodeId::parse);
    let node = node.ok_or(WireError::answer("ERR invalid node id: expected 40 hex digits"))?;
    Ok(Command::Admin(AdminCommand::Layout(LayoutCommand::Renew { on, member, node })))
}

fn parse_pace(args: &Args) -> Result<Command, WireError> {
    let text = args.get(2).unwrap_or_default();
    let bytes_per_s = if is(text, "none") {
        None
    } else {
        let number = decimal::parse_i64(text).and_then(|number| u64::try_from(number).ok());
        Some(number.ok_or(WireError::answer("ERR invalid pace: expected bytes a second, or NONE"))?)
    };
    Ok(Command::Admin(AdminCommand::Layout(LayoutCommand::Pace { bytes_per_s })))
}

const SCALE_BASE: CommandSpec =
    CommandSpec { arity: 2, group: "cluster", since: "0.1.0", complexity: "O(1)", ..CommandSpec::ADMIN };

pub(crate) static CW_SCALE: CommandSpec = CommandSpec {
    name: "cw.scale",
    arity: -2,
    summary: "Shows, pauses and resumes automatic scaling",
    complexity: "Depends on subcommand.",
    subcommands: &[&CW_SCALE_PAUSE, &CW_SCALE_RESUME, &CW_SCALE_STATUS],
    ..SCALE_BASE
};

static CW_SCALE_PAUSE: CommandSpec = CommandSpec {
    name: "cw.scale|pause",
    summary: "Keeps the whole cluster from adding and removing servers by itself",
    handler: Parse(|_| Ok(Command::Admin(AdminCommand::Scale(ScaleCommand::Pause)))),
    ..SCALE_BASE
};

static CW_SCALE_RESUME: CommandSpec = CommandSpec {
    name: "cw.scale|resume",
    summary: "Ends the pause at this server",
    handler: Parse(|_| Ok(Command::Admin(AdminCommand::Scale(ScaleCommand::Resume)))),
    ..SCALE_BASE
};

static CW_SCALE_STATUS: CommandSpec = CommandSpec {
    name: "cw.scale|status",
    summary: "Answers what this server decides and why, as JSON",
    handler: Parse(|_| Ok(Command::Admin(AdminCommand::Scale(ScaleCommand::Status)))),
    ..SCALE_BASE
};

pub(crate) static CW_BACKUP: CommandSpec = CommandSpec {
    name: "cw.backup",
    arity: -1,
    summary: "Keeps the server's data as of now in a folder beside it, until it is released",
    syntax: "[RELEASE]",
    since: "0.1.0",
    complexity: "O(N) for N tables",
    handler: Parse(parse_cw_backup),
    ..CommandSpec::ADMIN
};

fn parse_cw_backup(args: &Args) -> Result<Command, WireError> {
    match (args.get(1), args.get(2)) {
        (None, _) => Ok(Command::Admin(AdminCommand::Backup { release: false })),
        (Some(word), None) if word.eq_ignore_ascii_case(b"release") => {
            Ok(Command::Admin(AdminCommand::Backup { release: true }))
        }
        _ => Err(WireError::answer("ERR syntax error")),
    }
}

pub(crate) static CW_FORCE_COMPLETE: CommandSpec = CommandSpec {
    name: "cw.force-complete",
    arity: -2,
    summary: "Takes damaged slots for whole as they are: acknowledged writes may be lost, deleted keys may be back",
    syntax: "slot [slot ...]|ALL",
    group: "cluster",
    since: "0.1.0",
    complexity: "O(N) for N damaged slots",
    handler: Parse(parse_cw_force_complete),
    ..CommandSpec::ADMIN
};

fn parse_cw_force_complete(args: &Args) -> Result<Command, WireError> {
    if args.len() == 2 && args.get(1).is_some_and(|text| text.eq_ignore_ascii_case(b"all")) {
        return Ok(Command::Admin(AdminCommand::ForceComplete { slots: None }));
    }
    let slot = |at: usize| {
        let number = core::str::from_utf8(args.get(at)?).ok()?.parse().ok();
        number.and_then(Slot::new)
    };
    let slots: Option<Vec<Slot>> = (1..args.len()).map(slot).collect();
    let slots = slots.ok_or(WireError::answer("ERR Invalid or out of range slot"))?;
    Ok(Command::Admin(AdminCommand::ForceComplete { slots: Some(slots) }))
}
