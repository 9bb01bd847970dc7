//! `cluster recover`: goes on without a majority of the members that is gone for good. No member can decide that, so the
//! operator must be sure that none of the lost servers serves again.

use super::{Failed, Told};
use clap::Args;
use clockwise_admin::{
    change::{names, propose},
    members::{Members, STRANGER},
};
use clockwise_core::{ids::MemberNumber, layout_log::LayoutRecord, slot::Slot};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait until a server works under the new layout.
const ENTERS: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);
/// Ranges of slots that are printed. With `--json` there are all.
const SHOWN: usize = 20;

/// Flags of `cluster recover`.
#[derive(Args)]
#[command(
    after_help = "Start the lost servers instead, if there is any way. Those that do not answer are shut out for ever. If they \
                        are only out of reach, they go on without this server, and lose what they have taken when they meet \
                        it again: switch them off first."
)]
pub(super) struct Recover {
    /// Yes, the servers that do not answer are gone for good, with the writes that only they had
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    told: Told,
}

/// What may be lost with some members.
#[derive(Debug, Default)]
struct Loss {
    /// Slots without any owner left. They begin empty, or with what a change of the layout had copied.
    gone: Vec<Slot>,
    /// Slots that have lost so many owners that a quorum of them may have taken a write alone.
    doubtful: Vec<Slot>,
}

impl Loss {
    fn of(record: &LayoutRecord, lost: &[MemberNumber]) -> Loss {
        let mut loss = Loss::default();
        let layout = record.recovered_from(lost);
        for slot in Slot::all() {
            let owners = layout.owners(slot);
            let left = owners.iter().filter(|owner| !lost.contains(owner)).count();
            match () {
                () if left == 0 => loss.gone.push(slot),
                () if owners.len() - left > owners.len() / 2 => loss.doubtful.push(slot),
                () => {}
            }
        }
        loss
    }

    fn view(&self) -> Value {
        json!({ "slots_gone": ranges(&self.gone), "slots_in_doubt": ranges(&self.doubtful) })
    }

    fn page(&self) -> String {
        let line = |slots: &[Slot], what: &str| match slots.len() {
            0 => String::new(),
            count => format!("\n{count} slots {what}: {}", shortened(&ranges(slots))),
        };
        let gone = line(&self.gone, "have no owner left, and all their data is lost");
        let doubtful = line(&self.doubtful, "may have lost their latest writes");
        if self.gone.is_empty() && self.doubtful.is_empty() {
            return "\nno slot has lost a quorum of its owners: lost are only writes that fewer owners had"
                .to_owned();
        }
        gone + &doubtful
    }
}

/// Slots as ranges: `5`, `7-9`.
fn ranges(slots: &[Slot]) -> Vec<String> {
    let numbers: Vec<u16> = slots.iter().map(|slot| slot.number()).collect();
    let runs = numbers.chunk_by(|one, next| one + 1 == *next);
    let shown = |run: &[u16]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    runs.map(shown).collect()
}

fn shortened(ranges: &[String]) -> String {
    let more = ranges.len().saturating_sub(SHOWN);
    let more = if more > 0 { format!(" and {more} more ranges: --json names all") } else { String::new() };
    ranges[..ranges.len().min(SHOWN)].join(", ") + &more
}

impl Recover {
    pub(super) fn run(self) -> Result<(), Failed> {
        let mut members = self.told.server.members()?;
        let views = members.look();
        let record = members.record.clone();
        let answers = |member: &MemberNumber| matches!(views.get(member), Some(Ok(_)));
        let everyone = record.everyone().into_iter().map(|member| member.number);
        let lost: Vec<MemberNumber> = everyone.filter(|member| !answers(member)).collect();
        let voters = record.members();
        let left = voters.iter().filter(|member| !lost.contains(member)).count();
        if left > voters.len() / 2 {
            return Err(format!(
                "{left} of the {} members answer, and more than half can change the cluster: see `clockwise cluster plan \
                 --remove`",
                voters.len()
            )
            .into());
        }
        let loss = Loss::of(&record, &lost);
        if !self.accept_loss {
            if self.told.json {
                self.told.say(loss.view(), String::new)?;
            }
            let reasons = views.iter().filter_map(|(member, view)| Some((member, view.as_ref().err()?)));
            let strangers: String = reasons
                .filter(|(_, why)| why.starts_with(STRANGER))
                .map(|(member, why)| {
                    format!("\n{member}: {why}. It can go on running: nothing is changed there")
                })
                .collect();
            return Err(format!(
                "{} do not answer. Switch them off, and say --accept-loss to go on without them for ever{strangers}{}",
                names(lost.iter()),
                loss.page()
            )
            .into());
        }
        recover(&mut members, &lost)?;
        let epoch = members.record.epoch().0;
        let members_left = |member: &MemberNumber| members.record.member(*member).is_some();
        let shut_out: Vec<MemberNumber> =
            record.everyone().iter().map(|member| member.number).filter(|it| !members_left(it)).collect();
        let mut told = loss.view();
        told["epoch"] = epoch.into();
        told["lost_members"] = shut_out.iter().map(ToString::to_string).collect();
        self.told.say(told, || {
            format!(
                "epoch {epoch}: the cluster goes on without {}, which must not be started again{}\nsome slots answer only when \
                 they are copied: see `clockwise status`",
                names(shut_out.iter()),
                loss.page()
            )
        })?;
        accept(&mut members, &record, &loss.gone)
    }
}

/// Tells one server that has the newest layout. It tells the others.
fn recover(members: &mut Members, lost: &[MemberNumber]) -> Result<(), Failed> {
    let on = members.record.epoch();
    let views = members.look();
    let knows = views.iter().find(|(_, view)| view.as_ref().is_ok_and(|view| view.epoch == on.0));
    let (server, _) = knows.ok_or("the cluster changes: try again")?;
    let words: Vec<String> =
        [on.0].into_iter().chain(lost.iter().map(|it| u64::from(it.0))).map(|it| it.to_string()).collect();
    let mut command: Vec<&[u8]> = vec![b"CW.CHANGE", b"RECOVER"];
    command.extend(words.iter().map(|word| word.as_bytes()));
    members.connect(*server)?.call(&command)?;
    propose::wait(members, on)?;
    if members.record.everyone().iter().any(|member| lost.contains(&member.number)) {
        return Err("another change was decided in the meantime: try again".into());
    }
    Ok(())
}

/// Has one owner of each slot go on with what it has: one that held the slot for a change of the layout, or else the first.
fn accept(members: &mut Members, before: &LayoutRecord, gone: &[Slot]) -> Result<(), Failed> {
    let mut by_owner: BTreeMap<MemberNumber, Vec<Slot>> = BTreeMap::new();
    for &slot in gone {
        let owners = members.record.layout().owners(slot);
        let held = owners.iter().find(|owner| before.holders(slot).contains(owner));
        by_owner.entry(*held.unwrap_or(&owners[0])).or_default().push(slot);
    }
    let (epoch, end) = (members.record.epoch(), Instant::now() + ENTERS);
    for (owner, slots) in by_owner {
        while !members
            .look()
            .get(&owner)
            .is_some_and(|view| view.as_ref().is_ok_and(|it| it.epoch >= epoch.0))
        {
            if Instant::now() > end {
                return Err(format!(
                    "{owner} does not follow. When it does, run `clockwise force-complete SLOT --accept-loss` there for each \
                     of these slots: {}",
                    ranges(&slots).join(", ")
                )
                .into());
            }
            sleep(POLL);
        }
        let mut client = members.connect(owner)?;
        let numbers: Vec<String> = slots.iter().map(|slot| slot.number().to_string()).collect();
        let mut command: Vec<&[u8]> = vec![b"CW.FORCE-COMPLETE"];
        command.extend(numbers.iter().map(|number| number.as_bytes()));
        client.call(&command)?;
    }
    Ok(())
}
