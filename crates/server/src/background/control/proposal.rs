//! Decodes and checks the layouts and changes that operators send.

use crate::state::Shared;
use bytes::Bytes;
use clockwise_commands::LayoutCommand;
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutChange,
    placement::layout::{Layout, LayoutError},
};

pub(super) fn decode_layout(bytes: Bytes) -> Result<Layout, String> {
    Layout::decode(bytes).map_err(|why| match why {
        LayoutError::BadBytes => "the layout is malformed".to_owned(),
        why => format!("the layout is malformed: {why}"),
    })
}

fn is_running(shared: &Shared, member: MemberNumber) -> bool {
    let own = shared.record().and_then(|record| Some(record.by_node(shared.node)?.number));
    own == Some(member) || shared.topology().is_some_and(|topology| topology.is_live(member))
}

pub(super) fn decode(command: LayoutCommand, shared: &Shared) -> Result<LayoutChange, String> {
    match command {
        LayoutCommand::Begin { on, layout, dead } => {
            let layout = decode_layout(layout)?;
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
