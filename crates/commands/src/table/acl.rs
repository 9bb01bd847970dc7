//! `ACL …`: users and their rights. A subcommand that reads users is a barrier, so that it sees the earlier changes of its
//! pipeline.

use crate::{
    Command, UserCommand, all_specs,
    args::{Params, answer, bytes_from, integer_at, is},
    command::{constant, row::*, wrong_arity},
    reply::ok,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    error::{WireError, echo},
    resp::{Args, Reply},
};

pub(crate) static ACL: CommandSpec =
    container("acl", Group::Server).docs("6.0.0", "Users and categories of commands").subcommands(&[
        subcommand("acl|cat", Group::Server, &[NoScript, Loading, Stale])
            .args(-2, "[category]")
            .docs("6.0.0", "Answers the categories, or the commands of one")
            .complexity("O(N) for N commands")
            .parse(acl_categories),
        subcommand("acl|deluser", Group::Server, ADMIN)
            .args(-3, "username [username ...]")
            .docs("6.0.0", "Deletes users on all servers, and closes their connections")
            .complexity("O(N) for N users")
            .barrier()
            .parse(|args| Ok(UserCommand::Delete(bytes_from(args, 2)).into())),
        subcommand("acl|dryrun", Group::Server, ADMIN)
            .args(-4, "username command [arg [arg ...]]")
            .docs("7.0.0", "Answers whether a user may run a command, without running it")
            .barrier()
            .parse(|args| Ok(UserCommand::DryRun { name: user_name(args)?, command: args.tail(3) }.into())),
        subcommand("acl|genpass", Group::Server, &[NoScript, Loading, Stale])
            .args(-2, "[bits]")
            .docs("6.0.0", "Answers a random password")
            .parse(parse_genpass),
        subcommand("acl|getuser", Group::Server, ADMIN)
            .args(3, "username")
            .docs("6.0.0", "Answers what a user may do")
            .barrier()
            .parse(|args| Ok(UserCommand::Get(user_name(args)?).into())),
        subcommand("acl|list", Group::Server, ADMIN)
            .docs("6.0.0", "Answers all users with their rules")
            .barrier()
            .parse(|_| Ok(UserCommand::List.into())),
        subcommand("acl|load", Group::Server, ADMIN)
            .docs("6.0.0", "Refused, as by a Redis without an ACL file")
            .parse(|_| Err(WireError::answer(NO_FILE))),
        subcommand("acl|log", Group::Server, ADMIN)
            .args(-2, "[count|RESET]")
            .docs("6.0.0", "Answers the latest refusals and failed logins of this server, or forgets them")
            .complexity("O(N) for N entries")
            .parse(parse_log),
        subcommand("acl|save", Group::Server, ADMIN)
            .docs("6.0.0", "Answers OK: every change of a user is stored at once")
            .parse(|_| constant(ok())),
        subcommand("acl|setuser", Group::Server, ADMIN)
            .args(-3, "username [rule [rule ...]]")
            .docs("6.0.0", "Creates or changes a user on all servers")
            .complexity("O(N) for N rules")
            .barrier()
            .parse(|args| Ok(UserCommand::Set { name: user_name(args)?, rules: bytes_from(args, 3) }.into())),
        subcommand("acl|users", Group::Server, ADMIN)
            .docs("6.0.0", "Answers the names of all users")
            .barrier()
            .parse(|_| Ok(UserCommand::Names.into())),
        subcommand("acl|whoami", Group::Server, &[NoScript, Loading, Stale])
            .docs("6.0.0", "Answers the user of the connection")
            .parse(|_| Ok(UserCommand::WhoAmI.into())),
    ]);

const NO_FILE: &str = "ERR This Redis instance is not configured to use an ACL file. The cluster stores its users \
                       itself: ACL SETUSER changes them on all servers";

fn user_name(args: &Args) -> Result<Bytes, WireError> {
    Params::from(args, 2).bytes()
}

fn parse_log(args: &Args) -> Result<Command, WireError> {
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(wrong_arity("acl|log")),
        None => 10,
        Some(word) if is(word, "reset") => return Ok(UserCommand::ResetLog.into()),
        Some(_) => usize::try_from(integer_at(args, 2)?).unwrap_or(0),
    };
    Ok(UserCommand::Log(count).into())
}

fn parse_genpass(args: &Args) -> Result<Command, WireError> {
    let bits = match args.len() {
        2 => 256,
        3 => integer_at(args, 2)?,
        _ => return Err(wrong_arity("acl|genpass")),
    };
    match usize::try_from(bits) {
        Ok(bits @ 1..=4096) => Ok(UserCommand::NewPassword { digits: bits.div_ceil(4) }.into()),
        _ => Err(WireError::answer(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
        )),
    }
}

fn acl_categories(args: &Args) -> Result<Command, WireError> {
    let names: Vec<&str> = match args.get(2) {
        _ if args.len() > 3 => return Err(wrong_arity("acl|cat")),
        None => Category::ALL.iter().map(|category| category.name()).collect(),
        Some(name) => {
            let Some(category) = Category::find(name) else {
                return Err(answer(format!("ERR Unknown category '{}'", echo(name))));
            };
            all_specs().filter(|spec| spec.is_in(category)).map(|spec| spec.name).collect()
        }
    };
    let names = names.into_iter().map(|name| Reply::Bulk(Bytes::from_static(name.as_bytes())));
    constant(Reply::Array(names.collect()))
}
