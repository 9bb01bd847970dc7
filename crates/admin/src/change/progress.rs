//! The progress of a layout change and why it waits, from the answers of all members. Does no I/O.

use crate::{
    error::{Error, ErrorKind, Result},
    members::{Answers, new_servers},
    names::listed_up_to,
    view::{ChangeView, WorkView},
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::{LayoutRecord, Stage},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The state of the change that is under way, if there is one.
#[derive(Clone, Debug)]
pub struct ChangeProgress {
    /// Epoch of the newest record.
    pub epoch: u64,
    /// Its stage.
    pub stage: Stage,
    /// The members that take part.
    pub members: Vec<MemberProgress>,
    /// What blocks members. Includes members with no work in the change: others copy from them, and need their votes.
    pub obstacles: BTreeMap<MemberNumber, Obstacle>,
    /// The lowest rate limit among the members that copy, in bytes per second.
    pub pace: Option<u64>,
    /// The expected time until everything is copied, in milliseconds. `None` while a pause, a full disk or a server that
    /// does not answer blocks the change, and until each member has measured its rate.
    pub left_ms: Option<u64>,
    /// The cluster ports of new servers that wait to be added.
    pub new_servers: BTreeSet<String>,
}

/// One member's progress in the change.
#[derive(Clone, Debug)]
pub struct MemberProgress {
    /// Its number.
    pub member: MemberNumber,
    /// The error, if the member does not answer.
    pub silent: Option<Error>,
    /// The change waits for this member.
    pub awaited: bool,
    /// The change removes the member.
    pub leaves: bool,
    /// Slots that it gains.
    pub slots: u64,
    /// Its remaining work.
    pub left: WorkView,
}

/// What is left for a member that has not reported its progress.
fn nothing_done(stage: Stage, slots: u64) -> WorkView {
    match stage {
        Stage::Copy => WorkView { slots_to_copy: slots, ..WorkView::default() },
        _ => WorkView { slots_behind: slots, ..WorkView::default() },
    }
}

/// The work of a member that is ready. Its counters are a second old and its readiness is newer, so everything counts as done.
fn done(left: WorkView) -> WorkView {
    let copied = left.copied_bytes.map(|copied| copied + left.left_bytes.unwrap_or(0));
    WorkView { copied_bytes: copied, ..WorkView::default() }
}

impl ChangeProgress {
    /// Combines the answers. A member's report about itself is preferred. If it does not answer, the other members know
    /// whether it is ready.
    pub fn of(record: &LayoutRecord, views: &Answers<ChangeView>) -> ChangeProgress {
        let epoch = record.epoch().0;
        let current = || views.values().flatten().filter(|view| view.epoch == epoch);
        let part = |member: MemberNumber| {
            let name = member.to_string();
            let reports = || current().flat_map(|view| &view.members).filter(|part| part.member == name);
            let part = reports().find(|part| part.own).or_else(|| reports().next())?;
            let ready = reports().any(|part| part.ready);
            Some(MemberProgress {
                member,
                silent: views.get(&member).and_then(|view| view.as_ref().err()).cloned(),
                awaited: !ready,
                leaves: part.leaves,
                slots: part.slots,
                left: match part.left {
                    Some(left) if ready => done(left),
                    Some(left) => left,
                    None if ready => WorkView::default(),
                    None => nothing_done(record.stage(), part.slots),
                },
            })
        };
        let members: Vec<MemberProgress> =
            record.everyone().into_iter().filter_map(|member| part(member.number)).collect();
        // Limits of members that copy nothing do not matter.
        let copies = |view: &&ChangeView| view.members.iter().any(|part| part.own && part.slots > 0);
        let pace = current().filter(copies).filter_map(|view| view.pace).min();
        let takes =
            |part: &MemberProgress| if part.left.slots_to_copy == 0 { Some(0) } else { part.left.left_ms };
        let obstacles = Obstacle::all(record, views);
        let stands = |part: &MemberProgress| {
            part.awaited && obstacles.get(&part.member).is_some_and(Obstacle::stops_work)
        };
        let goes_on = pace != Some(0) && !members.iter().any(stands);
        let longest_ms = members.iter().try_fold(0, |longest: u64, part| Some(longest.max(takes(part)?)));
        let left_ms = longest_ms.filter(|_| goes_on && record.stage() == Stage::Copy);
        let new_servers = new_servers(views);
        ChangeProgress { epoch, stage: record.stage(), members, obstacles, pace, left_ms, new_servers }
    }

    /// The number of slots copied so far, and the total to copy.
    pub fn slots(&self) -> (u64, u64) {
        let all: u64 = self.members.iter().map(|part| part.slots).sum();
        let left: u64 = self.members.iter().map(|part| part.left.slots_to_copy).sum();
        (all.saturating_sub(left), all)
    }

    /// While any of these figures changes, the layout change makes progress.
    pub(super) fn counters(&self) -> [u64; 4] {
        let sum = |count: fn(&WorkView) -> u64| self.members.iter().map(|part| count(&part.left)).sum();
        let work_left = sum(|left| left.slots_to_copy + left.slots_behind + left.hints);
        [self.epoch, work_left, self.bytes().0, sum(|left| left.fetched_records)]
    }

    /// The number of bytes copied so far, and the total, as far as known.
    pub fn bytes(&self) -> (u64, u64) {
        let sum = |part: fn(&WorkView) -> Option<u64>| {
            self.members.iter().filter_map(|member| part(&member.left)).sum::<u64>()
        };
        let copied = sum(|left| left.copied_bytes);
        (copied, copied + sum(|left| left.left_bytes))
    }

    /// The members that the change waits for, as the end of a sentence: `; waits for s1 (25 slots)`.
    pub fn waits_for(&self) -> String {
        /// Keeps the line short enough for a terminal.
        const SHOWN: usize = 4;
        let mut awaited: Vec<&MemberProgress> = self.members.iter().filter(|part| part.awaited).collect();
        // List members with an obstacle first, so that they are not truncated.
        awaited.sort_by_key(|part| !self.obstacles.contains_key(&part.member));
        let mut waits: Vec<String> =
            awaited.iter().map(|part| part.waits(self.obstacles.get(&part.member))).collect();
        if waits.is_empty() {
            // All have done their part, and the next step needs the votes of a majority.
            waits.extend(self.obstacles.iter().map(|(member, why)| format!("{member} ({})", why.brief())));
        }
        if waits.is_empty() { String::new() } else { format!("; waits for {}", listed_up_to(SHOWN, waits)) }
    }

    /// Why the change may be stalled, and what helps: a sentence for each reason.
    pub fn reasons(&self) -> Vec<String> {
        let paused = (self.pace == Some(0))
            .then(|| "copying is paused: `clockwise cluster resume` goes on".to_owned());
        paused.into_iter().chain(self.obstacles.iter().map(|(member, why)| why.sentence(*member))).collect()
    }

    /// The progress as `clockwise cluster status --json` prints it.
    pub fn json(&self) -> Value {
        let ((done, all), (copied, bytes)) = (self.slots(), self.bytes());
        let part = |part: &MemberProgress| {
            json!({
                "member": part.member.to_string(),
                "ready": !part.awaited,
                "leaves": part.leaves,
                "error": part.silent.as_ref().map(ToString::to_string),
                "slots": part.slots,
                "left": part.left,
            })
        };
        let awaited = self.members.iter().filter(|part| part.awaited).map(|part| part.member.to_string());
        json!({
            "epoch": self.epoch,
            "stage": self.stage.name(),
            "waits_for": awaited.collect::<Vec<_>>(),
            "reasons": self.reasons(),
            "slots": all,
            "slots_copied": done,
            "bytes": bytes,
            "bytes_copied": copied,
            "left_ms": self.left_ms,
            "pace": self.pace,
            "new_servers": self.new_servers,
            "members": self.members.iter().map(part).collect::<Vec<_>>(),
        })
    }
}

impl MemberProgress {
    /// The member's name with its obstacle or remaining work, such as `s1 (25 slots)`.
    fn waits(&self, obstacle: Option<&Obstacle>) -> String {
        let WorkView { slots_to_copy, slots_behind, hints, .. } = self.left;
        let what = match (obstacle, slots_to_copy, slots_behind, hints) {
            (Some(obstacle), ..) => obstacle.brief(),
            (None, 0, 0, 0) => return self.member.to_string(),
            (None, 0, 0, hints) => format!("{hints} hints"),
            (None, 0, behind, _) => format!("{behind} slots"),
            (None, slots, ..) => format!("{slots} slots"),
        };
        format!("{} ({what})", self.member)
    }
}

/// Why a member may make no progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// The member does not answer, for this reason.
    Silent(Error),
    /// Its disk takes no more data.
    DiskFull,
    /// It answers, but does not have the newest record.
    Uninformed,
    /// It has no connection to these members.
    CutOff(Vec<String>),
}

impl Obstacle {
    /// The worst obstacle of each member that has one. Members that leave as dead do not matter.
    pub(super) fn all(
        record: &LayoutRecord,
        views: &Answers<ChangeView>,
    ) -> BTreeMap<MemberNumber, Obstacle> {
        let Some(next) = record.next() else { return BTreeMap::new() };
        // A member that does not answer is reported once, not again for each member that cannot reach it.
        let answers =
            |name: &&String| views.iter().any(|(member, view)| view.is_ok() && member.to_string() == **name);
        let of = |view: &Result<ChangeView>| match view {
            Err(why) => Some(Obstacle::Silent(why.clone())),
            Ok(view) if view.disk_full => Some(Obstacle::DiskFull),
            Ok(view) if view.epoch < record.epoch().0 => Some(Obstacle::Uninformed),
            Ok(view) => {
                let others: Vec<String> = view.unreached.iter().filter(answers).cloned().collect();
                (!others.is_empty()).then_some(Obstacle::CutOff(others))
            }
        };
        let living = views.iter().filter(|(member, _)| !next.dead.contains(member));
        living.filter_map(|(member, view)| Some((*member, of(view)?))).collect()
    }

    /// Whether the member certainly makes no progress, so that no time can be estimated. A member that lacks one connection
    /// may still copy from other members.
    pub(super) fn stops_work(&self) -> bool {
        !matches!(self, Obstacle::CutOff(_))
    }

    /// A few words for the progress line.
    pub(super) fn brief(&self) -> String {
        match self {
            Obstacle::Silent(why) if why.kind == ErrorKind::WrongServer => {
                "another server is at its address".to_owned()
            }
            Obstacle::Silent(_) => "does not answer".to_owned(),
            Obstacle::DiskFull => "its disk is full".to_owned(),
            Obstacle::Uninformed => "has not heard of this step".to_owned(),
            Obstacle::CutOff(others) => format!("no connection to {}", others.join(", ")),
        }
    }

    /// The cause, and what helps.
    pub(super) fn sentence(&self, member: MemberNumber) -> String {
        const ABORT: &str = "or give the change up with `clockwise cluster abort`";
        const NETWORK: &str = "If that lasts, check the peer ports and the cluster secret";
        match self {
            Obstacle::Silent(why) => format!("{member} does not answer: {why}. Start it, {ABORT}"),
            Obstacle::DiskFull => {
                format!("the disk of {member} is full, and takes no more data. Make room there, {ABORT}")
            }
            Obstacle::Uninformed => format!("{member} has not heard of this step of the change. {NETWORK}"),
            Obstacle::CutOff(_) => format!("{member} has {}. {NETWORK}", self.brief()),
        }
    }
}
