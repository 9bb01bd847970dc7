//! Proposes a change, or gives one up, and finds out what was decided.

use super::target_layout::Wanted;
use crate::{client::ClientError, hex::hex, members::Members, view::AGAIN_SOON};
use clockwise_core::{
    ids::{Epoch, MemberNumber, NodeId},
    layout::{Layout, LayoutSpec, Member},
    layout_log::{LayoutRecord, Stage},
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait for a decision.
const DECISION: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);

const PLAN_AGAIN: &str = "another change was decided in the meantime: plan again";

/// Whether a layout has these contents. Epochs do not matter, nor do node ids: a member that has lost its disk gets a
/// new one, also during a change.
fn is(layout: &Layout, wanted: &LayoutSpec) -> bool {
    let plain = |spec: &LayoutSpec| {
        let members = spec.members.iter().map(|member| Member { node: NodeId([0; 20]), ..member.clone() });
        LayoutSpec { epoch: Epoch(0), members: members.collect(), ..spec.clone() }
    };
    plain(layout.spec()) == plain(wanted)
}

/// Whether a change to this layout is under way or complete.
pub fn leads_to(record: &LayoutRecord, wanted: &LayoutSpec) -> bool {
    record.next().map_or_else(|| is(record.layout(), wanted), |next| is(&next.layout, wanted))
}

/// Has the members decide that a planned change begins.
pub fn begin(members: &mut Members, on: Epoch, wanted: &Wanted) -> Result<(), String> {
    let views = members.look();
    if members.record.epoch() != on {
        return if leads_to(&members.record, &wanted.spec) { Ok(()) } else { Err(PLAN_AGAIN.to_owned()) };
    }
    prepare_new(members, wanted, views.values().flatten().filter_map(|view| view.pace).min())?;
    let layout = Layout::new(LayoutSpec { epoch: on, ..wanted.spec.clone() });
    let layout = hex(&layout.map_err(|error| error.to_string())?.encode());
    let on_text = on.0.to_string();
    let dead: Vec<String> = wanted.dead.iter().map(|member| member.0.to_string()).collect();
    let mut command: Vec<&[u8]> = vec![b"CW.CHANGE", b"BEGIN", on_text.as_bytes(), layout.as_bytes()];
    if !dead.is_empty() {
        command.push(b"DEAD");
        command.extend(dead.iter().map(|number| number.as_bytes()));
    }
    let end = Instant::now() + DECISION;
    while let Err(why) = ask_one(members, &command) {
        // Servers that have just started do not know all others yet.
        if !why.ends_with(AGAIN_SOON) || Instant::now() > end {
            return Err(why);
        }
        sleep(POLL);
    }
    wait(members, on)?;
    if leads_to(&members.record, &wanted.spec) { Ok(()) } else { Err(PLAN_AGAIN.to_owned()) }
}

/// Has the others decide the node id of the folder that replaces the lost one of a member.
pub fn renew(members: &mut Members, member: MemberNumber, node: NodeId) -> Result<(), String> {
    let (number, node_text) = (member.0.to_string(), node.to_string());
    let end = Instant::now() + DECISION;
    loop {
        members.look();
        let on = members.record.epoch();
        let on_text = on.0.to_string();
        let command: [&[u8]; 5] =
            [b"CW.CHANGE", b"RENEW", on_text.as_bytes(), number.as_bytes(), node_text.as_bytes()];
        let decided = ask_one(members, &command).and_then(|()| wait(members, on));
        match members.record.member(member) {
            None => return Err(format!("{member} is no member any more")),
            Some(it) if it.node == node => return Ok(()),
            // Another record was decided first.
            Some(_) if Instant::now() > end => {
                return Err(decided.err().unwrap_or_else(|| "the cluster changes: try again".to_owned()));
            }
            Some(_) => sleep(POLL),
        }
    }
}

/// Checks that the new servers are still those of the plan, and tells them the limit on copying that the members have.
fn prepare_new(members: &Members, wanted: &Wanted, pace: Option<u64>) -> Result<(), String> {
    let is_new = |member: &&Member| members.record.member(member.number).is_none();
    for member in wanted.spec.members.iter().filter(is_new) {
        let told = match (members.connect_new(member), pace) {
            (Err(ClientError::WrongServer(why)), _) => {
                return Err(format!(
                    "the new server {} is not the one of the plan: {why}; plan again",
                    member.number
                ));
            }
            (client, Some(pace)) => client
                .and_then(|mut client| client.call(&[b"CW.CHANGE", b"PACE", pace.to_string().as_bytes()])),
            // The members may reach an advertised address that this machine does not.
            (_, None) => continue,
        };
        told.map_err(|error| {
            format!("the new server {} does not take the limit on copying: {error}", member.number)
        })?;
    }
    Ok(())
}

/// Has the members decide to give up the change that is under way. Everything stays as it was before.
pub fn give_up(members: &mut Members) -> Result<(), String> {
    members.look();
    let Some(next) = members.record.next() else { return Err("no change is under way".to_owned()) };
    let (before, after) = (members.record.layout().spec().clone(), next.layout.spec().clone());
    let end = Instant::now() + DECISION;
    loop {
        let on = members.record.epoch();
        let said = ask_one(members, &[b"CW.CHANGE", b"ABORT", on.0.to_string().as_bytes()]);
        // If the next step was decided first, that one is given up.
        let decided = said.and_then(|()| wait(members, on));
        members.look();
        match members.record.stage() {
            Stage::Stable if is(members.record.layout(), &before) && members.record.epoch() > on => {
                return Ok(());
            }
            Stage::Stable if is(members.record.layout(), &after) => {
                return Err("the change was complete before it could be given up".to_owned());
            }
            _ if !leads_to(&members.record, &after) => return Err(PLAN_AGAIN.to_owned()),
            _ if Instant::now() > end => {
                return Err(decided.err().unwrap_or_else(|| "the change goes on: try again".to_owned()));
            }
            _ => sleep(POLL),
        }
    }
}

/// Sends a proposal to the server on the command line, or to another member if that one cannot make it.
fn ask_one(members: &Members, command: &[&[u8]]) -> Result<(), String> {
    let voters: Vec<MemberNumber> = members.record.members();
    let stays = |member: &&MemberNumber| !members.record.leaves(**member);
    let others =
        voters.iter().filter(stays).map(|member| (members.address(*member), members.connect(*member)));
    let mut refused = None;
    for (place, client) in std::iter::once((members.asked.clone(), members.connect_asked())).chain(others) {
        match client.and_then(|mut client| client.call(command)) {
            Ok(_) => return Ok(()),
            // Newer servers name all members that run such a version.
            Err(ClientError::Refused(text)) if text.contains("unknown command") => {
                refused = refused.or(Some(format!("{place} runs a version that cannot do this: upgrade it")));
            }
            // A server that is behind, or no member, says so about itself: others may know better.
            Err(ClientError::Refused(text)) => {
                refused = Some(text.strip_prefix("ERR ").unwrap_or(&text).to_owned());
            }
            Err(error) => refused = refused.or_else(|| Some(error.to_string())),
        }
    }
    Err(refused.unwrap_or_else(|| "no member answers".to_owned()))
}

/// Waits until the record after this epoch is decided.
pub fn wait(members: &mut Members, on: Epoch) -> Result<(), String> {
    let end = Instant::now() + DECISION;
    while members.record.epoch() <= on {
        if Instant::now() > end {
            return Err("more than half of the members must agree, and they have not yet: see `clockwise status`. The \
                        change may still begin"
                .to_owned());
        }
        sleep(POLL);
        members.look();
    }
    Ok(())
}
