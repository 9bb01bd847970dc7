//! The parsed forms of the commands of publish and subscribe. Their parsers are in `server::pubsub`.

use crate::{Call, Change, Command, Publication};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_wire::resp::Reply;

/// What a client subscribes to. Each kind has names of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic {
    /// A channel of `PUBLISH`.
    Channel,
    /// A pattern over the channels of `PUBLISH`.
    Pattern,
    /// A channel of `SPUBLISH`.
    ShardChannel,
}

/// A command of publish and subscribe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PubSubCommand {
    /// `PUBLISH` and `SPUBLISH`.
    Publish(Box<Publication>),
    /// A script that has run: its messages are to be published, and its reply is known.
    ScriptResult(Box<(Vec<Publication>, Reply)>),
    /// `SUBSCRIBE` and its relatives.
    Subscribe(Topic, Vec<Bytes>),
    /// `UNSUBSCRIBE` and its relatives. Without names: from all of this kind.
    Unsubscribe(Topic, Vec<Bytes>),
    /// `PUBSUB …`.
    Query(PubSubQuery),
    /// Client tracking, whose invalidations arrive like messages.
    Tracking(TrackingCommand),
}

/// The subcommands of `CLIENT` for client tracking.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrackingCommand {
    /// `TRACKING ON`.
    On(Box<TrackingOptions>),
    /// `TRACKING OFF`.
    Off,
    /// `CACHING YES` or `NO`. `None`: another word.
    Caching(Option<bool>),
    /// `GETREDIR`.
    Redirection,
    /// `TRACKINGINFO`.
    Info,
}

/// Which keys a connection tracks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum TrackingMode {
    /// Those that it reads.
    #[default]
    Reads,
    /// Those that it reads after `CACHING YES`.
    OptIn,
    /// Those that it reads, except after `CACHING NO`.
    OptOut,
    /// All with one of its prefixes.
    Broadcast,
}

/// The options of `CLIENT TRACKING ON`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TrackingOptions {
    /// Which keys.
    pub mode: TrackingMode,
    /// For [`TrackingMode::Broadcast`].
    pub prefixes: Vec<Bytes>,
    /// The id of the connection that gets the invalidations.
    pub redirect: Option<u64>,
    /// The connection's own writes invalidate nothing for it.
    pub no_loop: bool,
}

impl From<TrackingCommand> for Command {
    fn from(command: TrackingCommand) -> Command {
        Command::PubSub(PubSubCommand::Tracking(command))
    }
}

/// What `PUBSUB` asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PubSubQuery {
    /// `CHANNELS` and `SHARDCHANNELS`, with the pattern.
    Names(Topic, Bytes),
    /// `NUMSUB` and `SHARDNUMSUB`.
    Subscribers(Topic, Vec<Bytes>),
    /// `NUMPAT`.
    Patterns,
}

impl Command {
    /// Whether the command sends messages.
    #[inline]
    pub fn publishes(&self) -> bool {
        matches!(self, Command::PubSub(PubSubCommand::Publish(_) | PubSubCommand::ScriptResult(_)))
    }

    /// What is left to do for a command whose result is known.
    pub fn of_result(mut result: crate::ChangeResult) -> Command {
        let mut messages = Vec::new();
        result.take_publications(&mut messages);
        match messages.is_empty() {
            true => Command::Reply(result.into_reply()),
            false => Command::PubSub(PubSubCommand::ScriptResult((messages, result.into_reply()).into())),
        }
    }
}

impl Call {
    /// Whether the command is a change that may have messages.
    pub fn may_publish(&self) -> bool {
        matches!(
            self.command,
            Command::Modify { change: Change::Eval(_) | Change::Once { .. } | Change::Transaction(_), .. }
        )
    }
}
