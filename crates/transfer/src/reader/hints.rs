//! Waits for hinted hand-off before a cluster is read. A strict read asks only owners, so it can miss a write that stand-ins have
//! acknowledged until they have delivered it.

use crate::{
    Cluster, Progress, ReplyError, Result,
    foreign::{field, number},
};
use clockwise_admin::{
    client::Client,
    view::{HintsView, MemberView, StatusView},
};
use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(500);
/// Servers count their hints once a second.
const PUBLICATION: Duration = Duration::from_millis(1_200);

/// What the servers have told in one round.
#[derive(Default)]
struct HintSurvey {
    has_stand_ins: bool,
    down_members: usize,
    doubt: Option<Doubt>,
}

/// Returns when no server holds an earlier write for an owner that is up, or after the cluster's patience. Warns unless it is certain
/// that the owners have all acknowledged writes. True: a stand-in may be down, so a write may be at only one owner.
pub fn await_delivery(cluster: &Cluster, progress: &Progress) -> bool {
    await_hints(cluster, progress, false)
}

/// The same. `is_urgent`: in a cluster without stand-ins, all owners are read instead of waiting while one of them catches up.
pub(super) fn await_hints(cluster: &Cluster, progress: &Progress, is_urgent: bool) -> bool {
    // A namespace has no stand-ins.
    if cluster.namespace().is_some() {
        return false;
    }
    let (mut began, mut is_fresh, mut may_see_status) = (Instant::now(), false, true);
    loop {
        // Each further refusal would add a line to the audit log.
        let by_status = may_see_status.then(|| survey_by_status(cluster, began.elapsed())).flatten();
        may_see_status = by_status.is_some();
        let survey = by_status.unwrap_or_else(|| survey_by_info(cluster));
        if survey.has_stand_ins && !std::mem::replace(&mut is_fresh, true) {
            thread::sleep(PUBLICATION);
            began = Instant::now();
            continue;
        }
        // They may be cut off together, and acknowledge writes of which nobody else knows.
        let split = (survey.has_stand_ins && survey.down_members > 1)
            .then(|| Doubt::Lasting(format!("{} servers do not answer", survey.down_members)));
        let warn = |why| {
            progress
                .warn_of_gap(format!("{why}, so writes that only stand-ins have acknowledged may be missing"))
        };
        match survey.doubt.or(split) {
            Some(Doubt::Passing(_)) if is_urgent && !survey.has_stand_ins => return true,
            Some(Doubt::Passing(why)) if began.elapsed() < cluster.patience() => {
                progress.set_obstacle(Some(why));
                thread::sleep(POLL);
                continue;
            }
            Some(Doubt::Passing(why) | Doubt::Lasting(why)) => {
                progress.note_failure();
                warn(why);
            }
            Some(Doubt::Forbidden) => warn("this user may not ask for hints with CW.STATUS".to_owned()),
            None => {}
        }
        progress.set_obstacle(None);
        return survey.has_stand_ins && survey.down_members > 0;
    }
}

/// The answer of each server that gives one. `None`: the user lacks the right to ask.
fn ask_servers<T>(cluster: &Cluster, ask: impl Fn(&mut Client) -> Result<T>) -> Option<Vec<T>> {
    let (preferred, mut answers) = (cluster.preferred(None), Vec::new());
    let last_resort = preferred.is_empty().then(|| cluster.client());
    for client in preferred.iter().map(|address| cluster.open(address, 0)).chain(last_resort) {
        match client.and_then(|mut client| ask(&mut client)) {
            Ok(answer) => answers.push(answer),
            Err(error) if error.is(ReplyError::NoPermission) => return None,
            // The others tell what they know of this server.
            Err(_) => {}
        }
    }
    Some(answers)
}

/// Judges the writes that are older than `age`. `None`: the user may not run `CW.STATUS`.
fn survey_by_status(cluster: &Cluster, age: Duration) -> Option<HintSurvey> {
    let views = ask_servers(cluster, Client::status)?;
    let has_stand_ins = views.iter().any(|it| it.members.len() > usize::from(it.replicas));
    Some(HintSurvey { has_stand_ins, down_members: down_members(&views), doubt: doubt(&views, age) })
}

/// `INFO` tells nothing of the hints of other servers, so each must be asked.
fn survey_by_info(cluster: &Cluster) -> HintSurvey {
    let infos = ask_servers(cluster, |client| client.text(&["INFO", "clockwise"])).unwrap_or_default();
    let most = |name| infos.iter().filter_map(|it| number(it, name)).max().unwrap_or(0) as usize;
    let asked = BTreeSet::from_iter(infos.iter().map(|it| field(it, "node_id"))).len();
    let (has_stand_ins, down_members) =
        (most("members") > most("replicas"), most("members").saturating_sub(most("live_members")));
    let doubt = match () {
        () if most("hint_bytes_due") > 0 || most("has_uncounted_hints") > 0 => {
            Some(Doubt::Passing("a server has not got all writes that it has missed".to_owned()))
        }
        () if asked == 0 || has_stand_ins && down_members < 2 && asked < most("live_members") => {
            Some(Doubt::Forbidden)
        }
        () => None,
    };
    HintSurvey { has_stand_ins, down_members, doubt }
}

/// Why the owners may lack an acknowledged write.
#[derive(PartialEq, Eq, Debug)]
enum Doubt {
    /// Waiting may help.
    Passing(String),
    Lasting(String),
    /// The user cannot find out, however often it tries.
    Forbidden,
}

fn is_up(statuses: &[StatusView], name: &str) -> bool {
    statuses.iter().flat_map(|status| &status.members).any(|member| member.member == name && member.live)
}

fn down_members(statuses: &[StatusView]) -> usize {
    statuses.iter().take(1).flat_map(|it| &it.members).filter(|it| !is_up(statuses, &it.member)).count()
}

/// Judges the hints that are older than `age`, at the servers that are up.
fn doubt(statuses: &[StatusView], age: Duration) -> Option<Doubt> {
    let Some(first) = statuses.first() else {
        return Some(Doubt::Lasting("no server told whether it holds hints".to_owned()));
    };
    if statuses.iter().any(|status| status.has_uncounted_hints) {
        return Some(Doubt::Passing("a server has just started, and is counting its hints".to_owned()));
    }
    let is_earlier = |held: &&HintsView| held.hints > 0 && u128::from(held.oldest_age_ms) >= age.as_millis();
    let mut earlier = statuses.iter().flat_map(|status| &status.hints).filter(is_earlier);
    if let Some(held) = earlier.find(|held| is_up(statuses, &held.member)) {
        return Some(Doubt::Passing(format!("{} has not got all writes that it has missed", held.member)));
    }
    // Of a server that was not asked, gossip tells the number of its hints, but not whom they are for.
    let was_asked =
        |name: &str| statuses.iter().flat_map(|it| &it.members).any(|it| it.member == name && it.own);
    let unasked = first.members.iter().filter(|it| is_up(statuses, &it.member) && !was_asked(&it.member));
    let may_hold = |member: &&MemberView| member.gossip.as_ref().and_then(|gossip| gossip.hints) != Some(0);
    let is_outdated = |member: &&MemberView| {
        member.gossip.iter().any(|it| u128::from(it.heartbeat_age_ms) > age.as_millis())
    };
    let why = |member: &MemberView| {
        format!("{} could not be asked and may hold writes for other servers", member.member)
    };
    match unasked.clone().find(may_hold) {
        Some(member) if down_members(statuses) > 0 => Some(Doubt::Lasting(why(member))),
        found => found.or_else(|| unasked.clone().find(is_outdated)).map(|it| Doubt::Passing(why(it))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_admin::view::GossipView;
    use serde_json::json;

    /// The status of `s1` of four servers. Gossip says that `s2` has `gossiped` hints, and the others none.
    fn status(down: &[&str], gossiped: u64, held_for: Option<&str>) -> StatusView {
        let member = |name: &str| {
            let hints = if name == "s2" { gossiped } else { 0 };
            let gossip = GossipView { state: "up".to_owned(), hints: Some(hints), ..GossipView::default() };
            MemberView {
                member: name.to_owned(),
                own: name == "s1",
                live: !down.contains(&name),
                gossip: Some(gossip),
                ..MemberView::default()
            }
        };
        let held = |name| json!({ "member": name, "hints": 1, "bytes": 9, "oldest_age_ms": 5_000 });
        let hints = serde_json::from_value(held_for.into_iter().map(held).collect()).unwrap();
        StatusView { members: ["s1", "s2", "s3", "s4"].map(member).into(), hints, ..StatusView::default() }
    }

    #[test]
    fn only_certainty_is_silent() {
        let judged = |status, age_s| match doubt(&[status], Duration::from_secs(age_s)) {
            None => "go on",
            Some(Doubt::Passing(_)) => "wait",
            Some(_) => "warn",
        };
        assert_eq!(judged(status(&[], 0, None), 0), "go on");
        assert_eq!(judged(status(&[], 0, Some("s3")), 0), "wait");
        assert_eq!(judged(status(&[], 0, Some("s3")), 6), "go on", "a write after the start");
        assert_eq!(judged(status(&[], 7, None), 0), "wait");
        assert_eq!(judged(status(&["s4"], 7, None), 0), "warn");
        assert_eq!(judged(status(&["s4"], 0, Some("s4")), 0), "go on");
        assert_eq!(judged(StatusView { has_uncounted_hints: true, ..status(&[], 0, None) }, 9), "wait");
        let mut silent = status(&[], 0, None);
        silent.members[1].gossip.as_mut().unwrap().heartbeat_age_ms = 3_000;
        assert_eq!(judged(silent, 2), "wait", "gossip from before the start");
        assert!(matches!(doubt(&[], Duration::ZERO), Some(Doubt::Lasting(_))));
    }
}
