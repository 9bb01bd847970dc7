//! Random commands of several connections get the same replies and messages from Clockwise and from Redis.
//!
//! The comparison in `random` has one connection and one reply for each command, which does not fit publish and subscribe.
//! `CLOCKWISE_PUBSUB_COMMANDS` makes the run longer, and `CLOCKWISE_REDIS_SEED` takes another seed.

use super::{connect, start};
use crate::harness::{Client, RedisServer, setting, text};
use clockwise_commands::{Group, all_specs};
use clockwise_wire::resp::Reply;
use fastrand::Rng;

/// `C` stands for a channel, and `P` for a pattern.
const COMMANDS: &str = "subscribe C;subscribe C C C;psubscribe P;psubscribe P P;ssubscribe C;ssubscribe C C;unsubscribe;\
    unsubscribe C;unsubscribe C C;punsubscribe;punsubscribe P P;sunsubscribe;sunsubscribe C;publish C m;publish C C;publish C n;\
    publish C o;spublish C m;spublish C n;pubsub channels;pubsub channels P;pubsub numpat;pubsub numsub;pubsub numsub C C;\
    pubsub shardchannels;pubsub shardchannels P;pubsub shardnumsub C C;pubsub channels P P;pubsub numpat C;pubsub;publish C;\
    subscribe;ping;ping C;ping C C;get C;set C m;set C m ex;echo C;exec;nosuch;reset;reset;hello 2;hello 3;hello 3;hello 3;\
    multi,set C m,publish C m,get C,exec;multi,append a m,publish C m,getdel a,exec;multi,ssubscribe C,exec;\
    multi,publish C m,discard;eval redis.call('publish',ARGV[1],'s') 0 C;eval redis.call('spublish',KEYS[1],'s') 1 C";
const FREQUENT: [&str; 7] =
    ["subscribe C", "psubscribe P", "ssubscribe C", "publish C m", "publish C n", "spublish C m", "hello 3"];
const CHANNELS: [&str; 6] = ["a", "ab", "abc", "b", "*", ""];
const PATTERNS: [&str; 10] = ["a*", "a?", "?*", "[ab]", "[^a]*", "a", "\\*", "*b*", "ab*", "a[a-c]c"];
const END: &str = "ping end";

/// Everything that has arrived up to the reply to [`END`]: replies in their order, then pushes.
fn drain(client: &mut Client, sorts_lists: bool) -> Vec<String> {
    let (mut replies, mut pushes) = (Vec::new(), Vec::new());
    loop {
        let mut reply = client.reply();
        // Redis 7.0 puts a connection's own messages inside the reply to `EXEC`, later versions after it. So the
        // transactions here come from connections without subscriptions.
        let first = reply.as_elements().and_then(|items| items.first()).map(text).unwrap_or_default();
        match &mut reply {
            reply if matches!(&text(reply)[..], "end" | "pong end") => break,
            reply if reply.field(b"proto").is_some() => replies.push(text(reply.field(b"proto").unwrap())),
            // The order of patterns is undefined.
            reply if first.ends_with("message") => pushes.push(format!("{reply:?}")),
            // So is the order in which all subscriptions end.
            Reply::Array(items) | Reply::Push(items) if sorts_lists && first.ends_with("unsubscribe") => {
                pushes.push(format!("{:?}", items.remove(1)));
                replies.push(format!("{reply:?}"));
            }
            Reply::Array(items) if sorts_lists => {
                items.sort_by_key(text);
                replies.push(format!("{reply:?}"));
            }
            reply => replies.push(format!("{reply:?}")),
        }
    }
    pushes.sort();
    [replies, pushes].concat()
}

fn fill(random: &mut Rng, form: &str) -> String {
    let word = |word| match word {
        "C" => CHANNELS[random.usize(..CHANNELS.len())],
        "P" => PATTERNS[random.usize(..PATTERNS.len())],
        word => word,
    };
    form.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "long: needs redis-server"]
fn random_pubsub_commands_are_answered_as_by_redis() {
    let Some(redis) = RedisServer::start("random_pubsub_commands_are_answered_as_by_redis") else { return };
    let cluster = start(&[3]);
    let mut random = Rng::with_seed(setting("CLOCKWISE_REDIS_SEED", 1));
    let mut pairs = [(); 4].map(|()| [connect(&cluster, 0), Client::connect(redis.address)]);
    let forms: Vec<&str> = COMMANDS.split(';').collect();
    let (mut history, mut messages) = (Vec::new(), 0);
    for _ in 0..setting("CLOCKWISE_PUBSUB_COMMANDS", 1_000) {
        let forms = if random.bool() { &forms[..] } else { &FREQUENT };
        let (form, actor) = (forms[random.usize(..forms.len())], random.usize(..pairs.len()));
        let mut lines: Vec<String> = match form.starts_with("multi") {
            true => {
                ["reset"].into_iter().chain(form.split(',')).map(|form| fill(&mut random, form)).collect()
            }
            false => vec![fill(&mut random, form)],
        };
        history.push(format!("{actor}: {lines:?}"));
        let sorts_lists = form.contains("channels") || form.ends_with("unsubscribe");
        // A script's reply does not wait for its messages, but that of a later `PUBLISH` does.
        if form.starts_with("eval") {
            lines.push("spublish unused m".to_owned());
        }
        let sends = form.contains("publish");
        for at in (actor..pairs.len()).chain(0..actor).take(if sends { pairs.len() } else { 1 }) {
            lines.push(END.to_owned());
            pairs[at].iter_mut().for_each(|client| client.send(&lines));
            lines.clear();
            let [ours, theirs] = pairs[at].each_mut().map(|client| drain(client, sorts_lists));
            assert_eq!(
                ours,
                theirs,
                "at connection {at}, after {:#?}",
                &history[history.len().saturating_sub(20)..]
            );
            messages += theirs.iter().filter(|it| it.contains("message")).count();
        }
    }
    assert!(messages > history.len() / 20, "only {messages} messages");
}

#[test]
fn the_comparison_has_every_command() {
    for spec in all_specs().filter(|spec| spec.group == Group::PubSub) {
        let name = spec.name.replace('|', " ");
        assert!(COMMANDS.split(';').any(|form| form.starts_with(&name)), "{name}");
    }
}
