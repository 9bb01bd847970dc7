//! A Redis client that takes commands as lines of text, and panics if its connection fails.

use super::{read_some, socket};
use bytes::BytesMut;
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use std::{
    io::Write,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

pub struct Client {
    pub stream: TcpStream,
    parser: ReplyParser,
    input: BytesMut,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        Client { stream: socket(address).unwrap(), parser: ReplyParser::new(), input: BytesMut::new() }
    }

    /// Waits this long for each reply.
    pub fn set_timeout(&self, timeout: Duration) {
        self.stream.set_read_timeout(Some(timeout)).unwrap();
    }

    /// Sends the words of a line as the arguments of a command.
    pub fn say(&mut self, line: &str) -> Reply {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.call(&words)
    }

    pub fn call(&mut self, arguments: &[&[u8]]) -> Reply {
        let mut bytes = Vec::new();
        encode_command(&mut bytes, arguments);
        self.stream.write_all(&bytes).unwrap();
        self.reply()
    }

    /// Sends all lines in one write.
    pub fn send(&mut self, lines: &[String]) {
        self.send_all(lines.iter().map(|line| line.split(' ').map(str::as_bytes).collect()));
    }

    pub fn send_all<'a>(&mut self, commands: impl Iterator<Item = Vec<&'a [u8]>>) {
        let mut bytes = Vec::new();
        commands.for_each(|words| encode_command(&mut bytes, &words));
        self.stream.write_all(&bytes).unwrap();
    }

    pub fn reply(&mut self) -> Reply {
        self.try_reply().expect("the connection is open")
    }

    /// `None`: the server closed the connection.
    pub fn try_reply(&mut self) -> Option<Reply> {
        loop {
            if let Some(reply) = self.parser.next(&mut self.input).unwrap() {
                return Some(reply);
            }
            let mut chunk = [0; 16 * 1024];
            match read_some(&mut self.stream, &mut chunk) {
                Ok(0) => return None,
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return None,
                read => self.input.extend_from_slice(&chunk[..read.unwrap()]),
            }
        }
    }

    /// The text of a string or error, `(nil)`, or the number.
    pub fn text(&mut self, line: &str) -> String {
        text(&self.say(line))
    }
}

pub fn text(reply: &Reply) -> String {
    match reply {
        Reply::Integer(number) => number.to_string(),
        Reply::Null => "(nil)".to_owned(),
        Reply::Error(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => String::from_utf8_lossy(other.as_bytes().unwrap_or_default()).into_owned(),
    }
}

/// Sends commands that are separated by semicolons, without waiting. Returns the last answer.
pub fn run(client: &mut Client, commands: &str) -> String {
    let lines: Vec<String> = commands.split("; ").map(str::to_owned).collect();
    client.send(&lines);
    lines.iter().map(|_| text(&client.reply())).last().unwrap_or_default()
}
