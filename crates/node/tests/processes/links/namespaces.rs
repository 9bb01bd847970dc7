//! Servers that do not listen on loopback encrypt their links without a flag.

use super::{RESERVE, page, wait_for_links, wait_for_record};
use crate::{
    chaos::Namespaces,
    harness::{TestCluster, skipped},
};

#[test]
#[ignore = "long: needs root, ip and nft"]
fn links_beyond_loopback_are_encrypted_by_default() {
    let namespaces = match Namespaces::new(2) {
        Ok(namespaces) => namespaces,
        Err(why) => return skipped("links beyond loopback", &why),
    };
    let mut cluster = TestCluster::planned(2, 1, &RESERVE);
    cluster.ports.hosts.clone_from(&namespaces.hosts);
    cluster.namespaces.clone_from(&namespaces.names);
    (0..2).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    for server in 0..2 {
        wait_for_links(&cluster, server, (1, 0));
        wait_for_record(&cluster, server);
    }
    assert!(page(&cluster, 0).contains("links between servers are encrypted, and plain text is refused"));
    cluster.serves();
}
