//! Shard 0 judges the clocks of all servers: it passes the measurements of the other clocks to the server's clock, and
//! sends the judgement to all shards.

use super::ShardState;
use crate::shared::ShardMessage;
use clockwise_core::{
    ids::MemberNumber,
    outbox::Event,
    timekeeper::{Judgement, Standing},
};

impl ShardState {
    /// Judges the clocks, in shard 0 only. Called with each tick.
    pub(super) fn judge_clocks(&mut self) {
        if self.id != 0 {
            return;
        }
        let others = self.core.as_ref().map(|core| {
            let members = core.layout().spec().members.iter();
            members.filter(|it| it.node != self.shared.node).map(|it| it.number).collect::<Vec<_>>()
        });
        let before = self.shared.clock.judgement();
        let pongs = &mut self.outbox.pongs;
        let Some(judgement) = self.shared.clock.judge(pongs, others.as_deref(), self.reading.now) else {
            return;
        };
        self.log_judgement(&before, &judgement);
        self.shared.tell_all(|| ShardMessage::Clocks(judgement.clone()));
    }

    fn log_judgement(&self, before: &Judgement, now: &Judgement) {
        let off_ms = self.shared.clock.status().off_ms;
        if before.standing != now.standing {
            match now.standing {
                Standing::Wrong => {
                    self.metrics.event(Event::OwnClockSkewed);
                    tracing::warn!(
                        off_ms,
                        "this machine's clock is wrong: most other servers agree on another time. This server goes by theirs \
                         and leaves requests to them until its clock is set; is a time service (chrony, ntpd) running?"
                    );
                }
                Standing::Apart => tracing::warn!(
                    off_ms,
                    clocks_ms = ?self.shared.clock.off_ms(),
                    "the servers' clocks differ and no majority agrees: this server keeps the time that it had"
                ),
                Standing::Right if before.standing != Standing::Unknown => {
                    tracing::info!("this machine's clock agrees with those of the other servers again");
                }
                Standing::Right | Standing::Unknown => {}
            }
        }
        let clocks = self.shared.clock.off_ms();
        let off_ms =
            |member: MemberNumber| clocks.iter().find(|(of, _)| *of == member).map(|(_, off_ms)| *off_ms);
        for &member in now.wrong.iter().filter(|member| !before.wrong.contains(member)) {
            self.metrics.event(Event::PeerSkewed(member));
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

    /// Adopts a new judgement of the clocks.
    pub(super) fn on_clocks(&mut self, judgement: Judgement) {
        if let Some(core) = &mut self.core {
            core.on_clocks(judgement);
        }
    }
}
