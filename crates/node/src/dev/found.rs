//! Finds servers of the cluster that were started elsewhere, such as with the command that `dev` prints.

use super::plan::Member;
use clockwise_admin::client::Client;
use clockwise_wire::resp::Reply;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::time::Duration;

/// Timeout of each request to a server, in milliseconds.
const ASK_MS: u64 = 500;

/// The process that serves a member's folder on its port, if there is one.
pub(super) fn find(member: &Member, password: Option<&str>) -> Option<Pid> {
    let address = member.listen.cluster.to_string();
    let mut client = Client::connect(&address, password, Duration::from_millis(ASK_MS)).ok()?;
    let folder = client.call(&[b"CONFIG", b"GET", b"dir"]).ok()?;
    let folder = folder.field(b"dir")?.as_bytes()?.to_vec();
    // The same folder may have several paths.
    let folder = std::fs::canonicalize(String::from_utf8(folder).ok()?).ok()?;
    if folder != std::fs::canonicalize(&member.folder).ok()? {
        return None;
    }
    let (Reply::Bulk(info) | Reply::Verbatim { text: info, .. }) = client.call(&[b"INFO", b"server"]).ok()?
    else {
        return None;
    };
    let info = String::from_utf8(info.to_vec()).ok()?;
    let pid = info.lines().find_map(|line| line.strip_prefix("process_id:"))?;
    Pid::from_raw(pid.trim().parse().ok()?)
}

pub(super) fn is_running(pid: Pid) -> bool {
    test_kill_process(pid).is_ok()
}

/// Sends SIGTERM, or SIGKILL if `at_once`. Ignores a process that has ended already.
pub(super) fn end(pid: Pid, at_once: bool) {
    let _ = kill_process(pid, if at_once { Signal::KILL } else { Signal::TERM });
}
