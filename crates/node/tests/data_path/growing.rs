//! A cluster grows and shrinks while clients write.

use super::harness::{Cluster, wait_until};
use clockwise::server::Exit;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::layout::{Layout, LayoutSpec},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
};

fn epoch(cluster: &Cluster, server: usize) -> u64 {
    cluster.servers[server].handle().layout().map_or(0, |layout| layout.epoch().0)
}

/// Four servers, of which the first three form the cluster.
pub fn three_of_four() -> (Cluster, LayoutSpec) {
    let cluster = Cluster::uninitialised(&[1, 2, 1, 2], |_| {});
    let all = cluster.layout([7; 16]).spec().clone();
    let first = LayoutSpec { members: all.members[..3].to_vec(), ..all.clone() };
    let first = Layout::new(first).unwrap();
    for server in &cluster.servers[..3] {
        server.handle().install_layout(first.encode().into()).unwrap();
    }
    wait_until("the first three serve", || {
        cluster.servers[..3].iter().all(|server| server.handle().status().quorum)
    });
    (cluster, all)
}

#[test]
#[ignore = "long: moves data under load for half a minute"]
fn a_server_joins_and_another_leaves_while_clients_write() {
    let (mut cluster, all) = three_of_four();
    let mut client = cluster.servers[1].client();
    for key in 0..500 {
        assert_eq!(client.text(&format!("SET old-{key} {key}")), "OK");
    }
    let ends = Arc::new(AtomicBool::new(false));
    let writer = thread::spawn({
        let (mut client, ends) = (cluster.servers[1].client(), Arc::clone(&ends));
        move || {
            let mut written = 0;
            while !ends.load(Relaxed) {
                let reply = client.text(&format!("SET new-{written} {written}"));
                assert_eq!(reply, "OK", "key {written}");
                written += 1;
            }
            written
        }
    });

    cluster.servers[0].handle().change_layout(Epoch(1), &Layout::new(all.clone()).unwrap()).unwrap();
    // Copying yields to the client, which writes without a pause.
    wait_until("the fourth server is a member", || (0..4).all(|server| epoch(&cluster, server) == 4));

    let members = all.members.iter().filter(|member| member.number != MemberNumber(1)).cloned().collect();
    let wanted = Layout::new(LayoutSpec { members, ..all }).unwrap();
    wait_until("the next change begins", || {
        cluster.servers[2].handle().change_layout(Epoch(4), &wanted).is_ok()
    });
    wait_until("the first server has left", || (1..4).all(|server| epoch(&cluster, server) == 7));

    ends.store(true, Relaxed);
    let written = writer.join().unwrap();
    assert!(written > 100, "{written}");
    let exit = cluster.servers[0].handle.take().unwrap().wait();
    assert_eq!(exit, Exit::Clean);
    for (server, running) in cluster.servers.iter().enumerate().skip(1) {
        let mut client = running.client();
        for key in 0..500 {
            assert_eq!(client.text(&format!("GET old-{key}")), key.to_string(), "at server {server}");
        }
        for key in 0..written {
            assert_eq!(client.text(&format!("GET new-{key}")), key.to_string(), "at server {server}");
        }
    }
    let again = clockwise::folder::Folder::open(&cluster.servers[0].settings);
    assert!(again.unwrap_err().to_string().contains("has left its cluster"));
}
