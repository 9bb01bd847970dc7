//! TLS on the Sentinel port.

use super::Pki;
use crate::harness::{Client, Ports};

#[test]
fn the_sentinel_port_requires_tls_like_the_others() {
    let (pki, ports) = (Pki::new(), Ports::reserve());
    let port = ports.of(0)[0];
    let _server = pki.servers(1, &["--sentinel-port", &port.to_string()]);
    assert_eq!(pki.client(port).text(&["SENTINEL", "MYID"]).len(), 40);
    assert!(Client::connect(port).text("PING").contains("requires TLS"));
}
