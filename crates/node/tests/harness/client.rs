//! A Redis client that takes commands as lines of text, and panics if its connection fails.

use super::{Pipe, socket};
use clockwise_wire::resp::Reply;
use std::{io::ErrorKind, net::SocketAddr, time::Duration};

pub struct Client {
    pub pipe: Pipe,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        Client { pipe: Pipe::over(socket(address).unwrap()) }
    }

    /// Waits this long for each reply.
    pub fn set_timeout(&self, timeout: Duration) {
        self.pipe.stream.set_read_timeout(Some(timeout)).unwrap();
    }

    /// Sends the words of a line as the arguments of a command.
    pub fn say(&mut self, line: &str) -> Reply {
        self.pipe.say(line).unwrap()
    }

    pub fn call(&mut self, arguments: &[&[u8]]) -> Reply {
        self.pipe.call(arguments).unwrap()
    }

    /// Sends all lines in one write.
    pub fn send(&mut self, lines: &[String]) {
        self.pipe.send_lines(lines).unwrap();
    }

    pub fn send_all<'a>(&mut self, commands: impl Iterator<Item = Vec<&'a [u8]>>) {
        self.pipe.send(&Vec::from_iter(commands)).unwrap();
    }

    pub fn reply(&mut self) -> Reply {
        self.try_reply().expect("the connection is open")
    }

    /// `None`: the server closed the connection.
    pub fn try_reply(&mut self) -> Option<Reply> {
        match self.pipe.receive_or_end() {
            Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
            received => received.unwrap(),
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

/// Sends commands that are separated by semicolons, without waiting. Returns all answers.
pub fn pipeline(client: &mut Client, commands: &str) -> Vec<String> {
    let lines = Vec::from_iter(commands.split("; "));
    client.pipe.send_lines(&lines).unwrap();
    lines.iter().map(|_| text(&client.reply())).collect()
}

/// The last answer of a [`pipeline`].
pub fn run(client: &mut Client, commands: &str) -> String {
    pipeline(client, commands).pop().unwrap_or_default()
}
