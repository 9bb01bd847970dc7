//! TLS at a server's ports for clients.

use serde::{Deserialize, Serialize};

/// The certificate that a server shows to clients, and how they connect.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct TlsView {
    /// Clients without TLS are refused.
    pub required: bool,
    /// The certificate's serial number, in hexadecimal digits.
    pub serial: String,
    /// When the certificate expires, such as `2031-05-17T08:00:00Z`.
    pub expires: String,
    /// The same in seconds since 1970.
    pub expires_s: i64,
    /// The certificate names the host that the routing map sends clients to.
    pub covers_advertised_host: bool,
    /// Why files were ignored in the last reload, and whether the certificate has expired.
    pub problems: Vec<String>,
    /// Handshakes that have succeeded.
    pub handshakes: u64,
    /// Handshakes that have failed or taken too long.
    pub failed_handshakes: u64,
    /// Clients without TLS that are connected.
    pub plain_clients: u64,
    /// Connections without TLS since the start, served or refused. Health checks do not count.
    pub plain_connections: u64,
}
