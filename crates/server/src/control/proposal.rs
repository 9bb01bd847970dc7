//! Checks a proposed layout change on the control thread, and answers the proposer.

use crate::{
    shared::Shared,
    threads::{InstallError, Proposal},
};
use clockwise_commands::LayoutCommand;
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutChange,
    placement::layout::{Layout, Placement},
    protocol::message::ProtocolLevel,
};
use std::io;

impl Proposal {
    /// Proposes the change with `propose`, and passes the answer on.
    pub(super) fn make(
        self,
        shared: &Shared,
        propose: impl FnOnce(LayoutChange) -> io::Result<Result<(), String>>,
    ) -> io::Result<()> {
        let to_answer = |result: &io::Result<Result<(), String>>| match result {
            Ok(answer) => answer.clone(),
            Err(error) => Err(error.to_string()),
        };
        let result = match self {
            Proposal::Thread(change, reply) => {
                let result = propose(change);
                // The requesting thread may have timed out.
                let _ = reply.try_send(to_answer(&result));
                result
            }
            Proposal::Client(command, to) => {
                let result = decode(command, shared).map_or_else(|why| Ok(Err(why)), propose);
                to.send(&shared.mailboxes, to_answer(&result).map(|()| "OK".to_owned()));
                result
            }
        };
        result.map(|_| ())
    }
}

/// Fails unless all members, except the dead ones, run a release that supports layout changes.
fn check_versions(shared: &Shared, dead: &[MemberNumber]) -> Result<(), String> {
    let record = shared.record();
    let counts = |member| {
        !dead.contains(&member) && record.as_ref().is_some_and(|record| record.member(member).is_some())
    };
    shared.membership().may_change_layout(&counts, &|member| is_running(shared, member))
}

/// Fails if a member that is not dead could not read allocated virtual nodes. A planner cannot ask the members that are down.
fn check_allocation(shared: &Shared, dead: &[MemberNumber]) -> Result<(), String> {
    let (members, view) =
        (shared.record().map(|record| record.members()).unwrap_or_default(), shared.membership());
    let is_old = |member: &MemberNumber| {
        !dead.contains(member) && view.level(*member).is_some_and(|it| it < ProtocolLevel::V9)
    };
    match members.into_iter().find(is_old) {
        Some(old) => Err(format!(
            "{old} cannot use allocated virtual nodes, because the version is too old: finish the upgrade first"
        )),
        None => Ok(()),
    }
}

fn is_running(shared: &Shared, member: MemberNumber) -> bool {
    let own = shared.record().and_then(|record| Some(record.by_node(shared.node)?.number));
    own == Some(member) || shared.topology().is_some_and(|topology| topology.is_live(member))
}

fn decode(command: LayoutCommand, shared: &Shared) -> Result<LayoutChange, String> {
    match command {
        LayoutCommand::Begin { on, layout, dead } => {
            let layout = Layout::decode(layout).map_err(|why| InstallError::Malformed(why).to_string())?;
            if shared.layout().is_some_and(|own| own.spec().cluster != layout.spec().cluster) {
                return Err("the layout is that of another cluster".to_owned());
            }
            let unknown = |number: &&MemberNumber| layout.member(**number).is_some();
            if let Some(number) = dead.iter().find(unknown) {
                return Err(format!("{number} is named as dead, but stays a member"));
            }
            check_versions(shared, &dead)?;
            if layout.spec().placement() == Placement::Allocated {
                check_allocation(shared, &dead)?;
            }
            Ok(LayoutChange::Begin { on, wanted: layout.spec().clone(), dead })
        }
        LayoutCommand::Abort { on } => Ok(LayoutChange::GiveUp { on }),
        LayoutCommand::Recover { on, lost } => {
            if let Some(member) = lost.iter().find(|member| is_running(shared, **member)) {
                return Err(format!("{member} runs: it is not lost"));
            }
            let members = shared.record().map(|record| record.members()).unwrap_or_default();
            let left = members.iter().filter(|member| !lost.contains(member)).count();
            if left > members.len() / 2 {
                return Err("more than half of the members are left: they can decide a change".to_owned());
            }
            Ok(LayoutChange::Recover { on, lost })
        }
        LayoutCommand::Renew { on, member, node } => {
            // A running server would stop serving if its node id were replaced.
            if is_running(shared, member) {
                return Err(format!("{member} runs: its disk is not lost"));
            }
            check_versions(shared, &[member])?;
            Ok(LayoutChange::Renew { on, member, node })
        }
        LayoutCommand::Pace { .. } | LayoutCommand::Status => Err("this proposes no change".to_owned()),
    }
}
