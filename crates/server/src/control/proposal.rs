//! Changes of the layout that somebody wants, on their way to the control thread.

use crate::shared::{Proposal, Shared};
use clockwise_core::{ids::MemberNumber, layout::Layout, layout_log::LayoutChange};
use clockwise_wire::command::ChangeCommand;
use std::io;

impl Proposal {
    /// Proposes the change with `propose`, and passes the answer on.
    pub(crate) fn make(
        self,
        shared: &Shared,
        propose: impl FnOnce(LayoutChange) -> io::Result<Result<(), String>>,
    ) -> io::Result<()> {
        let told = |result: &io::Result<Result<(), String>>| match result {
            Ok(told) => told.clone(),
            Err(error) => Err(error.to_string()),
        };
        let result = match self {
            Proposal::Thread(change, reply) => {
                let result = propose(change);
                // The thread may have given up.
                let _ = reply.try_send(told(&result));
                result
            }
            Proposal::Client(command, to) => {
                let result = read(command, shared).map_or_else(|why| Ok(Err(why)), propose);
                to.say(shared, told(&result).map(|()| "OK".to_owned()));
                result
            }
        };
        result.map(|_| ())
    }
}

/// Fails unless the versions of all members but the dead ones know the change.
fn all_can(shared: &Shared, dead: &[MemberNumber]) -> Result<(), String> {
    let record = shared.record();
    let counts = |member| {
        !dead.contains(&member) && record.as_ref().is_some_and(|record| record.member(member).is_some())
    };
    shared.membership().may_change_layout(&counts, &|member| runs(shared, member))
}

fn runs(shared: &Shared, member: MemberNumber) -> bool {
    let own = shared.record().and_then(|record| Some(record.by_node(shared.node)?.number));
    own == Some(member) || shared.topology().is_some_and(|topology| topology.is_live(member))
}

fn read(command: ChangeCommand, shared: &Shared) -> Result<LayoutChange, String> {
    match command {
        ChangeCommand::Begin { on, layout, dead } => {
            let layout = Layout::decode(layout).map_err(|_| "the layout is malformed".to_owned())?;
            if shared.layout().is_some_and(|own| own.spec().cluster != layout.spec().cluster) {
                return Err("the layout is that of another cluster".to_owned());
            }
            let unknown = |number: &&MemberNumber| layout.member(**number).is_some();
            if let Some(number) = dead.iter().find(unknown) {
                return Err(format!("{number} is named as dead, but stays a member"));
            }
            all_can(shared, &dead)?;
            Ok(LayoutChange::Begin { on, wanted: layout.spec().clone(), dead })
        }
        ChangeCommand::Abort { on } => Ok(LayoutChange::GiveUp { on }),
        ChangeCommand::Recover { on, lost } => {
            if let Some(member) = lost.iter().find(|member| runs(shared, **member)) {
                return Err(format!("{member} runs: it is not lost"));
            }
            let members = shared.record().map(|record| record.members()).unwrap_or_default();
            let left = members.iter().filter(|member| !lost.contains(member)).count();
            if left > members.len() / 2 {
                return Err("more than half of the members are left: they can decide a change".to_owned());
            }
            Ok(LayoutChange::Recover { on, lost })
        }
        ChangeCommand::Renew { on, member, node } => {
            // A server whose id is taken away serves nothing any more.
            if runs(shared, member) {
                return Err(format!("{member} runs: its disk is not lost"));
            }
            all_can(shared, &[member])?;
            Ok(LayoutChange::Renew { on, member, node })
        }
        ChangeCommand::Pace { .. } | ChangeCommand::Status => Err("this proposes no change".to_owned()),
    }
}
