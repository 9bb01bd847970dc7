//! Random rules get the same errors from Clockwise and Redis, and allow the same commands on the same keys.
//!
//! `CLOCKWISE_ACL_SEED` begins with another seed.

use crate::harness::{Client, Cluster, RedisServer, text};
use clockwise_commands::{Category, CommandSpec, all_specs};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::collections::BTreeSet;

const CHANGES: u64 = 150;
const KEYS: &[&str] = &["a", "b:1", "b:22", "c", "0"];
const FIXED_RULES: &str = "on off nopass resetpass >x >y <x reset allkeys resetkeys resetkeys ~* ~a ~b:* %R~b:? %W~b:* \
    %RW~[ac] %r~c %W~c %R~* %W~0 &news &a &b:* &c allchannels resetchannels allcommands +@all +@all nocommands +select|0 -select \
    +select|1 +get|A +hget -xinfo|stream +debug|sleep +client|help -object|help";
const WRONG_RULES: &str =
    "+nosuch -@nosuch +config|nosuch -get|a +config|get|a +get|a|b +select| %X~a maybe #12 !zz +";
/// Commands whose keys or access depend on their arguments. `KEY` stands for a random key.
const SPECIAL: &[&str] = &[
    "set KEY get",
    "set KEY v nx GET",
    "bitfield KEY get u8 0",
    "bitfield KEY get u8 0 set u8 0 1",
    "bitfield KEY overflow sat incrby u8 0 1",
    "bitop and KEY KEY KEY",
    "mset KEY v KEY v",
    "msetnx KEY v KEY v",
    "eval s 1 KEY",
    "evalsha s 2 KEY KEY v",
    "eval_ro s 1 KEY",
    "evalsha_ro s 0 KEY",
    "publish KEY v",
    "spublish KEY v",
    "subscribe KEY KEY",
    "ssubscribe KEY KEY",
    "psubscribe KEY",
    "psubscribe b:*",
    "move KEY 0",
    "select 1",
    "client help",
    "object help",
    "script help",
    "config help",
    "command help",
];

fn pick<'a>(random: &mut Rng, words: &[&'a str]) -> &'a str {
    words[random.usize(..words.len())]
}

fn names(client: &mut Client, command: &str) -> BTreeSet<String> {
    client.text(command).split_whitespace().map(str::to_owned).collect()
}

/// The rules of one change. A rule with wrong syntax comes first: Clockwise reports it before any rule is applied.
fn random_rules(random: &mut Rng, specs: &[&CommandSpec]) -> String {
    let words = |text: &'static str| text.split(' ').collect::<Vec<_>>();
    let mut rules = Vec::new();
    if random.u8(..8) == 0 {
        // After `allkeys`, Redis has another error for a wrong pattern.
        rules.push(format!("resetkeys {}", pick(random, &words(WRONG_RULES))));
    }
    for _ in 0..random.usize(1..8) {
        let sign = pick(random, &["+", "+", "-"]);
        rules.push(match random.u8(..5) {
            0 => format!("{sign}@{}", Category::ALL[random.usize(..Category::ALL.len())].name()),
            1 => format!("{sign}{}", specs[random.usize(..specs.len())].name),
            _ => pick(random, &words(FIXED_RULES)).to_owned(),
        });
    }
    rules.join(" ")
}

/// One `ACL DRYRUN` for every command, with random keys.
fn dry_runs(random: &mut Rng, specs: &[&CommandSpec]) -> Vec<String> {
    let is_regular = |spec: &&&CommandSpec| {
        let is_container = !spec.subcommands.is_empty() && spec.name != "command";
        !is_container && spec.counted_keys.is_none() && !["move", "bitfield"].contains(&spec.name)
    };
    let regular = specs.iter().filter(is_regular).map(|spec| {
        let arguments = spec.arity.unsigned_abs() as usize - spec.name.split('|').count();
        // Redis 7.0 wants one more argument for `COMMAND GETKEYS` than later versions.
        let more = if spec.last < 0 || spec.name == "command|getkeys" { 2 } else { 0 };
        format!("{}{}", spec.name.replace('|', " "), " KEY".repeat(arguments + more))
    });
    let lines = regular.chain(SPECIAL.iter().map(|line| (*line).to_owned()));
    let with_keys = |line: String| {
        let words = line.split(' ').map(|word| if word == "KEY" { pick(random, KEYS) } else { word });
        format!("ACL DRYRUN u {}", words.collect::<Vec<_>>().join(" "))
    };
    lines.map(with_keys).collect()
}

/// The reply without what differs on purpose: Redis 7.0 says "This user", and shows passwords in errors.
fn comparable(reply: &Reply) -> String {
    let text = text(reply).replace("This user", "User u");
    match text.split_once("': ") {
        Some((_, why)) if why.contains("password") => why.to_owned(),
        _ => text,
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn random_rules_give_the_rights_that_they_give_in_redis() {
    let Some(redis) = RedisServer::start("random_rules_give_the_rights_that_they_give_in_redis") else {
        return;
    };
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut clients = [cluster.servers[0].plain_client(), Client::connect(redis.address)];
    let known = names(&mut clients[1], "COMMAND LIST");
    let specs: Vec<&CommandSpec> = all_specs().filter(|spec| known.contains(spec.name)).collect();
    for category in Category::ALL {
        let [ours, theirs] =
            clients.each_mut().map(|client| names(client, &format!("ACL CAT {}", category.name())));
        for name in specs.iter().map(|spec| spec.name) {
            assert_eq!(ours.contains(name), theirs.contains(name), "{name} in @{}", category.name());
        }
    }
    // Rules may name every command of Redis.
    let all: Vec<String> = known.iter().map(|name| format!("+{name}")).collect();
    assert_eq!(clients[0].text(&format!("ACL SETUSER all {}", all.join(" "))), "OK");

    let first = std::env::var("CLOCKWISE_ACL_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (mut allowed, mut refused_keys) = (0, 0);
    clients.iter_mut().for_each(|client| assert_eq!(client.text("ACL SETUSER u"), "OK"));
    for seed in first..first + CHANGES {
        let random = &mut Rng::with_seed(seed);
        let mut lines = vec![format!("ACL SETUSER u {}", random_rules(random, &specs))];
        lines.extend(dry_runs(random, &specs));
        clients.iter_mut().for_each(|client| client.send(&lines));
        for line in &lines {
            let [ours, theirs] = clients.each_mut().map(|client| comparable(&client.reply()));
            assert_eq!(ours, theirs, "seed {seed}: {line} after {}", lines[0]);
            allowed += usize::from(ours == "OK");
            refused_keys += usize::from(ours.ends_with("' key"));
        }
        let [ours, theirs] = clients.each_mut().map(|client| client.say("ACL GETUSER u"));
        for field in [&b"passwords"[..], b"keys", b"channels"] {
            assert_eq!(ours.field(field), theirs.field(field), "seed {seed}: {}", lines[0]);
        }
    }
    assert!(allowed > 2_000 && refused_keys > 500, "{allowed} allowed, {refused_keys} keys refused");
}
