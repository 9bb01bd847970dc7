//! A small blocking Redis client: one connection, one command at a time.
//!
//! The client never retries: only the caller knows whether a command may run twice.

mod choose;
mod health;
mod json;

#[cfg(test)]
mod tests;

pub use choose::connect;
pub use health::{has_quorum, is_ready, is_safe_to_stop};
pub use json::to_json;

use crate::{
    error::{Error, ErrorKind},
    view::{ChangeView, Identified, StatusView},
};
use bytes::BytesMut;
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use serde::de::DeserializeOwned;
use std::{
    fmt,
    io::{self, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    time::Duration,
};

/// Bytes that are read from the socket at a time.
const READ_BYTES: usize = 16 * 1024;

/// A connection to one server.
#[derive(Debug)]
pub struct Client {
    address: String,
    stream: TcpStream,
    parser: ReplyParser,
    input: BytesMut,
}

/// Why a command failed.
#[derive(Debug)]
pub enum ClientError {
    /// No connection, or it broke. A write in progress may have been applied.
    Unreachable {
        /// Address of the server.
        address: String,
        /// The error of the connection.
        error: io::Error,
    },
    /// An error reply; the text begins with its code.
    Refused(String),
    /// An answer that this version does not understand.
    Strange {
        /// Address of the server.
        address: String,
        /// What is wrong with the answer.
        why: String,
    },
    /// The wrong server answers. The text says which.
    WrongServer(String),
}

impl Client {
    /// Connects, and authenticates if there is a password. Each step takes up to `timeout`.
    pub fn connect(address: &str, password: Option<&str>, timeout: Duration) -> Result<Client, ClientError> {
        let unreachable = |error| ClientError::Unreachable { address: address.to_owned(), error };
        let stream = open_socket(address, timeout).map_err(unreachable)?;
        stream.set_nodelay(true).map_err(unreachable)?;
        stream.set_read_timeout(Some(timeout)).map_err(unreachable)?;
        stream.set_write_timeout(Some(timeout)).map_err(unreachable)?;
        let mut client = Client {
            address: address.to_owned(),
            stream,
            parser: ReplyParser::new(),
            input: BytesMut::new(),
        };
        match password {
            Some(password) => client.call(&[b"HELLO", b"3", b"AUTH", b"default", password.as_bytes()])?,
            None => client.call(&[b"HELLO", b"3"])?,
        };
        Ok(client)
    }

    /// The address to which it is connected.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Asks the server who it is. The answer holds for all commands on this connection.
    pub fn identified(mut self) -> Result<(Client, Identified), ClientError> {
        self.identify().map(|identified| (self, identified))
    }

    /// Sends `CW.IDENTIFY`.
    pub fn identify(&mut self) -> Result<Identified, ClientError> {
        self.json(&[b"CW.IDENTIFY"])
    }

    /// Sends `CW.STATUS`.
    pub fn status(&mut self) -> Result<StatusView, ClientError> {
        self.json(&[b"CW.STATUS"])
    }

    /// Sends `CW.CHANGE STATUS`.
    pub fn change_status(&mut self) -> Result<ChangeView, ClientError> {
        self.json(&[b"CW.CHANGE", b"STATUS"])
    }

    /// Like [`call`](Client::call), for a command of text.
    pub fn call_words(&mut self, words: &[impl AsRef<str>]) -> Result<Reply, ClientError> {
        self.call(&words.iter().map(|word| word.as_ref().as_bytes()).collect::<Vec<_>>())
    }

    /// Changes how long to wait for an answer.
    pub fn wait_up_to(self, timeout: Duration) -> Result<Client, ClientError> {
        self.stream.set_read_timeout(Some(timeout)).map_err(|error| self.broken(error))?;
        Ok(self)
    }

    /// Sends a command and waits for its answer. An error reply is [`ClientError::Refused`].
    pub fn call(&mut self, arguments: &[&[u8]]) -> Result<Reply, ClientError> {
        let mut command = Vec::new();
        encode_command(&mut command, arguments);
        self.stream.write_all(&command).map_err(|error| self.broken(error))?;
        loop {
            let address = &self.address;
            let strange = |why| ClientError::Strange { address: address.clone(), why };
            if self.input.starts_with(b"HTTP/") {
                return Err(strange(
                    "this is its HTTP port; the cluster port is 1000 below, unless set otherwise".to_owned(),
                ));
            }
            match self.parser.next(&mut self.input).map_err(|error| strange(error.to_string()))? {
                Some(Reply::Error(text)) => {
                    return Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned()));
                }
                Some(Reply::Push(_)) => continue,
                Some(reply) => return Ok(reply),
                None => self.fill()?,
            }
        }
    }

    /// Sends a command whose answer is JSON.
    pub fn json<T: DeserializeOwned>(&mut self, arguments: &[&[u8]]) -> Result<T, ClientError> {
        let reply = self.call(arguments)?;
        let strange = |why| ClientError::Strange { address: self.address.clone(), why };
        let text = reply.as_bytes().ok_or_else(|| strange("a text was expected".to_owned()))?;
        serde_json::from_slice(text).map_err(|error| strange(error.to_string()))
    }

    fn fill(&mut self) -> Result<(), ClientError> {
        let mut chunk = [0; READ_BYTES];
        match self.stream.read(&mut chunk) {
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

    fn broken(&self, error: io::Error) -> ClientError {
        ClientError::Unreachable { address: self.address.clone(), error }
    }
}

/// Tries every address of a host name.
fn open_socket(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none() || address.contains('/') {
        let why = "write HOST:PORT, such as 127.0.0.1:7001";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for candidate in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&candidate, timeout) {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientError::Unreachable { address, error } => {
                write!(f, "{address}: {error}")?;
                match error.kind() {
                    io::ErrorKind::ConnectionRefused => f.write_str(": no server listens there"),
                    io::ErrorKind::UnexpectedEof
                    | io::ErrorKind::ConnectionReset
                    | io::ErrorKind::BrokenPipe => f.write_str(
                        ": it stopped, or this is its port for other servers and not its cluster port",
                    ),
                    _ => Ok(()),
                }
            }
            ClientError::WrongServer(why) => f.write_str(why),
            // The rest of this reply is about `HELLO`, which the user has not typed.
            ClientError::Refused(text) if text.starts_with("NOAUTH HELLO") => {
                write!(f, "NOAUTH {GIVE_PASSWORD}")
            }
            ClientError::Refused(text) => {
                f.write_str(text)?;
                advice(text).map_or(Ok(()), |advice| write!(f, ". {advice}"))
            }
            ClientError::Strange { address, why } => {
                write!(f, "{address} gave an answer that this version does not understand: {why}")
            }
        }
    }
}

const GIVE_PASSWORD: &str = "This server has a password: give it with --password-file FILE";

/// Advice for the user about an error reply, by its code.
fn advice(refusal: &str) -> Option<&'static str> {
    Some(match refusal.split(' ').next().unwrap_or_default() {
        "NOAUTH" => GIVE_PASSWORD,
        "WRONGPASS" => "See --password-file: the server has another password",
        "TRYAGAIN" => "`clockwise status` shows which servers are down",
        "UNKNOWN" => "Read the key to see whether the write was applied",
        "DISKFULL" => "Make room on the disks, or see --disk-reserve of `clockwise start`",
        "ERR" if refusal.contains("unknown command 'CW.") || refusal.contains("unknown command 'cw.") => {
            "This is no server of Clockwise, or an older one"
        }
        _ => return None,
    })
}

impl std::error::Error for ClientError {}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Error {
        let kind = match error {
            ClientError::Unreachable { .. } => ErrorKind::Unavailable,
            ClientError::Refused(_) => ErrorKind::Refused,
            ClientError::Strange { .. } => ErrorKind::Incompatible,
            ClientError::WrongServer(_) => ErrorKind::WrongServer,
        };
        Error { kind, message: error.to_string() }
    }
}
