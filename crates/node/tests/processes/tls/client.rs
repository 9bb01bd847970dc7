//! A Redis and HTTP client over TLS.

use super::{Pki, socket};
use crate::harness::http::{Http, RawHttp};
use bytes::BytesMut;
use clockwise_tls::{CertificateFacts, CertifiedPair, IssuedCertificate, PemFile, provider};
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use rustls::{ClientConfig, ClientConnection, StreamOwned, SupportedProtocolVersion};
use std::{
    io::{self, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
};

pub struct TlsClient {
    pub stream: StreamOwned<ClientConnection, TcpStream>,
    parser: ReplyParser,
    input: BytesMut,
}

impl Pki {
    /// Trusts the authority, and shows `own`, also if it has expired.
    pub(super) fn config(
        &self,
        version: &'static SupportedProtocolVersion,
        own: Option<&IssuedCertificate>,
    ) -> Arc<ClientConfig> {
        let roots = PemFile::new("ca", self.authority.certificate_pem()).authorities().unwrap();
        let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version]);
        let builder = builder.unwrap().with_root_certificates(roots);
        let Some(own) = own else { return Arc::new(builder.with_no_client_auth()) };
        let (certificate, key) =
            (PemFile::new("own", &*own.certificate_pem), PemFile::new("key", &*own.key_pem));
        let pair = CertifiedPair::new(&certificate, &key, facts(own).not_before_s).unwrap();
        Arc::new(builder.with_client_cert_resolver(pair.resolver()))
    }

    /// A client with TLS 1.3 and without a certificate.
    pub(super) fn client(&self, address: SocketAddr) -> TlsClient {
        TlsClient::new(self.config(&rustls::version::TLS13, None), address)
    }
}

pub fn facts(issued: &IssuedCertificate) -> CertificateFacts {
    CertificateFacts::of(&PemFile::new("issued", &*issued.certificate_pem).certificates().unwrap()[0])
        .unwrap()
}

impl TlsClient {
    /// The handshake runs with the first read or write.
    pub fn new(config: Arc<ClientConfig>, address: SocketAddr) -> TlsClient {
        let connection = ClientConnection::new(config, address.ip().into()).unwrap();
        let stream = StreamOwned::new(connection, socket(address));
        TlsClient { stream, parser: ReplyParser::new(), input: BytesMut::new() }
    }

    /// Sends all commands in one go.
    pub fn send(&mut self, commands: &[Vec<&[u8]>]) -> io::Result<()> {
        let mut bytes = Vec::new();
        commands.iter().for_each(|command| encode_command(&mut bytes, command));
        self.stream.write_all(&bytes)?;
        self.stream.flush()
    }

    /// The next reply. `None` after the server's `close_notify`.
    pub fn receive(&mut self) -> io::Result<Option<Reply>> {
        loop {
            if let Some(reply) = self.parser.next(&mut self.input).unwrap() {
                return Ok(Some(reply));
            }
            let mut chunk = [0; 16 * 1024];
            match crate::harness::read_some(&mut self.stream, &mut chunk)? {
                0 => return Ok(None),
                count => self.input.extend_from_slice(&chunk[..count]),
            }
        }
    }

    pub fn reply(&mut self) -> Reply {
        self.receive().unwrap().expect("the connection is open")
    }

    pub fn try_call(&mut self, command: &[&str]) -> io::Result<Reply> {
        self.send(&[command.iter().map(|word| word.as_bytes()).collect()])?;
        self.receive()?.ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    pub fn call(&mut self, command: &[&str]) -> Reply {
        self.try_call(command).unwrap_or_else(|error| panic!("{command:?}: {error}"))
    }

    /// The reply as text, whatever its type.
    pub fn text(&mut self, command: &[&str]) -> String {
        match self.call(command) {
            Reply::Simple(text) | Reply::Bulk(text) | Reply::Error(text) => {
                String::from_utf8_lossy(&text).into_owned()
            }
            other => format!("{other:?}"),
        }
    }

    /// A line of `INFO`.
    pub fn info(&mut self, name: &str) -> String {
        let text = self.text(&["INFO", "server", "clients"]);
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.unwrap_or_else(|| panic!("{name} is not in {text}")).to_owned()
    }

    /// The serial number of the certificate that the server has shown.
    pub fn server_serial(&mut self) -> String {
        assert_eq!(self.text(&["PING"]), "PONG");
        CertificateFacts::of(&self.stream.conn.peer_certificates().unwrap()[0]).unwrap().serial
    }

    pub fn http(self) -> Http {
        Http::over(self.stream)
    }

    /// The whole response to a request after which the server must end TLS cleanly.
    pub fn last_request(self, line: &str) -> String {
        RawHttp::over(self.stream).finish(line)
    }
}
