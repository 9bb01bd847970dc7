//! Shard 0 judges the clocks of all servers: it passes the measurements of the other clocks to the server's clock, and
//! sends the judgement to all shards.

use crate::{driver::Driver, state::queues::ShardMessage};
use clockwise_core::{
    base::ids::MemberNumber,
    protocol::outbox::Event,
    time::timekeeper::{Judgement, Standing},
};

/// Called with each tick of shard 0.
pub(super) fn judge_clocks(driver: &mut Driver) {
    let before = driver.shared.clock.judgement();
    let Some(judgement) = driver.judge_clocks() else { return };
    log_judgement(driver, &before, &judgement);
    driver.shared.mailboxes.broadcast(|| ShardMessage::Clocks(judgement.clone()));
}

fn log_judgement(driver: &Driver, before: &Judgement, now: &Judgement) {
    let off_ms = driver.shared.clock.status().off_ms;
    if before.standing != now.standing {
        match now.standing {
            Standing::Wrong => {
                driver.metrics.event(Event::OwnClockSkewed);
                tracing::warn!(
                    off_ms,
                    "this machine's clock is wrong: most other servers agree on another time. This server goes by theirs \
                         and leaves requests to them until its clock is set; is a time service (chrony, ntpd) running?"
                );
            }
            Standing::Apart => tracing::warn!(
                off_ms,
                clocks_ms = ?driver.shared.clock.off_ms(),
                "the servers' clocks differ and no majority agrees: this server keeps the time that it had"
            ),
            Standing::Right if before.standing != Standing::Unknown => {
                tracing::info!("this machine's clock agrees with those of the other servers again");
            }
            Standing::Right | Standing::Unknown => {}
        }
    }
    let clocks = driver.shared.clock.off_ms();
    let off_ms =
        |member: MemberNumber| clocks.iter().find(|(of, _)| *of == member).map(|(_, off_ms)| *off_ms);
    for &member in now.wrong.iter().filter(|member| !before.wrong.contains(member)) {
        driver.metrics.event(Event::PeerSkewed(member));
        tracing::warn!(%member, off_ms = off_ms(member), "the clock of this member's machine is wrong");
    }
    for member in before.wrong.iter().filter(|member| !now.wrong.contains(member)) {
        tracing::info!(%member, "the clock of this member's machine is no longer known to be wrong");
    }
    if now.leapt && !before.leapt {
        tracing::warn!(
            "the time has leapt ahead: what has expired by it is hidden, and stays on the disks for an hour in case the \
                 clocks are set back"
        );
    }
}
