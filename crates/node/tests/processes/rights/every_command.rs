//! Sends every row of the command table as users who lack rights. A new command is covered without a change here.

use super::{Caller, FLAGS};
use crate::harness::{TestCluster, http};
use clockwise_commands::{CommandSpec, Flag, all_specs};
use std::net::SocketAddr;

/// Part of every key and value that the limited user must not learn.
const MARK: &str = "MARKED";
const CALL: &str = "return redis.call(unpack(ARGV))";
const NO_KEY: &str = "NOPERM No permissions to access a key";
const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";

/// The indices of the keys in the example of a command.
fn key_places(spec: &CommandSpec) -> Vec<usize> {
    match (spec.counted_keys, spec.first) {
        _ if spec.names_channels() => Vec::new(),
        (Some(count), 0) => vec![count + 1],
        (Some(count), first) => vec![first as usize, count + 1],
        (None, 0) => Vec::new(),
        (None, first) if spec.last == first => vec![first as usize],
        (None, first) => vec![first as usize, (first + spec.step) as usize],
    }
}

/// The command with as many arguments as it needs. `key` gives the key for an index.
pub fn example<'a>(spec: &CommandSpec, key: impl Fn(usize) -> &'a str) -> Vec<String> {
    let mut words: Vec<String> = spec.name.split('|').map(str::to_owned).collect();
    if !spec.subcommands.is_empty() {
        words.push("help".to_owned());
    }
    let places = key_places(spec);
    let length = places.last().map_or(0, |last| last + spec.step.max(1) as usize);
    // No layout has the epoch 0, so the commands that change a cluster fail.
    let filler = if spec.name.starts_with("cw.") { "0" } else { "1" };
    words.resize(words.len().max(length).max(spec.arity.unsigned_abs() as usize), filler.to_owned());
    places.iter().for_each(|&place| words[place] = key(place).to_owned());
    match spec.name {
        // The last argument is a timeout.
        _ if spec.last == -2 => words.push("0.01".to_owned()),
        "bitop" => words[1] = "OR".to_owned(),
        "cw.once" => (words[1], words[2]) = (token(), "incr".to_owned()),
        "eval" | "eval_ro" => words[1] = "return redis.call('get', KEYS[1])".to_owned(),
        _ => {}
    }
    words
}

fn token() -> String {
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    format!("{:08x}-{:04x}-7000-8000-{:012x}", now_ms >> 16, now_ms & 0xffff, fastrand::u64(..1 << 48))
}

fn prefixed(prefix: &[&str], words: &[String]) -> Vec<String> {
    prefix.iter().map(|word| (*word).to_owned()).chain(words.iter().cloned()).collect()
}

/// The server that all clients use, with a key that it owns and one that it does not.
struct Target {
    address: SocketAddr,
    admin: Caller,
    keys: [String; 2],
}

impl Target {
    fn new(cluster: &TestCluster) -> Target {
        let node = Caller::open(cluster.cluster(0)).call("CLUSTER MYID");
        let mut admin = Caller::open(cluster.plain(0));
        let keys = [true, false].map(|is_owner| {
            let mut keys = (0..1_000).map(|number| format!("{MARK}{number}"));
            keys.find(|key| admin.call(&format!("CW.EXPLAIN {key}")).contains(&node) == is_owner).unwrap()
        });
        admin.expect("CW.SESSION W all", "OK");
        keys.iter().for_each(|key| admin.expect(&format!("SET {key} {MARK}-value"), "OK"));
        Target { address: cluster.plain(0), admin, keys }
    }

    /// A connection whose `GET`s are answered from memory, before they are parsed.
    fn log_in(&self, user: &str) -> Caller {
        let mut caller = Caller::open(self.address);
        caller.expect("CW.SESSION R 1", "OK");
        caller.expect(&format!("AUTH {user} {user}-password"), "OK");
        caller
    }

    /// The versions of the keys, and what else a refused command could have changed.
    fn state(&mut self) -> Vec<String> {
        let mut state: Vec<String> =
            ["DBSIZE", "ACL LIST", "CONFIG GET *"].map(|line| self.admin.call(line)).into();
        for key in &self.keys {
            let versions = self.admin.call(&format!("CW.GET {key} R all"));
            state.push(versions.split("receipt").next().unwrap().to_owned());
        }
        state
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn no_command_passes_without_its_right_or_reveals_another_key() {
    let cluster = TestCluster::ready(4, &[&FLAGS[..], &["--log-level", "debug"]].concat());
    let mut target = Target::new(&cluster);
    for (name, rules) in [
        ("nobody", "~*"),
        ("wrapper", "~* +multi +exec +cw.once +eval"),
        ("shop", "~own:* &* +@all -acl|setuser -acl|deluser"),
        ("reader", "%R~* +@all"),
        ("writer", "%W~* +@all"),
    ] {
        target.admin.add_user(name, rules);
    }
    let before = target.state();
    for key in &target.keys {
        refuses_every_command(&target, key);
        refuses_every_key(&target, key);
        keeps_reading_and_writing_apart(&target, key);
    }
    assert_eq!(target.state(), before);
    reveals_no_other_key(&cluster, &mut target);
}

fn refuses_every_command(target: &Target, key: &str) {
    let (mut nobody, mut wrapper) = (target.log_in("nobody"), target.log_in("wrapper"));
    for spec in all_specs().filter(|spec| !spec.has_flag(Flag::NoAuth)) {
        let words = example(spec, |_| key);
        let name =
            if spec.subcommands.is_empty() { spec.name.to_owned() } else { format!("{}|help", spec.name) };
        let why = |user| format!("User {user} has no permissions to run the '{name}' command");
        assert_eq!(nobody.call_words(&words), format!("NOPERM {}", why("nobody")));
        if ["multi", "exec", "cw.once", "eval"].contains(&spec.name) {
            continue;
        }
        let refusal = format!("NOPERM {}", why("wrapper"));
        wrapper.expect("MULTI", "OK");
        assert_eq!(wrapper.call_words(&words), refusal);
        wrapper.expect("EXEC", ABORTED);
        if words.len() > 1 {
            assert_eq!(wrapper.call_words(&prefixed(&["CW.ONCE", &token()], &words)), refusal);
        }
        let reply = wrapper.call_words(&prefixed(&["EVAL", CALL, "1", key], &words));
        let is_never_allowed = spec.has_flag(Flag::NoScript) && reply.contains("not allowed from script");
        let failure = format!("ERR ACL failure in script: {}", why("wrapper"));
        assert!(is_never_allowed || reply.starts_with(&failure), "{words:?}: {reply}");
    }
    let mut asks = |words: &str| {
        wrapper.call_words(&["EVAL", &format!("return tostring(redis.acl_check_cmd({words}))"), "1", key])
    };
    assert_eq!([asks("'get', KEYS[1]"), asks("'multi'")], ["false", "true"]);
}

fn refuses_every_key(target: &Target, key: &str) {
    let mut shop = target.log_in("shop");
    for spec in all_specs() {
        for forbidden in key_places(spec) {
            let words = example(spec, |place| if place == forbidden { key } else { "own:1" });
            assert_eq!(shop.call_words(&words), NO_KEY, "{words:?}");
            shop.expect("MULTI", "OK");
            shop.expect("SET own:1 1", "QUEUED");
            assert_eq!(shop.call_words(&words), NO_KEY, "{words:?}");
            shop.expect("EXEC", ABORTED);
            assert_eq!(shop.call_words(&prefixed(&["CW.ONCE", &token()], &words)), NO_KEY, "{words:?}");
            let reply = shop.call_words(&prefixed(&["EVAL", CALL, "1", "own:1"], &words));
            let is_refused = reply.starts_with("ERR ACL failure in script: No permissions to access a key");
            assert!(is_refused || spec.has_flag(Flag::NoScript), "{words:?}: {reply}");
        }
    }
}

fn keeps_reading_and_writing_apart(target: &Target, key: &str) {
    let (mut reader, mut writer) = (target.log_in("reader"), target.log_in("writer"));
    // `BITFIELD` without a step and `SORT` or `GEORADIUS` without `STORE` only read. `PFDEBUG` changes only an encoding.
    let reads = ["bitfield", "sort", "georadius", "georadiusbymember", "pfdebug"];
    let writes =
        |spec: &&CommandSpec| spec.has_flag(Flag::Write) && spec.first > 0 && !reads.contains(&spec.name);
    for spec in all_specs().filter(writes) {
        assert_eq!(reader.call_words(&example(spec, |_| key)), NO_KEY, "{}", spec.name);
    }
    reader.expect(&format!("BITFIELD {key} SET u8 0 1"), NO_KEY);
    reader.expect(&format!("GEORADIUS {key} 1 1 1 m STORE {key}"), NO_KEY);
    reader.expect(&format!("GEORADIUSBYMEMBER {key} a 1 m STORE {key}"), NO_KEY);
    reader.expect(&format!("GET {key}"), MARK);
    assert_eq!(reader.call_words(&["EVAL", CALL, "1", key, "del", key]), NO_KEY);
    assert!(reader.call_words(&["EVAL_RO", CALL, "1", key, "get", key]).starts_with(MARK));
    reader.expect("FLUSHALL", "OK");
    let once = format!("CW.ONCE {} SET # v", token());
    let reveal = "GET #;MGET #;GETSET # v;SET # v GET;GETDEL #;GETEX #;GETRANGE # 0 -1;DUMP #;INCR #;LCS # #;DELIFEQ # v;\
                  COPY # b;RENAME # b;MOVE # 1;BITOP NOT b #;BITCOUNT #;SETBIT # 0 1;BITFIELD # GET u8 0;CW.GET #;CW.DUMP #;\
                  CW.FETCH # 1 1;CW.READ #;CW.SET # v IF;CW.DEL # IF;CW.EXPLAIN #;EVAL return 1 #;EVAL_RO return 1 #";
    reveal.split(';').chain([&once[..]]).for_each(|line| writer.expect(&line.replace('#', key), NO_KEY));
    writer.expect("KEYS *", "[]");
}

/// Puts the mark into the slow log, `ACL LOG`, the error statistics and the scripts of the server.
fn plant_marks(target: &mut Target) {
    let (key, admin) = (&target.keys[1], &mut target.admin);
    admin.expect(&format!("SET {key} {MARK}-value"), "OK");
    assert!(
        admin
            .call_words(&["EVAL", "return redis.error_reply(KEYS[1] .. ' is locked')", "1", key])
            .contains(MARK)
    );
    Caller::log_in(target.address, "reader").expect(&format!("DEL {key}"), NO_KEY);
    for line in ["SLOWLOG GET", "ACL LOG", "INFO errorstats", "CW.STATUS", "KEYS *"] {
        assert!(admin.call(line).contains(MARK), "{line}");
    }
}

fn reveals_no_other_key(cluster: &TestCluster, target: &mut Target) {
    target.admin.expect("CONFIG SET slowlog-log-slower-than 0", "OK");
    plant_marks(target);
    let fullest = [
        "SLOWLOG GET -1",
        "ACL LOG 128",
        "INFO everything",
        "KEYS *",
        "SCAN 0 COUNT 9999",
        "CW.LIST 0",
        "CONFIG GET *",
    ];
    let fullest = fullest.map(|line| line.split(' ').map(str::to_owned).collect());
    let examples = all_specs().map(|spec| example(spec, |place| ["own:1", "own:2"][place % 2]));
    for words in fullest.into_iter().chain(examples) {
        for address in [cluster.plain(0), cluster.cluster(0)] {
            let reply = Caller::log_in(address, "shop").call_words(&words);
            assert!(!reply.contains(MARK), "{words:?}: {reply}");
            // An earlier example has added a feed of all keys.
            let needs_all_keys =
                ["cw.snapshot", "cw.verify"].contains(&&*words[0]) || words == ["cw.changes", "read", "0"];
            assert!(reply.starts_with("NOPERM") == needs_all_keys || words[0] == "acl", "{words:?}: {reply}");
        }
        if words.iter().any(|word| word.starts_with("reset")) {
            plant_marks(target);
        }
    }
    let mut shop = Caller::log_in(target.address, "shop");
    shop.expect("SET own:1 v", "OK");
    shop.expect("RANDOMKEY", "own:");
    assert!(shop.call("SLOWLOG GET").contains("own:1"));
    shop.expect("FLUSHALL", "OK");
    assert_eq!(target.admin.call("DBSIZE"), "2", "a flush deletes only the user's own keys");
    let slow_log = target.admin.call("SLOWLOG GET -1");
    assert!(!slow_log.contains("-password"), "{slow_log}");
    for server in 0..4 {
        let metrics = http::get(cluster.http(server), "/metrics", &[]).body;
        assert!(metrics.contains("clockwise_access_denied_total") && !metrics.contains(MARK), "{metrics}");
        let log = cluster.log(server);
        assert!(!log.contains(MARK) && !log.contains("-password"), "{log}");
    }
}
