//! Waits for hinted hand-off before a cluster is read. A strict read asks only owners, so it can miss a write that stand-ins have
//! acknowledged until they have delivered it.

use crate::{Cluster, Progress, ReplyError};
use clockwise_admin::view::{HintsView, MemberView};
use std::{
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(500);

/// The parts of a server's status that tell of hints.
struct HintStatus {
    members: Vec<MemberView>,
    hints: Vec<HintsView>,
}

/// Returns when no server holds an earlier write for an owner that is up, or after the cluster's patience. Warns unless it is certain
/// that the owners have all acknowledged writes.
pub fn await_delivery(cluster: &Cluster, progress: &Progress) {
    let began = Instant::now();
    loop {
        let (statuses, is_refused) = ask_servers(cluster);
        let doubt = match doubt(&statuses, began.elapsed()) {
            // A single server has no stand-ins.
            _ if statuses.is_empty() && cluster.map().servers().len() == 1 => None,
            _ if is_refused => {
                Some(Doubt::Lasting("this user may not ask for hints with CW.STATUS".to_owned()))
            }
            doubt => doubt,
        };
        match doubt {
            Some(Doubt::Passing(why)) if began.elapsed() < cluster.patience() => {
                progress.set_obstacle(Some(why));
                thread::sleep(POLL);
                continue;
            }
            Some(Doubt::Passing(why) | Doubt::Lasting(why)) => {
                if !is_refused {
                    progress.note_failure();
                }
                progress.warn_of_gap(format!(
                    "{why}, so writes that only stand-ins have acknowledged may be missing"
                ));
            }
            None => {}
        }
        return progress.set_obstacle(None);
    }
}

/// The status of each server that answers, and whether the user lacks the right to ask.
fn ask_servers(cluster: &Cluster) -> (Vec<HintStatus>, bool) {
    let mut statuses = Vec::new();
    for address in cluster.preferred(None) {
        match cluster.open(&address, 0).and_then(|mut client| client.status()) {
            Ok(status) => statuses.push(HintStatus { members: status.members, hints: status.hints }),
            // Each further refusal would add a line to the audit log.
            Err(error) if error.is(ReplyError::NoPermission) => {
                return (statuses, true);
            }
            // The gossip of the others stands in for this server.
            Err(_) => {}
        }
    }
    (statuses, false)
}

/// Why the owners may lack an acknowledged write.
#[derive(PartialEq, Eq, Debug)]
enum Doubt {
    /// Waiting may help.
    Passing(String),
    Lasting(String),
}

/// Judges the writes that are older than `age`.
fn doubt(statuses: &[HintStatus], age: Duration) -> Option<Doubt> {
    let Some(first) = statuses.first() else {
        return Some(Doubt::Lasting("no server told whether it holds hints".to_owned()));
    };
    let members = || statuses.iter().flat_map(|status| &status.members);
    let is_up = |name: &str| members().any(|member| member.member == name && member.live);
    let mut earlier = statuses
        .iter()
        .flat_map(|status| &status.hints)
        .filter(|held| held.hints > 0 && u128::from(held.oldest_age_ms) >= age.as_millis());
    if let Some(held) = earlier.clone().find(|held| is_up(&held.member)) {
        return Some(Doubt::Passing(format!("{} has not got all writes that it has missed", held.member)));
    }
    let down = first.members.iter().filter(|member| !is_up(&member.member)).count();
    // Of a server that was not asked, gossip tells the number of its hints, but not whom they are for.
    let was_asked = |name: &str| members().any(|member| member.member == name && member.own);
    let may_hold = |member: &&MemberView| member.gossip.as_ref().and_then(|gossip| gossip.hints) != Some(0);
    let mut unasked =
        first.members.iter().filter(|member| is_up(&member.member) && !was_asked(&member.member));
    if let Some(member) = unasked.find(may_hold) {
        let why = format!("{} could not be asked and may hold writes for other servers", member.member);
        return Some(if down == 0 { Doubt::Passing(why) } else { Doubt::Lasting(why) });
    }
    // With one owner down, the others are a majority that has each write, or gets it as a hint.
    if down < 2 {
        return None;
    }
    let held = earlier.next()?;
    Some(Doubt::Lasting(format!("{down} servers are down, and stand-ins hold writes for {}", held.member)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The status of `s1` of four servers. Gossip says that `s2` has `gossiped` hints, and the others none.
    fn status(down: &[&str], gossiped: u64, held_for: Option<&str>) -> HintStatus {
        let member = |name: &str| {
            let hints = if name == "s2" { gossiped } else { 0 };
            let gossip = json!({ "state": "up", "said_by": [], "heartbeat_age_ms": 0, "hints": hints });
            let (member, gossip) = (name.to_owned(), serde_json::from_value(gossip).unwrap());
            MemberView {
                member,
                own: name == "s1",
                live: !down.contains(&name),
                gossip,
                ..MemberView::default()
            }
        };
        let held = |name| json!({ "member": name, "hints": 1, "bytes": 9, "oldest_age_ms": 5_000 });
        let hints = serde_json::from_value(held_for.into_iter().map(held).collect()).unwrap();
        HintStatus { members: ["s1", "s2", "s3", "s4"].map(member).into(), hints }
    }

    #[test]
    fn only_certainty_is_silent() {
        let judged = |status, age_s| match doubt(&[status], Duration::from_secs(age_s)) {
            None => "go on",
            Some(Doubt::Passing(_)) => "wait",
            Some(Doubt::Lasting(_)) => "warn",
        };
        assert_eq!(judged(status(&[], 0, None), 0), "go on");
        assert_eq!(judged(status(&[], 0, Some("s3")), 0), "wait");
        assert_eq!(judged(status(&[], 0, Some("s3")), 6), "go on", "a write after the start");
        assert_eq!(judged(status(&[], 7, None), 0), "wait");
        assert_eq!(judged(status(&["s4"], 7, None), 0), "warn");
        assert_eq!(judged(status(&["s4"], 0, Some("s4")), 0), "go on");
        assert_eq!(judged(status(&["s3", "s4"], 0, Some("s4")), 0), "warn");
        assert!(matches!(doubt(&[], Duration::ZERO), Some(Doubt::Lasting(_))));
    }
}
