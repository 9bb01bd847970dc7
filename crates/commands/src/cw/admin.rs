//! The `CW.` commands for operators, which the command line sends: status, layouts, scaling, backups, repair.

use crate::{
    AdminCommand, Command, LayoutCommand, ScaleCommand,
    args::{is, not_an_integer, syntax, unhex},
    command::{row::*, wrong_arity},
};
use alloc::{string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    limits::{MEMBERS, NAME_BYTES},
    records::slot::Slot,
};
use clockwise_wire::{decimal, error::WireError, resp::Args};

pub(crate) static CW_STATUS: CommandSpec = command("cw.status", Group::Cluster, &[Admin, Loading, Stale])
    .args(-1, "[HISTORY|SAFE-TO-STOP]")
    .docs(
        "0.1.0",
        "Answers the members and their state as this server sees them, its recent traffic and events, or whether it may stop",
    )
    .categories(&[Category::Connection])
    .tips(&[Nondeterministic])
    .metric(Metric::CwStatus)
    .parse(parse_cw_status);

fn parse_cw_status(args: &Args) -> Result<Command, WireError> {
    match args.get(1) {
        None => Ok(Command::Admin(AdminCommand::Status)),
        Some(word) if is(word, "history") && args.len() == 2 => Ok(Command::Admin(AdminCommand::History)),
        Some(word) if is(word, "safe-to-stop") && args.len() == 2 => {
            Ok(Command::Admin(AdminCommand::SafeToStop))
        }
        Some(_) => Err(wrong_arity("cw.status")),
    }
}

pub(crate) static CW_IDENTIFY: CommandSpec =
    command("cw.identify", Group::Cluster, &[Admin, Loading, Stale, Fast])
        .docs("0.1.0", "Answers node id, addresses, weight, data centre, rack and epoch of this server")
        .categories(&[Category::Connection])
        .metric(Metric::CwIdentify)
        .parse(|_| Ok(Command::Admin(AdminCommand::Identify)));

pub(crate) static CW_POLICY: CommandSpec = command("cw.policy", Group::Cluster, ADMIN)
    .docs("0.1.0", "Answers each member's version of the users and settings, and the last changes")
    .tips(&[Nondeterministic])
    .metric(Metric::CwStatus)
    .parse(|_| Ok(Command::Admin(AdminCommand::Policy)));

pub(crate) static CW_INSTALL: CommandSpec = command("cw.install", Group::Cluster, ADMIN)
    .args(2, "layout-as-hex")
    .docs("0.1.0", "Gives a server that has no layout its first one")
    .complexity("O(N) for N members")
    .metric(Metric::CwInstall)
    .parse(|args| Ok(Command::Admin(AdminCommand::Install(layout(args.get(1).unwrap_or_default())?))));

fn layout(hex: &[u8]) -> Result<Bytes, WireError> {
    unhex(hex)
        .map(Bytes::from)
        .ok_or(WireError::answer("ERR invalid layout: expected an even number of hex digits"))
}

pub(crate) static CW_MEET: CommandSpec = command("cw.meet", Group::Cluster, ADMIN)
    .args(-2, "host:port [host:port ...]")
    .docs("0.1.0", "Names addresses at which other servers of the cluster may be found")
    .complexity("O(N) for N addresses")
    .parse(parse_cw_meet);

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

pub(crate) static CW_CHANGE: CommandSpec = command("cw.change", Group::Cluster, ADMIN)
    .args(-2, "")
    .docs("0.1.0", "Changes members, weights and replicas while the cluster serves")
    .complexity("Depends on subcommand.")
    .subcommands(&[
        subcommand("cw.change|abort", Group::Cluster, ADMIN)
            .args(3, "epoch")
            .docs("0.1.0", "Gives up the change that is under way")
            .parse(|args| Ok(LayoutCommand::Abort { on: epoch(args)? }.into())),
        subcommand("cw.change|begin", Group::Cluster, ADMIN)
            .args(-4, "epoch layout-as-hex [DEAD number [number ...]]")
            .docs("0.1.0", "Proposes a change to another layout")
            .complexity("O(N) for N members")
            .parse(parse_begin),
        subcommand("cw.change|pace", Group::Cluster, ADMIN)
            .args(3, "bytes|NONE")
            .docs("0.1.0", "Limits how many bytes the server copies in a second for changes; 0 pauses")
            .parse(parse_pace),
        subcommand("cw.change|recover", Group::Cluster, ADMIN)
            .args(-4, "epoch number [number ...]")
            .docs("0.1.0", "Goes on without a majority of the members that is gone for good")
            .complexity("O(N) for N members")
            .parse(parse_recover),
        subcommand("cw.change|renew", Group::Cluster, ADMIN)
            .args(5, "epoch number node-id")
            .docs("0.1.0", "Proposes a new node id for a member that has lost its disk")
            .parse(parse_renew),
        subcommand("cw.change|status", Group::Cluster, ADMIN)
            .docs("0.1.0", "Answers how far a change has come, as JSON")
            .complexity("O(N) for N members")
            .parse(|_| Ok(LayoutCommand::Status.into())),
    ]);

fn epoch(args: &Args) -> Result<Epoch, WireError> {
    let number = decimal::parse_i64(args.get(2).unwrap_or_default());
    let number = number.and_then(|number| u64::try_from(number).ok()).filter(|number| *number > 0);
    number.map(Epoch).ok_or(WireError::answer("ERR invalid epoch: expected a number from 1"))
}

fn parse_begin(args: &Args) -> Result<Command, WireError> {
    let on = epoch(args)?;
    let layout = layout(args.get(3).unwrap_or_default())?;
    let dead = match args.get(4) {
        None => Vec::new(),
        Some(word) if is(word, "dead") && args.len() > 5 => members(args, 5)?,
        Some(_) => return Err(syntax()),
    };
    Ok(LayoutCommand::Begin { on, layout, dead }.into())
}

fn member(number: &[u8]) -> Result<MemberNumber, WireError> {
    let number = decimal::parse_i64(number).and_then(|number| u32::try_from(number).ok());
    number.map(MemberNumber).ok_or_else(not_an_integer)
}

/// Parses the arguments from index `from` on as member numbers.
fn members(args: &Args, from: usize) -> Result<Vec<MemberNumber>, WireError> {
    if args.len() - from > MEMBERS {
        return Err(WireError::answer("ERR too many members"));
    }
    args.iter().skip(from).map(member).collect()
}

fn parse_recover(args: &Args) -> Result<Command, WireError> {
    let (on, lost) = (epoch(args)?, members(args, 3)?);
    Ok(LayoutCommand::Recover { on, lost }.into())
}

fn parse_renew(args: &Args) -> Result<Command, WireError> {
    let on = epoch(args)?;
    let member = member(args.get(3).unwrap_or_default())?;
    let node = core::str::from_utf8(args.get(4).unwrap_or_default()).ok().and_then(NodeId::parse);
    let node = node.ok_or(WireError::answer("ERR invalid node id: expected 40 hex digits"))?;
    Ok(LayoutCommand::Renew { on, member, node }.into())
}

fn parse_pace(args: &Args) -> Result<Command, WireError> {
    let text = args.get(2).unwrap_or_default();
    let bytes_per_s = if is(text, "none") {
        None
    } else {
        let number = decimal::parse_i64(text).and_then(|number| u64::try_from(number).ok());
        Some(number.ok_or(WireError::answer("ERR invalid pace: expected bytes a second, or NONE"))?)
    };
    Ok(LayoutCommand::Pace { bytes_per_s }.into())
}

pub(crate) static CW_SCALE: CommandSpec = command("cw.scale", Group::Cluster, ADMIN)
    .args(-2, "")
    .docs("0.1.0", "Shows, pauses and resumes automatic scaling")
    .complexity("Depends on subcommand.")
    .subcommands(&[
        subcommand("cw.scale|pause", Group::Cluster, ADMIN)
            .docs("0.1.0", "Keeps the whole cluster from adding and removing servers by itself")
            .parse(|_| Ok(ScaleCommand::Pause.into())),
        subcommand("cw.scale|resume", Group::Cluster, ADMIN)
            .docs("0.1.0", "Ends the pause at this server")
            .parse(|_| Ok(ScaleCommand::Resume.into())),
        subcommand("cw.scale|status", Group::Cluster, ADMIN)
            .docs("0.1.0", "Answers what this server decides and why, as JSON")
            .parse(|_| Ok(ScaleCommand::Status.into())),
    ]);

pub(crate) static CW_BACKUP: CommandSpec = command("cw.backup", Group::Server, ADMIN)
    .args(-1, "[RELEASE|POLICY NAMESPACES|DONE|FEED name]")
    .docs("0.1.0", "Keeps the server's data in a folder until RELEASE; answers the users; notes a backup")
    .complexity("O(N) for N tables")
    .parse(parse_cw_backup);

fn parse_cw_backup(args: &Args) -> Result<Command, WireError> {
    match (args.get(1), args.get(2)) {
        (None, _) => Ok(Command::Admin(AdminCommand::Backup { release: false })),
        (Some(word), None) if is(word, "release") => {
            Ok(Command::Admin(AdminCommand::Backup { release: true }))
        }
        (Some(word), Some(more)) if is(word, "policy") && is(more, "namespaces") && args.len() == 3 => {
            Ok(Command::Admin(AdminCommand::BackupPolicy))
        }
        (Some(word), None) if is(word, "done") => Ok(Command::Admin(AdminCommand::BackupDone)),
        // The role `backup` may add no other feed.
        (Some(word), Some(name)) if is(word, "feed") && name.starts_with(b"backup-") && args.len() == 3 => {
            super::changes::parse_add(args)
        }
        _ => Err(syntax()),
    }
}

pub(crate) static CW_FORCE_COMPLETE: CommandSpec = command("cw.force-complete", Group::Cluster, ADMIN)
    .args(-2, "slot [slot ...]|ALL")
    .docs(
        "0.1.0",
        "Takes damaged slots for whole as they are: acknowledged writes may be lost, deleted keys may be \
         back",
    )
    .complexity("O(N) for N damaged slots")
    .parse(parse_cw_force_complete);

fn parse_cw_force_complete(args: &Args) -> Result<Command, WireError> {
    if args.len() == 2 && args.get(1).is_some_and(|text| is(text, "all")) {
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
