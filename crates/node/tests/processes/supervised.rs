//! A server under a service manager: `sd_notify`, and the exit codes of `start --supervised`.

use super::harness::{HANG_GUARD, NotifySocket, TestCluster, finish};
use std::{fs, net::TcpListener, process::Command, time::Duration};

const LIMIT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long: runs servers for some seconds"]
fn the_service_manager_learns_of_start_health_and_stop() {
    let mut cluster = TestCluster::planned(2, 1, &[]);
    let systemd = NotifySocket::bind(&cluster.folder.path().join("notify"));
    // The second server's socket is missing, which must not keep it from serving.
    let missing = cluster.folder.path().join("missing");
    cluster.environment =
        vec![vec![("NOTIFY_SOCKET", systemd.name.clone())], vec![("NOTIFY_SOCKET", missing)]];
    (0..2).for_each(|server| cluster.start(server, &[]));
    let messages = systemd.until("READY=1");
    assert!(messages.starts_with("EXTEND_TIMEOUT_USEC="), "{messages}");
    assert!(messages.contains("READY=1\nSTATUS=not ready: ") && messages.contains("init"), "{messages}");
    assert!(cluster.pipe(0).call(&[b"PING"]).is_ok(), "the ports listen");
    cluster.init();
    systemd.until("STATUS=ready; every slot has a quorum\n");
    assert_eq!(cluster.log(1).matches("NOTIFY_SOCKET").count(), 1, "{}", cluster.log(1));
    cluster.kill(1);
    systemd.until("STATUS=ready, but no quorum: ");
    cluster.stop(0);
    assert!(systemd.until("STATUS=stopped cleanly\n").contains("STOPPING=1\n"));
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "long: starts its own servers for a special case"]
fn the_socket_may_be_abstract_and_learns_why_a_start_fails() {
    use std::os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    };
    let mut cluster = TestCluster::planned(1, 1, &[]);
    let name = cluster.folder.path().display().to_string();
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let systemd = NotifySocket { socket, name: format!("@{name}").into() };
    cluster.environment = vec![vec![("NOTIFY_SOCKET", systemd.name.clone())]];
    let _taken = TcpListener::bind(cluster.peer(0)).unwrap();
    cluster.start(0, &["--supervised"]);
    assert!(!systemd.until("STATUS=cannot listen on").contains("READY=1"));
    assert_eq!(cluster.wait(0, LIMIT).code(), Some(1), "the port may become free");
}

#[test]
fn wrong_settings_and_folders_end_with_78_only_if_supervised() {
    let mut cluster = TestCluster::planned(1, 1, &[]);
    fs::create_dir(cluster.data(0)).unwrap();
    fs::write(cluster.data(0).join("notes.txt"), "").unwrap();
    for (flags, released, why) in [
        (&["--memory", "1KiB"][..], 1, "--memory"),
        (&["--durability", "never"], 2, "invalid value 'never'"),
        (&[], 1, "is not a data folder"),
    ] {
        cluster.start(0, flags);
        assert_eq!(cluster.wait(0, HANG_GUARD).code(), Some(released), "{}", cluster.log(0));
        cluster.start(0, &[flags, &["--supervised"]].concat());
        assert_eq!(cluster.wait(0, HANG_GUARD).code(), Some(78), "{}", cluster.log(0));
        assert!(cluster.log(0).matches(why).count() >= 2, "{}", cluster.log(0));
    }
    assert_eq!(finish(["start", "--supervised", "--help"]).code, Some(0));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_folder_that_was_set_back_ends_with_78() {
    let mut cluster = TestCluster::ready(3, &["--supervised"]);
    cluster.stop(2);
    let old = cluster.folder.path().join("old");
    assert!(Command::new("cp").arg("-a").arg(cluster.data(2)).arg(&old).status().unwrap().success());
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    fs::rename(old, cluster.data(2)).unwrap();
    // First the other servers tell it, then the folder does.
    for _ in 0..2 {
        cluster.start(2, &[]);
        assert_eq!(cluster.wait(2, LIMIT).code(), Some(78), "{}", cluster.log(2));
    }
}
