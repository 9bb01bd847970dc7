//! `ACL …`: there is one user, `default`, who may do everything. Users cannot be added or changed.

use crate::{
    COMMANDS, Command, CommandSpec, ServerCommand, UserQuery,
    command::{Handler::Parse, constant},
    reply::bulk,
};
use alloc::{format, vec, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    error::{Text, WireError, echo},
    resp::{Args, Reply},
};

/// The categories of Redis, in its order.
const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

pub(crate) static ACL: CommandSpec = CommandSpec {
    name: "acl",
    summary: "Users and categories of commands",
    group: "server",
    since: "6.0.0",
    subcommands: &[&ACL_CAT, &ACL_GETUSER, &ACL_LIST, &ACL_USERS, &ACL_WHOAMI],
    ..CommandSpec::PARENT
};

const ACL_BASE: CommandSpec = CommandSpec {
    arity: 2,
    flags: &["noscript", "loading", "stale"],
    categories: &["@slow"],
    group: "server",
    since: "6.0.0",
    ..CommandSpec::BASE
};

const ACL_ADMIN: CommandSpec = CommandSpec {
    flags: &["admin", "noscript", "loading", "stale"],
    categories: &["@admin", "@slow", "@dangerous"],
    ..ACL_BASE
};

static ACL_CAT: CommandSpec = CommandSpec {
    name: "acl|cat",
    arity: -2,
    summary: "Answers the categories, or the commands of one",
    syntax: "[category]",
    complexity: "O(N) for N commands",
    handler: Parse(acl_categories),
    ..ACL_BASE
};

static ACL_GETUSER: CommandSpec = CommandSpec {
    name: "acl|getuser",
    arity: 3,
    summary: "Answers what a user may do",
    syntax: "username",
    handler: Parse(|args| match args.get(2) {
        Some(b"default") => Ok(Command::Server(ServerCommand::Users(UserQuery::Default))),
        _ => constant(Reply::Null),
    }),
    ..ACL_ADMIN
};

static ACL_LIST: CommandSpec = CommandSpec {
    name: "acl|list",
    summary: "Answers all users with their rules",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Users(UserQuery::List)))),
    ..ACL_ADMIN
};

static ACL_USERS: CommandSpec = CommandSpec {
    name: "acl|users",
    summary: "Answers the names of all users",
    handler: Parse(|_| constant(Reply::Array(vec![bulk("default")]))),
    ..ACL_ADMIN
};

static ACL_WHOAMI: CommandSpec = CommandSpec {
    name: "acl|whoami",
    summary: "Answers the user of the connection",
    handler: Parse(|_| constant(bulk("default"))),
    ..ACL_BASE
};

fn acl_categories(args: &Args) -> Result<Command, WireError> {
    let names: Vec<&str> = match args.get(2) {
        _ if args.len() > 3 => return Err(ACL_CAT.wrong_arity()),
        None => CATEGORIES.to_vec(),
        Some(name) => {
            let category = CATEGORIES.iter().find(|category| category.as_bytes().eq_ignore_ascii_case(name));
            let Some(category) = category else {
                return Err(WireError::Answer(Text::Owned(format!("ERR Unknown category '{}'", echo(name)))));
            };
            let specs = COMMANDS.iter().flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
            let is_in = |spec: &&&CommandSpec| {
                spec.categories.iter().any(|its| its.strip_prefix('@') == Some(category))
            };
            specs.filter(is_in).map(|spec| spec.name).collect()
        }
    };
    let names = names.into_iter().map(|name| Reply::Bulk(Bytes::from_static(name.as_bytes())));
    constant(Reply::Array(names.collect()))
}
