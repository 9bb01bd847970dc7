//! `ACL …`: there is one user, `default`, who may do everything. Users cannot be added or changed.

use crate::{
    Command, UserQuery, all_specs,
    args::answer,
    command::{constant, row::*, wrong_arity},
    reply::bulk,
};
use alloc::{format, vec, vec::Vec};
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
        subcommand("acl|getuser", Group::Server, ADMIN)
            .args(3, "username")
            .docs("6.0.0", "Answers what a user may do")
            .parse(|args| match args.get(2) {
                Some(b"default") => Ok(UserQuery::Default.into()),
                _ => constant(Reply::Null),
            }),
        subcommand("acl|list", Group::Server, ADMIN)
            .docs("6.0.0", "Answers all users with their rules")
            .parse(|_| Ok(UserQuery::List.into())),
        subcommand("acl|users", Group::Server, ADMIN)
            .docs("6.0.0", "Answers the names of all users")
            .parse(|_| constant(Reply::Array(vec![bulk("default")]))),
        subcommand("acl|whoami", Group::Server, &[NoScript, Loading, Stale])
            .docs("6.0.0", "Answers the user of the connection")
            .parse(|_| constant(bulk("default"))),
    ]);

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
