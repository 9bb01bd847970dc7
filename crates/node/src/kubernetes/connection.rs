//! HTTPS to the API server, with the service account of this pod.
//!
//! The TLS is that of the command line, because `ureq` alone refuses an API server whose certificate is its own CA.

use clockwise_tls::client::{Connector, Stream};
use serde_json::Value;
use std::{
    env, fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    thread::sleep,
    time::Duration,
};
use ureq::{
    Agent,
    http::{Request, Response, StatusCode},
    unversioned::{
        resolver::DefaultResolver,
        transport::{self, Buffers, ConnectionDetails, LazyBuffers, NextTimeout, Transport},
    },
};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// For connecting, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How many seconds in all a request waits for a busy API server.
const PATIENCE_S: u64 = 20;

/// Why a request has failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct ApiError {
    /// The HTTP status, if the API server has answered.
    pub(super) status: Option<u16>,
    pub(super) message: String,
}

impl From<String> for ApiError {
    fn from(message: String) -> ApiError {
        ApiError { status: None, message }
    }
}

pub(super) struct Connection {
    agent: Agent,
    url: String,
    token: String,
    /// The namespace of this pod.
    pub(super) namespace: String,
}

impl Connection {
    pub(super) fn of_pod() -> Result<Connection, String> {
        let variable =
            |name| env::var(name).map_err(|_| format!("{name} is not set: this is no pod of Kubernetes"));
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let read = |name: &str| match fs::read_to_string(Path::new(ACCOUNT).join(name)) {
            Ok(text) => Ok(text.trim().to_owned()),
            Err(error) => Err(format!("this pod has no service account: {ACCOUNT}/{name}: {error}")),
        };
        let (token, namespace) = (read("token")?, read("namespace")?);
        let url = if host.contains(':') {
            format!("https://[{host}]:{port}")
        } else {
            format!("https://{host}:{port}")
        };
        let dialer = Dialer { tls: Connector::new(Some(&Path::new(ACCOUNT).join("ca.crt")), None)?, host };
        let config = Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(concat!("clockwise/", env!("CARGO_PKG_VERSION")));
        Ok(Connection {
            agent: Agent::with_parts(config.build(), dialer, DefaultResolver::default()),
            url,
            token,
            namespace,
        })
    }

    /// `body`: its content type and its contents. Repeats the request while the API server asks for that.
    pub(super) fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<(&str, Value)>,
    ) -> Result<Value, ApiError> {
        let silent = |error: ureq::Error| format!("the API server at {} does not answer: {error}", self.url);
        let (content_type, body) =
            body.map_or(("application/json", String::new()), |(kind, it)| (kind, it.to_string()));
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .header("Authorization", format!("Bearer {}", self.token))
            .header("Content-Type", content_type)
            .body(body)
            .map_err(|error| format!("{path}: {error}"))?;
        let mut response = self.agent.run(request.clone()).map_err(silent)?;
        let mut left_s = PATIENCE_S;
        while let Some(wait_s) = retry_after_s(&response).filter(|wait_s| *wait_s <= left_s) {
            left_s -= wait_s;
            sleep(Duration::from_secs(wait_s));
            response = self.agent.run(request.clone()).map_err(silent)?;
        }
        let answer = serde_json::from_slice::<Value>(&response.body_mut().read_to_vec().map_err(silent)?);
        let status = response.status();
        if status.is_success() {
            return Ok(
                answer.map_err(|error| format!("the API server's answer for {path} is no JSON: {error}"))?
            );
        }
        let why = answer
            .ok()
            .and_then(|it| Some(it["message"].as_str()?.replace('\n', " ")))
            .unwrap_or_else(|| path.to_owned());
        Err(ApiError {
            status: Some(status.as_u16()),
            message: format!("the API server answers {status}: {why}"),
        })
    }
}

/// How long to wait, if the API server is too busy for the request, or is starting.
fn retry_after_s<T>(response: &Response<T>) -> Option<u64> {
    let named = response.headers().get("Retry-After").and_then(|it| it.to_str().ok()?.parse().ok());
    match response.status() {
        StatusCode::TOO_MANY_REQUESTS => Some(named.unwrap_or(1).max(1)),
        status => named.filter(|_| status.is_server_error()).map(|wait_s| wait_s.max(1)),
    }
}

#[derive(Debug)]
struct Dialer {
    tls: Connector,
    host: String,
}

impl transport::Connector for Dialer {
    type Out = Socket;

    fn connect(&self, details: &ConnectionDetails<'_>, _: Option<()>) -> Result<Option<Socket>, ureq::Error> {
        let socket =
            TcpStream::connect_timeout(details.addrs.first().ok_or(ureq::Error::HostNotFound)?, TIMEOUT)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Socket { stream: self.tls.connect(&self.host, socket)?, buffers }))
    }
}

#[derive(Debug)]
struct Socket {
    stream: Stream,
    buffers: LazyBuffers,
}

impl Transport for Socket {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, _: NextTimeout) -> Result<(), ureq::Error> {
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, ureq::Error> {
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    /// No connection is used again.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::{Response, retry_after_s};

    #[test]
    fn only_a_busy_or_starting_api_server_is_asked_again() {
        for (status, header, expected) in [
            (429, "3", Some(3)),
            (429, "0", Some(1)),
            (429, "soon", Some(1)),
            (503, "2", Some(2)),
            (500, "", None),
            (403, "2", None),
        ] {
            let response = Response::builder().status(status).header("retry-after", header).body(()).unwrap();
            assert_eq!(retry_after_s(&response), expected, "{status} {header}");
        }
    }
}
