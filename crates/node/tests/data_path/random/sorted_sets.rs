//! Random commands on sorted sets, and on several sets or sorted sets.

use super::{arguments::Draft, collections::Family, generate::Made, pair::length};
use clockwise_commands::collection::Score;

pub const SORTED_SETS: &[Made] = &[
    ("zadd", 22, |it| it.zset().scored_members()),
    ("zadd", 8, |it| it.zset().add_options().scored_members()),
    ("zadd", 4, |it| it.zset().add_options().add("INCR").score().member()),
    ("zadd", 5, |it| it.zset().add("0").member().add("0").member().add("0").member()),
    ("zincrby", 5, |it| it.zset().score().member()),
    ("zrem", 3, |it| it.zset().members()),
    ("zpopmin", 2, |it| it.zset().maybe(2, Draft::count)),
    ("zpopmax", 2, |it| it.zset().maybe(2, Draft::count)),
    ("zremrangebyrank", 1, |it| it.zset().rank().rank()),
    ("zremrangebyscore", 2, |it| it.zset().score_end().score_end()),
    ("zremrangebylex", 2, |it| it.zset().member_end().member_end()),
    ("zcard", 1, |it| it.zset()),
    ("zscore", 2, |it| it.zset().member()),
    ("zmscore", 2, |it| it.zset().members()),
    ("zrank", 2, |it| it.zset().member()),
    ("zrevrank", 2, |it| it.zset().member()),
    ("zcount", 2, |it| it.zset().score_end().score_end()),
    ("zlexcount", 2, |it| it.zset().member_end().member_end()),
    ("zrange", 5, |it| it.zset().add("0").add("-1").add("WITHSCORES")),
    ("zrange", 10, |it| it.zset().span().range_options()),
    ("zrevrange", 2, |it| it.zset().rank().rank().range_options()),
    ("zrangebyscore", 3, |it| it.zset().score_end().score_end().range_options()),
    ("zrevrangebyscore", 3, |it| it.zset().score_end().score_end().range_options()),
    ("zrangebylex", 3, |it| it.zset().member_end().member_end().range_options()),
    ("zrevrangebylex", 3, |it| it.zset().member_end().member_end().range_options()),
    ("zrandmember", 3, |it| it.zset().often(|it| it.signed_count().maybe(2, |it| it.add("WITHSCORES")))),
    ("zscan", 2, |it| it.zset().item_scan()),
    ("zrangestore", 3, |it| it.zset().zset().span().range_options()),
    ("zunion", 4, |it| it.weighted_sources().often(|it| it.add("WITHSCORES"))),
    ("zinter", 4, |it| it.weighted_sources().often(|it| it.add("withscores"))),
    ("zdiff", 3, |it| it.sources(Family::SortedSet).often(|it| it.add("WITHSCORES"))),
    ("zintercard", 2, |it| it.sources(Family::SortedSet).maybe(2, |it| it.add("LIMIT").count())),
    ("zunionstore", 4, |it| it.zset().weighted_sources().maybe(20, |it| it.add("WITHSCORES"))),
    ("zinterstore", 2, |it| it.zset().weighted_sources()),
    ("zdiffstore", 1, |it| it.zset().sources(Family::SortedSet).maybe(8, |it| it.add("WEIGHTS").score())),
    // Sets are sources too.
    ("sadd", 3, |it| it.key_of(Family::Set).members()),
];

pub const SEVERAL_SETS: &[Made] = &[
    ("sunion", 3, |it| it.sets()),
    ("sinter", 3, |it| it.sets()),
    ("sdiff", 3, |it| it.sets()),
    ("sintercard", 3, |it| it.sources(Family::Set).maybe(2, |it| it.add("limit").count())),
    ("sunionstore", 3, |it| it.key_of(Family::Set).sets()),
    ("sinterstore", 2, |it| it.key_of(Family::Set).sets()),
    ("sdiffstore", 2, |it| it.key_of(Family::Set).sets()),
];

const RARE_SCORES: [&str; 16] = [
    "inf",
    "-inf",
    "+inf",
    "-Infinity",
    "-0",
    "1e308",
    "-1.7e308",
    // The smallest normal number. A subnormal score leaves `errno` set in Redis 7.0, whose `SORT` then fails for any weights.
    "2.2250738585072014e-308",
    "1e17",
    ".5",
    "5.",
    "nan",
    "1e400",
    "",
    " 1",
    "1x",
];

impl Draft {
    fn zset(&mut self) -> &mut Draft {
        self.key_of(Family::SortedSet)
    }

    /// Mostly small integers, so that scores are equal and meet the ends of ranges.
    fn score(&mut self) -> &mut Draft {
        let number = self.random.i32(-3..6);
        match self.random.u32(..16) {
            0 => self.one_of(&RARE_SCORES),
            1..5 => self.add(format!("{number}.{}", self.words.len() % 10)),
            _ => self.add(number.to_string()),
        }
    }

    fn scored_members(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(1..5) {
            self.score().member();
        }
        self
    }

    fn add_options(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..3) {
            self.one_of(&["NX", "xx", "GT", "lt", "CH", "ch"]);
        }
        self.maybe(12, |it| it.add("incr"))
    }

    /// Puts a prefix before the last argument.
    fn prefix(&mut self, prefixes: &[&str]) -> &mut Draft {
        let last = self.words.pop().expect("an argument");
        self.one_of(prefixes).words.last_mut().expect("the prefix").extend(last);
        self
    }

    fn score_end(&mut self) -> &mut Draft {
        if self.once_in(3) { self.one_of(&["-inf", "+inf"]) } else { self.score() }.prefix(&["", "", "("])
    }

    fn member_end(&mut self) -> &mut Draft {
        match self.random.u32(..20) {
            0 => self.one_of(&["a", "", "+a", "-\0"]),
            1..8 => self.one_of(&["-", "+"]),
            _ => self.member().prefix(&["[", "("]),
        }
    }

    /// Two ends, and the words that say what they are.
    fn span(&mut self) -> &mut Draft {
        match self.random.u32(..3) {
            0 => self.rank().rank(),
            1 => self.score_end().score_end().add("BYSCORE"),
            _ => self.member_end().member_end().add("bylex"),
        }
        .maybe(2, |it| it.add("REV"))
    }

    fn range_options(&mut self) -> &mut Draft {
        self.maybe(3, |it| it.add("LIMIT").count().count())
            .maybe(3, |it| it.add("withscores"))
            .maybe(20, |it| it.one_of(&["REV", "BYSCORE", "BYLEX", "LIMIT"]))
    }

    fn sets(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(1..4) {
            self.key_of(Family::Set);
        }
        self
    }

    /// `numkeys key …`.
    fn sources(&mut self, family: Family) -> &mut Draft {
        let count = self.random.u32(1..4);
        if self.once_in(15) {
            self.one_of(&["0", "-1", "1", "4", "9223372036854775807"]);
        } else {
            self.add(count.to_string());
        }
        for _ in 0..count {
            let family = if self.once_in(6) { Family::Set } else { family };
            self.key_of(family);
        }
        self
    }

    fn weighted_sources(&mut self) -> &mut Draft {
        let before = self.words.len();
        let count = self.sources(Family::SortedSet).words.len() - before - 1;
        if self.once_in(2) {
            self.add("WEIGHTS");
            (0..count).for_each(|_| _ = self.score());
        }
        self.maybe(2, |it| it.add("aggregate").one_of(&["SUM", "min", "MAX", "min", "max", "x"]))
    }
}

/// A reply of Redis 7.0, whose scores have 17 digits, with the shortest text of each score, as since Redis 7.2.
pub fn with_short_scores(mut reply: &[u8]) -> Vec<u8> {
    let shorten = |text: &[u8]| {
        let is_long = text.len() > 15 && text.contains(&b'.')
            || text.windows(2).any(|two| matches!(two, b"e+" | b"e-"));
        Score::parse(text).filter(|_| is_long).map(Score::text)
    };
    let mut short = Vec::new();
    while let Some(line) = reply.windows(2).position(|two| two == b"\r\n") {
        let end = if reply[0] == b'$' { length(reply).expect("a whole reply") } else { line + 2 };
        let part = reply.split_off(..end).expect("a whole reply");
        let replacement = match part[0] {
            b',' => shorten(&part[1..line]).map(|text| format!(",{text}\r\n")),
            b'$' => part
                .get(line + 2..end - 2)
                .and_then(shorten)
                .map(|text| format!("${}\r\n{text}\r\n", text.len())),
            _ => None,
        };
        short.extend_from_slice(replacement.as_ref().map_or(part, String::as_bytes));
    }
    short
}

#[test]
fn only_the_text_of_scores_is_changed() {
    let long = "*5\r\n$18\r\n1.1000000000000001\r\n,1.1000000000000003\r\n,1e+17\r\n$3\r\n1e2\r\n$-1\r\n";
    let short = "*5\r\n$3\r\n1.1\r\n,1.1000000000000003\r\n,100000000000000000\r\n$3\r\n1e2\r\n$-1\r\n";
    assert_eq!(with_short_scores(long.as_bytes()), short.as_bytes());
}
