//! `SENTINEL`. Only the Sentinel port knows the command, so its row is not in the table.

use crate::command::row::{CommandSpec, Group, Loading, Stale, command};
use alloc::format;
use clockwise_wire::{
    error::{WireError, echo},
    resp::Args,
};

/// The row of the commands that the Sentinel port answers by itself.
pub static SENTINEL: CommandSpec = command("sentinel", Group::Server, &[Loading, Stale])
    .args(-2, "subcommand [name]")
    .docs("2.8.4", "Answers to which server the clients of a keyspace should connect")
    .parse(|_| Err(WireError::answer("ERR only the Sentinel port has this command")));

/// A parsed `SENTINEL` command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SentinelQuery<'a> {
    /// `HELP`.
    Help,
    /// `MYID`.
    MyId,
    /// `MASTERS`.
    Masters,
    /// A question about the master with this name.
    About(SentinelTopic, &'a [u8]),
}

/// What a client asks about one master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SentinelTopic {
    /// `GET-MASTER-ADDR-BY-NAME`.
    Address,
    /// `MASTER`.
    Master,
    /// `REPLICAS` and `SLAVES`.
    Replicas,
    /// `SENTINELS`.
    Sentinels,
    /// `CKQUORUM`.
    Quorum,
}

impl SentinelQuery<'_> {
    /// The reply to `SENTINEL HELP`.
    pub const HELP: [&'static str; 8] = [
        "SENTINEL <subcommand> [<name>]. A name is a namespace, an alias or `default`.",
        "GET-MASTER-ADDR-BY-NAME <name>: the host and the port to connect to",
        "MASTER <name>: that server in detail",
        "MASTERS: the same for all names",
        "SENTINELS <name>: the other Sentinels",
        "REPLICAS <name>: the other owners that have --sentinel-replica",
        "CKQUORUM <name>: whether this server can name a master",
        "MYID: the node id of this server",
    ];

    /// Parses the arguments, of which the first is `SENTINEL`. Takes the words of Valkey too.
    pub fn parse(args: &Args) -> Result<SentinelQuery<'_>, WireError> {
        let about = |topic| (SentinelQuery::About(topic, args.get(2).unwrap_or_default()), 3);
        let word =
            args.get(1).ok_or(WireError::answer("ERR wrong number of arguments for 'sentinel' command"))?;
        let word = echo(word).to_ascii_lowercase();
        let (query, arguments) = match word.as_str() {
            "help" => (SentinelQuery::Help, 2),
            "myid" => (SentinelQuery::MyId, 2),
            "masters" | "primaries" => (SentinelQuery::Masters, 2),
            "get-master-addr-by-name" | "get-primary-addr-by-name" => about(SentinelTopic::Address),
            "master" | "primary" => about(SentinelTopic::Master),
            "replicas" | "slaves" => about(SentinelTopic::Replicas),
            "sentinels" => about(SentinelTopic::Sentinels),
            "ckquorum" => about(SentinelTopic::Quorum),
            "config" | "failover" | "flushconfig" | "monitor" | "remove" | "reset" | "set" => {
                return Err(WireError::answer(
                    "ERR the Sentinel port changes nothing: the servers choose the masters by themselves",
                ));
            }
            _ => {
                return Err(WireError::Answer(
                    format!("ERR unknown subcommand '{word}'. Try SENTINEL HELP.").into(),
                ));
            }
        };
        let wrong = || {
            WireError::Answer(format!("ERR wrong number of arguments for 'sentinel|{word}' command").into())
        };
        if args.len() == arguments { Ok(query) } else { Err(wrong()) }
    }
}
