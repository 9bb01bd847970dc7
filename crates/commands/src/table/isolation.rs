//! Which commands the users of a namespace may send.
//!
//! A Redis command on keys is isolated by the prefix of its stored keys. Every other row is refused unless it is listed here.

use crate::{CommandSpec, Flag};

/// Commands about the connection itself, and those whose reply is the same on every server.
const HARMLESS: &str = "acl|cat acl|genpass acl|load acl|save acl|whoami client|caching client|getname client|getredir \
    client|id client|info client|no-evict client|no-touch client|reply client|setinfo client|setname \
    client|trackinginfo command|count command|docs command|getkeys command|getkeysandflags command|info command|list \
    config|rewrite cw.session cw.token debug discard echo exec function|flush function|list lastsave latency|doctor \
    latency|graph latency|histogram latency|history latency|latest latency|reset lolwut memory|doctor memory|malloc-stats \
    memory|purge module|list multi pfselftest ping quit readonly readwrite role script|debug script|kill time unwatch wait waitaof";

/// Commands that the server limits to the namespace of the connection.
const SCOPED: &str = "acl|dryrun acl|getuser acl|list acl|users auth client|kill client|list client|tracking client|unblock \
    cluster|countkeysinslot cluster|info cluster|keyslot cluster|myid cluster|nodes cluster|shards cluster|slots config|get \
    config|resetstat config|set cw.changes cw.changes|ack cw.changes|list cw.changes|read cw.del cw.dump cw.explain cw.fetch \
    cw.get cw.keys|hot cw.keys|largest cw.keys|locked cw.keys|search cw.keys|siblings cw.list cw.load cw.once cw.put \
    cw.read cw.set dbsize flushall flushdb hello info keys memory|stats psubscribe publish \
    pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels pubsub|shardnumsub punsubscribe randomkey reset scan \
    script|exists script|flush script|load select slowlog|get slowlog|len slowlog|reset subscribe unsubscribe";

impl CommandSpec {
    /// Whether the users of a namespace may send the command. The row of a command with subcommands stands for its `HELP`.
    pub fn works_in_namespaces(&self) -> bool {
        let uses_keys = self.has_keys() || self.has_flag(Flag::MovableKeys);
        !self.name.starts_with("cw.") && (uses_keys || !self.subcommands.is_empty())
            || HARMLESS.split(' ').chain(SCOPED.split(' ')).any(|name| name == self.name)
    }
}

#[cfg(test)]
mod tests {
    /// A command stands for its subcommands.
    const REFUSED: &str = "acl|deluser acl|log acl|setuser client|pause client|unpause cw.backup cw.change \
        cw.changes|add cw.changes|remove cw.config \
        cw.force-complete cw.identify cw.install cw.keys cw.meet cw.namespace cw.policy cw.prove cw.scale cw.snapshot cw.status \
        cw.verify";

    #[test]
    fn every_row_is_allowed_or_refused_on_purpose() {
        for spec in crate::all_specs() {
            let is_listed = |name| REFUSED.split(' ').any(|refused| Some(refused) == name);
            match spec.works_in_namespaces() {
                true => assert!(!is_listed(Some(spec.name)), "{}", spec.name),
                false => assert!(
                    is_listed(Some(spec.name)) || is_listed(spec.name.split('|').next()),
                    "{}",
                    spec.name
                ),
            }
        }
    }
}
