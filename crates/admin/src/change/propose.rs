//! Proposes or aborts a layout change, and finds out what the members have decided. Also sets the rate limit for copying.

use super::target_layout::TargetLayout;
use crate::{
    client::Client,
    error::{Error, ErrorKind, Result, bail, ensure, err},
    hex::hex,
    members::{Answers, Members},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    membership::layout_log::{LayoutRecord, Stage},
    placement::layout::{Layout, LayoutSpec, Member},
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait for a decision.
const DECISION: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);

const PLAN_AGAIN: &str = "another change was decided in the meantime: plan again";

/// Whether `layout` equals `target`, ignoring epochs and node ids. A member that has lost its disk gets a new node id, even
/// during a change.
fn has_contents(layout: &Layout, target: &LayoutSpec) -> bool {
    let plain = |spec: &LayoutSpec| {
        let members = spec.members.iter().map(|member| Member { node: NodeId([0; 20]), ..member.clone() });
        LayoutSpec { epoch: Epoch(0), members: members.collect(), ..spec.clone() }
    };
    plain(layout.spec()) == plain(target)
}

/// Whether a change to this layout is under way or complete.
pub(super) fn leads_to(record: &LayoutRecord, target: &LayoutSpec) -> bool {
    has_contents(record.next().map_or(record.layout(), |next| &next.layout), target)
}

/// Proposes a planned change, and waits until the members have decided to begin it.
pub fn begin(members: &mut Members, target: &TargetLayout) -> Result<()> {
    let (views, on) = (members.refresh(), target.spec.epoch);
    if members.record.epoch() == on {
        prepare_new(members, target, views.values().flatten().filter_map(|view| view.pace).min())?;
        let layout = Layout::new(target.spec.clone()).map_err(|error| err!(Invalid, "{error}"))?;
        let mut command = change_command("BEGIN", on, [hex(&layout.encode())]);
        if !target.dead.is_empty() {
            command.push("DEAD".to_owned());
            command.extend(target.dead.iter().map(|member| member.0.to_string()));
        }
        submit(members, &command)?;
        await_decision(members, on)?;
    }
    ensure!(leads_to(&members.record, &target.spec), Conflict, "{PLAN_AGAIN}");
    Ok(())
}

/// Proposes a new node id for a member that has lost its data folder, and waits until the other members have decided it.
pub(crate) fn renew(members: &mut Members, member: MemberNumber, node: NodeId) -> Result<()> {
    let end = Instant::now() + DECISION;
    loop {
        members.refresh();
        let on = members.record.epoch();
        let command = change_command("RENEW", on, [member.0.to_string(), node.to_string()]);
        let decided = submit(members, &command).and_then(|()| await_decision(members, on));
        match members.record.member(member) {
            None => bail!(Conflict, "{member} is no member any more"),
            Some(current) if current.node == node => return Ok(()),
            // Another record was decided first.
            Some(_) if Instant::now() > end => {
                return decided.and(Err(err!(Conflict, "the cluster changes: try again")));
            }
            Some(_) => sleep(POLL),
        }
    }
}

/// Checks that the new servers still have the node ids in the plan, and gives them the members' rate limit for copying.
fn prepare_new(members: &Members, target: &TargetLayout, pace: Option<u64>) -> Result<()> {
    let is_new = |member: &&Member| members.record.member(member.number).is_none();
    for member in target.spec.members.iter().filter(is_new) {
        let (number, connected) =
            (member.number, members.connect_new(&member.addresses.cluster, member.node));
        if let Some(why) = connected.as_ref().err().filter(|error| error.kind == ErrorKind::WrongServer) {
            bail!(WrongServer, "the new server {number} is not the one of the plan: {why}; plan again");
        }
        // Without a rate limit, a failed connection is no error: the members may reach an address that this machine cannot.
        if pace.is_some() {
            let context = format!("the new server {number} does not take the limit on copying");
            connected
                .and_then(|(mut client, _)| send_pace(&mut client, pace))
                .map_err(|error| error.context(context))?;
        }
    }
    Ok(())
}

/// Proposes to abort the change that is under way, and waits for the decision. The old layout stays.
pub fn abort(members: &mut Members) -> Result<()> {
    members.refresh();
    let Some(next) = members.record.next() else { bail!(Invalid, "no change is under way") };
    let (before, after) = (members.record.layout().spec().clone(), next.layout.spec().clone());
    let end = Instant::now() + DECISION;
    loop {
        let on = members.record.epoch();
        let submitted = submit(members, &change_command("ABORT", on, []));
        // If the next stage was decided first, the next iteration aborts that stage.
        let decided = submitted.and_then(|()| await_decision(members, on));
        members.refresh();
        let record = &members.record;
        let ended_with = |layout| record.stage() == Stage::Stable && has_contents(record.layout(), layout);
        if ended_with(&before) && record.epoch() > on {
            return Ok(());
        }
        ensure!(!ended_with(&after), Conflict, "the change was complete before it could be given up");
        ensure!(leads_to(record, &after), Conflict, "{PLAN_AGAIN}");
        if Instant::now() > end {
            return decided.and(Err(err!(TimedOut, "the change goes on: try again")));
        }
        sleep(POLL);
    }
}

/// A new rate limit for the copying in layout changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PaceChange {
    /// Bytes a second for each server; 0 pauses, `None` is no limit.
    To(Option<u64>),
    /// The limit from before the pause.
    Resume,
}

/// Sets the limit at all members, and returns the limit of each. A member that does not answer keeps its old limit.
pub fn set_pace(members: &mut Members, change: PaceChange) -> Answers<Option<u64>> {
    members.refresh();
    members.each(|client| {
        let pace = match change {
            PaceChange::To(pace) => pace,
            PaceChange::Resume => client.change_status()?.pace_after_pause,
        };
        send_pace(client, pace).map(|()| pace)
    })
}

fn send_pace(client: &mut Client, pace: Option<u64>) -> Result<()> {
    let pace = pace.map_or("NONE".to_owned(), |bytes| bytes.to_string());
    client.call_words(&["CW.CHANGE", "PACE", &pace]).map(drop)
}

/// The words of a proposal for the record after epoch `on`.
pub(super) fn change_command(verb: &str, on: Epoch, rest: impl IntoIterator<Item = String>) -> Vec<String> {
    ["CW.CHANGE".to_owned(), verb.to_owned(), on.0.to_string()].into_iter().chain(rest).collect()
}

/// Sends a proposal to the server that was asked first, or to another member if that server cannot be the proposer.
fn submit(members: &Members, command: &[String]) -> Result<()> {
    let staying = members.record.members().into_iter().filter(|member| !members.record.leaves(*member));
    let others = staying.map(|member| members.connect(member));
    let entry = members.connect_at(&members.entry, None);
    let mut refusal = None;
    for connected in std::iter::once(entry).chain(others) {
        let Err(error) = connected.and_then(|(mut client, _)| client.call_words(command)) else {
            return Ok(());
        };
        refusal = match error.reply() {
            // The server may be behind, or not a member. Another member may accept the proposal.
            Some(reply) => {
                Some(Error { message: reply.strip_prefix("ERR ").unwrap_or(reply).to_owned(), ..error })
            }
            None => refusal.or(Some(error)),
        };
    }
    Err(refusal.expect("the first server was tried"))
}

/// Waits until the record after this epoch is decided.
pub(super) fn await_decision(members: &mut Members, on: Epoch) -> Result<()> {
    let end = Instant::now() + DECISION;
    while members.record.epoch() <= on {
        if Instant::now() > end {
            bail!(
                TimedOut,
                "more than half of the members must agree, and they have not yet: see `clockwise status`. The \
                 change may still begin"
            );
        }
        sleep(POLL);
        members.refresh();
    }
    Ok(())
}
