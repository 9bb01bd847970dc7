//! The commands of each kind of request, encoded once. A request copies them, and overwrites keys and values.

use super::{
    reply::Expected,
    workload::{Kind, Source},
};
use crate::cql::{self, Statements};
use std::ops::Range;

/// Digits of a key after its prefix, as in `redis-benchmark`.
const KEY_DIGITS: usize = 12;
/// The fields of [`Kind::Session`].
const FIELDS: usize = 50;
/// The fields of [`Kind::Profile`].
const PROFILE_FIELDS: usize = 10;
const SCRIPT: &str =
    "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 3600) end return n";
const SCRIPT_SHA1: &str = "3cd80106763141b00812375402c7e40c08a71d9d";

/// The key with this number of [`Kind::Set`] and [`Kind::Get`].
pub fn plain_key(number: u64) -> String {
    format!("key:{number:0KEY_DIGITS$}")
}

/// The commands of a request, and their replies. `#` stands for the number of its key, `?` for that of a random key, `%%`
/// for that of a random field, and `~` for a value. `^` is sent as `~`.
fn commands(kind: Kind, value_bytes: usize) -> Vec<(String, Expected)> {
    let one = |line: &str, expected| vec![(line.to_owned(), expected)];
    let transaction = |lines: [&str; 2]| {
        let [first, second] = lines.map(|line| one(line, Expected::Queued));
        [one("MULTI", Expected::Done), first, second, one("EXEC", Expected::Array(2))].concat()
    };
    let value = Expected::Value(value_bytes);
    let fields = |count: usize| String::from_iter((0..count).map(|field| format!(" field:{field:02} ~")));
    match kind {
        Kind::Set => one("SET key:# ~", Expected::Done),
        Kind::Get => one("GET key:#", value),
        Kind::SetEx => one("SET ttl:# ~ EX 3600", Expected::Done),
        Kind::SetBeforeExpire => one("SET ttl:# ~", Expected::Done),
        Kind::Expire => one("EXPIRE ttl:# 3600", Expected::Positive),
        Kind::Zero => one("SET cnt:# 0", Expected::Done),
        Kind::Incr => one("INCR cnt:#", Expected::Positive),
        Kind::Lock => one("SET lck:# ~ NX PX 30000", Expected::Done),
        Kind::Unlock => one("DEL lck:#", Expected::Positive),
        Kind::Hash => one("HMSET hsh:# name 0123456789 visits 12 data ~", Expected::Done),
        Kind::HSet => one("HSET hsh:# data ~", Expected::Zero),
        Kind::HGet => one("HGET hsh:# data", value),
        Kind::MGet => one(&format!("MGET{}", " key:?".repeat(10)), Expected::Array(10)),
        Kind::Profile => one(&format!("HMSET pro:#{}", fields(PROFILE_FIELDS)), Expected::Done),
        Kind::ProfileRead => one("HGETALL pro:#", Expected::Array(2 * PROFILE_FIELDS)),
        Kind::Session => one(&format!("HMSET ses:#{}", fields(FIELDS)), Expected::Done),
        Kind::SessionRead => one("HGETALL ses:#", Expected::Array(2 * FIELDS)),
        Kind::SessionWrite => transaction(["HSET ses:# field:%% ~", "EXPIRE ses:# 3600"]),
        Kind::Eval => one("EVAL script 1 lim:#", Expected::Positive),
        Kind::EvalSha => one(&format!("EVALSHA {SCRIPT_SHA1} 1 lim:#"), Expected::Positive),
        Kind::Transfer => transaction(["INCR {#}to", "DECR {#}from"]),
        Kind::Job => [
            one("LPUSH {q}waiting ~", Expected::Positive),
            one("LMOVE {q}waiting {q}active RIGHT LEFT", value),
            one("RPOP {q}active", value),
        ]
        .concat(),
        Kind::Push => one("LPUSH {q}waiting ~", Expected::Positive),
        Kind::ZAdd => one("ZADD board ? m:#", Expected::NotNegative),
        Kind::XAdd => one("XADD events MAXLEN ^ 50000 * data ~", Expected::Text),
        Kind::ZRevRank => one("ZREVRANK board m:#", Expected::NotNegative),
    }
}

/// An encoded request.
pub struct Template {
    bytes: Vec<u8>,
    /// The runs of bytes that stand for something else.
    placeholders: Vec<Range<usize>>,
    /// The right replies.
    pub expected: Vec<Expected>,
}

impl Template {
    /// In the protocol of Redis.
    pub fn resp(kind: Kind, value_bytes: usize) -> Self {
        let (lines, expected): (Vec<_>, _) = commands(kind, value_bytes).into_iter().unzip();
        let mut text = String::new();
        for line in lines {
            let widths = [("#", KEY_DIGITS), ("?", KEY_DIGITS), ("~", value_bytes)];
            let line =
                widths.iter().fold(line, |line, (mark, width)| line.replace(mark, &mark.repeat(*width)));
            text.push_str(&format!("*{}\r\n", line.split(' ').count()));
            for word in line.split(' ').map(|word| if word == "script" { SCRIPT } else { word }) {
                text.push_str(&format!("${}\r\n{word}\r\n", word.len()));
            }
        }
        let (mut placeholders, mut at) = (Vec::new(), 0);
        for run in text.as_bytes().chunk_by(u8::eq) {
            placeholders.extend(b"#?%~".contains(&run[0]).then_some(at..at + run.len()));
            at += run.len();
        }
        Self { bytes: text.replace('^', "~").into_bytes(), placeholders, expected }
    }

    /// In the protocol of Cassandra, which only gets [`Kind::Set`] and [`Kind::Get`].
    pub fn cql(statements: &Statements, kind: Kind, value_bytes: usize) -> Option<Self> {
        let (digits, value) = ("#".repeat(KEY_DIGITS), "~".repeat(value_bytes));
        let key = format!("key:{digits}");
        let (bytes, expected) = match kind {
            Kind::Set => (cql::execute(&statements.write, &[&value, &key]), Expected::Done),
            Kind::Get => (cql::execute(&statements.read, &[&key]), Expected::Value(value_bytes)),
            _ => return None,
        };
        // From the end, because the identifier of a statement comes first and may hold any bytes.
        let find = |text: &str| {
            bytes
                .windows(text.len())
                .rposition(|window| window == text.as_bytes())
                .map(|at| at..at + text.len())
        };
        let mut placeholders = vec![find(&digits)?];
        if kind == Kind::Set && value_bytes > 0 {
            placeholders.push(find(&value)?);
        }
        Some(Self { bytes, placeholders, expected: vec![expected] })
    }

    /// Appends a request for the key with this number.
    pub fn append(&self, key: u64, source: &mut Source, out: &mut Vec<u8>) {
        let at = out.len();
        out.extend_from_slice(&self.bytes);
        for placeholder in &self.placeholders {
            let bytes = &mut out[at..][placeholder.clone()];
            match bytes[0] {
                b'#' => write_digits(bytes, key),
                b'?' => write_digits(bytes, source.next_number(None)),
                b'%' => write_digits(bytes, source.next_number(Some(FIELDS as u64))),
                _ => bytes.copy_from_slice(source.next_value()),
            }
        }
    }
}

fn write_digits(digits: &mut [u8], mut number: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}
