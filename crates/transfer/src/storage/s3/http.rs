//! Blocking HTTP/1.1 to one endpoint, over one connection, with the TLS of the command line. Requests are retried, so
//! they must be idempotent. Redirects are not followed.

use clockwise_tls::client::{Connector, explain};
use std::{
    cell::RefCell,
    fmt,
    io::{self, BufRead, BufReader, ErrorKind, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    path::Path,
    thread::sleep,
    time::Duration,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time without progress of a read or a write.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pauses between attempts. Together they outlast the restart of a storage server.
const PAUSES_MS: [u64; 8] = [0, 200, 400, 800, 1_600, 3_200, 8_000, 16_000];
/// The attempts for an endpoint that has never answered, which is most likely a wrong one.
const FIRST_ATTEMPTS: usize = 4;
const HEAD_BYTES: u64 = 64 * 1024;
const HEADERS: usize = 128;
/// How much of the body of an error is read.
const ERROR_BYTES: u64 = 64 * 1024;

/// `http[s]://host[:port][/path]`.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    is_tls: bool,
    host: String,
    port: u16,
    /// Host and port, as in the header `Host`.
    pub(super) authority: String,
    /// Empty, or a path without a slash at its end.
    pub(super) path: String,
}

impl Endpoint {
    pub(super) fn parse(url: &str) -> Option<Endpoint> {
        let (scheme, rest) = url.trim().split_once("://")?;
        let is_tls = scheme.eq_ignore_ascii_case("https");
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/[]".contains(&byte);
        ((is_tls || scheme.eq_ignore_ascii_case("http")) && rest.bytes().all(is_plain)).then_some(())?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let usual_port = if is_tls { 443 } else { 80 };
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (authority, usual_port),
        };
        (!host.is_empty()).then(|| Endpoint {
            is_tls,
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            authority: if port == usual_port { host } else { authority }.to_owned(),
            path: path.trim_end_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http{}://{}", if self.is_tls { "s" } else { "" }, self.authority)
    }
}

pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    /// The path, percent-encoded.
    pub(super) path: &'a str,
    /// The query, percent-encoded and sorted.
    pub(super) query: &'a str,
    pub(super) body: &'a [u8],
    /// The body of the response is cut one byte after this length.
    pub(super) most_bytes: u64,
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: Vec<u8>,
}

pub(super) type Headers = Vec<(&'static str, String)>;

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}
type Connection = BufReader<Box<dyn Stream>>;

pub(super) struct HttpClient {
    pub(super) endpoint: Endpoint,
    tls: Option<Connector>,
    idle: RefCell<Option<Connection>>,
    has_answered: std::cell::Cell<bool>,
}

impl HttpClient {
    pub(super) fn new(endpoint: Endpoint, ca_file: Option<&Path>) -> Result<HttpClient, String> {
        let tls =
            endpoint.is_tls.then(|| Connector::new(ca_file, None)).transpose().map_err(in_terms_of_s3)?;
        Ok(HttpClient { endpoint, tls, idle: RefCell::new(None), has_answered: false.into() })
    }

    /// Sends a request until it gets an answer that another attempt would not change. `headers` is called for each attempt.
    pub(super) fn send(
        &self,
        request: &Request<'_>,
        headers: &dyn Fn() -> Result<Headers, String>,
    ) -> Result<Response, String> {
        let attempts = if self.has_answered.get() { PAUSES_MS.len() + 1 } else { FIRST_ATTEMPTS };
        let mut pauses_ms = PAUSES_MS[..attempts - 1].iter();
        loop {
            let result = self.attempt(request, &headers()?);
            let is_final = match &result {
                Ok(response) => !is_temporary(response),
                Err(error) => error.kind() == ErrorKind::InvalidData,
            };
            match pauses_ms.next() {
                Some(pause_ms) if !is_final => sleep(Duration::from_millis(*pause_ms)),
                _ => return result.map_err(|error| self.explained(&error)),
            }
        }
    }

    fn explained(&self, error: &io::Error) -> String {
        let why = match (explain(error), error.kind()) {
            (Some(why), _) if why.contains("does not speak TLS") => {
                "this port does not speak TLS: write http://".into()
            }
            (Some(why), _) => in_terms_of_s3(why),
            (None, ErrorKind::WouldBlock | ErrorKind::TimedOut) => "no answer in time".to_owned(),
            (None, ErrorKind::UnexpectedEof) => "the server hung up".to_owned(),
            (None, _) => error.to_string(),
        };
        format!("{}: {why}", self.endpoint)
    }

    fn attempt(&self, request: &Request<'_>, headers: &Headers) -> io::Result<Response> {
        let Request { method, path, query, body, most_bytes } = request;
        let mark = if query.is_empty() { "" } else { "?" };
        let mut head =
            format!("{method} {path}{mark}{query} HTTP/1.1\r\nhost: {}\r\n", self.endpoint.authority);
        head += concat!("user-agent: clockwise/", env!("CARGO_PKG_VERSION"), "\r\n");
        if matches!(*method, "PUT" | "POST") {
            head += &format!("content-length: {}\r\n", body.len());
        }
        head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        head += "\r\n";
        let mut connection = self.idle.take().map_or_else(|| self.connect(), Ok)?;
        let stream = connection.get_mut();
        let sent = stream
            .write_all(head.as_bytes())
            .and_then(|()| stream.write_all(body))
            .and_then(|()| stream.flush());
        // A server that refuses an upload may answer and hang up before it has read the body.
        let (response, is_reusable) = match (read_response(&mut connection, *most_bytes), sent) {
            (Ok((response, _)), Err(_)) if response.status >= 400 => (response, false),
            (_, Err(error)) | (Err(error), _) => return Err(error),
            (Ok(answer), Ok(())) => answer,
        };
        self.has_answered.set(true);
        self.idle.replace(is_reusable.then_some(connection));
        Ok(response)
    }

    fn connect(&self) -> io::Result<Connection> {
        let Endpoint { host, port, .. } = &self.endpoint;
        let mut socket = Err(io::Error::other("the host has no address"));
        for address in (host.as_str(), *port).to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(IDLE_TIMEOUT))?;
        socket.set_write_timeout(Some(IDLE_TIMEOUT))?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(tls.connect(host, socket)?),
            None => Box::new(socket),
        };
        Ok(BufReader::new(stream))
    }
}

/// The advice of the TLS client is about servers of Clockwise.
fn in_terms_of_s3(why: String) -> String {
    let why = why.replace("--cacert", "--s3-ca-file");
    match why.split_once(". ") {
        Some((cause, _)) if why.contains("is refused") => cause.to_owned(),
        _ => why,
    }
}

fn is_temporary(response: &Response) -> bool {
    // S3 answers an upload that has stalled with status 400.
    matches!(response.status, 408 | 429 | 500 | 502..=504)
        || response.status == 400 && String::from_utf8_lossy(&response.body).contains(">RequestTimeout<")
}

fn not_http() -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        "the answer is not HTTP/1.1: is this the endpoint, and http:// or https://?",
    )
}

/// Appends one line. All lines in `text` together have at most [`HEAD_BYTES`]. Returns whether the line is empty.
fn read_line(input: &mut impl BufRead, text: &mut Vec<u8>) -> io::Result<bool> {
    let start = text.len();
    input.take(HEAD_BYTES - start as u64).read_until(b'\n', text)?;
    match &text[start..] {
        line @ [.., b'\n'] => Ok(line.trim_ascii().is_empty()),
        _ if text.len() as u64 == HEAD_BYTES => Err(not_http()),
        _ => Err(ErrorKind::UnexpectedEof.into()),
    }
}

/// Returns the response, and whether the connection can carry another request.
fn read_response(input: &mut impl BufRead, most_bytes: u64) -> io::Result<(Response, bool)> {
    let mut head = Vec::new();
    while !read_line(input, &mut head)? {
        if !head.starts_with(b"HTTP/") {
            return Err(not_http());
        }
    }
    let mut headers = [httparse::EMPTY_HEADER; HEADERS];
    let mut parsed = httparse::Response::new(&mut headers);
    parsed.parse(&head).map_err(|_| not_http())?;
    let status = parsed.code.filter(|status| *status >= 200).ok_or_else(not_http)?;
    let header = |name: &str| {
        let found = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(found.value).trim().to_ascii_lowercase())
    };
    let room = if status < 300 { most_bytes + 1 } else { ERROR_BYTES };
    let mut body = Vec::new();
    let is_whole = match (header("transfer-encoding"), header("content-length")) {
        _ if matches!(status, 204 | 304) => true,
        (Some(coding), _) if coding == "chunked" => read_chunks(input, &mut body, room)?,
        (Some(_), _) => return Err(not_http()),
        (None, Some(length)) => {
            read_exactly(input, &mut body, length.parse().map_err(|_| not_http())?, room)?
        }
        (None, None) => input.take(room).read_to_end(&mut body).map(|_| false)?,
    };
    let stays_open = parsed.version == Some(1) && header("connection").as_deref() != Some("close");
    Ok((Response { status, body }, is_whole && stays_open))
}

/// Appends `length` bytes. Returns false if the body has reached `room` before.
fn read_exactly(input: &mut impl BufRead, body: &mut Vec<u8>, length: u64, room: u64) -> io::Result<bool> {
    let wanted = length.min(room - body.len() as u64);
    match input.take(wanted).read_to_end(body)? as u64 == wanted {
        true => Ok(wanted == length),
        false => Err(ErrorKind::UnexpectedEof.into()),
    }
}

fn read_chunks(input: &mut impl BufRead, body: &mut Vec<u8>, room: u64) -> io::Result<bool> {
    loop {
        let mut lines = Vec::new();
        read_line(input, &mut lines)?;
        let Ok(httparse::Status::Complete((_, length))) = httparse::parse_chunk_size(&lines) else {
            return Err(not_http());
        };
        if !read_exactly(input, body, length, room)? {
            return Ok(false);
        }
        // An empty line ends each chunk. The last chunk may have trailers before that line.
        while !read_line(input, &mut lines)? {}
        if length == 0 {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, most_bytes: u64) -> Result<(String, bool), ErrorKind> {
        let (response, is_reusable) =
            read_response(&mut text.as_bytes(), most_bytes).map_err(|error| error.kind())?;
        Ok((String::from_utf8(response.body).expect("the input is text"), is_reusable))
    }

    #[test]
    fn bodies_are_read_in_each_framing_and_up_to_the_limit() {
        let sized = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        let chunked =
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;x\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n";
        for text in [sized, chunked] {
            assert_eq!(read(text, 5), Ok(("hello".into(), true)));
            assert_eq!(read(text, 2), Ok(("hel".into(), false)));
            for cut in 0..text.len() {
                assert_eq!(read(&text[..cut], 5), Err(ErrorKind::UnexpectedEof), "{cut}");
            }
        }
        assert_eq!(read("HTTP/1.0 200 OK\r\n\r\nhello", 9), Ok(("hello".into(), false)));
        assert_eq!(read("HTTP/1.1 204 No Content\r\n\r\n", 9), Ok((String::new(), true)));
        assert_eq!(read("-ERR unknown command\r\n", 9), Err(ErrorKind::InvalidData));
        assert_eq!(
            read(&format!("HTTP/1.1 200 OK\r\n{}", "A: b\r\n".repeat(20_000)), 9),
            Err(ErrorKind::InvalidData)
        );
    }

    #[test]
    fn endpoints_are_urls() {
        let parts = |url| Endpoint::parse(url).map(|it| format!("{it} {} {} {}", it.host, it.port, it.path));
        assert_eq!(parts("https://s3.example:443/").as_deref(), Some("https://s3.example s3.example 443 "));
        assert_eq!(parts("HTTP://[::1]:9000/s3/").as_deref(), Some("http://[::1]:9000 ::1 9000 /s3"));
        for bad in ["s3.example", "ftp://a", "http://", "http://a:b", "http://user:secret@a", "http://a\r\nb"]
        {
            assert_eq!(parts(bad), None, "{bad}");
        }
    }
}
