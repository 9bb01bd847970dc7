//! Requests to one endpoint with `ureq`: its configuration, retries, and errors in the terms of S3. Requests are retried, so
//! they must be idempotent.

use super::{no_proxy, xml};
use clockwise_tls::{
    client::{explain, trusted_certificates},
    provider,
};
use std::{
    cell::Cell,
    fmt,
    io::{self, ErrorKind, Read},
    net::IpAddr,
    path::Path,
    thread::sleep,
    time::Duration,
};
use ureq::{
    Agent, Error, Proxy, ProxyProtocol,
    http::{self, Uri},
    tls::{Certificate, RootCerts, TlsConfig},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time without progress of a read or a write.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pauses between attempts. Together they outlast the restart of a storage server.
const PAUSES_MS: [u64; 8] = [0, 200, 400, 800, 1_600, 3_200, 8_000, 16_000];
/// The attempts for an endpoint that has never answered, which is most likely a wrong one.
const FIRST_ATTEMPTS: usize = 4;
/// An upload of this size may not fit into the buffers of a socket.
const LARGE_BYTES: usize = 16 * 1024;
/// How much of the body of an error is read.
const ERROR_BYTES: u64 = 64 * 1024;

/// `http[s]://host[:port][/path]`.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    pub(super) is_tls: bool,
    is_loopback: bool,
    /// In lower case, without brackets.
    pub(super) host: String,
    port: u16,
    /// Host and port, as in the header `Host`.
    pub(super) authority: String,
    /// Empty, or a path without a slash at its end.
    pub(super) path: String,
}

impl Endpoint {
    pub(super) fn parse(url: &str) -> Option<Endpoint> {
        let uri: Uri = url.trim().parse().ok()?;
        let (is_tls, usual_port) = match uri.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let (host, port) = (uri.host()?, uri.port_u16());
        let given = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        // A password, a port that is no number and a query would be dropped unnoticed.
        if host.is_empty() || uri.authority()?.as_str() != given || uri.query().is_some() {
            return None;
        }
        let name = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
        Some(Endpoint {
            is_tls,
            is_loopback: name.rsplit('.').next() == Some("localhost")
                || name.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback()),
            host: name,
            port: port.unwrap_or(usual_port),
            authority: if port == Some(usual_port) { host.to_owned() } else { given },
            path: uri.path().trim_end_matches('/').to_owned(),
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

pub(super) struct HttpClient {
    pub(super) endpoint: Endpoint,
    agent: Agent,
    has_answered: Cell<bool>,
}

impl HttpClient {
    pub(super) fn new(endpoint: Endpoint, ca_file: Option<&Path>) -> Result<HttpClient, String> {
        let exceptions = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy")).unwrap_or_default();
        let is_direct = endpoint.is_loopback || no_proxy::covers(&exceptions, &endpoint.host, endpoint.port);
        let proxy = Proxy::try_from_env().filter(|proxy| {
            matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https)
                && !is_direct
                && !endpoint.to_string().parse().is_ok_and(|uri| proxy.is_no_proxy(&uri))
        });
        HttpClient::with_proxy(endpoint, ca_file, proxy)
    }

    /// A client that ignores the variables about proxies.
    pub(super) fn with_proxy(
        endpoint: Endpoint,
        ca_file: Option<&Path>,
        proxy: Option<Proxy>,
    ) -> Result<HttpClient, String> {
        let trusted = match endpoint.is_tls {
            true => trusted_certificates(ca_file).map_err(in_terms_of_s3)?,
            false => Vec::new(),
        };
        let roots = RootCerts::from(trusted.iter().map(|der| Certificate::from_der(der).to_owned()));
        let config = Agent::config_builder()
            .tls_config(
                TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider()).build(),
            )
            .proxy(proxy)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(concat!("clockwise/", env!("CARGO_PKG_VERSION")))
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_per_read(Some(IDLE_TIMEOUT))
            .timeout_per_write(Some(IDLE_TIMEOUT));
        Ok(HttpClient { endpoint, agent: config.build().new_agent(), has_answered: false.into() })
    }

    /// Sends a request until it gets an answer that another attempt would not change. `headers` is called for each attempt.
    pub(super) fn send(
        &self,
        request: &Request<'_>,
        headers: &dyn Fn() -> Result<Headers, String>,
    ) -> Result<Response, String> {
        let (mut pauses_ms, mut asks_first) = (PAUSES_MS.iter().zip(1..), false);
        loop {
            let mut headers = headers()?;
            headers.extend(asks_first.then(|| ("expect", "100-continue".to_owned())));
            let result = self.attempt(request, &headers);
            let is_final = match &result {
                Ok(Response { status: 417, .. }) => !asks_first,
                Ok(response) => !is_temporary(response),
                Err(Error::Io(error)) => error.kind() == ErrorKind::InvalidData,
                Err(error) => matches!(
                    error,
                    Error::Http(_)
                        | Error::Protocol(_)
                        | Error::LargeResponseHeader(..)
                        | Error::Rustls(_)
                        | Error::Tls(_)
                ),
            };
            // A server that refuses an upload early breaks the connection, and its reason is lost. Only the next attempt asks
            // first, because that costs a round trip, or a second if the server ignores the question.
            asks_first = result.is_err() && request.body.len() >= LARGE_BYTES;
            match pauses_ms
                .next()
                .filter(|(_, attempts)| self.has_answered.get() || *attempts < FIRST_ATTEMPTS)
            {
                Some((pause_ms, _)) if !is_final => sleep(Duration::from_millis(*pause_ms)),
                _ => return result.map_err(|error| self.failure(error)),
            }
        }
    }

    /// Names the proxy, without its password.
    fn failure(&self, error: Error) -> String {
        let proxy =
            self.agent.config().proxy().map(|it| format!(" through the proxy {}:{}", it.host(), it.port()));
        format!("{}{}: {}", self.endpoint, proxy.unwrap_or_default(), cause(error))
    }

    fn attempt(&self, request: &Request<'_>, headers: &Headers) -> Result<Response, Error> {
        let Request { method, path, query, body, most_bytes } = *request;
        let mark = if query.is_empty() { "" } else { "?" };
        let head =
            http::Request::builder().method(method).uri(format!("{}{path}{mark}{query}", self.endpoint));
        let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
        let response = match method {
            "PUT" | "POST" => self.agent.run(head.body(body)?)?,
            _ => self.agent.run(head.body(())?)?,
        };
        let (status, mut body) = (response.status().as_u16(), Vec::new());
        let room = if status < 300 { most_bytes + 1 } else { ERROR_BYTES };
        response.into_body().into_reader().take(room).read_to_end(&mut body)?;
        self.has_answered.set(true);
        Ok(Response { status, body })
    }
}

fn cause(error: Error) -> String {
    let error = match error {
        Error::Io(error) => error,
        Error::Rustls(error) => io::Error::other(error),
        Error::Timeout(_) => ErrorKind::TimedOut.into(),
        Error::Protocol(_) | Error::LargeResponseHeader(..) => {
            return "the answer is not HTTP/1.1: is this the endpoint, and http:// or https://?".to_owned();
        }
        other => return other.to_string(),
    };
    match (explain(&error), error.kind()) {
        (Some(why), _) if why.contains("does not speak TLS") => {
            "this port does not speak TLS: write http://".into()
        }
        (Some(why), _) if why.contains("certificate of a CA as its own") => {
            "the server shows the certificate of a CA as its own: give it one with CA:FALSE".into()
        }
        (Some(why), _) => in_terms_of_s3(why),
        (None, ErrorKind::WouldBlock | ErrorKind::TimedOut) => "no answer in time".to_owned(),
        (None, ErrorKind::UnexpectedEof) => "the server hung up".to_owned(),
        (None, _) => error.to_string(),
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
    // S3 answers an upload that has stalled with status 400. So does STS when it is busy, or cannot reach the token's issuer.
    const CODES: [&str; 4] =
        ["RequestTimeout", "Throttling", "InvalidIdentityToken", "IDPCommunicationError"];
    matches!(response.status, 408 | 429 | 500 | 502..=504)
        || response.status == 400 && CODES.contains(&xml::refusal(400, &response.body).0.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
        thread,
    };

    /// One attempt at a server that answers with this text and hangs up.
    fn read(text: &str, most_bytes: u64) -> Result<(u16, String), String> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let client = HttpClient::new(Endpoint::parse(&url).expect("it is a URL"), None)?;
        thread::scope(|scope| {
            scope.spawn(move || {
                let (mut stream, _) = listener.accept()?;
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                stream.write_all(text.as_bytes())
            });
            let request = Request { method: "GET", path: "/", query: "", body: &[], most_bytes };
            let response = client.attempt(&request, &Vec::new()).map_err(cause)?;
            Ok((response.status, String::from_utf8_lossy(&response.body).into_owned()))
        })
    }

    #[test]
    fn bodies_are_bounded_and_whole_and_redirects_are_not_followed() {
        let sized = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n";
        for text in [sized, chunked] {
            assert_eq!(read(text, 5), Ok((200, "hello".into())));
            assert_eq!(read(text, 2), Ok((200, "hel".into())));
            let cut = text.rfind("lo").expect("the body has these letters");
            assert_eq!(read(&text[..cut], 5), Err("the server hung up".into()));
        }
        let moved = "HTTP/1.1 307 X\r\nLocation: /other\r\nContent-Length: 1\r\n\r\nx";
        assert_eq!(read(moved, 0), Ok((307, "x".into())));
        assert!(read("-ERR unknown command\r\n", 9).is_err_and(|why| why.contains("not HTTP")));
    }

    #[test]
    fn endpoints_are_urls() {
        let parts = |url| Endpoint::parse(url).map(|it| format!("{it} {} {}", it.is_loopback, it.path));
        assert_eq!(parts("https://s3.example:443/").as_deref(), Some("https://s3.example false "));
        assert_eq!(parts("HTTP://[::1]:9000/s3/").as_deref(), Some("http://[::1]:9000 true /s3"));
        assert_eq!(parts("http://LocalHost").as_deref(), Some("http://LocalHost true "));
        for bad in [
            "s3.example",
            "ftp://a",
            "http://",
            "http://a:b",
            "http://user:secret@a",
            "http://a\r\nb",
            "http://a?b",
        ] {
            assert_eq!(parts(bad), None, "{bad}");
        }
    }
}
