//! Recovers a cluster that has permanently lost a majority of its members. The remaining members cannot decide that, so the
//! operator must be sure that no lost server ever serves again.

use super::propose::{await_decision, change_command};
use crate::{
    error::{Error, ErrorKind, Result, bail, err},
    members::{Members, failures},
    view::ChangeView,
};
use clockwise_core::{base::ids::MemberNumber, membership::layout_log::LayoutRecord, records::slot::Slot};
use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait until a server works under the new layout.
const TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);

/// What is lost if the cluster continues without the members that do not answer.
#[derive(Debug)]
pub struct Recovery {
    before: LayoutRecord,
    /// The members that do not answer.
    pub lost: Vec<MemberNumber>,
    /// The lost members at whose addresses other servers answer.
    pub strangers: Vec<(MemberNumber, Error)>,
    /// Slots with no owner left. They start empty, or with what a layout change had already copied.
    pub gone: Vec<Slot>,
    /// Slots that have lost a quorum of their owners, so an acknowledged write may have existed only on lost members.
    pub doubtful: Vec<Slot>,
}

impl Recovery {
    /// Finds out what is lost, and changes nothing. Fails if a majority answers.
    pub fn assess(members: &mut Members) -> Result<Recovery> {
        let views = members.refresh();
        let before = members.record.clone();
        let everyone = before.everyone().into_iter().map(|member| member.number);
        let lost: Vec<MemberNumber> = everyone.filter(|member| views[member].is_err()).collect();
        let voters = before.members();
        let (left, all) = (voters.iter().filter(|member| !lost.contains(member)).count(), voters.len());
        if left > all / 2 {
            bail!(
                Invalid,
                "{left} of the {all} members answer, and more than half can change the cluster: see `clockwise cluster plan \
                 --remove`"
            );
        }
        let (layout, mut gone, mut doubtful) = (before.recovered_from(&lost), Vec::new(), Vec::new());
        for slot in Slot::all() {
            let owners = layout.owners(slot);
            match owners.iter().filter(|owner| lost.contains(owner)).count() {
                count if count == owners.len() => gone.push(slot),
                count if count > owners.len() / 2 => doubtful.push(slot),
                _ => {}
            }
        }
        let strangers = failures(&views).filter(|(_, why)| why.kind == ErrorKind::WrongServer);
        let strangers = strangers.map(|(member, why)| (member, why.clone())).collect();
        Ok(Recovery { before, lost, strangers, gone, doubtful })
    }

    /// Removes the lost members permanently, through a server that has the newest record. Returns all members that have left.
    pub fn shut_out(&self, members: &mut Members) -> Result<Vec<MemberNumber>> {
        let on = self.before.epoch();
        let views = members.refresh();
        let current = views.iter().find(|(_, view)| view.as_ref().is_ok_and(|view| view.epoch == on.0));
        let (server, _) = current.ok_or_else(|| err!(Conflict, "the cluster changes: try again"))?;
        let command = change_command("RECOVER", on, self.lost.iter().map(|member| member.0.to_string()));
        members.connect(*server)?.0.call_words(&command)?;
        await_decision(members, on)?;
        let has_left = |member: &MemberNumber| members.record.member(*member).is_none();
        if !self.lost.iter().all(has_left) {
            bail!(Conflict, "another change was decided in the meantime: try again");
        }
        Ok(self.before.everyone().iter().map(|member| member.number).filter(has_left).collect())
    }

    /// For each slot with no owner left, forces one new owner to treat its copy as complete: an owner that already held the
    /// slot during a layout change, or else the first owner. Call after [`shut_out`](Recovery::shut_out).
    pub fn complete_gone_slots(&self, members: &mut Members) -> Result<()> {
        let mut by_owner: BTreeMap<MemberNumber, Vec<Slot>> = BTreeMap::new();
        for &slot in &self.gone {
            let owners = members.record.layout().owners(slot);
            let holder = owners.iter().find(|owner| self.before.holders(slot).contains(owner));
            by_owner.entry(*holder.unwrap_or(&owners[0])).or_default().push(slot);
        }
        let (epoch, end) = (members.record.epoch().0, Instant::now() + TIMEOUT);
        let follows = |view: &Result<ChangeView>| view.as_ref().is_ok_and(|view| view.epoch >= epoch);
        for (owner, slots) in by_owner {
            while !members.refresh().get(&owner).is_some_and(follows) {
                if Instant::now() > end {
                    bail!(
                        TimedOut,
                        "{owner} does not follow. When it does, run `clockwise force-complete SLOT --accept-loss` there for each \
                         of these slots: {}",
                        slot_ranges(&slots).join(", ")
                    );
                }
                sleep(POLL);
            }
            let mut command = vec!["CW.FORCE-COMPLETE".to_owned()];
            command.extend(slots.iter().map(|slot| slot.number().to_string()));
            members.connect(owner)?.0.call_words(&command)?;
        }
        Ok(())
    }
}

/// Slots as ranges: `5`, `7-9`.
pub fn slot_ranges(slots: &[Slot]) -> Vec<String> {
    let numbers: Vec<u16> = slots.iter().map(|slot| slot.number()).collect();
    let runs = numbers.chunk_by(|one, next| one + 1 == *next);
    let shown = |run: &[u16]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    runs.map(shown).collect()
}
