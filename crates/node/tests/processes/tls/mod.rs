//! TLS for Redis and HTTP clients: traffic, bad input, client certificates, renewal, and the tools of users.

mod bad_input;
mod client;
mod client_certificates;
mod dates;
mod renewal;
mod reports;
mod sentinel;
mod tools;
mod traffic;

use super::harness::{TestCluster, finish, wait_until};
use clockwise_tls::{Authority, CertificateRequest, IssuedCertificate};
use std::{fs, net::TcpStream, time::Duration};
use tempfile::TempDir;

/// Longer than anything takes, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// An authority, and a folder with `ca.pem`, `server.pem` and `server.key`.
pub struct Pki {
    authority: Authority,
    folder: TempDir,
}

fn server_request() -> CertificateRequest {
    CertificateRequest::new("server", &["localhost", "127.0.0.1"])
}

fn expired(request: CertificateRequest) -> CertificateRequest {
    CertificateRequest { not_after_s: request.not_before_s + 60, ..request }
}

impl Pki {
    pub fn new() -> Pki {
        let pki = Pki { authority: Authority::new("test").unwrap(), folder: tempfile::tempdir().unwrap() };
        pki.write("ca.pem", &pki.authority.certificate_pem());
        pki.issue("server", &server_request());
        pki
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// Replaces a file in one step.
    fn write(&self, name: &str, text: &str) {
        fs::write(self.path("next"), text).unwrap();
        fs::rename(self.path("next"), self.path(name)).unwrap();
    }

    /// Writes `NAME.pem` and `NAME.key`.
    pub fn issue(&self, name: &str, request: &CertificateRequest) -> IssuedCertificate {
        let issued = self.authority.issue(request).unwrap();
        self.write(&format!("{name}.pem"), &issued.certificate_pem);
        self.write(&format!("{name}.key"), &issued.key_pem);
        issued
    }

    /// Starts servers with the certificate, without `init`.
    fn servers(&self, count: usize, more: &[&str]) -> TestCluster {
        let (certificate, key) = (self.path("server.pem"), self.path("server.key"));
        let flags = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--durability", "periodic"];
        let cluster = TestCluster::servers(count, &[&flags, more].concat());
        for server in 0..count {
            wait_until("the server has started", || cluster.log(server).contains("TLS certificate loaded"));
        }
        cluster
    }

    /// Starts servers and initialises their cluster over TLS. The server's certificate serves as that of the client too.
    pub fn cluster(&self, count: usize, more: &[&str]) -> TestCluster {
        let cluster = self.servers(count, more);
        let mut init = vec!["init".to_owned(), "--accept-fewer-servers".to_owned()];
        init.extend(
            (0..count).flat_map(|server| ["--server".to_owned(), cluster.cluster(server).to_string()]),
        );
        for (flag, file) in [("--cacert", "ca.pem"), ("--cert", "server.pem"), ("--key", "server.key")] {
            init.extend([flag.to_owned(), self.path(file)]);
        }
        finish(init).assert_ok();
        cluster.wait_until_ready();
        cluster
    }
}

/// A socket whose reads and writes have a time limit.
fn socket(address: std::net::SocketAddr) -> TcpStream {
    crate::harness::socket(address).unwrap()
}
