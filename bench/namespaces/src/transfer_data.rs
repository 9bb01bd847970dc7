//! The keys that `transfer` moves, and the pipelined commands that load them.

use crate::cluster::TIMEOUT;
use anyhow::{Result, ensure};
use clap::ValueEnum;
use harness::client::Client;
use std::{
    io::{BufRead, BufReader, Write},
    net::{Ipv4Addr, TcpStream},
    thread,
};

const CONNECTIONS: usize = 48;
const DEPTH: usize = 16;
/// Values are cut from so much random text, which is more than any compressor looks back.
const TEXT_BYTES: usize = 16 << 20;
const CHECKED_KEYS: usize = 200;

/// The values of all keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Shape {
    /// Strings of 200 bytes
    Small,
    /// Strings of 100 KB
    Large,
    /// Hashes with 20 fields of 100 bytes
    Hashes,
}

pub struct DataSet {
    pub keys: usize,
    /// 0 for strings.
    fields: usize,
    value_bytes: usize,
    text: String,
}

impl DataSet {
    pub fn new(shape: Shape, megabytes: usize) -> DataSet {
        let (fields, value_bytes) = match shape {
            Shape::Small => (0, 200),
            Shape::Large => (0, 100_000),
            Shape::Hashes => (20, 100),
        };
        let mut random = fastrand::Rng::with_seed(1);
        let text = (0..TEXT_BYTES + value_bytes).map(|_| random.alphanumeric()).collect();
        DataSet { keys: megabytes * 1_000_000 / (fields.max(1) * value_bytes), fields, value_bytes, text }
    }

    fn value(&self, key: usize, field: usize) -> &str {
        let start = fastrand::Rng::with_seed((key * self.fields.max(1) + field) as u64).usize(..TEXT_BYTES);
        &self.text[start..][..self.value_bytes]
    }

    fn encode(&self, key: usize, out: &mut Vec<u8>) -> Result<()> {
        let (command, words) = if self.fields == 0 { ("SET", 3) } else { ("HSET", 2 + 2 * self.fields) };
        write!(out, "*{words}\r\n${}\r\n{command}\r\n$14\r\nkey:{key:010}\r\n", command.len())?;
        for field in 0..self.fields.max(1) {
            if self.fields > 0 {
                write!(out, "$3\r\nf{field:02}\r\n")?;
            }
            write!(out, "${}\r\n{}\r\n", self.value_bytes, self.value(key, field))?;
        }
        Ok(())
    }

    /// Writes all keys, with the connections spread over these ports.
    pub fn load(&self, ports: &[u16]) -> Result<()> {
        let load_share = |connection: usize| -> Result<()> {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, ports[connection % ports.len()]))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            let (mut replies, mut requests, mut reply) =
                (BufReader::new(stream.try_clone()?), Vec::new(), String::new());
            for first in (connection * DEPTH..self.keys).step_by(CONNECTIONS * DEPTH) {
                let mut keys = first..self.keys.min(first + DEPTH);
                requests.clear();
                keys.clone().try_for_each(|key| self.encode(key, &mut requests))?;
                stream.write_all(&requests)?;
                keys.try_for_each(|_| {
                    reply.clear();
                    replies.read_line(&mut reply)?;
                    ensure!(reply.starts_with(['+', ':']), "a write was answered by {reply:?}");
                    Ok(())
                })?;
            }
            Ok(())
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..CONNECTIONS).map(|at| scope.spawn(move || load_share(at))));
            threads.into_iter().try_for_each(|it| it.join().expect("a panic aborts"))
        })
    }

    /// Fails unless a keyspace has the number of keys, and the right values in a sample.
    pub fn check(&self, port: u16) -> Result<()> {
        let mut client = Client::connect(port, TIMEOUT)?;
        let found = client.must(&["DBSIZE"])?;
        ensure!(found == self.keys.to_string(), "the cluster has {found} of {} keys", self.keys);
        for key in (0..self.keys).step_by(self.keys.div_ceil(CHECKED_KEYS)) {
            let name = format!("key:{key:010}");
            let command: &[&str] = if self.fields == 0 { &["GET", &name] } else { &["HGET", &name, "f00"] };
            ensure!(client.must(command)? == self.value(key, 0), "{name} has another value");
        }
        Ok(())
    }
}
