//! Waits for hinted hand-off before a cluster is read. A strict read asks only owners, so it can miss a write that stand-ins have
//! acknowledged until they have delivered it.

use crate::{Cluster, Progress, Result};
use clockwise_admin::view::StatusView;
use std::{
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(250);

/// Returns when no server holds an earlier write for an owner that is up. Servers that cannot be asked are left out, as are all
/// if the user may not run `CW.STATUS`. After the cluster's patience, it returns with a warning.
pub(super) fn await_delivery(cluster: &Cluster, progress: &Progress) {
    let began = Instant::now();
    for address in cluster.preferred(None) {
        match await_server(cluster, &address, began, progress) {
            Ok(None) => {}
            Ok(Some(owner)) => progress.warn(format!(
                "{address} still holds writes for {owner}. Writes that only stand-ins have acknowledged may be missing"
            )),
            // Each refusal would add a line to the audit log.
            Err(error) if error.reply().is_some_and(|reply| reply.starts_with("NOPERM")) => break,
            Err(_) => {}
        }
    }
    progress.set_obstacle(None);
}

/// Waits for the hints of one server. Returns an owner that still lacks some when the time is up.
fn await_server(
    cluster: &Cluster,
    address: &str,
    began: Instant,
    progress: &Progress,
) -> Result<Option<String>> {
    let mut client = cluster.open(address, 0)?;
    loop {
        match awaited(&client.status()?, began.elapsed()) {
            Some(owner) if began.elapsed() < cluster.patience() => {
                progress
                    .set_obstacle(Some(format!("{address} is delivering writes that {owner} has missed")));
                thread::sleep(POLL);
            }
            owner => return Ok(owner),
        }
    }
}

/// A member that is up, and for which the server holds writes that are older than `age`.
fn awaited(status: &StatusView, age: Duration) -> Option<String> {
    let is_up = |name: &str| status.members.iter().any(|member| member.member == name && member.live);
    let mut earlier = status.hints.iter().filter(|held| u128::from(held.oldest_age_ms) >= age.as_millis());
    earlier.find(|held| held.hints > 0 && is_up(&held.member)).map(|held| held.member.clone())
}
