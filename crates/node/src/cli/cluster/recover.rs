//! `cluster recover`: continues after the permanent loss of a majority of the members.

use crate::{flags::ReportFlags, out::CommandResult};
use clap::Args;
use clockwise_admin::{
    change::{Recovery, slot_ranges},
    names::listed,
};
use clockwise_core::records::slot::Slot;
use serde_json::json;

/// How many ranges of slots are printed. `--json` prints all.
const SHOWN: usize = 20;

/// Flags of `cluster recover`.
#[derive(Args)]
#[command(
    after_help = "Start the lost servers instead, if there is any way. Those that do not answer are shut out for ever. If they \
                        are only out of reach, they go on without this server, and lose what they have taken when they meet \
                        it again: switch them off first."
)]
pub struct Recover {
    /// Yes, the servers that do not answer are gone for good, with the writes that only they had
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    report: ReportFlags,
}

impl Recover {
    pub(super) fn run(self) -> CommandResult<()> {
        let mut members = self.report.server.members()?;
        let recovery = Recovery::assess(&mut members)?;
        let loss = loss_page(&recovery);
        let mut json = json!({ "slots_gone": slot_ranges(&recovery.gone), "slots_in_doubt": slot_ranges(&recovery.doubtful) });
        if !self.accept_loss {
            if self.report.json {
                self.report.print(json, String::new)?;
            }
            let strangers = recovery.strangers.iter();
            let strangers: String = strangers
                .map(|(member, why)| {
                    format!("\n{member}: {why}. It can go on running: nothing is changed there")
                })
                .collect();
            let lost = listed(&recovery.lost);
            let advice = "Switch them off, and say --accept-loss to go on without them for ever";
            return Err(format!("{lost} do not answer. {advice}{strangers}{loss}").into());
        }
        let shut_out = recovery.shut_out(&mut members)?;
        let epoch = members.record.epoch().0;
        json["epoch"] = epoch.into();
        json["lost_members"] = shut_out.iter().map(ToString::to_string).collect();
        self.report.print(json, || {
            format!(
                "epoch {epoch}: the cluster goes on without {}, which must not be started again{loss}\nsome slots answer only when \
                 they are copied: see `clockwise status`",
                listed(&shut_out)
            )
        })?;
        Ok(recovery.complete_gone_slots(&mut members)?)
    }
}

/// Describes the slots that lose data. Each line starts with a line feed.
fn loss_page(Recovery { gone, doubtful, .. }: &Recovery) -> String {
    if gone.is_empty() && doubtful.is_empty() {
        return "\nno slot has lost a quorum of its owners: lost are only writes that fewer owners had"
            .to_owned();
    }
    let line = |slots: &[Slot], what: &str| match slots.len() {
        0 => String::new(),
        count => format!("\n{count} slots {what}: {}", shortened(&slot_ranges(slots))),
    };
    line(gone, "have no owner left, and all their data is lost")
        + &line(doubtful, "may have lost their latest writes")
}

fn shortened(ranges: &[String]) -> String {
    let more = ranges.len().saturating_sub(SHOWN);
    let more = if more > 0 { format!(" and {more} more ranges: --json names all") } else { String::new() };
    ranges[..ranges.len().min(SHOWN)].join(", ") + &more
}
