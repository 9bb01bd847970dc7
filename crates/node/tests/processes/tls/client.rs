//! A Redis and HTTP client over TLS.

use super::{Pki, socket};
use crate::harness::{
    Pipe,
    http::{Http, RawHttp},
};
use clockwise_tls::{CertificateFacts, CertifiedPair, IssuedCertificate, PemFile, provider};
use clockwise_wire::resp::Reply;
use rustls::{ClientConfig, ClientConnection, StreamOwned, SupportedProtocolVersion};
use std::{
    net::{SocketAddr, TcpStream},
    sync::Arc,
};

pub struct TlsClient {
    pub pipe: Pipe<StreamOwned<ClientConnection, TcpStream>>,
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
        TlsClient { pipe: Pipe::over(StreamOwned::new(connection, socket(address))) }
    }

    pub fn reply(&mut self) -> Reply {
        self.pipe.receive().unwrap()
    }

    pub fn call(&mut self, command: &[&str]) -> Reply {
        self.pipe.call_words(command).unwrap_or_else(|error| panic!("{command:?}: {error}"))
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
        CertificateFacts::of(&self.pipe.stream.conn.peer_certificates().unwrap()[0]).unwrap().serial
    }

    pub fn http(self) -> Http {
        Http::over(self.pipe.stream)
    }

    /// The whole response to a request after which the server must end TLS cleanly.
    pub fn last_request(self, line: &str) -> String {
        RawHttp::over(self.pipe.stream).finish(line)
    }
}
