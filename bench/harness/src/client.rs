//! A blocking Redis client for servers on this machine. It does not read nested replies.

use crate::replies::{Found, first_reply};
use anyhow::{Context, Result, bail, ensure};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

/// A reply.
#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    /// A status, a number or a value.
    Text(String),
    /// No value.
    Null,
    /// An error, without its `-`.
    Error(String),
}

/// A connection that sends one command at a time.
pub struct Client(TcpStream);

impl Client {
    /// Connects to a port on loopback. The timeout holds for this call, and for each later read and write.
    pub fn connect(port: u16, timeout: Duration) -> Result<Client> {
        Client::connect_to((Ipv4Addr::LOCALHOST, port).into(), timeout)
    }

    /// The same for an address in a network namespace.
    pub fn connect_to(address: SocketAddr, timeout: Duration) -> Result<Client> {
        let stream = TcpStream::connect_timeout(&address, timeout).context("cannot connect")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Client(stream))
    }

    fn send(&mut self, command: &[&str]) -> Result<()> {
        let words: String = command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        let request = format!("*{}\r\n{words}", command.len());
        self.0.write_all(request.as_bytes()).context("the connection is closed")
    }

    /// Sends a command whose reply must be an array of values without line breaks. After an error the connection is unusable.
    pub fn list(&mut self, command: &[&str]) -> Result<Vec<String>> {
        self.send(command)?;
        let mut lines = BufReader::new(&self.0).lines();
        let mut line = || lines.next().context("the connection is closed")?.context("no answer in time");
        let header = line()?;
        let count = header.strip_prefix('*').and_then(|count| count.parse::<usize>().ok());
        let count = count.with_context(|| format!("{command:?} was answered by {header}"))?;
        let value = |_| {
            let (length, value) = (line()?, line()?);
            ensure!(length == format!("${}", value.len()), "an unexpected element: {length}");
            Ok(value)
        };
        (0..count).map(value).collect()
    }

    /// Sends a command and returns its reply.
    pub fn call(&mut self, command: &[&str]) -> Result<Reply> {
        self.send(command)?;
        let (mut received, mut chunk) = (Vec::new(), [0; 4096]);
        loop {
            let count = self.0.read(&mut chunk).context("no answer in time")?;
            ensure!(count > 0, "the connection is closed");
            received.extend_from_slice(&chunk[..count]);
            let text =
                |from: usize, end: usize| String::from_utf8_lossy(&received[from..end - 2]).into_owned();
            let (reply, end) = match first_reply(&received) {
                Found::Incomplete => continue,
                Found::Status(end) | Found::Integer(_, end) => (Reply::Text(text(1, end)), end),
                Found::Value { from, end } => (Reply::Text(text(from, end)), end),
                Found::Missing(end) => (Reply::Null, end),
                Found::Error(end) => (Reply::Error(text(1, end)), end),
                Found::Broken => bail!("an unexpected reply: {}", received.escape_ascii()),
            };
            ensure!(end == received.len(), "a reply without a request");
            return Ok(reply);
        }
    }

    /// Sends a command that must not fail. A null gives the empty text.
    pub fn must(&mut self, command: &[&str]) -> Result<String> {
        match self.call(command)? {
            Reply::Text(text) => Ok(text),
            Reply::Null => Ok(String::new()),
            Reply::Error(error) => bail!("{command:?} was answered by -{error}"),
        }
    }

    /// Returns the socket, for callers that send pipelines. No reply is outstanding.
    pub fn into_stream(self) -> TcpStream {
        self.0
    }
}
