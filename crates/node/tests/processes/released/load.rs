//! Clients that share counters and collections during an upgrade, and the check of what they were told.

use super::{call, connect};
use crate::harness::{Pipe, TestCluster, eventually};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, Weak},
    thread::{self, JoinHandle},
    time::Duration,
};

/// The errors of a server that starts or stops, which promise that nothing was applied.
const REFUSALS: [&str; 2] = ["TRYAGAIN", "CLUSTERDOWN"];
/// Hash tags, so that the keys have different owners.
const TAGS: usize = 8;
/// The fields that each hash begins with, enough to store it in pages.
const FIELDS: usize = 600;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Counter,
    List,
    PagedHash,
    Transaction,
}

const KINDS: [Kind; 4] = [Kind::Counter, Kind::List, Kind::PagedHash, Kind::Transaction];

impl Kind {
    fn commands(self, tag: usize, item: &str) -> Vec<String> {
        match self {
            Kind::Counter => vec![format!("INCR {{{tag}}}counter")],
            Kind::List => vec![format!("RPUSH {{{tag}}}list {item}")],
            Kind::PagedHash => vec![format!("HSET {{{tag}}}hash {item} v")],
            Kind::Transaction => vec![
                "MULTI".to_owned(),
                format!("SADD {{{tag}}}set {item}"),
                format!("ZADD {{{tag}}}zset 1 {item}"),
                "EXEC".to_owned(),
            ],
        }
    }
}

/// A write that was not refused.
struct Sent {
    server: usize,
    kind: Kind,
    tag: usize,
    item: String,
    /// `None` if the outcome is unknown.
    reply: Option<Reply>,
}

/// One client at each server. The clients end when this is dropped.
pub struct Load {
    namespace: Option<&'static str>,
    sent: Arc<Mutex<Vec<Sent>>>,
    running: Arc<()>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    pub fn start(cluster: &TestCluster, namespace: Option<&'static str>) -> Load {
        let fields: String = (0..FIELDS).map(|field| format!(" first-{field} {field:020}")).collect();
        for tag in 0..TAGS {
            assert_eq!(
                call(cluster.plain(0), namespace, &format!("HSET {{{tag}}}hash{fields}")),
                Reply::Integer(FIELDS as i64)
            );
        }
        let (sent, running) = (Arc::default(), Arc::new(()));
        let client = |server| {
            let (address, sent, running) =
                (cluster.plain(server), Arc::clone(&sent), Arc::downgrade(&running));
            thread::spawn(move || write(server, address, namespace, &sent, &running))
        };
        Load { namespace, clients: (0..cluster.servers.len()).map(client).collect(), sent, running }
    }

    /// Waits until each running server has acknowledged another write to every key.
    pub fn wait_for_progress(&self, cluster: &TestCluster) {
        let from = self.sent.lock().unwrap().len();
        for server in cluster.running() {
            eventually(&format!("server {server} writes every key"), Duration::from_secs(60), || {
                assert!(!self.clients[server].is_finished(), "the client of server {server} has failed");
                let sent = self.sent.lock().unwrap();
                let acknowledged = sent[from..].iter().filter(|it| it.server == server && it.reply.is_some());
                BTreeSet::from_iter(acknowledged.map(|it| (it.kind as u8, it.tag))).len()
                    == KINDS.len() * TAGS
            });
        }
    }

    /// Ends the clients. Each acknowledged write must have taken effect once, and no refused write at all.
    pub fn check(self, cluster: &TestCluster) {
        drop(self.running);
        self.clients.into_iter().for_each(|client| client.join().unwrap());
        let sent = self.sent.lock().unwrap();
        for tag in 0..TAGS {
            let ask =
                |command: String| call(cluster.plain(tag % cluster.servers.len()), self.namespace, &command);
            let of = |kind| Vec::from_iter(sent.iter().filter(|it| it.tag == tag && it.kind == kind));
            check_counter(&of(Kind::Counter), &ask(format!("INCR {{{tag}}}counter")));
            check_items(&of(Kind::List), items(&ask(format!("LRANGE {{{tag}}}list 0 -1"))));
            let fields = items(&ask(format!("HKEYS {{{tag}}}hash")));
            let (first, added): (BTreeSet<_>, _) =
                fields.into_iter().partition(|it| it.starts_with("first-"));
            assert_eq!(first.len(), FIELDS);
            check_items(&of(Kind::PagedHash), added);
            let members = items(&ask(format!("SMEMBERS {{{tag}}}set")));
            assert_eq!(members, items(&ask(format!("ZRANGE {{{tag}}}zset 0 -1"))), "half a transaction");
            check_items(&of(Kind::Transaction), members);
        }
    }
}

fn write(
    server: usize,
    address: SocketAddr,
    namespace: Option<&str>,
    sent: &Mutex<Vec<Sent>>,
    running: &Weak<()>,
) {
    let mut connection = None;
    for number in (0..).take_while(|_| running.strong_count() > 0) {
        let Some(mut pipe) = connection.take().or_else(|| connect(address, namespace).ok()) else {
            thread::sleep(Duration::from_millis(10));
            continue;
        };
        let (kind, tag, item) =
            (KINDS[number / TAGS % KINDS.len()], number % TAGS, format!("{server}-{number}"));
        let reply = last_reply(&mut pipe, &kind.commands(tag, &item)).ok();
        connection = reply.is_some().then_some(pipe);
        let reply = match reply {
            Some(Reply::Error(text)) if REFUSALS.iter().any(|code| text.starts_with(code.as_bytes())) => {
                continue;
            }
            Some(Reply::Error(text)) if text.starts_with(b"UNKNOWN") => None,
            None | Some(Reply::Integer(_)) => reply,
            Some(reply) if reply.as_elements() == Some(&[Reply::Integer(1), Reply::Integer(1)]) => {
                Some(reply)
            }
            Some(other) => panic!("server {server}, {kind:?}: {other:?}"),
        };
        sent.lock().unwrap().push(Sent { server, kind, tag, item, reply });
    }
}

fn last_reply(pipe: &mut Pipe, commands: &[String]) -> io::Result<Reply> {
    pipe.send(&Vec::from_iter(commands.iter().map(|line| line.split(' ').map(str::as_bytes).collect())))?;
    commands.iter().try_fold(Reply::Null, |_, _| pipe.receive())
}

fn items(reply: &Reply) -> BTreeSet<String> {
    let all = reply.as_elements().unwrap_or_else(|| panic!("{reply:?}"));
    let items = BTreeSet::from_iter(
        all.iter().map(|it| String::from_utf8_lossy(it.as_bytes().unwrap()).into_owned()),
    );
    assert_eq!(items.len(), all.len(), "an item is there twice: {all:?}");
    items
}

fn check_items(sent: &[&Sent], mut found: BTreeSet<String>) {
    for Sent { kind, item, reply, .. } in sent {
        assert!(found.remove(item) || reply.is_none(), "{kind:?}: {item} was acknowledged and is lost");
    }
    assert!(found.is_empty(), "refused writes took effect: {found:?}");
}

/// `next` is the reply to one more `INCR`.
fn check_counter(sent: &[&Sent], next: &Reply) {
    let mut seen = BTreeSet::new();
    for reply in sent.iter().filter_map(|it| it.reply.as_ref()).chain([next]) {
        let Reply::Integer(value) = *reply else { panic!("{reply:?}") };
        assert!(seen.insert(value), "INCR answered {value} twice");
    }
    let highest = seen.pop_last().unwrap();
    assert_eq!(*next, Reply::Integer(highest), "the counter went back");
    assert!(highest <= sent.len() as i64 + 1, "{highest} after {} increments", sent.len() + 1);
}
