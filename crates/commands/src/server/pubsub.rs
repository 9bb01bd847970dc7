//! `PUBLISH`, `SUBSCRIBE` and their relatives, and `PUBSUB`.

use crate::{
    Command, Flag, PubSubCommand, PubSubQuery, Publication, Topic,
    args::{LimitedArgs, answer, too_long},
    command::row::*,
    limits::{CHANNEL_PATTERN_BYTES, NUMSUB_BYTES},
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::limits::{KEY_BYTES, STRING_BYTES};
use clockwise_wire::{
    error::{WireError, echo},
    resp::Args,
};

const FLAGS: &[Flag] = &[PubSub, Loading, Stale];

const fn publishing(name: &'static str) -> CommandSpec {
    command(name, Group::PubSub, FLAGS)
        .add_flags(&[Fast])
        .complexity("O(N) for N subscribers of the channel and patterns that begin like it.")
        .metric(Metric::Publish)
}

/// Subscriptions change between the replies to the commands before and after them.
const fn subscribing(name: &'static str) -> CommandSpec {
    command(name, Group::PubSub, FLAGS).add_flags(&[NoScript]).complexity("O(N) for N names.").barrier()
}

const fn query(name: &'static str) -> CommandSpec {
    subcommand(name, Group::PubSub, FLAGS).barrier()
}

pub(crate) static PUBLISH: CommandSpec = publishing("publish")
    .args(3, "channel message")
    .docs("2.0.0", "Sends a message to the subscribers of a channel at all servers")
    .parse(|args| publish(args, false));

// Cluster clients choose a server by the name of a shard channel, as by a key.
pub(crate) static SPUBLISH: CommandSpec = publishing("spublish")
    .args(3, "shardchannel message")
    .docs("7.0.0", "Sends a message to the subscribers of a shard channel at all servers")
    .key_range(1, 1, 1)
    .key_flags(&[NotKey])
    .parse(|args| publish(args, true));

pub(crate) static SUBSCRIBE: CommandSpec = subscribing("subscribe")
    .args(-2, "channel [channel ...]")
    .docs("2.0.0", "Receives the messages of channels")
    .parse(|args| with_names(args, 1, Topic::Channel, PubSubCommand::Subscribe));

pub(crate) static PSUBSCRIBE: CommandSpec = subscribing("psubscribe")
    .args(-2, "pattern [pattern ...]")
    .docs("2.0.0", "Receives the messages of all channels that match patterns")
    .parse(|args| with_names(args, 1, Topic::Pattern, PubSubCommand::Subscribe));

pub(crate) static SSUBSCRIBE: CommandSpec = subscribing("ssubscribe")
    .args(-2, "shardchannel [shardchannel ...]")
    .docs("7.0.0", "Receives the messages of shard channels")
    .key_range(1, -1, 1)
    .key_flags(&[NotKey])
    .parse(|args| with_names(args, 1, Topic::ShardChannel, PubSubCommand::Subscribe));

pub(crate) static UNSUBSCRIBE: CommandSpec = subscribing("unsubscribe")
    .args(-1, "[channel [channel ...]]")
    .docs("2.0.0", "Ends the subscriptions to these channels, or to all")
    .parse(|args| with_names(args, 1, Topic::Channel, PubSubCommand::Unsubscribe));

pub(crate) static PUNSUBSCRIBE: CommandSpec = subscribing("punsubscribe")
    .args(-1, "[pattern [pattern ...]]")
    .docs("2.0.0", "Ends the subscriptions to these patterns, or to all")
    .parse(|args| with_names(args, 1, Topic::Pattern, PubSubCommand::Unsubscribe));

pub(crate) static SUNSUBSCRIBE: CommandSpec = subscribing("sunsubscribe")
    .args(-1, "[shardchannel [shardchannel ...]]")
    .docs("7.0.0", "Ends the subscriptions to these shard channels, or to all")
    .key_range(1, -1, 1)
    .key_flags(&[NotKey])
    .parse(|args| with_names(args, 1, Topic::ShardChannel, PubSubCommand::Unsubscribe));

pub(crate) static PUBSUB: CommandSpec = container("pubsub", Group::PubSub)
    .docs(
        "2.8.0",
        "Shows the subscriptions: on the plain port of all servers, on the cluster port of this one",
    )
    .subcommands(&[
        query("pubsub|channels")
            .args(-2, "[pattern]")
            .docs("2.8.0", "Lists the channels that have subscribers")
            .complexity("O(N) for N channels with subscribers.")
            .parse(|args| list(args, Topic::Channel)),
        query("pubsub|numpat")
            .docs("2.8.0", "Counts the patterns that have subscribers")
            .parse(|_| Ok(Command::PubSub(PubSubCommand::Query(PubSubQuery::Patterns)))),
        query("pubsub|numsub")
            .args(-2, "[channel [channel ...]]")
            .docs("2.8.0", "Counts the subscribers of channels")
            .complexity("O(N) for N names.")
            .parse(|args| count(args, Topic::Channel)),
        query("pubsub|shardchannels")
            .args(-2, "[pattern]")
            .docs("7.0.0", "Lists the shard channels that have subscribers")
            .complexity("O(N) for N shard channels with subscribers.")
            .parse(|args| list(args, Topic::ShardChannel)),
        query("pubsub|shardnumsub")
            .args(-2, "[shardchannel [shardchannel ...]]")
            .docs("7.0.0", "Counts the subscribers of shard channels")
            .complexity("O(N) for N names.")
            .parse(|args| count(args, Topic::ShardChannel)),
    ]);

fn name(args: &Args, index: usize, topic: Topic) -> Result<Bytes, WireError> {
    match topic {
        Topic::Pattern => args.limited(index, "pattern", CHANNEL_PATTERN_BYTES),
        Topic::Channel | Topic::ShardChannel => args.limited(index, "channel", KEY_BYTES),
    }
}

fn publish(args: &Args, is_sharded: bool) -> Result<Command, WireError> {
    let (channel, message) = (name(args, 1, Topic::Channel)?, args.limited(2, "message", STRING_BYTES)?);
    Ok(Command::PubSub(PubSubCommand::Publish(Publication { is_sharded, channel, message }.into())))
}

fn with_names(
    args: &Args,
    first: usize,
    topic: Topic,
    command: fn(Topic, Vec<Bytes>) -> PubSubCommand,
) -> Result<Command, WireError> {
    let names = (first..args.len()).map(|index| name(args, index, topic)).collect::<Result<_, _>>()?;
    Ok(Command::PubSub(command(topic, names)))
}

fn count(args: &Args, topic: Topic) -> Result<Command, WireError> {
    // The names travel to the other servers in one message.
    if args.frame_bytes() > NUMSUB_BYTES {
        return Err(too_long("command", NUMSUB_BYTES));
    }
    with_names(args, 2, topic, |topic, names| PubSubCommand::Query(PubSubQuery::Subscribers(topic, names)))
}

fn list(args: &Args, topic: Topic) -> Result<Command, WireError> {
    let pattern = match args.len() {
        2 => Bytes::from_static(b"*"),
        3 => name(args, 2, Topic::Pattern)?,
        _ => {
            let word = echo(args.get(1).unwrap_or_default());
            return Err(answer(format!(
                "ERR unknown subcommand or wrong number of arguments for '{word}'. Try PUBSUB HELP."
            )));
        }
    };
    Ok(Command::PubSub(PubSubCommand::Query(PubSubQuery::Names(topic, pattern))))
}
