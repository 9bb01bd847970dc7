//! The manual lists every command of Redis once, and says truly whether Clockwise has it.

use clockwise_commands::all_specs;
use std::collections::BTreeMap;

/// The commands of Redis 7.0 for strings, bits, keys, connections and the server. Those with subcommands are left out.
const REDIS: &str = "\
    acl|cat acl|deluser acl|dryrun acl|genpass acl|getuser acl|list acl|load acl|log acl|save \
    acl|setuser acl|users acl|whoami append auth bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop \
    bitpos client|caching client|getname client|getredir client|id client|info client|kill client|list \
    client|no-evict client|pause client|reply client|setname client|tracking client|trackinginfo \
    client|unblock client|unpause command|count command|docs command|getkeys command|getkeysandflags \
    command|info command|list config|get config|resetstat config|rewrite config|set copy dbsize debug \
    decr decrby del dump echo exists expire expireat expiretime failover flushall flushdb get getbit \
    getdel getex getrange getset hello incr incrby incrbyfloat info keys lastsave latency|doctor \
    latency|graph latency|histogram latency|history latency|latest latency|reset lcs lolwut \
    memory|doctor memory|malloc-stats memory|purge memory|stats memory|usage mget migrate module|list \
    module|load module|loadex module|unload monitor move mset msetnx object|encoding object|freq \
    object|idletime object|refcount persist pexpire pexpireat pexpiretime ping psetex psync pttl quit \
    randomkey rename renamenx replconf replicaof reset restore restore-asking role save scan select set \
    setbit setex setnx setrange shutdown slaveof slowlog|get slowlog|len slowlog|reset sort sort_ro \
    strlen substr swapdb sync time touch ttl type unlink wait";

/// The commands in the lists and in the first columns of the tables, in lower case, and whether each is said to exist.
fn listed() -> BTreeMap<String, bool> {
    let manual = include_str!("../../../docs/reference/commands.md");
    let (_, rest) = manual.split_once("## Redis commands").expect("the section is there");
    let section = rest.split("\n## ").next().expect("it ends");
    let (present, missing) = section.split_once("### Missing commands").expect("the heading is there");
    let mut commands = BTreeMap::new();
    for (text, exists) in [(present, true), (missing, false)] {
        for name in text.lines().filter_map(names).flat_map(|names| names.split(", ")) {
            let key = name.trim_matches('`').to_lowercase().replace(' ', "|");
            assert!(commands.insert(key, exists).is_none(), "twice: {name}");
        }
    }
    commands
}

/// The part of a line that names commands. A row of a table must also give the difference or the reason.
fn names(line: &str) -> Option<&str> {
    if let Some(list) = line.strip_prefix("As in Redis: ") {
        return Some(list.trim_end_matches('.'));
    }
    let mut cells = line.strip_prefix("| `")?.split('|').map(str::trim);
    let names = cells.next();
    assert!(cells.next().is_some_and(|why| !why.is_empty()), "no reason: {line}");
    names
}

#[test]
fn the_manual_has_every_command_and_says_whether_it_is_there() {
    let mut commands = listed();
    for name in REDIS.split_whitespace() {
        assert!(commands.contains_key(name), "{name} is not listed");
    }
    let all = all_specs().filter(|row| row.subcommands.is_empty() || row.name == "command");
    for row in all.filter(|row| !row.name.starts_with("cw.")) {
        assert_eq!(commands.remove(row.name), Some(true), "{}", row.name);
    }
    // What is left is not there.
    assert!(commands.values().all(|exists| !exists), "{commands:?}");
}
