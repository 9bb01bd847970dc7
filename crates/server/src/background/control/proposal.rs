//! Checks a proposed layout change on the control thread, and answers the proposer.

use crate::{
    state::Shared,
    state::queues::{InstallError, Proposal},
};
use clockwise_commands::LayoutCommand;
use clockwise_core::{
    base::ids::MemberNumber, membership::layout_log::LayoutChange, placement::layout::Layout,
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
            Ok(LayoutChange::Renew { on, member, node })
        }
        LayoutCommand::Pace { .. } | LayoutCommand::Status => Err("this proposes no change".to_owned()),
    }
}
