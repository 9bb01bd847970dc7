//! Decides whether two replies to a command say the same. Mostly they must be the same bytes.
//!
//! The exceptions are replies that depend on the clock or on the server, and the differences in `docs/reference/commands.md`.

use super::{
    arguments::Words,
    collections::{unwrapped, with_context},
    compare_collections::{self, is_permutation},
    pair::length,
    sorted_sets::with_short_scores,
    streams,
};
use clockwise_wire::resp::{Reply, ReplyParser};

/// How far apart times may be that both servers compute from now. The times in the commands are 100 s apart.
const TOLERANCE_MS: i64 = 30_000;

/// What two replies say.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Same,
    Different,
    /// They may differ, and so may the values from here on.
    Apart,
}

/// A command with our reply.
pub type Answered<'a> = (&'a Words, &'a [u8]);

/// Compares the replies to a command. `queued`: the commands that an `EXEC` has executed. `before`: the command before.
pub fn compare(
    words: &Words,
    queued: &[&Words],
    before: Option<Answered<'_>>,
    ours: &[u8],
    theirs: &[u8],
) -> Verdict {
    let has_scores = matches!(unwrapped(words)[0][..], [b'z' | b'Z', ..] | [b'b' | b'B', b'z' | b'Z', ..]);
    // A script with RESP3 gets coordinates as numbers, and returns them like scores.
    let has_numbers = unwrapped(words)[0].starts_with(b"geo")
        && words.iter().any(|word| word.starts_with(b"redis.setresp(3)"));
    let theirs = &if has_scores || has_numbers { with_short_scores(theirs) } else { theirs.to_vec() }[..];
    if ours == theirs {
        return Verdict::Same;
    }
    if let (Some(ours), Some(theirs)) = (elements(ours, queued.len()), elements(theirs, queued.len())) {
        let verdicts = (0..queued.len()).map(|at| {
            let before = at.checked_sub(1).map(|before| (queued[before], ours[before]));
            compare(queued[at], &[], before, ours[at], theirs[at])
        });
        return verdicts.reduce(worse).unwrap_or(Verdict::Same);
    }
    let parse = |bytes: &[u8]| ReplyParser::new().next(&mut bytes.into()).ok().flatten();
    // The parser does not tell the two nulls of RESP2 apart.
    let Some((ours, theirs)) = parse(ours).zip(parse(theirs)).filter(|(ours, theirs)| ours != theirs) else {
        return Verdict::Different;
    };
    if streams::are_alike(words, &ours, &theirs) {
        return Verdict::Same;
    }
    let context = before.filter(|(before, _)| with_context(words.clone())[0] == **before);
    let (inner, context) = (unwrapped(words), context.and_then(|(_, reply)| parse(reply)));
    // A script returns a map in the order of a Lua table.
    if inner.len() < words.len()
        && inner[0].eq_ignore_ascii_case(b"hgetall")
        && is_permutation(&ours, &theirs, 2)
    {
        return Verdict::Same;
    }
    compare_collections::judge(inner, context.as_ref(), &ours, &theirs)
        .unwrap_or_else(|| judge(inner, &ours, &theirs))
}

/// The encoded elements of an array that has `count` of them.
fn elements(array: &[u8], count: usize) -> Option<Vec<&[u8]>> {
    let mut rest = array.strip_prefix(format!("*{count}\r\n").as_bytes()).filter(|_| count > 0)?;
    (0..count).map(|_| rest.split_off(..length(rest)?)).collect()
}

fn worse(a: Verdict, b: Verdict) -> Verdict {
    match (a, b) {
        // What follows a permitted difference may differ too.
        (Verdict::Apart, _) | (Verdict::Same, Verdict::Apart) => Verdict::Apart,
        (Verdict::Same, Verdict::Same) => Verdict::Same,
        _ => Verdict::Different,
    }
}

fn judge(words: &[Vec<u8>], ours: &Reply, theirs: &Reply) -> Verdict {
    let names = words.iter().take(2).map(|word| String::from_utf8_lossy(word).to_ascii_lowercase());
    let names: Vec<String> = names.collect();
    let second = names.get(1).map_or("", String::as_str);
    let is_same = match (names[0].as_str(), ours, theirs) {
        ("incrbyfloat" | "hincrbyfloat", _, Reply::Bulk(theirs)) => {
            return if is_close(ours, theirs) { Verdict::Apart } else { Verdict::Different };
        }
        ("ttl" | "expiretime", Reply::Integer(ours @ 1..), Reply::Integer(theirs @ 1..)) => {
            ours.abs_diff(*theirs) <= TOLERANCE_MS as u64 / 1_000
        }
        ("pttl" | "pexpiretime", Reply::Integer(ours @ 1..), Reply::Integer(theirs @ 1..)) => {
            ours.abs_diff(*theirs) <= TOLERANCE_MS as u64
        }
        ("keys", Reply::Array(ours), Reply::Array(theirs)) => sorted(ours) == sorted(theirs),
        // Only a scan that begins and ends with this call has all keys.
        ("scan", Reply::Array(ours), Reply::Array(theirs)) => match (&ours[..], &theirs[..]) {
            ([our_cursor, Reply::Array(ours)], [their_cursor, Reply::Array(theirs)]) => {
                let has_all = |cursor: &Reply, keys, others| {
                    cursor.as_bytes() != Some(b"0")
                        || sorted(others).iter().all(|key| sorted(keys).contains(key))
                };
                second != "0" || has_all(our_cursor, ours, theirs) && has_all(their_cursor, theirs, ours)
            }
            _ => false,
        },
        ("randomkey", Reply::Bulk(_), Reply::Bulk(_)) => true,
        // Expired keys count until they are removed.
        ("dbsize", Reply::Integer(_), Reply::Integer(_)) => true,
        // Redis compresses values, and remembers how a value came about.
        ("dump", Reply::Bulk(_), Reply::Bulk(theirs)) => theirs.starts_with(&[0, 0xc3]) || theirs[0] != 0,
        ("object", Reply::Bulk(_), Reply::Bulk(_)) => second == "encoding",
        ("object", Reply::Integer(_), Reply::Integer(_)) => second != "encoding",
        // Redis before 7.2 looks at the key first, and at wrong arguments only if there is one.
        ("bitcount" | "bitpos", Reply::Error(_), Reply::Integer(-1 | 0)) => true,
        // `WITHSCORE` of Redis 7.2 changes the arity, and so the error that a script gets for an argument too many.
        ("zrank" | "zrevrank", Reply::Error(ours), Reply::Error(theirs)) => {
            ours.starts_with(b"ERR wrong number of arg") && theirs.starts_with(b"ERR Wrong number of arg")
        }
        ("bitcount" | "bitpos" | "incrbyfloat", Reply::Error(_), Reply::Error(theirs))
            if theirs.starts_with(b"WRONGTYPE") =>
        {
            true
        }
        ("lcs", Reply::Error(_), Reply::Error(theirs)) if theirs.ends_with(b"must contain string values") => {
            true
        }
        ("lcs", Reply::Error(text), _) => text.starts_with(b"ERR the values are too long for LCS"),
        // Texts of errors are UTF-8 without control characters here, whatever they quote.
        (_, Reply::Error(ours), Reply::Error(theirs)) => {
            let is_binary = |word: &Vec<u8>| word.iter().any(|byte| !(b' '..=b'~').contains(byte));
            let begin = |text: &[u8]| text.split(|byte| *byte == b' ').take(2).collect::<Vec<_>>().concat();
            words.iter().any(is_binary) && begin(ours) == begin(theirs)
        }
        _ => false,
    };
    if is_same { Verdict::Same } else { Verdict::Different }
}

/// Whether a sum is the same as far as a floating-point number of Redis holds it, or too large for Clockwise.
fn is_close(ours: &Reply, theirs: &[u8]) -> bool {
    let number = |bytes: &[u8]| std::str::from_utf8(bytes).ok()?.parse::<f64>().ok();
    match (ours, number(theirs)) {
        (Reply::Error(_), Some(theirs)) => theirs.abs() >= 1e20,
        (Reply::Bulk(ours), Some(theirs)) => {
            number(ours).is_some_and(|ours| (ours - theirs).abs() <= theirs.abs() * 1e-15)
        }
        _ => false,
    }
}

fn sorted(keys: &[Reply]) -> Vec<&[u8]> {
    let mut keys: Vec<&[u8]> = keys.iter().filter_map(Reply::as_bytes).collect();
    keys.sort_unstable();
    keys
}

#[test]
fn only_what_may_differ_is_overlooked() {
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Words>();
    let verdict = |line: &str, ours: &str, theirs: &str| {
        compare(&words(line), &[], None, ours.as_bytes(), theirs.as_bytes())
    };
    assert_eq!(verdict("GET a", "$1\r\n1\r\n", "$1\r\n2\r\n"), Verdict::Different);
    assert_eq!(verdict("LPOP a 1", "$-1\r\n", "*-1\r\n"), Verdict::Different);
    assert_eq!(verdict("TTL a", ":100\r\n", ":99\r\n"), Verdict::Same);
    assert_eq!(verdict("TTL a", ":100\r\n", ":200\r\n"), Verdict::Different);
    assert_eq!(verdict("TTL a", ":1\r\n", ":-1\r\n"), Verdict::Different);
    assert_eq!(verdict("KEYS *", "*2\r\n+a\r\n+b\r\n", "*2\r\n+b\r\n+a\r\n"), Verdict::Same);
    assert_eq!(verdict("KEYS *", "*1\r\n+a\r\n", "*1\r\n+b\r\n"), Verdict::Different);
    assert_eq!(verdict("INCRBYFLOAT a 1", "$3\r\n1.1\r\n", "$3\r\n1.2\r\n"), Verdict::Different);
    assert_eq!(
        verdict("INCRBYFLOAT a 1", "$3\r\n1.1\r\n", "$20\r\n1.100000000000000001\r\n"),
        Verdict::Apart
    );
    let (get, ttl) = (words("GET a"), words("TTL a"));
    let exec = |ours: &str, theirs: &str| {
        compare(&words("EXEC"), &[&get, &ttl], None, ours.as_bytes(), theirs.as_bytes())
    };
    assert_eq!(exec("*2\r\n+x\r\n:5\r\n", "*2\r\n+x\r\n:6\r\n"), Verdict::Same);
    assert_eq!(exec("*2\r\n+x\r\n:5\r\n", "*2\r\n+y\r\n:6\r\n"), Verdict::Different);
}
