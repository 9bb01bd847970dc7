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

    /// Sends all lines in one write, and returns the texts of their replies.
    pub fn texts(&mut self, lines: &[impl AsRef<str>]) -> Vec<String> {
        self.pipe.send_lines(lines).unwrap();
        lines.iter().map(|_| text(&self.reply())).collect()
    }

    /// Checks steps such as `GET k => v`. An expected reply that ends with `…` is only the beginning.
    #[track_caller]
    pub fn converse(&mut self, steps: &[&str]) {
        for (line, expected) in steps.iter().map(|step| step.split_once(" => ").unwrap()) {
            let reply = self.text(line);
            let fits = expected.strip_suffix('…').map_or(reply == expected, |start| reply.starts_with(start));
            assert!(fits, "{line:.80}: {reply:.200}");
        }
    }

    /// One page of a `SCAN`: the next cursor and the keys.
    pub fn scan_page(&mut self, cursor: &str, options: &str) -> (String, Vec<String>) {
        let reply = self.say(format!("SCAN {cursor} {options}").trim_end());
        let Reply::Array(parts) = &reply else { panic!("{reply:?}") };
        let [next, Reply::Array(keys)] = &parts[..] else { panic!("{reply:?}") };
        (text(next), keys.iter().map(text).collect())
    }
}

pub fn is_error(reply: &Reply, begins: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with(begins.as_bytes()))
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
    client.texts(&Vec::from_iter(commands.split("; ")))
}

/// The last answer of a [`pipeline`].
pub fn run(client: &mut Client, commands: &str) -> String {
    pipeline(client, commands).pop().unwrap_or_default()
}
