//! A small blocking Redis client: one connection, with one command at a time or a pipeline.
//!
//! The client never retries: only the caller knows whether a command may run twice.

mod choose;
mod health;
mod json;
mod login;
mod socket;

#[cfg(test)]
mod tests;

pub use choose::connect;
pub use health::{has_quorum, is_ready, is_safe_to_stop};
pub use json::to_json;

use crate::{
    Credentials,
    error::{Error, ErrorKind, Result, err},
    view::{ChangeView, Identified, StatusView},
};
use bytes::BytesMut;
use clockwise_tls::client::{Connector, explain};
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use serde::de::DeserializeOwned;
use socket::Socket;
use std::{
    fmt,
    io::{self, Read},
    time::Duration,
};

/// Bytes that are read from the socket at a time.
const READ_BYTES: usize = 16 * 1024;

/// A connection to one server.
#[derive(Debug)]
pub struct Client {
    address: String,
    socket: Socket,
    parser: ReplyParser,
    input: BytesMut,
}

impl Client {
    /// Connects and logs in. Each step takes up to `timeout`.
    pub fn open(address: &str, credentials: &Credentials, timeout: Duration) -> Result<Client> {
        login::open(address, credentials, timeout)
    }

    /// Like [`open`](Client::open), in plain text and as the user `default`.
    pub fn connect(address: &str, password: Option<&str>, timeout: Duration) -> Result<Client> {
        Client::open(address, &Credentials::with_password(password), timeout)
    }

    /// Connects without a greeting or a login, for servers that are not of Clockwise.
    pub fn dial(address: &str, tls: Option<&Connector>, timeout: Duration) -> Result<Client> {
        let socket = Socket::open(address, tls, timeout).map_err(|error| unreachable(address, &error))?;
        Ok(Client { address: address.to_owned(), socket, parser: ReplyParser::new(), input: BytesMut::new() })
    }

    /// The address of the server.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sends `CW.IDENTIFY`, and returns the client with the identity, which holds for all commands on this connection.
    pub fn identified(mut self) -> Result<(Client, Identified)> {
        self.identify().map(|identified| (self, identified))
    }

    /// Sends `CW.IDENTIFY`.
    pub fn identify(&mut self) -> Result<Identified> {
        self.json(&[b"CW.IDENTIFY"])
    }

    /// Sends a command whose answer is text, such as `INFO`. Any other answer counts as empty.
    pub fn text(&mut self, words: &[&str]) -> Result<String> {
        Ok(String::from_utf8_lossy(self.call_words(words)?.as_bytes().unwrap_or_default()).into_owned())
    }

    /// A field of `INFO clockwise`. Redis lacks it.
    pub fn info_field(&mut self, name: &str) -> Result<Option<String>> {
        let info = self.text(&["INFO", "clockwise"])?;
        Ok(info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::to_owned))
    }

    /// The namespace that the connection is in. `None` also if the user may not run `INFO`.
    pub fn namespace(&mut self) -> Result<Option<String>> {
        match self.info_field("namespace") {
            Err(error) if error.reply().is_some_and(|reply| reply.starts_with("NOPERM")) => Ok(None),
            name => name,
        }
    }

    /// Sends `CW.STATUS`.
    pub fn status(&mut self) -> Result<StatusView> {
        self.json(&[b"CW.STATUS"])
    }

    /// Sends `CW.CHANGE STATUS`.
    pub fn change_status(&mut self) -> Result<ChangeView> {
        self.json(&[b"CW.CHANGE", b"STATUS"])
    }

    /// Asks for the server's turn to stop. Returns the reason if it is refused.
    pub fn ask_to_stop(&mut self) -> Result<Option<String>> {
        self.json(&[b"CW.STATUS", b"SAFE-TO-STOP"])
    }

    /// Like [`call`](Client::call), with text arguments.
    pub fn call_words(&mut self, words: &[impl AsRef<str>]) -> Result<Reply> {
        self.call(&words.iter().map(|word| word.as_ref().as_bytes()).collect::<Vec<_>>())
    }

    /// Changes how long to wait for an answer.
    pub fn wait_up_to(self, timeout: Duration) -> Result<Client> {
        self.socket.tcp().set_read_timeout(Some(timeout)).map_err(|error| self.broken(error))?;
        Ok(self)
    }

    /// Changes how long to wait for an answer, and for the server to take more of a command.
    pub fn set_patience(&mut self, timeout: Duration) -> Result<()> {
        let socket = self.socket.tcp();
        let set =
            socket.set_read_timeout(Some(timeout)).and_then(|()| socket.set_write_timeout(Some(timeout)));
        set.map_err(|error| self.broken(error))
    }

    /// Sends a command and waits for its answer. An error reply is [`ErrorKind::Refused`].
    pub fn call(&mut self, arguments: &[&[u8]]) -> Result<Reply> {
        let mut command = Vec::new();
        encode_command(&mut command, arguments);
        self.send(&command)?;
        self.receive()
    }

    /// Sends encoded commands without waiting. Each needs a call of [`receive`](Client::receive).
    pub fn send(&mut self, commands: &[u8]) -> Result<()> {
        self.socket.send(commands).map_err(|error| self.broken(error))
    }

    /// If the next answer is a string, passes it to `take` in pieces as it arrives. False: the answer is another one, and still unread.
    pub fn receive_in_pieces(&mut self, mut take: impl FnMut(&[u8])) -> Result<bool> {
        while self.input.len() < READ_BYTES && !self.input.contains(&b'\n') {
            self.fill()?;
        }
        let head = self.input.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        let digits = head.strip_prefix(b"$").and_then(|rest| rest.strip_suffix(b"\r\n"));
        let Some(mut left) = digits.and_then(clockwise_wire::decimal::parse_u64) else { return Ok(false) };
        drop(self.input.split_to(head.len()));
        loop {
            let count = left.min(self.input.len() as u64);
            take(&self.input.split_to(count as usize));
            left -= count;
            if self.input.len() >= 2 {
                let is_ended = self.input.split_to(2) == b"\r\n"[..];
                return if is_ended {
                    Ok(true)
                } else {
                    Err(self.strange("a string has another length than it says"))
                };
            }
            self.fill()?;
        }
    }

    /// Waits for the next answer. An error reply is [`ErrorKind::Refused`], and leaves the connection usable.
    pub fn receive(&mut self) -> Result<Reply> {
        loop {
            if self.input.starts_with(b"HTTP/") {
                return Err(self
                    .strange("this is its HTTP port; the cluster port is 1000 below, unless set otherwise"));
            }
            match self.parser.next(&mut self.input).map_err(|error| self.strange(error))? {
                Some(Reply::Error(text)) => return Err(refused(String::from_utf8_lossy(&text).into_owned())),
                Some(Reply::Push(_)) => continue,
                Some(reply) => return Ok(reply),
                None => self.fill()?,
            }
        }
    }

    /// Sends a command whose answer is JSON.
    pub fn json<T: DeserializeOwned>(&mut self, arguments: &[&[u8]]) -> Result<T> {
        let reply = self.call(arguments)?;
        let text = reply.as_bytes().ok_or_else(|| self.strange("a text was expected"))?;
        serde_json::from_slice(text).map_err(|error| self.strange(error))
    }

    fn fill(&mut self) -> Result<()> {
        let mut chunk = [0; READ_BYTES];
        match self.socket.read(&mut chunk) {
            Ok(0) => Err(self.broken(io::Error::new(io::ErrorKind::UnexpectedEof, "the server hung up"))),
            Ok(count) => {
                self.input.extend_from_slice(&chunk[..count]);
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(self.broken(io::Error::new(io::ErrorKind::TimedOut, "no answer in time")))
            }
            Err(error) => Err(self.broken(error)),
        }
    }

    fn broken(&self, error: io::Error) -> Error {
        unreachable(&self.address, &error)
    }

    fn strange(&self, why: impl fmt::Display) -> Error {
        err!(Incompatible, "{} gave an answer that this version does not understand: {why}", self.address)
    }
}

fn unreachable(address: &str, error: &io::Error) -> Error {
    if let Some(why) = explain(error) {
        return err!(Tls, "{address}: {why}");
    }
    let advice = match error.kind() {
        io::ErrorKind::ConnectionRefused => ": no server listens there",
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            ": it stopped, or this is its port for other servers and not its cluster port"
        }
        _ => "",
    };
    err!(Unavailable, "{address}: {error}{advice}")
}

/// An error reply, with advice for the user.
fn refused(reply: String) -> Error {
    const GIVE_PASSWORD: &str =
        "This server has a password: give it with --password-file FILE, and the user with --user";
    let message = match reply.split(' ').next().unwrap_or_default() {
        // The rest of this reply is about `HELLO`, which the user has not typed.
        "NOAUTH" if reply.starts_with("NOAUTH HELLO") => format!("NOAUTH {GIVE_PASSWORD}"),
        "NOAUTH" => format!("{reply}. {GIVE_PASSWORD}"),
        "WRONGPASS" if reply.contains("cluster secret") => format!("{reply}. See --cluster-secret-file or --login-secret-file"),
        "WRONGPASS" => format!("{reply} Check --user and --password-file; without --user, the user is `default`"),
        "NOPERM" if reply.ends_with("access a key") => {
            format!("{reply}. `clockwise user list` shows the keys of each user")
        }
        "NOPERM" => format!(
            "{reply}. Log in with --user as a user who has this right: the role `monitor` may look at the cluster, `backup` may \
             back it up, and `admin` may do everything"
        ),
        _ if reply.starts_with("ERR this port requires TLS") => {
            "this port requires TLS: write --server rediss://HOST:PORT, and name a private CA with --cacert FILE".to_owned()
        }
        "TRYAGAIN" => format!("{reply}. `clockwise status` shows which servers are down"),
        "UNKNOWN" => format!("{reply}. Read the key to see whether the write was applied"),
        "DISKFULL" => format!("{reply}. Make room on the disks, or see --disk-reserve of `clockwise start`"),
        "ERR" if reply.contains("unknown command 'CW.") || reply.contains("unknown command 'cw.") => {
            format!("{reply}. This is no server of Clockwise")
        }
        _ => reply.clone(),
    };
    Error { kind: ErrorKind::Refused(reply), message }
}
