//! Random commands on hashes, lists and sets, and the arguments that all commands on collections share.

use super::{
    arguments::{Draft, PATTERNS, Words},
    generate::Made,
};
use bytes::Bytes;
use clockwise_core::records::slot::Slot;
use clockwise_wire::resp::Args;

/// The type of value that most commands of a sequence are about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Family {
    String,
    Hash,
    List,
    Set,
    SortedSet,
}

impl Family {
    pub const ALL: [Family; 5] = [Family::String, Family::Hash, Family::List, Family::Set, Family::SortedSet];
}

pub const HASHES: &[Made] = &[
    ("hset", 14, |it| it.hash().fields_with_values()),
    ("hmset", 3, |it| it.hash().fields_with_values()),
    ("hsetnx", 3, |it| it.hash().member().value()),
    ("hdel", 5, |it| it.hash().members()),
    ("hincrby", 5, |it| it.hash().member().number()),
    ("hincrbyfloat", 2, |it| it.hash().member().decimal()),
    ("hget", 4, |it| it.hash().member()),
    ("hmget", 3, |it| it.hash().members()),
    ("hexists", 2, |it| it.hash().member()),
    ("hstrlen", 2, |it| it.hash().member()),
    ("hlen", 2, |it| it.hash()),
    ("hgetall", 4, |it| it.hash()),
    ("hkeys", 2, |it| it.hash()),
    ("hvals", 2, |it| it.hash()),
    ("hscan", 3, |it| it.hash().item_scan()),
    ("hrandfield", 3, |it| it.hash().often(|it| it.signed_count().maybe(2, |it| it.add("WITHVALUES")))),
];

pub const LISTS: &[Made] = &[
    ("lpush", 10, |it| it.list().members()),
    ("rpush", 10, |it| it.list().members()),
    ("lpushx", 2, |it| it.list().members()),
    ("rpushx", 2, |it| it.list().members()),
    ("lpop", 4, |it| it.list().maybe(2, Draft::count)),
    ("rpop", 4, |it| it.list().maybe(2, Draft::count)),
    ("lset", 3, |it| it.list().rank().member()),
    ("linsert", 4, |it| it.list().one_of(&["BEFORE", "after"]).member().member()),
    ("lrem", 4, |it| it.list().rank().member()),
    ("ltrim", 2, |it| it.list().rank().rank()),
    ("lmove", 4, |it| {
        it.list().destination(Family::List).one_of(&["LEFT", "right"]).one_of(&["left", "RIGHT"])
    }),
    ("rpoplpush", 2, |it| it.list().destination(Family::List)),
    ("llen", 2, |it| it.list()),
    ("lindex", 3, |it| it.list().rank()),
    ("lrange", 4, |it| it.list().rank().rank()),
    ("lrange", 4, |it| it.list().add("0").add("-1")),
    ("lpos", 5, |it| it.list().member().position_options()),
];

pub const SETS: &[Made] = &[
    ("sadd", 18, |it| it.set().members()),
    ("srem", 5, |it| it.set().members()),
    ("spop", 2, |it| it.set().maybe(2, Draft::count)),
    ("smove", 2, |it| it.set().destination(Family::Set).member()),
    ("sismember", 3, |it| it.set().member()),
    ("smismember", 3, |it| it.set().members()),
    ("scard", 2, |it| it.set()),
    ("smembers", 4, |it| it.set()),
    ("sscan", 3, |it| it.set().item_scan()),
    ("srandmember", 3, |it| it.set().often(Draft::signed_count)),
];

/// `SORT`, and writes of the keys that its patterns name.
pub const SORTS: &[Made] = &[
    ("sort", 7, |it| it.key_of(it.focus).sort_options(true)),
    ("sort_ro", 2, |it| it.key_of(it.focus).sort_options(false)),
    ("mset", 2, |it| it.named_key("w_").weight().named_key("w_").weight().named_key("w_").weight()),
    ("hset", 2, |it| it.named_key("o_").add("f").weight()),
];

const WORDS: [&[u8]; 8] = [b"a", b"b", b"c", b"ab", b"k:v", b"", b"\xff\r\n", b"Z"];
const NUMERALS: [&str; 11] =
    ["1", "2", "3", "10", "-5", "0", "70000", "9223372036854775807", "1.5", "01", "1e2"];
const EDGES: [&str; 4] = ["100", "-100", "9223372036854775807", "-9223372036854775808"];
/// They run the command in `ARGV`.
const WRAPPERS: [&str; 3] = [
    "return redis.call(unpack(ARGV))",
    "return redis.pcall(unpack(ARGV))",
    "redis.setresp(3) return redis.call(unpack(ARGV))",
];

impl Draft {
    /// A key that mostly holds a value of this family.
    pub fn key_of(&mut self, family: Family) -> &mut Draft {
        if self.once_in(12) { self.key() } else { self.home_key(family) }
    }

    pub fn home_key(&mut self, family: Family) -> &mut Draft {
        let number = self.random.u8(..3).min(self.random.u8(..3));
        self.add_key(format!("{}{number}", ["v", "h", "l", "s", "z"][family as usize]).as_bytes())
    }

    fn hash(&mut self) -> &mut Draft {
        self.key_of(Family::Hash)
    }

    fn list(&mut self) -> &mut Draft {
        self.key_of(Family::List)
    }

    fn set(&mut self) -> &mut Draft {
        self.key_of(Family::Set)
    }

    /// The destination of a move: any key if all are in one slot, or else the source, which is the last argument.
    pub fn destination(&mut self, family: Family) -> &mut Draft {
        if self.has_one_slot {
            return self.key_of(family);
        }
        self.add(self.words.last().cloned().unwrap_or_default())
    }

    /// Adds these arguments three times in four.
    pub fn often(&mut self, fill: super::arguments::Fill) -> &mut Draft {
        if self.once_in(4) { self } else { fill(self) }
    }

    /// A field, member or element. Few, so that they meet.
    pub fn member(&mut self) -> &mut Draft {
        if self.has_numeric_members || self.once_in(3) {
            // Integers come more often: Redis keeps sets of them in order.
            let at = self.random.usize(..NUMERALS.len()).min(self.random.usize(..NUMERALS.len()));
            return self.add(NUMERALS[at]);
        }
        let at = self.random.usize(..=WORDS.len());
        // A length of more than 127 takes two bytes in the stored form.
        self.add(WORDS.get(at).map_or_else(|| b"long".repeat(33), |word| word.to_vec()))
    }

    pub fn members(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..7).max(1) {
            self.member();
        }
        self
    }

    fn fields_with_values(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..5).max(1) {
            self.member().value();
        }
        self
    }

    /// An index from either end.
    pub fn rank(&mut self) -> &mut Draft {
        let rank = self.random.i32(-7..8).to_string();
        if self.once_in(10) { self.one_of(&EDGES) } else { self.add(rank) }
    }

    /// How many items to take.
    pub fn count(&mut self) -> &mut Draft {
        self.one_of(&["0", "1", "1", "2", "2", "3", "5", "100", "-1", "9223372036854775807"])
    }

    /// The count of a random pick. Redis would try to answer a huge negative count.
    pub fn signed_count(&mut self) -> &mut Draft {
        if self.once_in(3) { self.one_of(&["-1", "-2", "-20", "-9223372036854775808"]) } else { self.count() }
    }

    /// The cursor and the options of a scan of a collection.
    pub fn item_scan(&mut self) -> &mut Draft {
        self.one_of(&["0", "0", "0", "0", "7"])
            .maybe(2, |it| it.add("MATCH").one_of(&PATTERNS))
            .maybe(2, |it| it.add("count").one_of(&["1000", "100", "100", "1", "0", "x"]))
            .maybe(12, |it| it.add("TYPE").add("string"))
    }

    fn position_options(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..4) {
            match self.random.u32(..3) {
                0 => self.add("RANK").one_of(&["1", "2", "-1", "-1", "-2", "0", "9223372036854775807"]),
                1 => self.add("count").count(),
                _ => self.add("MAXLEN").count(),
            };
        }
        self
    }

    /// The key that the pattern `prefix*` names for some member.
    fn named_key(&mut self, prefix: &str) -> &mut Draft {
        let member = self.member().words.pop().expect("a member");
        self.add([prefix.as_bytes(), &member].concat())
    }

    fn weight(&mut self) -> &mut Draft {
        self.one_of(&["1", "2", "2", "-3", "2.5", "-0", "1e3", "-inf", " 7", "", "30", "4", "x"])
    }

    fn sort_options(&mut self, may_store: bool) -> &mut Draft {
        let by = ["nosort", "w_*", "o_*->f"].get(self.random.usize(..6));
        let is_alpha = self.once_in(if self.has_numeric_members { 5 } else { 2 });
        if let Some(by) = by {
            self.add("BY").add(*by);
        }
        if is_alpha {
            self.add("alpha");
        }
        self.maybe(2, |it| it.one_of(&["DESC", "desc", "ASC"])).maybe(3, |it| it.add("LIMIT").rank().rank());
        for _ in 0..self.random.u32(..5).saturating_sub(2) {
            self.add("GET").one_of(&["#", "w_*", "o_*->f", "o_*", "w_*->f", "o_*->", "none"]);
        }
        // With equal weights the order would depend on the server.
        let has_ties = is_alpha && by.is_some_and(|by| by.contains('*'));
        if !has_ties && self.once_in(if may_store { 3 } else { 20 }) {
            self.add("STORE").list();
        }
        self
    }
}

/// The keys that a command names.
fn keys_of(words: &[Vec<u8>]) -> Vec<Bytes> {
    let args = Args::from_slices(&words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    clockwise_commands::find(&words[0]).map_or_else(Vec::new, |spec| spec.keys(&args, 0))
}

/// Whether a command names keys of several slots.
fn crosses_slots(words: &[Vec<u8>]) -> bool {
    keys_of(words).windows(2).any(|pair| Slot::of(&pair[0]) != Slot::of(&pair[1]))
}

/// The command as a script that declares its first key, if all its keys are in one slot.
pub fn in_script(words: Words, random: &mut fastrand::Rng) -> Words {
    let args = Args::from_slices(&words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let has_patterns = words[0].to_ascii_lowercase().starts_with(b"sort")
        && clockwise_commands::sort_has_key_patterns(&args);
    let keys = keys_of(&words);
    let Some(key) = keys.first().filter(|_| !has_patterns && !crosses_slots(&words)) else { return words };
    let script = WRAPPERS[random.usize(..WRAPPERS.len())];
    [b"eval".to_vec(), script.into(), b"1".to_vec(), key.to_vec()].into_iter().chain(words).collect()
}

/// The command that a script of [`in_script`] runs. Any other command stands for itself.
pub fn unwrapped(words: &[Vec<u8>]) -> &[Vec<u8>] {
    let is_wrapped = words.len() > 4 && WRAPPERS.iter().any(|script| script.as_bytes() == words[1]);
    if is_wrapped { &words[4..] } else { words }
}

/// The command between those that the comparison of its reply needs. A random pick follows a list of all items, and
/// `SORT` follows `TYPE`. After `SPOP` the servers have different members, so only their number is compared.
pub fn with_context(words: Words) -> Vec<Words> {
    let [name, key, ..] = unwrapped(&words) else { return vec![words] };
    let (before, after): (&[&str], &[&str]) = match &name.to_ascii_lowercase()[..] {
        b"hrandfield" => (&["hgetall #"], &[]),
        b"srandmember" => (&["smembers #"], &[]),
        b"zrandmember" => (&["zrange # 0 -1 withscores"], &[]),
        b"spop" => (&["smembers #"], &["scard #", "del #"]),
        // `SORT` gives a sorted set of Redis the form of a large one. Storing the set again makes it compact.
        b"sort" | b"sort_ro" => (&["type #"], &["zrangestore # # 0 -1"]),
        _ => (&[], &[]),
    };
    let command = |line: &&str| {
        line.split(' ').map(|word| if word == "#" { key.clone() } else { word.into() }).collect()
    };
    before.iter().map(command).chain([words.clone()]).chain(after.iter().map(command)).collect()
}
