//! A client connection that can send many commands before it reads the replies. The other Redis clients wrap it.

use bytes::BytesMut;
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// See the module.
#[derive(Debug)]
pub struct Pipe<S = TcpStream> {
    pub stream: S,
    parser: ReplyParser,
    input: BytesMut,
}

impl Pipe {
    /// Connects; every read waits for at most 8 s, longer than the deadline of a request.
    pub fn connect(address: SocketAddr) -> io::Result<Pipe> {
        Pipe::with_patience(address, Duration::from_secs(8))
    }

    pub fn with_patience(address: SocketAddr, patience: Duration) -> io::Result<Pipe> {
        let stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
        stream.set_nodelay(true)?;
        let pipe = Pipe::over(stream);
        pipe.set_patience(patience)?;
        Ok(pipe)
    }

    /// Sets the time limit of every read and write.
    pub fn set_patience(&self, patience: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(patience))?;
        self.stream.set_write_timeout(Some(patience))
    }

    /// Returns the socket. All replies must have been read.
    pub fn into_stream(self) -> TcpStream {
        assert!(self.input.is_empty(), "a reply is left");
        self.stream
    }
}

impl<S: Read + Write> Pipe<S> {
    pub fn over(stream: S) -> Pipe<S> {
        Pipe { stream, parser: ReplyParser::new(), input: BytesMut::new() }
    }

    /// Sends all commands in one go.
    pub fn send(&mut self, commands: &[Vec<&[u8]>]) -> io::Result<()> {
        let mut bytes = Vec::new();
        commands.iter().for_each(|command| encode_command(&mut bytes, command));
        self.stream.write_all(&bytes)?;
        self.stream.flush()
    }

    /// The same for commands with spaces between their words.
    pub fn send_lines(&mut self, lines: &[impl AsRef<str>]) -> io::Result<()> {
        let commands = lines.iter().map(|line| line.as_ref().split(' ').map(str::as_bytes).collect());
        self.send(&Vec::from_iter(commands))
    }

    /// The next reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        self.receive_or_end()?.ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    /// `None`: the server has closed the connection, with TLS by `close_notify`.
    pub fn receive_or_end(&mut self) -> io::Result<Option<Reply>> {
        loop {
            if let Some(reply) =
                self.parser.next(&mut self.input).map_err(|e| io::Error::other(e.to_string()))?
            {
                return Ok(Some(reply));
            }
            let mut chunk = [0; 16 * 1024];
            match super::read_some(&mut self.stream, &mut chunk)? {
                0 => return Ok(None),
                count => self.input.extend_from_slice(&chunk[..count]),
            }
        }
    }

    /// Sends one command and reads its reply.
    pub fn call(&mut self, command: &[&[u8]]) -> io::Result<Reply> {
        self.send(&[command.to_vec()])?;
        self.receive()
    }

    /// The same for words of text.
    pub fn call_words(&mut self, words: &[&str]) -> io::Result<Reply> {
        self.call(&Vec::from_iter(words.iter().map(|word| word.as_bytes())))
    }

    /// The same for a command with spaces between its words.
    pub fn say(&mut self, line: &str) -> io::Result<Reply> {
        self.send_lines(&[line])?;
        self.receive()
    }
}
