//! The table of commands in the manual: one line for every command of Redis, and the truth about each.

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

/// The lines of the table: name in lower case, and the word in the second column.
fn table() -> BTreeMap<String, String> {
    let manual = include_str!("../../../docs/reference/commands.md");
    let (_, rest) = manual.split_once("## Redis commands").expect("the section is there");
    let section = rest.split("\n## ").next().expect("it ends");
    let mut lines = BTreeMap::new();
    for line in section.lines().filter_map(|line| line.strip_prefix("| `")) {
        let mut cells = line.split('|').map(str::trim);
        let name = cells.next().expect("a name").trim_end_matches('`').to_lowercase().replace(' ', "|");
        let state = cells.next().expect("three columns").to_owned();
        assert!(["yes", "differs", "no"].contains(&&state[..]), "{line}");
        assert!(state == "yes" || cells.next().is_some_and(|why| !why.is_empty()), "no reason: {line}");
        assert!(lines.insert(name, state).is_none(), "twice: {line}");
    }
    lines
}

#[test]
fn the_manual_has_every_command_and_says_whether_it_is_there() {
    let mut lines = table();
    let all = all_specs().filter(|row| row.subcommands.is_empty() || row.name == "command");
    for row in all.filter(|row| !row.name.starts_with("cw.")) {
        let state = lines.remove(row.name);
        assert!(state.as_deref().is_some_and(|state| state != "no"), "{}: {state:?}", row.name);
    }
    // What is left is not there.
    assert!(lines.values().all(|state| state == "no"), "{lines:?}");
    let is_there = |name: &str| table().contains_key(name);
    for name in REDIS.split_whitespace() {
        assert!(is_there(name), "{name} has no line");
    }
}
