//! Random commands on streams, and how their replies may differ. The comparison works with Redis 7.0 and 7.2.

use super::arguments::Words;
use crate::harness::Client;
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::{process::Command, sync::LazyLock};

/// The name as in `COMMAND`, how often a command is chosen, and its arguments. Words with `%` are [filled](StreamWords::fill), a word with `?`
/// may be left out, `|` separates alternatives, and `,` joins words.
pub const STREAMS: &[(&str, u32, &str)] = &[
    ("xadd", 30, "%key %new f %value ?g,7"),
    ("xadd", 4, "%key ?NOMKSTREAM ?MAXLEN,%length|maxlen,=,%length|MINID,%id %new|%new|%id f %value"),
    ("xadd", 1, "%key MAXLEN,-1|LIMIT,1|MAXLEN,1,LIMIT,1|MAXLEN,1,MINID,1|0-0|1-x %new f ?v"),
    ("xtrim", 2, "%key MAXLEN,%length|MINID,=,%id|minid,%bound|MAXLEN,~,0|MAXLEN,x|LIMIT,0"),
    ("xdel", 4, "%key %id ?%id ?%bound"),
    ("xsetid", 1, "%key %last ?ENTRIESADDED,%length ?MAXDELETEDID,%id"),
    ("xlen", 2, "%key"),
    ("xrange", 4, "%key -|%bound +|%bound ?COUNT,%count"),
    ("xrevrange", 3, "%key +|%bound -|%bound ?count,%count"),
    ("xread", 3, "?COUNT,%count STREAMS %key %id|0|$"),
    ("xread", 3, "?COUNT,%count streams %key %other %id|0|$ %id"),
    ("xreadgroup", 10, "GROUP %group %consumer COUNT,%count|COUNT,3|NOACK,COUNT,1 STREAMS %key >|>|>|0|%id"),
    ("xreadgroup", 3, "?COUNT,%count GROUP %group %consumer STREAMS %key %other >|%id >"),
    ("xack", 6, "%key %group %id %id ?%id ?%bound"),
    ("xpending", 3, "%key %group"),
    ("xpending", 4, "%key %group ?IDLE,%idle -|%bound +|%bound %count ?%consumer"),
    (
        "xclaim",
        6,
        "%key %group %consumer %idle %id %id ?%id ?IDLE,900000|TIME,5|IDLE,-1|x ?RETRYCOUNT,%count ?FORCE ?JUSTID",
    ),
    ("xclaim", 1, "%key %group %consumer 0 %id LASTID %id"),
    ("xautoclaim", 4, "%key %group %consumer %idle 0|%bound ?COUNT,%count ?JUSTID"),
    ("xgroup|create", 4, "%key %group 0|$|%bound ?MKSTREAM ?ENTRIESREAD,0|ENTRIESREAD,-1|ENTRIESREAD,-2|x"),
    ("xgroup|setid", 2, "%key %group 0|$|%id|- ?ENTRIESREAD,%count"),
    ("xgroup|destroy", 1, "%key %group"),
    ("xgroup|createconsumer", 1, "%key %group %consumer"),
    ("xgroup|delconsumer", 1, "%key %group %consumer"),
    ("xinfo|stream", 4, "%key ?FULL|FULL,COUNT,%count|x"),
    ("xinfo|groups", 6, "%key"),
    ("xinfo|consumers", 2, "%key %group"),
    ("copy", 1, "%key %other REPLACE"),
    ("type", 1, "%key"),
];

const SCRIPT: &str = "return redis.pcall(unpack(ARGV))";
/// How far apart the times of both servers may be, in milliseconds.
const TOLERANCE_MS: u64 = 100_000;

/// The other server is Redis 7.0. It creates a consumer only when that gets an entry, and miscounts a group's lag after trims and deletes.
static IS_OLD: LazyLock<bool> = LazyLock::new(|| {
    String::from_utf8_lossy(&Command::new("redis-server").arg("--version").output().unwrap().stdout)
        .contains("v=7.0.")
});

struct StreamWords {
    random: Rng,
    /// The first part of the newest id.
    ms: u64,
    value_bytes: usize,
    /// Of the present command: key, other key, group and consumer.
    names: [&'static str; 4],
}

impl StreamWords {
    fn one_of<'a>(&mut self, all: &'a str) -> &'a str {
        self.random.choice(all.split('|').collect::<Vec<_>>()).unwrap()
    }

    fn fill(&mut self, word: &str) -> String {
        match word {
            "%key" => self.names[0].into(),
            "%other" => self.names[1].into(),
            "%group" => self.names[2].into(),
            "%consumer" => self.names[3].into(),
            // Redis 7.0 lets the last id fall below a deleted one.
            "%last" if *IS_OLD || self.random.u8(..3) == 0 => {
                self.ms += 1;
                self.ms.to_string()
            }
            "%new" => {
                self.ms += self.random.u64(..2);
                format!("{}-*", self.ms)
            }
            "%id" | "%last" => format!("{}{}", self.random.u64(240..=self.ms), self.one_of("|-0|-1|-2")),
            "%bound" if self.random.u8(..8) == 0 => {
                self.one_of("-|+|(-|(0-0|1-|x|18446744073709551616").into()
            }
            "%bound" => format!("{}{}", self.one_of("||("), self.fill("%id")),
            "%count" => self.one_of("1|1|2|3|7|100|0|-1").into(),
            "%length" => self.random.u32(..40).to_string(),
            "%idle" => self.one_of("0|0|-1|500000").into(),
            "%value" => self.one_of("v|1").repeat(self.random.usize(..self.value_bytes)),
            word => word.into(),
        }
    }

    fn line(&mut self, template: &str) -> Words {
        let mut words = Vec::new();
        for part in template.split(' ') {
            if !part.starts_with('?') || self.random.bool() {
                let chosen = self.one_of(part.trim_start_matches('?'));
                words.extend(chosen.split(',').map(|word| self.fill(word).into_bytes()));
            }
        }
        words
    }
}

pub fn stream_sequence(seed: u64, length: usize) -> Vec<Words> {
    let value_bytes = [4, 300, 2_500][seed as usize % 3];
    let mut with = StreamWords { random: Rng::with_seed(seed), ms: 240, value_bytes, names: [""; 4] };
    let first = ["SET {s}text x", "XGROUP CREATE {s}a g 0 MKSTREAM", "XGROUP CREATE far g 0 MKSTREAM"];
    let mut commands = Vec::from(first.map(|line| with.line(line)));
    let rows: Vec<_> = STREAMS.iter().flat_map(|row| (0..row.1).map(move |_| row)).collect();
    while commands.len() < length {
        let is_queued = with.random.u8(..12) == 0;
        commands.extend(is_queued.then(|| with.line("MULTI")));
        for _ in 0..if is_queued { 4 } else { 1 } {
            let keys = if with.random.u8(..4) == 0 { "{s}b|{s}b|far|far|{s}text" } else { "{s}a" };
            with.names = [keys, "{s}b|far", "g|g|g|h", "ann|bob|STREAMS"].map(|all| with.one_of(all));
            let (name, _, template) = rows[with.random.usize(..rows.len())];
            if *IS_OLD && matches!(*name, "xreadgroup" | "xclaim" | "xautoclaim") {
                commands.extend(
                    ["%key", "%other"]
                        .map(|key| with.line(&format!("XGROUP CREATECONSUMER {key} %group %consumer"))),
                );
            }
            let mut words = with.line(&format!("{} {template}", name.replace('|', " ")));
            if with.random.u8(..5) == 0 && !with.names.contains(&"far") {
                words.splice(..0, ["EVAL", SCRIPT, "1", with.names[1]].map(Into::into));
            }
            commands.push(words);
        }
        commands.extend(is_queued.then(|| with.line("EXEC")));
    }
    commands
        .extend(["{s}a", "{s}b", "far"].map(|key| with.line(&format!("XINFO STREAM {key} FULL COUNT 0"))));
    commands
}

/// After a sequence: each server restores a stream of the other, and must describe it as the other does.
pub fn exchange_dumps([ours, theirs]: &mut [Client; 2]) {
    assert_eq!(theirs.text("CONFIG SET sanitize-dump-payload yes"), "OK");
    let copy = |from: &mut Client, key: &str, to: &mut Client| {
        let payload = from.say(&format!("DUMP {key}"));
        assert_eq!(
            to.call(&[b"RESTORE", b"copy", b"0", payload.as_bytes().unwrap()]).as_bytes(),
            Some(&b"OK"[..])
        );
        [(from, key), (to, "copy")]
            .map(|(client, key)| client.say(&format!("XINFO STREAM {key} FULL COUNT 0")))
    };
    let [original, restored] = copy(theirs, "{s}a", ours);
    assert!(is_same_info(&restored, &original), "{restored:?}\n{original:?}");
    // Redis 7.0 takes no consumer with two times.
    let [original, restored] = copy(ours, if *IS_OLD { "copy" } else { "{s}a" }, theirs);
    assert!(is_same_info(&original, &restored), "{restored:?}\n{original:?}");
}

/// Whether the replies to a command on streams differ only in times, and in the size of Redis' radix tree.
pub fn are_alike(words: &[Vec<u8>], ours: &Reply, theirs: &Reply) -> bool {
    let words = if words.get(1).is_some_and(|it| it == SCRIPT.as_bytes()) { &words[4..] } else { words };
    match (&words[0].to_ascii_lowercase()[..], parts(ours), parts(theirs)) {
        (b"xinfo", ..) => is_same_info(ours, theirs),
        (b"xpending", Some(ours), Some(theirs)) if ours.len() == theirs.len() => {
            ours.iter().zip(theirs).all(|(ours, theirs)| match (ours.as_elements(), theirs.as_elements()) {
                (Some([a @ .., our_idle, b]), Some([c @ .., their_idle, d])) => {
                    (a, b) == (c, d) && is_close(our_idle, their_idle)
                }
                _ => false,
            })
        }
        _ => false,
    }
}

fn parts(reply: &Reply) -> Option<Vec<&Reply>> {
    match reply {
        Reply::Map(pairs) => Some(pairs.iter().flat_map(|(name, value)| [name, value]).collect()),
        other => Some(other.as_elements()?.iter().collect()),
    }
}

fn is_close(ours: &Reply, theirs: &Reply) -> bool {
    matches!((ours, theirs), (Reply::Integer(ours @ 0..), Reply::Integer(theirs @ 0..)) if ours.abs_diff(*theirs) < TOLERANCE_MS)
}

fn is_same_info(ours: &Reply, theirs: &Reply) -> bool {
    let is_same_type = std::mem::discriminant(ours) == std::mem::discriminant(theirs);
    let Some((mut ours, theirs)) = parts(ours).zip(parts(theirs)).filter(|_| is_same_type) else {
        return ours == theirs || matches!(ours, Reply::Integer(1_000_000_000..)) && is_close(ours, theirs);
    };
    // Redis 7.0 has one time for each consumer.
    let newer = ours.iter().position(|it| matches!(it.as_bytes(), Some(b"inactive" | b"active-time")));
    if let Some(at) = newer.filter(|_| ours.len() > theirs.len()) {
        ours.drain(at..at + 2);
    }
    let may_differ = |name: &Reply| {
        matches!(name.as_bytes(), Some(b"idle" | b"inactive" | b"radix-tree-keys" | b"radix-tree-nodes"))
    };
    let is_same = |at: usize| {
        is_same_info(ours[at], theirs[at])
            || at > 0 && matches!(ours[at - 1].as_bytes(), Some(b"lag" | b"entries-read")) && *IS_OLD
            || at > 0 && may_differ(ours[at - 1]) && is_close(ours[at], theirs[at])
    };
    ours.len() == theirs.len() && (0..ours.len()).all(is_same)
}
