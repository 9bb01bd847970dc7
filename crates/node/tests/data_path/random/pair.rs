//! Sends the same commands to Clockwise and to Redis, and finds the shortest sequence that shows a difference.

use super::{
    arguments::Words,
    compare::{Verdict, compare},
};
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use std::{
    collections::BTreeSet,
    io::Write,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// More calls than any scan of these tests needs.
const SCAN_CALLS: usize = 5_000;
/// How much of a command or a reply a difference shows, in characters.
const SHOWN: usize = 1_000;

/// Connections to both servers.
pub struct Pair {
    ours: Side,
    theirs: Side,
    /// How many replies have been compared.
    pub compared: u64,
}

struct Side {
    stream: TcpStream,
    input: Vec<u8>,
}

/// Two replies that differ.
#[derive(Clone)]
pub struct Difference {
    /// The name of the command, as in `COMMAND`.
    pub name: String,
    /// Its place in the sequence.
    at: usize,
    ours: Vec<u8>,
    theirs: Vec<u8>,
}

impl std::fmt::Display for Difference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [ours, theirs] = [&self.ours, &self.theirs].map(|reply| reply.escape_ascii().to_string());
        write!(f, "{} differs\n  Clockwise: {ours:.SHOWN$}\n  Redis:     {theirs:.SHOWN$}", self.name)
    }
}

/// The length of the first reply, if all of it is there.
pub fn length(bytes: &[u8]) -> Option<usize> {
    let header = bytes.windows(2).position(|pair| pair == b"\r\n")? + 2;
    let number = || String::from_utf8_lossy(&bytes[1..header - 2]).parse::<i64>().expect("a length");
    let parts = match bytes[0] {
        b'$' | b'=' | b'!' => {
            let end = header + usize::try_from(number() + 2).unwrap_or(0);
            return if number() < 0 { Some(header) } else { Some(end).filter(|end| *end <= bytes.len()) };
        }
        b'*' | b'~' | b'>' => number(),
        b'%' => number() * 2,
        _ => 0,
    };
    (0..parts).try_fold(header, |at, _| Some(at + length(&bytes[at..])?))
}

impl Side {
    fn connect(address: SocketAddr) -> Side {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        Side { stream, input: Vec::new() }
    }

    fn send(&mut self, commands: &[Words]) {
        let mut bytes = Vec::new();
        for words in commands {
            encode_command(&mut bytes, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
        self.stream.write_all(&bytes).unwrap();
    }

    fn reply(&mut self) -> Vec<u8> {
        loop {
            if let Some(length) = length(&self.input) {
                return self.input.drain(..length).collect();
            }
            let mut chunk = [0; 64 * 1024];
            let read = crate::harness::read_some(&mut self.stream, &mut chunk).unwrap();
            assert!(read > 0, "the connection is closed");
            self.input.extend_from_slice(&chunk[..read]);
        }
    }

    /// The items of a whole scan, or the error.
    fn scan(&mut self, command: &str, key: &str, count: usize) -> Result<BTreeSet<Vec<Vec<u8>>>, Reply> {
        let (mut cursor, mut items) = (b"0".to_vec(), BTreeSet::new());
        for _ in 0..SCAN_CALLS {
            self.send(&[vec![command.into(), key.into(), cursor, "COUNT".into(), count.to_string().into()]]);
            let reply = ReplyParser::new().next(&mut self.reply()[..].into()).unwrap().unwrap();
            let Some([next, Reply::Array(part)]) = reply.as_elements() else { return Err(reply) };
            let strings: Vec<Vec<u8>> = part.iter().map(|it| it.as_bytes().unwrap().to_vec()).collect();
            items.extend(strings.chunks(if command == "sscan" { 1 } else { 2 }).map(<[_]>::to_vec));
            cursor = next.as_bytes().unwrap().to_vec();
            if cursor == b"0" {
                return Ok(items);
            }
        }
        panic!("{command} {key} does not end");
    }
}

impl Pair {
    pub fn connect(ours: SocketAddr, theirs: SocketAddr) -> Pair {
        let mut theirs = Side::connect(theirs);
        // Redis keeps the order of fields only in its compact form of a hash. A large sorted set differs in −0, and in
        // ranges of members whose scores are not equal.
        let config = "CONFIG SET hash-max-listpack-value 65536 zset-max-listpack-value 65536"
            .split(' ')
            .map(Into::into)
            .collect();
        theirs.send(&[config]);
        assert_eq!(theirs.reply(), b"+OK\r\n");
        Pair { ours: Side::connect(ours), theirs, compared: 0 }
    }

    /// Runs a sequence on empty servers, up to the first difference. `answered` gets the commands that Redis has answered
    /// without an error.
    pub fn run(
        &mut self,
        protocol: &str,
        commands: &[Words],
        answered: &mut BTreeSet<String>,
    ) -> Option<Difference> {
        let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Words>();
        // Redis clears `errno` when it reads a number. See `has_stale_errno`.
        let clear_errno = "ZADD errno 1.5 member";
        let first =
            ["RESET", &format!("HELLO {protocol}"), clear_errno, "FLUSHALL", "SCRIPT FLUSH"].map(words);
        for side in [&mut self.ours, &mut self.theirs] {
            side.send(&first);
            side.send(commands);
            first.iter().for_each(|_| drop(side.reply()));
        }
        let replies = commands.iter().map(|_| (self.ours.reply(), self.theirs.reply()));
        let replies: Vec<(Vec<u8>, Vec<u8>)> = replies.collect();
        let mut queued: Vec<&Words> = Vec::new();
        for (at, (words, (ours, theirs))) in commands.iter().zip(&replies).enumerate() {
            let name = name(words);
            let executed = if name == "exec" { &queued[..] } else { &[] };
            if name == "exec" && knows_more_scripts(executed, theirs) {
                return None;
            }
            let before = at.checked_sub(1).map(|before| (&commands[before], &replies[before].0[..]));
            self.compared += 1;
            match compare(words, executed, before, ours, theirs) {
                Verdict::Same => {}
                Verdict::Apart => return None,
                Verdict::Different if has_stale_errno(&commands[..at], theirs) => return None,
                Verdict::Different
                    if ours_aborts(&name, ours) && deletes_absent(commands, &replies[..at]) =>
                {
                    return None;
                }
                Verdict::Different => {
                    return Some(Difference { name, at, ours: ours.clone(), theirs: theirs.clone() });
                }
            }
            if theirs == b"+QUEUED\r\n" {
                queued.push(words);
            } else if name == "exec" || name == "discard" {
                queued.clear();
            }
            if !theirs.starts_with(b"-") {
                answered.insert(name);
            }
        }
        None
    }

    /// Whether whole scans of a collection find the same items. Cursors and order differ for large ones.
    pub fn scans_agree(&mut self, command: &str, key: &str, count: usize) -> bool {
        self.ours.scan(command, key, count) == self.theirs.scan(command, key, count)
    }

    /// Leaves out commands as long as there is a difference in the same command, and shows what is left.
    pub fn shorten(&mut self, protocol: &str, mut commands: Vec<Words>, mut last: Difference) -> String {
        commands.truncate(last.at + 1);
        let mut part = commands.len().div_ceil(2);
        while part > 0 {
            let mut at = 0;
            while at < commands.len() {
                let mut fewer = commands.clone();
                fewer.drain(at..(at + part).min(commands.len()));
                match self.run(protocol, &fewer, &mut BTreeSet::new()) {
                    Some(found) if found.name == last.name => {
                        fewer.truncate(found.at + 1);
                        (commands, last) = (fewer, found);
                    }
                    _ => at += part,
                }
            }
            part /= 2;
        }
        let line = |words: &Words| {
            let quoted = |word: &Vec<u8>| match word.iter().all(u8::is_ascii_graphic) && !word.is_empty() {
                true => word.escape_ascii().to_string(),
                false => format!("\"{}\"", word.escape_ascii()),
            };
            format!("  {:.SHOWN$}\n", words.iter().map(quoted).collect::<Vec<_>>().join(" "))
        };
        let lines: String = commands.iter().map(line).collect();
        format!("{lines}  {last}")
    }
}

/// Whether Clockwise knows scripts that Redis does not know: those of a transaction from its beginning on, and also if it is
/// not executed.
fn knows_more_scripts(queued: &[&Words], reply: &[u8]) -> bool {
    let has = |begin: &str| queued.iter().any(|words| name(words).starts_with(begin));
    has("eval") && (has("script") || !reply.starts_with(b"*") || reply.starts_with(b"*-1"))
}

/// Whether `SORT` of Redis 7.0 has refused good weights. It checks `errno`, which an earlier number out of range has left set.
fn has_stale_errno(earlier: &[Words], theirs: &[u8]) -> bool {
    String::from_utf8_lossy(theirs).contains("scores can't be converted")
        && earlier.iter().flatten().any(|word| word.ends_with(b"1e400"))
}

fn ours_aborts(name: &str, ours: &[u8]) -> bool {
    name == "exec" && matches!(ours, b"*-1\r\n" | b"_\r\n")
}

/// Whether a `DEL` since the last `WATCH` has found no key. That may count as a write here: `docs/reference/commands.md`.
fn deletes_absent(commands: &[Words], replies: &[(Vec<u8>, Vec<u8>)]) -> bool {
    let since_watch = commands.iter().zip(replies).rev().take_while(|(words, _)| name(words) != "watch");
    since_watch.filter(|(words, _)| name(words) == "del").any(|(_, (ours, _))| ours == b":0\r\n")
}

/// The name as in `COMMAND`.
fn name(words: &Words) -> String {
    let word = |at: usize| words.get(at).map(|word| String::from_utf8_lossy(word).to_ascii_lowercase());
    match (word(0), word(1)) {
        (Some(first), Some(second)) if ["object", "script", "xgroup", "xinfo"].contains(&first.as_str()) => {
            format!("{first}|{second}")
        }
        (first, _) => first.unwrap_or_default(),
    }
}
