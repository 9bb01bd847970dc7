//! `CW.NAMESPACE`, with which administrators make, change, list, remove and enter namespaces.

use crate::{
    Command, NamespaceCommand, NamespaceLimits, ServerCommand,
    args::{Params, answer, is, syntax},
    command::{row::*, wrong_arity},
};
use alloc::{format, string::String};
use bytes::Bytes;
use clockwise_core::local::eviction::Eviction;
use clockwise_wire::{
    decimal,
    error::{WireError, echo},
    namespace::{ReadMode, check_name},
    resp::Args,
};

const OPTIONS: &str = "name [PASSWORD password] [MAXBYTES bytes] [EVICTION policy] [READS QUORUM|LOCAL]";

const fn row(name: &'static str, summary: &'static str) -> CommandSpec {
    subcommand(name, Group::Cluster, ADMIN)
        .docs("0.4.0", summary)
        .complexity("O(N) for N namespaces")
        .barrier()
}

pub(crate) static CW_NAMESPACE: CommandSpec = command("cw.namespace", Group::Cluster, ADMIN)
    .args(-2, "")
    .docs("0.4.0", "Keyspaces that each behave like one Redis server")
    .complexity("Depends on subcommand.")
    .subcommands(&[
        row("cw.namespace|add", "Makes a namespace, and with a password a user of the same name")
            .args(-3, OPTIONS)
            .parse(|args| with_options(args, NamespaceCommand::Add)),
        row("cw.namespace|list", "Answers all namespaces, as JSON")
            .parse(|_| Ok(NamespaceCommand::List.into())),
        row("cw.namespace|remove", "Deletes a namespace with its keys and users")
            .args(3, "name")
            .parse(|args| Ok(NamespaceCommand::Remove(name(args)?).into())),
        row("cw.namespace|replace", "")
            .docs("0.5.0", "Gives a namespace the keys of the one that is staged for it")
            .args(4, "name id")
            .parse(|args| {
                let id =
                    decimal::parse_u64(args.get(3).unwrap_or_default()).and_then(|id| id.try_into().ok());
                let id = id.ok_or_else(|| WireError::answer("ERR invalid id of a namespace"))?;
                Ok(NamespaceCommand::Replace(name(args)?, id).into())
            }),
        row("cw.namespace|set", "Changes the limits or the password of a namespace")
            .args(-5, OPTIONS)
            .parse(|args| with_options(args, NamespaceCommand::Set)),
        row("cw.namespace|stage", "")
            .docs("0.5.0", "Makes a namespace for the next content of another")
            .args(4, "name staging")
            .parse(|args| Ok(NamespaceCommand::Stage(name(args)?, name_at(args, 3)?).into())),
        row("cw.namespace|use", "Moves the connection into a namespace, or back without a name")
            .args(-2, "[name]")
            .parse(|args| match args.len() {
                2 => Ok(NamespaceCommand::Use(None).into()),
                3 => Ok(NamespaceCommand::Use(Some(name(args)?)).into()),
                _ => Err(wrong_arity("cw.namespace|use")),
            }),
    ]);

impl From<NamespaceCommand> for Command {
    fn from(command: NamespaceCommand) -> Command {
        Command::Server(ServerCommand::Namespace(command.into()))
    }
}

fn refusal(why: String) -> WireError {
    answer(format!("ERR {why}"))
}

fn name(args: &Args) -> Result<String, WireError> {
    name_at(args, 2)
}

fn name_at(args: &Args, at: usize) -> Result<String, WireError> {
    let name = String::from_utf8_lossy(args.get(at).unwrap_or_default());
    check_name(&name).map(|()| name.into_owned()).map_err(refusal)
}

fn with_options(
    args: &Args,
    command: fn(String, Option<Bytes>, NamespaceLimits) -> NamespaceCommand,
) -> Result<Command, WireError> {
    let (name, mut params) = (name(args)?, Params::from(args, 3));
    let (mut password, mut limits) = (None, NamespaceLimits::default());
    while let Some(word) = params.next() {
        let value = params.bytes()?;
        match () {
            () if is(word, "password") && value.is_empty() => {
                return Err(WireError::answer("ERR the password is empty"));
            }
            () if is(word, "password") => password = Some(value),
            () if is(word, "maxbytes") => limits.max_bytes = Some(max_bytes(&value)?),
            () if is(word, "eviction") => {
                limits.eviction = Some(Eviction::parse(&echo(&value)).map_err(refusal)?)
            }
            () if is(word, "reads") => limits.reads = Some(ReadMode::parse(&echo(&value)).map_err(refusal)?),
            () => return Err(syntax()),
        }
    }
    Ok(command(name, password, limits).into())
}

/// 0 is no limit, like `maxmemory 0`.
fn max_bytes(text: &[u8]) -> Result<Option<u64>, WireError> {
    match if is(text, "none") { Some(0) } else { decimal::parse_i64(text) } {
        Some(0) => Ok(None),
        Some(bytes @ 1..) => Ok(Some(bytes.cast_unsigned())),
        _ => Err(WireError::answer("ERR invalid size: expected a number of bytes, or NONE")),
    }
}
