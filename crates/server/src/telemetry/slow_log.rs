//! `SLOWLOG`: the last commands that took long, from their arrival to their reply. Time in which other servers worked
//! counts too. Each entry has the name of the command and its key, but no value.

use crate::{
    limits::{SLOW_ARGUMENT_BYTES, SLOW_COMMANDS},
    settings::RunTimeValues,
    system::{clock::wall_ms, sync::Mutex},
};
use clockwise_commands::{Metric, SlowLogCommand};
use clockwise_core::{
    base::{small_map::SmallMap, small_sort::SmallSort},
    records::key::Namespace,
};
use clockwise_policy::Namespaces;
use clockwise_wire::resp::ReplyWriter;
use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed},
};

/// The most entries of one namespace.
const NAMESPACE_COMMANDS: usize = 128;

/// Joins the names of a client and of its namespace, because parsers expect six fields. Neither name has a space.
pub(crate) const IN_NAMESPACE: &str = "in namespace ";

/// The namespace with its name, the address and the name of a client.
type SlowClient<'a> = (Option<(Namespace, &'a str)>, SocketAddr, &'a [u8]);

/// Whose commands a user sees.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SlowScope {
    Keyspace(Option<Namespace>),
    All,
}

/// The latest slow commands of the sharded keyspace and of each namespace.
#[derive(Debug)]
pub(crate) struct SlowLog {
    /// The threshold in microseconds: commands that take at least this long are logged. Negative: nothing is logged.
    pub(crate) from_us: AtomicI64,
    /// The most entries.
    most: AtomicUsize,
    entries: Mutex<SmallMap<Option<Namespace>, Entries>>,
}

#[derive(Debug, Default)]
struct Entries {
    next: i64,
    /// The latest first.
    slow: VecDeque<SlowCommand>,
    /// Only for the sharded keyspace: copies for administrators. They displace none of `slow`, and no namespace can reset them.
    of_namespaces: VecDeque<SlowCommand>,
}

impl Entries {
    fn numbered(&mut self, command: SlowCommand) -> SlowCommand {
        self.next += 1;
        SlowCommand { number: self.next - 1, ..command }
    }
}

#[derive(Clone, Debug)]
struct SlowCommand {
    number: i64,
    ended_s: u64,
    took_us: u64,
    arguments: Vec<Vec<u8>>,
    remote: SocketAddr,
    client: Vec<u8>,
}

impl Default for SlowLog {
    fn default() -> SlowLog {
        let RunTimeValues { slowlog_log_slower_than: from_us, slowlog_max_len: most, .. } =
            RunTimeValues::default();
        SlowLog { from_us: from_us.into(), most: most.into(), entries: Mutex::default() }
    }
}

impl SlowLog {
    /// Sets the threshold and the most entries.
    pub(crate) fn configure(&self, from_us: i64, most: usize) {
        self.from_us.store(from_us, Relaxed);
        self.most.store(most, Relaxed);
    }

    /// Notes a command that has ended, if it took long.
    #[inline]
    pub(crate) fn note<'a>(
        &self,
        metric: Metric,
        key: &[u8],
        took_us: u64,
        client: impl FnOnce() -> SlowClient<'a>,
    ) {
        if u64::try_from(self.from_us.load(Relaxed)).is_ok_and(|from_us| took_us >= from_us) {
            self.add(metric, key, took_us, client());
        }
    }

    #[cold]
    fn add(&self, metric: Metric, key: &[u8], took_us: u64, (namespace, remote, client): SlowClient<'_>) {
        let mut arguments = vec![metric.label().as_bytes().to_vec()];
        if !key.is_empty() {
            arguments.push(shortened(clockwise_core::records::key::name(key)));
        }
        let (ended_s, client) = (wall_ms() / 1000, client.to_vec());
        let mut command = SlowCommand { number: 0, ended_s, took_us, arguments, remote, client };
        let push = |command, list: &mut VecDeque<SlowCommand>, most: usize| {
            list.push_front(command);
            list.truncate(self.most.load(Relaxed).min(most));
        };
        let mut all = self.entries.lock();
        if let Some((namespace, name)) = namespace {
            let own = all.entry(Some(namespace)).or_default();
            push(own.numbered(command.clone()), &mut own.slow, NAMESPACE_COMMANDS);
            let space = if command.client.is_empty() { "" } else { " " };
            command.client.extend(format!("{space}{IN_NAMESPACE}{name}").bytes());
        }
        let common = all.entry(None).or_default();
        let command = common.numbered(command);
        push(
            command,
            if namespace.is_some() { &mut common.of_namespaces } else { &mut common.slow },
            SLOW_COMMANDS,
        );
    }

    pub(crate) fn keep_only(&self, namespaces: &Namespaces) {
        self.entries.lock().retain(|namespace, _| namespace.is_none_or(|it| namespaces.find(it).is_some()));
    }

    /// Answers `SLOWLOG`. A key for which `may_see` is false is redacted; it gets `None` for a key that was truncated.
    pub(crate) fn write(
        &self,
        scope: SlowScope,
        command: SlowLogCommand,
        may_see: impl Fn(Option<&[u8]>) -> bool,
        writer: &mut ReplyWriter<'_>,
    ) {
        let mut all = self.entries.lock();
        let entries = all.entry(if let SlowScope::Keyspace(it) = scope { it } else { None }).or_default();
        let mut lists = vec![&mut entries.slow];
        if scope == SlowScope::All {
            lists.push(&mut entries.of_namespaces);
        }
        match command {
            SlowLogCommand::Length => writer.integer(lists.iter().map(|list| list.len() as i64).sum()),
            SlowLogCommand::Reset => {
                lists.into_iter().for_each(VecDeque::clear);
                writer.ok();
            }
            SlowLogCommand::Get(count) => {
                let mut latest = Vec::from_iter(lists.iter().flat_map(|list| list.iter().take(count)));
                latest.small_sort_by_key(|slow| -slow.number);
                latest.truncate(count);
                writer.array(latest.len());
                for slow in latest {
                    writer.array(6);
                    writer.integer(slow.number);
                    writer.integer(slow.ended_s as i64);
                    writer.integer(i64::try_from(slow.took_us).unwrap_or(i64::MAX));
                    writer.array(slow.arguments.len());
                    for (at, argument) in slow.arguments.iter().enumerate() {
                        let whole = (argument.len() <= SLOW_ARGUMENT_BYTES).then_some(&argument[..]);
                        writer.bulk(if at == 0 || may_see(whole) { argument } else { b"(redacted)" });
                    }
                    writer.bulk(slow.remote.to_string().as_bytes());
                    writer.bulk(&slow.client);
                }
            }
        }
    }
}

/// Truncates a long argument, as Redis does.
fn shortened(argument: &[u8]) -> Vec<u8> {
    let mut short = argument[..argument.len().min(SLOW_ARGUMENT_BYTES)].to_vec();
    if argument.len() > short.len() {
        let more = argument.len() - short.len();
        short.extend_from_slice(format!("... ({more} more bytes)").as_bytes());
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_wire::resp::Protocol;

    #[test]
    fn the_latest_slow_commands_are_kept() {
        let log = SlowLog::default();
        let remote = SocketAddr::from(([127, 0, 0, 1], 5));
        let write = |command| {
            let mut out = Vec::new();
            log.write(SlowScope::All, command, |_| true, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
            String::from_utf8(out).unwrap()
        };
        let ended =
            |key: &str, took_us| log.note(Metric::Get, key.as_bytes(), took_us, || (None, remote, b"me"));
        ended("quick", 9_999);
        assert_eq!(write(SlowLogCommand::Length), ":0\r\n");
        (0..200).for_each(|_| ended("slow", 10_000));
        assert_eq!(write(SlowLogCommand::Length), ":128\r\n");
        let last = write(SlowLogCommand::Get(1));
        assert!(last.starts_with("*1\r\n*6\r\n:199\r\n:"), "{last}");
        assert!(
            last.contains(":10000\r\n*2\r\n$3\r\nget\r\n$4\r\nslow\r\n$11\r\n127.0.0.1:5\r\n$2\r\nme\r\n")
        );
        assert_eq!(write(SlowLogCommand::Reset), "+OK\r\n");
        assert_eq!(write(SlowLogCommand::Get(usize::MAX)), "*0\r\n");
        log.from_us.store(-1, Relaxed);
        ended("slow", 1_000_000);
        assert_eq!(write(SlowLogCommand::Length), ":0\r\n");
        assert_eq!(shortened(&[b'a'; 130])[120..], *b"aaaaaaaa... (2 more bytes)");
    }
}
