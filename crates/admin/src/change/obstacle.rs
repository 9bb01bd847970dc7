//! What keeps a member from doing its part of a change. Does no I/O.

use crate::{
    error::{Error, ErrorKind, Result},
    members::Answers,
    view::ChangeView,
};
use clockwise_core::{ids::MemberNumber, layout_log::LayoutRecord};
use std::collections::BTreeMap;

/// Why a member may not get on with its part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// It does not answer, for this reason.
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
        // A member that answers nobody is named once, and not again for each that misses it.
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

    /// Whether the member certainly gets nothing done, so that no time can be promised. A member that lacks one connection
    /// may copy from others.
    pub(super) fn stops_work(&self) -> bool {
        !matches!(self, Obstacle::CutOff(_))
    }

    /// A few words, for the line of progress.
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
