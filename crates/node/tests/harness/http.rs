//! HTTP clients: `ureq` for well-formed requests, and raw text for what a library does not send.

use super::{HANG_GUARD, read_some, socket};
use std::{
    fmt::Debug,
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Mutex,
};
use ureq::{
    Agent, Error,
    config::AutoHeaderValue,
    http::{HeaderMap, Request},
    unversioned::{
        resolver::DefaultResolver,
        transport::{Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport},
    },
};

const BUFFER_BYTES: usize = 128 << 10;

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: String,
    headers: HeaderMap,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }
}

/// Sends one `GET` on a new connection.
pub fn get(address: SocketAddr, path: &str, headers: &[&str]) -> Response {
    Http::connect(address).send(&format!("GET {path}"), headers, "")
}

/// One connection that is kept alive. It never reconnects, follows no redirect and adds only `Host` and the length.
pub struct Http(Agent);

impl Http {
    pub fn connect(address: SocketAddr) -> Http {
        Http::over(socket(address).unwrap())
    }

    /// Uses a stream that the test has opened, for example with its own TLS configuration.
    pub fn over(stream: impl Stream) -> Http {
        let config = Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(AutoHeaderValue::None)
            .accept(AutoHeaderValue::None)
            .max_idle_age(HANG_GUARD);
        let open = Open { stream: Box::new(stream), buffers: LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES) };
        Http(Agent::with_parts(
            config.build(),
            ConnectOnce(Mutex::new(Some(open))),
            DefaultResolver::default(),
        ))
    }

    /// Sends a request such as `GET /v1/ring`, with headers such as `Accept: text/plain`.
    pub fn send(&self, line: &str, headers: &[&str], body: &str) -> Response {
        self.try_send(line, headers, body).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    pub fn try_send(&self, line: &str, headers: &[&str], body: &str) -> Result<Response, Error> {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let mut request = Request::builder().method(method).uri(format!("http://127.0.0.1{path}"));
        for header in headers {
            let (name, value) = header.split_once(": ").expect("a name and a value");
            request = request.header(name, value);
        }
        let response = match method {
            "PUT" | "POST" | "PATCH" => self.0.run(request.body(body)?),
            _ => self.0.run(request.body(())?),
        };
        let (head, body) = response?.into_parts();
        let body = io::read_to_string(body.into_reader())?;
        Ok(Response { status: head.status.as_u16(), body, headers: head.headers })
    }
}

pub trait Stream: Read + Write + Debug + Send + Sync + 'static {}

impl<S: Read + Write + Debug + Send + Sync + 'static> Stream for S {}

#[derive(Debug)]
struct ConnectOnce(Mutex<Option<Open>>);

impl Connector for ConnectOnce {
    type Out = Open;

    fn connect(&self, _: &ConnectionDetails<'_>, _: Option<()>) -> Result<Option<Open>, Error> {
        Ok(self.0.lock().unwrap().take())
    }
}

#[derive(Debug)]
struct Open {
    stream: Box<dyn Stream>,
    buffers: LazyBuffers,
}

impl Transport for Open {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, bytes: usize, _: NextTimeout) -> Result<(), Error> {
        Ok(self.stream.write_all(&self.buffers.output()[..bytes])?)
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, Error> {
        let bytes = read_some(&mut self.stream, self.buffers.input_append_buf())?;
        self.buffers.input_appended(bytes);
        Ok(bytes > 0)
    }

    fn is_open(&mut self) -> bool {
        true
    }
}

/// A connection for malformed, unfinished and pipelined requests, and for tests of how a connection ends.
pub struct RawHttp<S = TcpStream>(BufReader<S>);

impl RawHttp {
    pub fn connect(address: SocketAddr) -> RawHttp {
        RawHttp::over(socket(address).unwrap())
    }
}

/// The head of a raw request. Each line of `headers` ends with CRLF.
pub fn head(line: &str, headers: &str) -> String {
    format!("{line} HTTP/1.1\r\nHost: test\r\n{headers}\r\n")
}

impl<S: Read + Write> RawHttp<S> {
    pub fn over(stream: S) -> RawHttp<S> {
        RawHttp(BufReader::new(stream))
    }

    pub fn write(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    /// Reads the head of a response and returns its status.
    pub fn status(&mut self) -> u16 {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).unwrap() > 0, "closed after {head:?}");
        }
        head[9..12].parse().unwrap()
    }

    /// Sends a last request, and returns all text up to the end of the connection, which must be clean.
    pub fn finish(mut self, line: &str) -> String {
        self.write(&head(line, "Connection: close\r\nContent-Length: 0\r\n"));
        io::read_to_string(self.0).unwrap()
    }
}
