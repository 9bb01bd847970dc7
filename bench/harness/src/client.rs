//! A blocking Redis client for servers on this machine. An array counts as several replies: its length, and then its elements.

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

/// A connection that sends one command or pipeline at a time.
pub struct Client(TcpStream);

fn encode(command: &[&str]) -> String {
    let words: String = command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{words}", command.len())
}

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
        self.0.write_all(encode(command).as_bytes()).context("the connection is closed")
    }

    /// Sends a command whose reply must be an array of values without line breaks. After an error the connection is unusable. Nested arrays are flattened.
    pub fn list(&mut self, command: &[&str]) -> Result<Vec<String>> {
        self.send(command)?;
        let mut lines = BufReader::new(&self.0).lines();
        let mut line = || lines.next().context("the connection is closed")?.context("no answer in time");
        let (mut values, mut left) = (Vec::new(), 1);
        while left > 0 {
            let header = line()?;
            left -= 1;
            if let Some(count) = header.strip_prefix('*').and_then(|count| count.parse::<usize>().ok()) {
                left += count;
                continue;
            }
            ensure!(header.starts_with('$') && header != "$-1", "{command:?} was answered by {header}");
            let value = line()?;
            ensure!(header == format!("${}", value.len()), "an unexpected element: {header}");
            values.push(value);
        }
        Ok(values)
    }

    /// Sends a command and returns its reply.
    pub fn call(&mut self, command: &[&str]) -> Result<Reply> {
        self.send(command)?;
        let mut replies = Vec::new();
        self.receive(1, &mut replies)?;
        Ok(replies.remove(0))
    }

    /// Sends commands with spaces between their words, and appends their replies until the connection fails.
    pub fn exchange(&mut self, commands: &[String], replies: &mut Vec<Reply>) -> Result<()> {
        let requests: String = commands.iter().map(|it| encode(&Vec::from_iter(it.split(' ')))).collect();
        self.0.write_all(requests.as_bytes()).context("the connection is closed")?;
        self.receive(replies.len() + commands.len(), replies)
    }

    /// Like [`Client::exchange`], for commands that must not fail.
    pub fn pipeline(&mut self, commands: &[String]) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        self.exchange(commands, &mut replies)?;
        for (command, reply) in commands.iter().zip(&replies) {
            if let Reply::Error(error) = reply {
                bail!("`{command:.30}` was answered by -{error}");
            }
        }
        Ok(replies)
    }

    fn receive(&mut self, mut count: usize, replies: &mut Vec<Reply>) -> Result<()> {
        let (mut received, mut chunk) = (Vec::new(), [0; 4096]);
        while replies.len() < count {
            let text =
                |from: usize, end: usize| String::from_utf8_lossy(&received[from..end - 2]).into_owned();
            let (reply, end) = match first_reply(&received) {
                Found::Array(Some(length), end) => {
                    count += length;
                    (Reply::Text(length.to_string()), end)
                }
                Found::Incomplete => {
                    let bytes = self.0.read(&mut chunk).context("no answer in time")?;
                    ensure!(bytes > 0, "the connection is closed");
                    received.extend_from_slice(&chunk[..bytes]);
                    continue;
                }
                Found::Status(end) | Found::Integer(_, end) => (Reply::Text(text(1, end)), end),
                Found::Value { from, end } => (Reply::Text(text(from, end)), end),
                Found::Missing(end) | Found::Array(None, end) => (Reply::Null, end),
                Found::Error(end) => (Reply::Error(text(1, end)), end),
                Found::Broken => bail!("an unexpected reply: {}", received.escape_ascii()),
            };
            received.drain(..end);
            replies.push(reply);
        }
        ensure!(received.is_empty(), "a reply without a request");
        Ok(())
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
