//! Makes the arguments of random commands.

use super::collections::Family;

/// A command with its arguments.
pub type Words = Vec<Vec<u8>>;

/// Adds arguments.
pub type Fill = for<'a> fn(&'a mut Draft) -> &'a mut Draft;

const TAG: &[u8] = b"{a}";
const KEYS: [&[u8]; 8] = [b"a", b"b", b"c", b"d", b"{a}1", b"other:key", b"\0\r\n\xff", b""];
const NUMBERS: [&str; 12] = [
    "0",
    "1",
    "-1",
    "10",
    "-3",
    "255",
    "70000",
    "1000000007",
    "9223372036854775807",
    "9223372036854775806",
    "-9223372036854775808",
    "-9223372036854775807",
];
const DECIMALS: [&str; 12] =
    ["0.5", "-0.25", "3.0", "1.5e2", "10.50", "-7", "+2", ".5", "5.", "1e400", "+inf", "nan"];
const WRONG: [&[u8]; 14] = [
    b"",
    b"x",
    b"-1",
    b"-0",
    b"+1",
    b"01",
    b" 1",
    b"1.5",
    b"NX",
    b"GET",
    b"9223372036854775808",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"\xff\0",
];
pub const PATTERNS: [&str; 12] =
    ["*", "?", "[a-c]", "[^a]", "*:*", "{a}*", "[b-a]", "\\a", "[", "a*b", "?*", "[\\a]"];
/// Each gets one key in `KEYS`, and arguments.
pub const SCRIPTS: [&str; 29] = [
    "return redis.call('get', KEYS[1])",
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
    "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 100) end return n",
    "return redis.call('set', KEYS[1], ARGV[1], 'NX')",
    "return redis.call('set', KEYS[1], ARGV[1])",
    "return {1, 'two', {3, false, 4.7}, true, 'seen'}",
    "return {1, nil, 3}",
    "return {redis.call('strlen', KEYS[1]), redis.call('getrange', KEYS[1], 0, 3), redis.call('exists', KEYS[1])}",
    "return redis.pcall('incr', KEYS[1])",
    "return redis.pcall('incr', KEYS[1])['err'] or 'fine'",
    "return redis.error_reply('MINE is an error')",
    "return redis.error_reply('short')",
    "return {err = 'MINE as a table'}",
    "return redis.status_reply('FINE')",
    "return {ok = 'FINE'}",
    "redis.call('append', KEYS[1], ARGV[1]) error('stop')",
    "error({err = 'MINE stop'})",
    "return redis.call('nosuch', KEYS[1])",
    "return redis.call('get')",
    "return nosuch",
    "nosuch = 1",
    "return redis.sha1hex(ARGV[1] or '')",
    "return cjson.encode({1, KEYS[1] == 'a', #ARGV})",
    "return tonumber(redis.call('get', KEYS[1]) or 0) * 2",
    "return redis.call('type', KEYS[1])['ok']",
    "return #ARGV + #KEYS",
    "redis.setresp(3) return redis.call('get', KEYS[1])",
    "return redis.call('getbit', KEYS[1], 3) + redis.call('bitcount', KEYS[1])",
    "return (",
];

/// Bytes that are mostly like each other, of several lengths.
const LONG: &[u8] =
    b"The same letters come again and again, so that values have parts in common: abababababababababab";

/// The command that is being made.
pub struct Draft {
    pub random: fastrand::Rng,
    pub words: Words,
    /// What most commands of the sequence are about.
    pub focus: Family,
    /// All members are numbers, so that `SORT` needs no `ALPHA`.
    pub has_numeric_members: bool,
    /// All keys begin with [`TAG`], so that commands on several keys are atomic.
    pub has_one_slot: bool,
    /// Times that were used: which of two that are alike is the later one would depend on the server.
    times: Vec<u64>,
}

impl Draft {
    pub fn new(seed: u64, focus: Family) -> Draft {
        let mut random = fastrand::Rng::with_seed(seed);
        Draft {
            has_numeric_members: random.u8(..3) == 0,
            has_one_slot: seed.is_multiple_of(3),
            random,
            words: Words::new(),
            focus,
            times: Vec::new(),
        }
    }

    /// Begins a command.
    pub fn begin(&mut self, words: Words) -> &mut Draft {
        self.words = words;
        self
    }

    /// Ends the command.
    pub fn take(&mut self) -> Words {
        std::mem::take(&mut self.words)
    }

    /// True once in so many times.
    pub fn once_in(&mut self, times: u32) -> bool {
        self.random.u32(..times) == 0
    }

    /// Adds these arguments once in so many times.
    pub fn maybe(&mut self, times: u32, fill: Fill) -> &mut Draft {
        if self.once_in(times) { fill(self) } else { self }
    }

    pub fn add(&mut self, word: impl Into<Vec<u8>>) -> &mut Draft {
        self.words.push(word.into());
        self
    }

    pub fn one_of(&mut self, words: &[&str]) -> &mut Draft {
        let at = self.random.usize(..words.len());
        self.add(words[at])
    }

    /// An argument that most commands refuse.
    pub fn wrong(&mut self) -> &mut Draft {
        let at = self.random.usize(..WRONG.len());
        self.add(WRONG[at])
    }

    /// Makes the command wrong: an argument too many, too few, or one that does not belong there.
    pub fn spoil(&mut self) -> &mut Draft {
        let at = self.random.usize(..self.words.len());
        let wrong = WRONG[self.random.usize(..WRONG.len())].to_vec();
        match self.random.u32(..3) {
            1 if at > 0 => self.words[at] = wrong,
            2 if at > 0 => drop(self.words.remove(at)),
            _ => self.words.push(wrong),
        }
        self
    }

    pub fn key(&mut self) -> &mut Draft {
        if self.focus != Family::String && self.once_in(2) {
            return self.home_key(self.focus);
        }
        // The first ones come more often.
        let at = self.random.usize(..KEYS.len()).min(self.random.usize(..KEYS.len()));
        self.add_key(KEYS[at])
    }

    pub fn add_key(&mut self, name: &[u8]) -> &mut Draft {
        self.add([if self.has_one_slot { TAG } else { b"" }, name].concat())
    }

    pub fn keys(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(1..4) {
            self.key();
        }
        self
    }

    pub fn pairs(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(1..4) {
            self.key().value();
        }
        self
    }

    pub fn value(&mut self) -> &mut Draft {
        match self.random.u32(..10) {
            0..3 => self.number(),
            3 => self.decimal(),
            4 => self.wrong(),
            5 => {
                let bytes: Vec<u8> = (0..self.random.usize(..12)).map(|_| self.random.u8(..)).collect();
                self.add(bytes)
            }
            6 => {
                let times = self.random.usize(1..4);
                self.add(LONG.repeat(times))
            }
            7 => {
                let from = self.random.usize(..LONG.len());
                self.add(&LONG[from..])
            }
            _ => self.one_of(&["hello", "foobar", "mynewtext", "ohmytext", "x", ""]),
        }
    }

    /// An integer, also at the limits.
    pub fn number(&mut self) -> &mut Draft {
        match self.random.u32(..8) {
            0 => self.wrong(),
            1..4 => self.one_of(&NUMBERS),
            _ => {
                let number = self.random.i32(-100..100).to_string();
                self.add(number)
            }
        }
    }

    /// A number with a fraction.
    pub fn decimal(&mut self) -> &mut Draft {
        match self.random.u32(..4) {
            0 => self.one_of(&DECIMALS),
            1 => self.number(),
            _ => {
                let number = format!("{:.2}", f64::from(self.random.i32(-1000..1000)) / 100.0);
                self.add(number)
            }
        }
    }

    /// A place in a value, from either end.
    pub fn place(&mut self) -> &mut Draft {
        match self.random.u32(..12) {
            0 => self.wrong(),
            1 => self.one_of(&NUMBERS),
            _ => {
                let place = self.random.i32(-20..20).to_string();
                self.add(place)
            }
        }
    }

    /// How many bytes or bits before a place. What only one of the two servers can store is not among them.
    pub fn offset(&mut self) -> &mut Draft {
        match self.random.u32(..12) {
            0 => self.wrong(),
            _ => {
                let offset = self.random.u32(..200).to_string();
                self.add(offset)
            }
        }
    }

    pub fn unit(&mut self) -> &mut Draft {
        self.one_of(&["BIT", "byte", "BIT", "BYTE", "x"])
    }

    /// `start [end [BYTE|BIT]]`.
    pub fn bit_span(&mut self) -> &mut Draft {
        self.place().maybe(2, |it| it.place().maybe(2, Draft::unit))
    }

    /// Steps of `BITFIELD`.
    pub fn fields(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..5) {
            match self.random.u32(..10) {
                0 | 1 => self.add("OVERFLOW").one_of(&["WRAP", "SAT", "fail", "FAIL", "x"]),
                2..5 => self.add("GET").field(),
                5..8 => self.add("SET").field().field_value(),
                _ => self.add("incrby").field().field_value(),
            };
        }
        self
    }

    fn field(&mut self) -> &mut Draft {
        let kinds =
            ["u8", "i8", "u1", "i1", "u63", "i64", "u4", "i5", "i16", "u33", "u64", "i0", "x8", "i65"];
        self.one_of(&kinds);
        match self.random.u32(..8) {
            0 => self.wrong(),
            1 | 2 => self.one_of(&["#0", "#1", "#2", "#-1", "#x", "#"]),
            _ => self.offset(),
        }
    }

    /// Redis computes with 64 bits, so that at their limits `OVERFLOW SAT` may give the wrong end of the range.
    fn field_value(&mut self) -> &mut Draft {
        match self.random.u32(..8) {
            0 => self.one_of(&["x", "", "1.5"]),
            1 | 2 => self.one_of(&["4294967296", "-4294967297", "1099511627775", "70000", "-32769"]),
            _ => {
                let number = self.random.i32(-300..300).to_string();
                self.add(number)
            }
        }
    }

    /// When something expires: seconds or milliseconds, from now or since 1970. Far apart from all other times.
    pub fn time(&mut self, unit: &str) -> &mut Draft {
        let (in_ms, since_1970) = (unit.starts_with('P'), unit.ends_with("AT"));
        if self.once_in(8) {
            return match since_1970 {
                true => {
                    self.one_of(&["0", "1", "1000", "-5", "9223372036854775", "9223372036854775807", "x"])
                }
                false => {
                    self.one_of(&["0", "-1", "-1000", "9223372036854775807", "-9223372036854775808", "x", ""])
                }
            };
        }
        let mut steps = self.random.u64(1..5_000);
        while self.times.contains(&steps) {
            steps += 1;
        }
        self.times.push(steps);
        let seconds = steps * 100 + if since_1970 { 4_000_000_000 } else { 0 };
        self.add((if in_ms { seconds * 1_000 } else { seconds }).to_string())
    }

    /// `EX seconds` and the like.
    pub fn expiry(&mut self) -> &mut Draft {
        let unit = ["EX", "PX", "EXAT", "PXAT"][self.random.usize(..4)];
        self.add(unit).time(unit)
    }

    pub fn getex_option(&mut self) -> &mut Draft {
        if self.once_in(4) { self.one_of(&["PERSIST", "persist", "KEEPTTL"]) } else { self.expiry() }
    }

    pub fn set_options(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..6).saturating_sub(2) {
            match self.random.u32(..8) {
                0 | 1 => self.one_of(&["NX", "nx"]),
                2 => self.one_of(&["XX", "xx"]),
                3 | 4 => self.one_of(&["GET", "get"]),
                5 => self.one_of(&["KEEPTTL", "PERSIST"]),
                _ => self.expiry(),
            };
        }
        self
    }

    /// The conditions of `EXPIRE`.
    pub fn conditions(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..5).saturating_sub(2) {
            self.one_of(&["NX", "XX", "GT", "LT", "gt", "lt", "x"]);
        }
        self
    }

    pub fn lcs_options(&mut self) -> &mut Draft {
        for _ in 0..self.random.u32(..4) {
            match self.random.u32(..8) {
                0 => self.add("LEN"),
                1 | 2 => self.add("MINMATCHLEN").place(),
                3 | 4 => self.add("WITHMATCHLEN"),
                _ => self.add("IDX"),
            };
        }
        self
    }

    /// What `DUMP` answers, or something else.
    pub fn dumped(&mut self) -> &mut Draft {
        let right: [&[u8]; 3] = [
            b"\x00\x0bhello world\n\x00\x0b\xfcI\xb9\xa6\xc7\xa04",
            b"\x00\xc190\n\x00\x9d\x94\xea'\x93\xfc\x08\xb9",
            b"\x00\x00\n\x00]\x9b\\@\x0f\x7f\xa2\xda",
        ];
        let at = self.random.usize(..right.len());
        if self.once_in(5) { self.wrong() } else { self.add(right[at]) }
    }

    pub fn restore_options(&mut self) -> &mut Draft {
        self.maybe(2, |it| it.add("REPLACE"))
            .maybe(8, |it| it.add("ABSTTL"))
            .maybe(8, |it| it.add("IDLETIME").place())
            .maybe(8, |it| it.add("FREQ").place())
    }

    /// All keys come at once, because the order of keys and the cursor between them depend on the server.
    pub fn scan_options(&mut self) -> &mut Draft {
        self.maybe(2, |it| it.add("MATCH").one_of(&PATTERNS))
            .maybe(2, |it| it.add("COUNT").one_of(&["1000", "100", "0", "-1", "x"]))
            .maybe(4, |it| it.add("TYPE").one_of(&["string", "STRING", "hash", "x"]))
    }

    /// `numkeys`, a key, and arguments.
    pub fn script_arguments(&mut self) -> &mut Draft {
        if self.once_in(12) {
            self.one_of(&["0", "-1", "x", "99"]).key()
        } else {
            self.add("1").key()
        };
        for _ in 0..self.random.u32(..3) {
            self.value();
        }
        self
    }

    /// The digest of a script that the servers may know.
    pub fn digest(&mut self) -> &mut Draft {
        let script = SCRIPTS[self.random.usize(..SCRIPTS.len())];
        let digest = clockwise_script::digest(script.as_bytes());
        if self.once_in(12) { self.wrong() } else { self.add(digest) }
    }
}
