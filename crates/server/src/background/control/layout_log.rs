//! The layout log on this server, as part of the control thread: makes votes and records durable, has all shards
//! work under a new record, and passes messages between `LayoutLog` and the peers.

use crate::{
    folder::{Folder, VOTE},
    limits::LINK_LEAVES_MS,
    state::{Shared, cluster::policy::PolicyEvent, queues::ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    membership::layout_log::{LayoutChange, LayoutLog, LayoutLogOut, LayoutMessage, LayoutRecord, Vote},
};
use clockwise_policy::PolicyRecord;
use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

/// Runs the layout log of `core` against the data folder.
pub(super) struct LayoutLogHost {
    shared: Arc<Shared>,
    /// `None` until the server has a layout.
    chain: Option<LayoutLog>,
    /// The epoch of the record that the shards are changing to.
    entering: Option<Epoch>,
    /// When this server entered a record in which it is no longer a member.
    left: Option<Instant>,
    /// When the last proposal or message about the layout arrived.
    active_at: Option<Instant>,
}

/// A ballot may go on for this long without a message, and needs ticks meanwhile.
const BALLOT_ACTIVITY: Duration = Duration::from_secs(60);

/// A server that has left the cluster still forwards requests for at least this long.
const LEAVE_GRACE: Duration = Duration::from_millis(LINK_LEAVES_MS / 2);

impl LayoutLogHost {
    pub(super) fn new(shared: Arc<Shared>) -> LayoutLogHost {
        LayoutLogHost { shared, chain: None, entering: None, left: None, active_at: None }
    }

    /// Rebuilds the state machine from the record and the vote on disk.
    fn begin(&mut self, folder: &Folder) {
        self.entering = None;
        self.chain = folder.record.clone().and_then(|newest| {
            let me = newest.by_node(self.shared.node)?.number;
            // Without randomness competing proposers may preempt each other for longer.
            let seed = getrandom::u64().unwrap_or(0);
            let vote = folder.vote().map(|stored| stored.map(Vote::decode).transpose());
            let damaged = !matches!(vote, Ok(Ok(_)));
            let vote = vote.ok().and_then(Result::ok).flatten();
            let mut chain = LayoutLog::new(me, newest, vote, seed, Bug::None);
            if damaged {
                tracing::warn!("the record `vote` is damaged: this server does not vote on the next layout");
                chain.abstain();
            }
            Some(chain)
        });
    }

    /// Called when the server starts and when it gets its first layout. Resumes with a record that an earlier process
    /// has stored but not entered on all shards.
    pub(super) fn start(&mut self, folder: &mut Folder) -> io::Result<()> {
        self.begin(folder);
        let Some(newest) = self.chain.as_ref().map(|chain| Arc::clone(chain.newest())) else {
            // The members invite no server that they have met.
            return folder.invitation()?.map_or(Ok(()), |record| self.join(record, folder));
        };
        self.shared.layouts.note_entered(newest.epoch());
        if folder.layout_record(newest.epoch()).is_none() {
            // Folders of the first release have only the layout itself. Other servers may ask for its record.
            folder.save_layout_record(&newest)?;
        }
        match folder.layout_record(Epoch(newest.epoch().0 + 1)) {
            Some(record) => self.step(folder, |chain, now_ms, stored| {
                chain.on_message(MemberNumber(0), LayoutMessage::Records(vec![record]), now_ms, stored)
            }),
            None => Ok(()),
        }
    }

    /// Handles the invitation by which a cluster makes this new server a member.
    pub(super) fn join(&mut self, record: Bytes, folder: &mut Folder) -> io::Result<()> {
        let record = LayoutRecord::decode(record).ok().map(Arc::new);
        // A peer may send any bytes, or send them twice.
        let Some(record) = record.filter(|it| it.by_node(self.shared.node).is_some()) else { return Ok(()) };
        if folder.record.is_some() || self.entering.is_some() {
            return Ok(());
        }
        // First, so that no process of a member ever takes the lack of a record for the lack of a policy.
        folder.save_policy(&PolicyRecord::Awaited)?;
        folder.save_layout_record(&record)?;
        self.shared.policy.join();
        tracing::info!(epoch = record.epoch().0, "this server becomes a member of a cluster");
        self.entering = Some(record.epoch());
        self.shared.set_record(Arc::clone(&record));
        self.shared.identity.confirm_if_enough();
        self.shared.mailboxes.broadcast(|| ShardMessage::Joined(Arc::clone(&record)));
        self.shared.policy.send(PolicyEvent::Wake);
        Ok(())
    }

    /// A member reports that this server has left the cluster. If the server did not know that, it serves nothing from
    /// now on, and no process starts on its folder again.
    pub(super) fn on_left(&mut self, by: MemberNumber, folder: &mut Folder) -> io::Result<()> {
        if let Some(chain) = self.chain.as_mut().filter(|chain| chain.has_left()) {
            chain.informed(by);
            return Ok(());
        }
        folder.mark_left()?;
        self.shared.lifecycle.end_left();
        Ok(())
    }

    /// Handles a message from a peer.
    pub(super) fn on_message(
        &mut self,
        from: MemberNumber,
        message: LayoutMessage,
        folder: &mut Folder,
    ) -> io::Result<()> {
        self.active_at = Some(Instant::now());
        self.step(folder, |chain, now_ms, stored| chain.on_message(from, message, now_ms, stored))
    }

    /// Handles the notice that a peer works under a newer layout.
    pub(super) fn peer_has_newer(&mut self, from: MemberNumber, folder: &mut Folder) -> io::Result<()> {
        self.active_at = Some(Instant::now());
        self.step(folder, |chain, now_ms, _| chain.peer_has_newer(from, now_ms))
    }

    /// Proposes a layout change. The inner result tells why the change cannot be proposed.
    pub(super) fn change(
        &mut self,
        change: LayoutChange,
        folder: &mut Folder,
    ) -> io::Result<Result<(), String>> {
        self.active_at = Some(Instant::now());
        let mut reply = Err("this server follows no layout".to_owned());
        self.step(folder, |chain, now_ms, _| {
            let proposed = chain.change(change, now_ms);
            reply = proposed.as_ref().map(|_| ()).map_err(ToString::to_string);
            proposed.unwrap_or_default()
        })?;
        Ok(reply)
    }

    /// Whether no change of the layout is under way or proposed, so that [`LayoutLogHost::poll`] may be called rarely.
    pub(super) fn is_idle(&self) -> bool {
        let is_stable =
            self.chain.as_ref().is_some_and(|chain| chain.newest().next().is_none() && !chain.has_left());
        is_stable && self.entering.is_none() && self.active_at.is_none_or(|at| at.elapsed() > BALLOT_ACTIVITY)
    }

    /// The time until this server proposes the next step of a change.
    pub(super) fn until_advance(&self) -> Option<Duration> {
        let due_ms = self.chain.as_ref().filter(|_| self.entering.is_none())?.advance_ms()?;
        Some(Duration::from_millis(due_ms.saturating_sub(self.shared.clock.read().now.mono_ms) + 1))
    }

    /// Called periodically, and when a shard has switched to a new layout.
    pub(super) fn poll(&mut self, folder: &mut Folder) -> io::Result<()> {
        let newest =
            |shared: &Shared| shared.record().expect("a record is published before the shards enter it");
        if let Some(epoch) = self.entering.filter(|epoch| self.shared.layouts.all_shards_are_at(*epoch)) {
            folder.enter(newest(&self.shared))?;
            self.entering = None;
            self.shared.layouts.note_entered(epoch);
            match &self.chain {
                Some(_) => self.step(folder, |chain, _, _| chain.entered())?,
                // This is the first record of a new member.
                None => self.start(folder)?,
            }
            let record = newest(&self.shared);
            let members = record.layout().spec().members.len();
            tracing::info!(epoch = epoch.0, stage = ?record.stage(), members, "layout installed");
            self.shared.mailboxes[0].post(ShardMessage::Entered(record));
        }
        if let Some(chain) = &mut self.chain {
            for (member, epoch) in self.shared.layouts.reports() {
                chain.reported_ready(member, epoch);
            }
        }
        let is_member = self.shared.record().is_none_or(|record| record.by_node(self.shared.node).is_some());
        if !is_member && self.entering.is_none() {
            let may_stop = self.chain.as_ref().is_none_or(|chain| chain.may_stop());
            let is_over = self.left.get_or_insert_with(Instant::now).elapsed() > LEAVE_GRACE;
            if is_over && may_stop && !self.shared.lifecycle.stopping() {
                folder.mark_left()?;
                tracing::info!("this server has left the cluster: the others have its data, and it stops");
                self.shared.lifecycle.stop();
                return Ok(());
            }
        }
        self.step(folder, |chain, now_ms, _| chain.on_tick(now_ms))
    }

    /// Gives the layout log an input and carries out its effects.
    fn step(
        &mut self,
        folder: &mut Folder,
        input: impl FnOnce(&mut LayoutLog, u64, &dyn Fn(Epoch) -> Option<bytes::Bytes>) -> LayoutLogOut,
    ) -> io::Result<()> {
        let now_ms = self.shared.clock.read().now.mono_ms;
        let Some(chain) = &mut self.chain else { return Ok(()) };
        let out = input(chain, now_ms, &|epoch| folder.layout_record(epoch));
        let done = self.apply_effects(out, folder);
        if done.is_err() {
            // The layout log must not rely on a vote or record that is not on disk.
            self.begin(folder);
        }
        done
    }

    fn apply_effects(&mut self, out: LayoutLogOut, folder: &mut Folder) -> io::Result<()> {
        if let Some(vote) = out.vote {
            folder.save_record(VOTE, &vote)?;
        }
        if let Some(record) = out.enter {
            folder.save_layout_record(&record)?;
            self.entering = Some(record.epoch());
            if let Some(before) = self.shared.record() {
                self.shared.history.note_record(&before, &record, self.shared.clock.read().now.wall_ms);
            }
            self.shared.set_record(Arc::clone(&record));
            self.shared.mailboxes.broadcast(|| ShardMessage::Record(Arc::clone(&record)));
        }
        if let Some(member) = out.conflict {
            tracing::error!(%member, "this member has another layout of the same epoch: stop it and find out why");
        }
        if !out.sends.is_empty() {
            self.shared.mailboxes[0].post(ShardMessage::LayoutLog(out.sends));
        }
        Ok(())
    }
}
