//! Durable changes outside the storage engine: layouts, incarnations, clock reservations. One thread owns the data
//! folder's records, so that each change is on disk before any shard learns of it. If the disk is full, the change
//! is retried until it succeeds, and nothing relies on it until then.

mod backup;
mod heap;
mod layout_log;
mod proposal;

use crate::{
    folder::{COPY_LIMIT, Folder, SCALE_PAUSED, WITNESS},
    state::Shared,
    state::cluster::policy::PolicyEvent,
    state::queues::{Control, LayoutRequester, ShardMessage},
};
use backup::Backups;
use bytes::Bytes;
use clockwise_commands::LayoutCommand;
use clockwise_core::{
    limits::HLC_RESERVE_MS, membership::layout_log::LayoutRecord, placement::layout::Layout,
    protocol::outbox::Forgets, time::hlc::Hlc,
};
use clockwise_store::is_full_or_read_only;
use clockwise_wire::resp::Reply;
use heap::HeapTrimmer;
use layout_log::LayoutLogHost;
use std::{
    io,
    mem::discriminant,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Pause before a step is retried after a full disk.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The longest sleep while the thread is idle. The next reservation of the clock wakes the thread earlier.
const IDLE_WAIT: Duration = Duration::from_millis(HLC_RESERVE_MS);
/// The action that error messages name when the layout log gets a disk error.
const CHANGE_LAYOUT: &str = "take part in a change of the layout";

/// Starts the thread. It returns the folder when it ends.
pub(crate) fn start_control_thread(
    shared: &Arc<Shared>,
    folder: Folder,
    steps: Receiver<Control>,
) -> io::Result<JoinHandle<Folder>> {
    let shared = Arc::clone(shared);
    thread::Builder::new().name("control".to_owned()).spawn(move || {
        let _guard = shared.panic_guard("the control thread");
        let backups = Backups::begin(&shared, &folder);
        let mut control = ControlThread {
            chain: LayoutLogHost::new(Arc::clone(&shared)),
            shared,
            folder,
            backups,
            retries: Vec::new(),
            disk_full: false,
            has_started_shards: false,
        };
        if !control.folder.is_of_older_release() {
            control.start_layout_log();
        }
        let mut heap = HeapTrimmer::new(Instant::now());
        loop {
            if control.folder.is_of_older_release() {
                control.follow_upgrade();
            }
            match steps.recv_timeout(control.longest_wait()) {
                Ok(Control::End) | Err(RecvTimeoutError::Disconnected) => break,
                Ok(step) => control.step(step),
                Err(RecvTimeoutError::Timeout) => {}
            }
            control.retry_due();
            control.poll_layout_log();
            control.backups.poll(&control.shared, &control.folder);
            heap.note_policy(control.shared.policy.generation(), Instant::now());
            heap.poll(&control.shared.metrics);
        }
        control.folder
    })
}

struct ControlThread {
    shared: Arc<Shared>,
    folder: Folder,
    backups: Backups,
    chain: LayoutLogHost,
    /// Steps that failed on a full disk, at most one of each kind, with the time of the retry.
    retries: Vec<(Instant, Control)>,
    /// The last step failed on a full disk, and that was logged.
    disk_full: bool,
    /// Only for the folder of an older release: the shards have got the layout.
    has_started_shards: bool,
}

impl Control {
    /// A copy of the step, if it must be retried after a full disk. Installing a layout is not retried, because the
    /// requester gets the error. Nor is marking the folder as outdated, because the server stops anyway.
    fn retry(&self) -> Option<Control> {
        match self {
            Control::Incarnation(incarnation, why) => Some(Control::Incarnation(*incarnation, *why)),
            Control::LoneIncarnation(incarnation) => Some(Control::LoneIncarnation(*incarnation)),
            Control::Witness(bytes) => Some(Control::Witness(bytes.clone())),
            Control::Addresses(known) => Some(Control::Addresses(known.clone())),
            Control::CopyLimit => Some(Control::CopyLimit),
            Control::ScalePause => Some(Control::ScalePause),
            Control::Flushes => Some(Control::Flushes),
            Control::Policy => Some(Control::Policy),
            Control::ReserveClock(up_to) => Some(Control::ReserveClock(*up_to)),
            // The operator or the peer repeats the request.
            Control::ChangeLayout(..)
            | Control::LayoutLog(..)
            | Control::PeerHasNewer(_)
            | Control::Entered
            | Control::Invited(_)
            | Control::Left(_) => None,
            Control::Layout { .. }
            | Control::Backup { .. }
            | Control::BackupMade { .. }
            | Control::BackupDone { .. }
            | Control::Outlived
            | Control::End => None,
        }
    }
}

impl ControlThread {
    fn longest_wait(&self) -> Duration {
        if self.retries.is_empty() && self.chain.is_idle() {
            return IDLE_WAIT;
        }
        self.chain.until_advance().filter(|_| !self.disk_full).unwrap_or(RETRY_PAUSE).min(RETRY_PAUSE)
    }

    fn step(&mut self, step: Control) {
        // A later step of the same kind replaces earlier ones.
        let kind = discriminant(&step);
        self.retries.retain(|(_, earlier)| discriminant(earlier) != kind);
        let retry = step.retry();
        let (action, result) = match step {
            Control::Layout { layout, asker } => ("install a layout", self.install(layout, asker)),
            Control::ChangeLayout(command, asker) => (CHANGE_LAYOUT, self.propose(command, asker)),
            Control::LayoutLog(from, message) => {
                (CHANGE_LAYOUT, self.chain.on_message(from, message, &mut self.folder))
            }
            Control::PeerHasNewer(from) => (CHANGE_LAYOUT, self.chain.peer_has_newer(from, &mut self.folder)),
            // Only wakes the thread, which polls the layout log after every step.
            Control::Entered => return,
            Control::Invited(record) => ("become a member", self.chain.join(record, &mut self.folder)),
            Control::Left(by) => ("leave the cluster", self.chain.on_left(by, &mut self.folder)),
            Control::Incarnation(incarnation, why) => {
                ("take an incarnation", self.take_incarnation(incarnation, why))
            }
            Control::LoneIncarnation(incarnation) => {
                ("take an incarnation", self.take_lone_incarnation(incarnation))
            }
            Control::Outlived => {
                let result = self.folder.mark_outlived();
                self.shared.lifecycle.end_outlived();
                ("note that the folder is old", result)
            }
            Control::Witness(bytes) => ("remember a peer", self.folder.save_record(WITNESS, &bytes)),
            Control::CopyLimit => {
                let limit = self.shared.copy_limit.encode();
                ("keep the limit for copying", self.folder.save_record(COPY_LIMIT, &limit))
            }
            Control::ScalePause => {
                let paused = self.shared.scaling.is_paused();
                ("keep the pause of scaling", self.folder.save_record(SCALE_PAUSED, &[u8::from(paused)]))
            }
            Control::Flushes => {
                ("note a flush", self.folder.save_flushes(&self.shared.history.flushes.take_record()))
            }
            Control::Policy => ("store the users and settings", self.store_policy()),
            Control::Backup { release, to } => {
                return self.backups.on_request(&self.shared, &self.folder, release, to);
            }
            Control::BackupDone { to } => return backup::on_done(&self.shared, to),
            Control::BackupMade { result, to } => {
                return self.backups.on_made(&self.shared, &self.folder, result, to);
            }
            Control::Addresses(known) => match self.folder.save_addresses(&known) {
                Err(error) if !is_full_or_read_only(error.kind()) => {
                    // The next change of an address tries again. Until then, a restarted server may search longer for the others.
                    tracing::warn!(%error, "the addresses of the other servers cannot be written down");
                    return;
                }
                result => ("write down the addresses of the other servers", result),
            },
            Control::ReserveClock(up_to) => ("reserve the clock", self.reserve_clock(up_to)),
            Control::End => unreachable!("the loop of the thread ends on it"),
        };
        self.handle_result(action, result, retry);
    }

    /// Schedules a retry if the disk was full, and stops the server after other errors.
    fn handle_result(&mut self, action: &str, result: io::Result<()>, retry: Option<Control>) {
        match result {
            Ok(()) => self.disk_full = false,
            Err(error) if is_full_or_read_only(error.kind()) => {
                if !std::mem::replace(&mut self.disk_full, true) {
                    tracing::error!(%error, "cannot {action}: it is tried again until the disk takes it");
                }
                if let Some(retry) = retry {
                    self.retries.push((Instant::now() + RETRY_PAUSE, retry));
                }
            }
            Err(error) => self.shared.lifecycle.fail(format!("cannot {action}: {error}")),
        }
    }

    /// A server that is alone may hold the only copy that is left, so it serves reads. It takes no writes, and can still go back.
    fn follow_upgrade(&mut self) {
        if self.shared.identity.has_met_majority() {
            self.end_upgrade();
        } else if self.shared.is_alone() {
            self.start_shards();
        }
    }

    fn start_shards(&mut self) {
        if !std::mem::replace(&mut self.has_started_shards, true) {
            for record in self.folder.records() {
                self.shared.mailboxes.broadcast(|| ShardMessage::Record(Arc::clone(&record)));
            }
        }
    }

    /// Most members run this program, so this server need not go back to an older one.
    fn end_upgrade(&mut self) {
        if let Err(error) = self.folder.raise_format() {
            return self.handle_result("raise the format of the folder", Err(error), None);
        }
        tracing::info!(
            format = self.folder.format.0,
            "the data folder has a new format, which older releases refuse"
        );
        self.shared.lifecycle.set_awaits_upgrade(false);
        self.start_shards();
        self.start_layout_log();
    }

    fn start_layout_log(&mut self) {
        let result = self.chain.start(&mut self.folder);
        self.handle_result(CHANGE_LAYOUT, result, None);
    }

    fn poll_layout_log(&mut self) {
        if let Err(error) = self.chain.poll(&mut self.folder) {
            self.handle_result(CHANGE_LAYOUT, Err(error), None);
        }
    }

    fn retry_due(&mut self) {
        let now = Instant::now();
        let due: Vec<_> = self.retries.extract_if(.., |(at, _)| *at <= now).collect();
        due.into_iter().for_each(|(_, step)| self.step(step));
    }

    /// `done`: what a client gets after a success.
    fn answer(&self, asker: LayoutRequester, result: Result<(), String>, done: Reply) {
        match asker {
            // The requesting thread may have timed out.
            LayoutRequester::Thread(reply) => drop(reply.try_send(result)),
            LayoutRequester::Client(to) => to.send_reply(&self.shared.mailboxes, result.map(|()| done)),
        }
    }

    fn propose(&mut self, command: LayoutCommand, asker: LayoutRequester) -> io::Result<()> {
        let result = match proposal::decode(command, &self.shared) {
            Ok(change) => self.chain.change(change, &mut self.folder),
            Err(why) => Ok(Err(why)),
        };
        let answer = result.as_ref().map_or_else(|error| Err(error.to_string()), Clone::clone);
        self.answer(asker, answer, Reply::Bulk("OK".into()));
        result.map(drop)
    }

    fn install(&mut self, bytes: Bytes, asker: LayoutRequester) -> io::Result<()> {
        let result = match self.check_first(bytes) {
            Ok(Some(layout)) => self.store_first(Arc::new(layout)).map(Ok),
            checked => Ok(checked.map(drop)),
        };
        let failed = |error| Err(format!("the layout could not be made durable: {error}"));
        self.answer(asker, result.as_ref().map_or_else(failed, Clone::clone), Reply::Simple("OK".into()));
        result.map(drop)
    }

    /// Checks the first layout of a new server. `None`: the same layout is installed already. Later layouts are decided by
    /// the members of the cluster.
    fn check_first(&self, bytes: Bytes) -> Result<Option<Layout>, String> {
        let layout = proposal::decode_layout(bytes)?;
        let (new, old) = (layout.spec(), self.folder.record.as_ref().map(|record| record.layout().spec()));
        let why = match old {
            _ if layout.by_node(self.shared.node).is_none() => "this server is not a member of the layout",
            Some(old) if old.cluster != new.cluster => "this server belongs to another cluster",
            Some(old) if old == new => return Ok(None),
            Some(_) => {
                "this server has a layout already; newer ones come from the members of its cluster only"
            }
            None if self.shared.joining.wants_another(&new.cluster) => {
                "this server waits to be added to the cluster of its seeds: use `clockwise cluster plan --add`, or \
                 start it without --seeds"
            }
            None => return Ok(Some(layout)),
        };
        Err(why.to_owned())
    }

    fn store_first(&mut self, layout: Arc<Layout>) -> io::Result<()> {
        let record = Arc::new(LayoutRecord::first(Arc::clone(&layout)));
        self.folder.save_first(&record)?;
        tracing::info!(epoch = layout.epoch().0, members = layout.spec().members.len(), "layout installed");
        self.shared.set_record(Arc::clone(&record));
        self.shared.identity.confirm_if_enough();
        self.shared.mailboxes.broadcast(|| ShardMessage::Record(Arc::clone(&record)));
        self.start_layout_log();
        Ok(())
    }

    fn take_incarnation(&mut self, incarnation: u32, why: Forgets) -> io::Result<()> {
        if incarnation > self.folder.identity.incarnation {
            self.folder.take_incarnation(incarnation)?;
            match why {
                Forgets::Told => tracing::warn!(
                    incarnation,
                    "a peer knew more of this server than it did itself: new incarnation"
                ),
                Forgets::Damaged => tracing::warn!(
                    incarnation,
                    "data is damaged or outdated, and may lack writes of this server: new incarnation"
                ),
                Forgets::Moved => tracing::info!(
                    incarnation,
                    "slots have moved to other servers, as the layout says: new incarnation"
                ),
            }
            self.shared.identity.set_start_state(|start| start.incarnation = incarnation);
        }
        let incarnation = self.folder.identity.incarnation;
        self.shared.mailboxes.broadcast(|| ShardMessage::Incarnation(incarnation));
        Ok(())
    }

    /// Takes an incarnation that no other process can have, because too few others have confirmed this process in time.
    fn take_lone_incarnation(&mut self, incarnation: u32) -> io::Result<()> {
        self.folder.take_incarnation(incarnation)?;
        tracing::warn!(
            incarnation,
            "too few of the other servers answer to confirm this process: new incarnation"
        );
        let incarnation = self.folder.identity.incarnation;
        self.shared.identity.set_start_state(|start| start.incarnation = incarnation);
        self.shared.mailboxes.broadcast(|| ShardMessage::Incarnation(incarnation));
        self.shared.identity.confirmed_alone();
        Ok(())
    }

    fn store_policy(&self) -> io::Result<()> {
        let record = self.shared.policy.record();
        self.folder.save_policy(&record)?;
        self.shared.policy.send(PolicyEvent::Stored(record.version()));
        Ok(())
    }

    fn reserve_clock(&mut self, up_to: Hlc) -> io::Result<()> {
        // Every shard asks at about the same time, so one reservation serves them all.
        if up_to > self.folder.identity.reserved {
            self.folder.reserve_clock(up_to)?;
            self.folder.keep_spare();
        }
        let reserved = self.folder.identity.reserved;
        self.shared.identity.set_start_state(|start| start.clock_reserved = reserved);
        self.shared.mailboxes.broadcast(|| ShardMessage::ClockReserved(reserved));
        Ok(())
    }
}
