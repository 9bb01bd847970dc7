//! Makes namespaces, and connects to them.

use super::{Client, wait_until};
use clockwise_wire::namespace::PASSWORD_PREFIX;
use std::net::SocketAddr;

/// The password that [`add_namespace`] gives the user `name`.
pub fn namespace_password(name: &str) -> String {
    format!("{PASSWORD_PREFIX}{name}")
}

/// Makes a namespace through a server whose `default` needs no password, and connects to it.
pub fn add_namespace(address: SocketAddr, name: &str) -> Client {
    let (mut administrator, mut reply) = (Client::connect(address), String::new());
    wait_until("the cluster takes a namespace", || {
        reply = administrator.text(&format!("CW.NAMESPACE ADD {name} PASSWORD {}", namespace_password(name)));
        !["TRYAGAIN", "LOADING", "UNKNOWN", "CLUSTERDOWN"].iter().any(|code| reply.starts_with(code))
    });
    assert!(reply == "OK" || reply.ends_with("exists already"), "{reply}");
    namespace_client(address, name)
}

/// Logs in to a namespace that [`add_namespace`] has made.
pub fn namespace_client(address: SocketAddr, name: &str) -> Client {
    let mut client = Client::connect(address);
    wait_until("the server knows the namespace", || {
        client.text(&format!("AUTH {name} {}", namespace_password(name))) == "OK"
    });
    client
}
