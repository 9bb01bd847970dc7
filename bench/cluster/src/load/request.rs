//! Encodes batches.

use super::{
    reply::Expected,
    template::Template,
    workload::{Kind, Source},
};
use crate::cql::{self, Statements};
use std::rc::Rc;

/// The timeout is long, because a cold or busy replica is no error of the benchmark.
const WAIT: &[u8] = b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$5\r\n20000\r\n";

/// How a system takes requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The protocol of Redis.
    Resp,
    /// The same, with one `WAIT` for one replica after each batch that writes.
    RespThenWait,
    /// Prepared statements of Cassandra: only [`Kind::Set`] and [`Kind::Get`].
    Cql(Statements),
}

/// The requests that a connection sends at once.
#[derive(Default)]
pub struct Batch {
    /// The encoded requests.
    pub bytes: Vec<u8>,
    /// Number of operations. A `WAIT` does not count.
    pub operations: u32,
    /// The right reply to each request, until a reply has arrived.
    pub expected: Vec<Option<Expected>>,
    /// The request with which the next batch of the connection must begin.
    pub follower: Option<(Kind, u64)>,
}

/// Makes the batches of all connections.
pub struct Encoder {
    /// The source of requests.
    pub source: Source,
    /// Requests in a batch.
    pub depth: u32,
    /// How the system takes requests.
    pub dialect: Dialect,
    /// The keys of each connection. Empty if all use all keys.
    pub own_keys: Vec<Rc<[u64]>>,
    templates: [Option<Template>; Kind::ALL.len()],
    connections: u64,
}

impl Encoder {
    /// An encoder for this number of connections.
    pub fn new(dialect: Dialect, mut source: Source, connections: usize) -> Self {
        let value_bytes = source.next_value().len();
        let templates = Kind::ALL.map(|kind| match &dialect {
            Dialect::Cql(statements) => Template::cql(statements, kind, value_bytes),
            _ => Some(Template::resp(kind, value_bytes)),
        });
        Self { source, depth: 1, dialect, templates, own_keys: Vec::new(), connections: connections as u64 }
    }

    /// Replaces the batch of a connection with its next one.
    pub fn next_batch(&mut self, batch: &mut Batch, connection: usize) {
        batch.bytes.clear();
        batch.expected.clear();
        batch.operations = self.depth;
        let mut writes = false;
        for stream in 0..self.depth {
            let (kind, mut key) = batch.follower.take().unwrap_or_else(|| self.source.next_request());
            if kind == Kind::Lock {
                // Each connection has its own locks, so every request must succeed.
                key = key - key % self.connections + connection as u64;
            }
            batch.follower = kind.follower().map(|follower| (follower, key));
            if let Some(own) = self.own_keys.get(connection) {
                key = own[key as usize % own.len()];
            }
            let template = self.templates[kind as usize].as_ref().expect("Cassandra only gets SET and GET");
            let at = batch.bytes.len();
            template.append(key, &mut self.source, &mut batch.bytes);
            batch.expected.extend(template.expected.iter().copied().map(Some));
            writes |= !kind.is_read();
            if matches!(self.dialect, Dialect::Cql(_)) {
                cql::set_stream(&mut batch.bytes[at..], stream as u16);
            }
        }
        if writes && self.dialect == Dialect::RespThenWait {
            batch.bytes.extend_from_slice(WAIT);
            batch.expected.push(Some(Expected::Positive));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Batch, Dialect, Encoder, Kind, Source, Statements, cql};
    use crate::load::Distribution;

    fn encoder(dialect: Dialect, kind: Kind, depth: u32) -> Encoder {
        let mut source = Source::new(1, 12, 0);
        source.workload.kind = kind;
        source.workload.distribution = Distribution::InOrder(10);
        Encoder { depth, ..Encoder::new(dialect, source, 4) }
    }

    fn next_words(encoder: &mut Encoder, batch: &mut Batch) -> String {
        encoder.next_batch(batch, 1);
        let text = String::from_utf8(batch.bytes.clone()).unwrap();
        let words = text.lines().filter(|line| !line.is_empty() && !line.starts_with(['*', '$']));
        words.collect::<Vec<_>>().join(" ").replace("0000000000", "")
    }

    #[test]
    fn keys_in_order_wrap_and_a_wait_is_no_operation() {
        let (mut encoder, mut batch) = (encoder(Dialect::RespThenWait, Kind::Incr, 3), Batch::default());
        assert_eq!(next_words(&mut encoder, &mut batch), "INCR cnt:10 INCR cnt:11 INCR cnt:00 WAIT 1 20000");
        assert_eq!((batch.operations, batch.expected.len()), (3, 4));
    }

    #[test]
    fn a_transaction_is_one_operation_and_a_read_has_no_wait() {
        let mut batch = Batch::default();
        let mut words = |kind| next_words(&mut encoder(Dialect::RespThenWait, kind, 1), &mut batch);
        assert_eq!(words(Kind::ZRevRank), "ZREVRANK board m:10");
        assert_eq!(words(Kind::Transfer), "MULTI INCR {10}to DECR {10}from EXEC WAIT 1 20000");
        assert_eq!((batch.operations, batch.expected.len()), (1, 5));
    }

    #[test]
    fn a_follower_has_the_same_key_also_in_the_next_batch() {
        let (mut expiring, mut batch) = (encoder(Dialect::Resp, Kind::SetBeforeExpire, 2), Batch::default());
        assert_eq!(next_words(&mut expiring, &mut batch), "SET ttl:10 EXPIRE ttl:10 3600");
        let mut locks = encoder(Dialect::Resp, Kind::Lock, 1);
        assert_eq!(next_words(&mut locks, &mut batch), "SET lck:09 NX PX 30000");
        assert_eq!(next_words(&mut locks, &mut batch), "DEL lck:09");
        assert_eq!(batch.follower, None);
    }

    #[test]
    fn statements_get_key_value_and_stream() {
        let statements = Statements { read: b"r".to_vec(), write: b"~~~~".to_vec() };
        let mut source = Source::new(1, 1, 3);
        source.workload.kind = Kind::Set;
        let mut batch = Batch::default();
        Encoder { depth: 2, ..Encoder::new(Dialect::Cql(statements), source, 1) }.next_batch(&mut batch, 0);
        let second = &batch.bytes[batch.bytes.len() / 2..];
        let value = str::from_utf8(&second[24..27]).unwrap();
        assert!(value.bytes().all(|byte| byte.is_ascii_alphabetic()), "{value}");
        let mut expected = cql::execute(b"~~~~", &[value, "key:000000000000"]);
        cql::set_stream(&mut expected, 1);
        assert_eq!(second, expected);
    }
}
