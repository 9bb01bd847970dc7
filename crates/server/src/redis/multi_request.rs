//! Drives the commands that need several requests, and passes each outcome to its command.
//!
//! [`Gather`], [`KeyScan`] and [`PendingWait`] hold the state of such a command and decide what comes next. Each of these
//! commands is a barrier: later commands of the connection wait until it is finished.

use super::{
    blocking,
    connection::{Pending, PendingWork, Ready, outcome_bytes},
    gather::{EXPIRING_PARTS, Gather, GatherKind, KeysLeft, Requests},
    handler::{Counted, Handler},
    held,
    info::Report,
    large,
    render::ReplyKind,
    routing::KeylessCommand,
    scan::{KeyScan, KeySelection, ScanContext, ScanGoal, ScanStep, is_page, slots_of},
    set_expire,
    wait::{PendingWait, WaitStep},
    watch::watch_level,
};
use crate::{
    driver::{Admission, WriteIntent},
    shared::{CountTargets, Port, Seq},
};
use bytes::Bytes;
use clockwise_commands::{Cursor, Scan};
use clockwise_core::{
    gossip::ProtocolLevel,
    ids::MemberNumber,
    limits::CELLS,
    request::{Detail, Op, Outcome, Rejected},
    slot::Slot,
};
use clockwise_wire::glob::Pattern;
use std::{collections::BTreeMap, sync::Arc};

impl Handler<'_> {
    /// Passes the outcome of a request to the command at `seq`.
    pub(crate) fn on_outcome(&mut self, seq: Seq, part: u32, mut outcome: Outcome) {
        let wall_ms = self.driver.reading.now.wall_ms;
        let work = self.client.replies.get_mut(seq).map(|pending| &mut pending.work);
        if !matches!(work, Some(PendingWork::Wait(_) | PendingWork::One(ReplyKind::PagedRead(_)))) {
            self.client.written.answered(&outcome);
            if let Outcome::Read(read) = &outcome {
                self.driver.metrics.traffic.looked_up(read.record.plain(wall_ms).is_some());
            }
        }
        let gather = match work {
            // A prefetched page may arrive after its command has ended.
            None => return,
            Some(PendingWork::KeyScan(_)) if is_page(part) => {
                return self.advance_scan(seq, |scan, cx| scan.on_listed(cx, part, outcome));
            }
            Some(PendingWork::Steps(_)) => return self.on_step(seq, outcome),
            Some(PendingWork::Pop(_)) => return blocking::on_outcome(self, seq, outcome),
            Some(PendingWork::One(kind)) if large::is_involved(kind, &outcome, wall_ms) => {
                let Some(last) = large::on_outcome(self, seq, outcome) else { return };
                outcome = last;
                None
            }
            Some(work) => work.gather(),
        };
        let Some(gather) = gather else {
            if part == set_expire::PART {
                set_expire::on_outcome(self, seq, &outcome);
            }
            let bytes = outcome_bytes(&outcome);
            let next = self.client.finish(seq, bytes, |pending| Ready::One(pending, Box::new(outcome)));
            self.render(next);
            return held::release(self, seq);
        };
        gather.answer(part, outcome, wall_ms);
        if gather.is_finished() {
            return self.gathered(seq);
        }
        if gather.waits_for_tick() {
            self.queues.retries.push((self.connection, seq));
        }
        self.start_parts(seq);
        self.account();
    }

    /// Delivers the decision on a queued write: the write may start, or has waited for too long.
    pub(crate) fn on_admission(&mut self, admission: Admission) {
        self.client.admission = admission;
        match self.client.barrier.filter(|&seq| self.gather(seq).is_some()) {
            Some(seq) => self.start_parts(seq),
            None => self.client.wake(),
        }
    }

    /// Continues a command that overload has delayed until this tick.
    pub(super) fn retry(&mut self, seq: Seq) {
        // The connection may have been ended meanwhile.
        let Some(pending) = self.client.replies.get_mut(seq) else { return };
        match &mut pending.work {
            PendingWork::Steps(_) => self.send_step(seq),
            PendingWork::One(_) => large::ask_proposer(self, seq),
            PendingWork::Pop(_) => blocking::push_back(self, seq),
            PendingWork::KeyScan(scan) if scan.requests.is_none() => self.advance_scan(seq, KeyScan::resume),
            work => {
                let Some(gather) = work.gather() else { return };
                gather.resend.wake();
                if gather.is_finished() { self.gathered(seq) } else { self.start_parts(seq) }
            }
        }
    }

    /// Starts a command with one request for each key.
    pub(super) fn start_many(&mut self, kind: GatherKind, keys: KeysLeft, is_write: bool) {
        let level = if is_write { self.client.session.write } else { self.client.session.read };
        let timeout_ms = self.client.session.timeout_ms;
        if self.refuses_level(level) {
            return;
        }
        let requests = Requests { keys, level, timeout_ms };
        let mut gather = Box::new(Gather::new(kind, requests));
        if kind.keeps_values() {
            gather.first = Some(self.driver.shared.client_memory.set_aside(gather.values().len()));
        }
        let seq = self.begin_barrier(PendingWork::Many(gather));
        self.start_parts(seq);
    }

    /// Starts as many requests of a command over several keys as its window allows.
    pub(super) fn start_parts(&mut self, seq: Seq) {
        loop {
            if self.queues.large_gathers.must_wait(self.connection, self.client, seq, self.driver) {
                return;
            }
            let deadline_ms = self.named_deadline_ms(None);
            let Some(gather) = self.gather(seq).filter(|gather| gather.may_start()) else {
                return;
            };
            gather.resend.deadline_ms = deadline_ms;
            let running = gather.running();
            let write = gather.next_write().map(|(key, bytes)| WriteIntent::new(key, bytes, deadline_ms));
            if !self.driver.allows_request(running) {
                return;
            }
            let turn = write.map_or(Admission::Granted(0), |write| self.admit(write));
            if turn == Admission::Queued {
                return;
            }
            let Some(gather) = self.gather(seq) else { return };
            let Some((part, mut request)) = gather.start_next() else { return };
            if turn == Admission::Expired {
                self.driver.reject(self.requester(seq, part), Rejected::Overloaded);
                return;
            }
            self.client.session.note_own(&request.key, &request.op);
            if request.op == Op::Get && self.client.session.watches(&request.key) {
                request.level = watch_level(self.driver, request.level);
            }
            let bytes = self.submit(Detail::Full, seq, part, request);
            if let Some(gather) = self.gather(seq) {
                gather.charge(bytes);
            }
            self.account();
        }
    }

    fn gather(&mut self, seq: Seq) -> Option<&mut Gather> {
        self.client.replies.get_mut(seq)?.work.gather()
    }

    /// Continues or finishes a command after all requests of its `Gather` have ended.
    fn gathered(&mut self, seq: Seq) {
        self.driver.shared.client_memory.gathered(self.client.id);
        let gather = match &mut self.client.replies.get_mut(seq).expect("the caller has its gather").work {
            PendingWork::Wait(wait) => {
                wait.on_reads_ended(&mut self.client.written, self.driver);
                self.poll_wait(seq);
                return;
            }
            PendingWork::KeyScan(_) => return self.advance_scan(seq, KeyScan::on_gathered),
            PendingWork::Many(gather) => gather,
            PendingWork::One(_)
            | PendingWork::ClientList(_)
            | PendingWork::Steps(_)
            | PendingWork::Pop(_) => {
                unreachable!("these have no gather")
            }
        };
        if let Some(report) = gather.report.take() {
            let keys = gather.failure().is_none().then(|| std::mem::take(&mut gather.counts));
            let text = report.finish(self.driver, keys);
            return self.finish_with(seq, Counted::Done, |writer| writer.verbatim(text.as_bytes()));
        }
        let bytes = gather.value_bytes();
        self.client.barrier.take_if(|barrier| *barrier == seq);
        let next = self.client.finish(seq, bytes, Ready::Many);
        self.render(next);
    }

    /// `INFO`. Its last section needs the number of keys.
    pub(super) fn info(&mut self, sections: &[Bytes]) {
        match Report::new(self.driver, self.client, sections) {
            report if report.needs_keys => self.count_keys(Some(report)),
            report => self.reply(|writer| writer.verbatim(report.text.as_bytes())),
        }
    }

    /// `DBSIZE`, and the number of keys for `INFO`. On the cluster port, only the slots for which the routing map names
    /// this server are counted, else all.
    pub(super) fn count_keys(&mut self, report: Option<Report>) {
        // `INFO` describes only this server, so an outdated routing map of the client does not matter.
        if report.is_none()
            && let Err(text) = self.client.check_map(self.driver, KeylessCommand::Count)
        {
            return self.reply(|writer| writer.error(text));
        }
        let me = self.driver.me();
        let only_mine = self.client.port == Port::Cluster;
        let Some(topology) = self.driver.shared.topology() else { return self.refuse(Rejected::NotReady) };
        let mut by_master: BTreeMap<MemberNumber, Vec<(Slot, Slot)>> = BTreeMap::new();
        for row in topology.map.rows.iter().filter(|row| !only_mine || Some(row.master) == me) {
            by_master.entry(row.master).or_default().push((row.first, row.last));
        }
        let targets: Arc<CountTargets> = Arc::new(by_master.into_iter().collect());
        let cells = usize::from(CELLS);
        let counts = if report.is_some() { 2 } else { 1 };
        let mut gather =
            Box::new(Gather::of_started(GatherKind::Sum(self.client.session.database), counts * cells));
        gather.report = report;
        let seq = self.begin_barrier(PendingWork::Many(gather));
        for cell in 0..CELLS {
            for expiring in [false, true].into_iter().take(counts) {
                let part = u32::from(cell) + if expiring { EXPIRING_PARTS } else { 0 };
                self.driver.submit_count(self.requester(seq, part), cell, &targets, expiring);
            }
        }
    }

    /// `CLUSTER COUNTKEYSINSLOT`.
    pub(super) fn count_slot(&mut self, slot: Slot) {
        let Some(topology) = self.driver.shared.topology() else { return self.refuse(Rejected::NotReady) };
        let targets = Arc::new(vec![(topology.map.row(slot).master, vec![(slot, slot)])]);
        let seq = self.begin(PendingWork::One(ReplyKind::Count(self.client.session.database)));
        self.driver.submit_count(self.requester(seq, 0), slot.cell(), &targets, false);
    }

    /// `SCAN`.
    pub(super) fn scan(&mut self, scan: Scan) {
        match scan.from {
            Some(from) => self.start_scan(ScanGoal::Some(scan.count, scan.value_type), from, scan.pattern),
            // The cursor is past the end, or no key has the requested type.
            None => self.reply(|writer| {
                writer.array(2);
                writer.bulk(b"0");
                writer.array(0);
            }),
        }
    }

    /// Starts a command that goes through the keys.
    pub(super) fn start_scan(&mut self, goal: ScanGoal, from: Cursor, pattern: Option<Bytes>) {
        if let Err(text) = self.driver.shared.membership().require(ProtocolLevel::V2, "cannot list its keys")
        {
            return self.reply(|writer| writer.error(&text));
        }
        if self.refuses_level(self.client.session.read) {
            return;
        }
        let (ranges, part) = match slots_of(self.client, self.driver, goal, from) {
            Ok(slots) => slots,
            Err(text) => return self.reply(|writer| writer.error(&text)),
        };
        // Members of older versions have only database 0, and do not know the message that asks for all.
        let is_all = matches!(goal, ScanGoal::DeleteAll | ScanGoal::List(_))
            && self.driver.shared.allows_hidden_keys().is_ok();
        let database = (!is_all).then_some(self.client.session.database);
        let scan = KeyScan::new(
            goal,
            KeySelection {
                database,
                pattern: pattern.map(Pattern::new),
                rights: self.client.session.login.keys(),
            },
            ranges,
            Cursor { part, ..from },
        );
        let seq = self.begin_barrier(PendingWork::KeyScan(Box::new(scan)));
        self.advance_scan(seq, |scan, cx| scan.list_from(cx, from.point));
    }

    /// Passes an input to the scan at `seq`, and carries out the step that the scan returns.
    fn advance_scan(&mut self, seq: Seq, input: impl FnOnce(&mut KeyScan, &mut ScanContext<'_>) -> ScanStep) {
        let deadline_ms = self.named_deadline_ms(None);
        let (session, pending) =
            (&self.client.session, self.client.replies.get_mut(seq).expect("the caller has seen the scan"));
        let PendingWork::KeyScan(scan) = &mut pending.work else {
            unreachable!("the caller has seen the scan")
        };
        let mut cx =
            ScanContext { driver: self.driver, session, connection: self.connection, seq, deadline_ms };
        match input(scan, &mut cx) {
            ScanStep::Wait => self.account(),
            ScanStep::Retry => self.queues.retries.push((self.connection, seq)),
            ScanStep::Gather => self.start_parts(seq),
            ScanStep::Reply(bytes) => {
                let took_us = self.driver.reading.mono_us.saturating_sub(pending.started_us);
                self.driver.shared.admin.slow_log.note(
                    pending.metric,
                    &pending.key,
                    took_us,
                    self.client.remote,
                    &session.name,
                );
                self.finish(seq, Counted::DoneWithTime, bytes);
            }
        }
    }

    /// Starts a `WAIT`. All commands before it are finished.
    pub(super) fn wait(&mut self, replicas: u64, timeout_ms: u64) {
        let wait = PendingWait::new(replicas, timeout_ms, self.driver.reading.now.mono_ms);
        let seq = self.begin_barrier(PendingWork::Wait(Box::new(wait)));
        if !self.poll_wait(seq) {
            self.queues.waits.push((self.connection, seq));
        }
        self.driver.metrics.traffic.blocked.set(self.queues.waits.len() as u64);
    }

    /// Answers a `WAIT`, or reads again. Returns whether it is answered, now or earlier.
    pub(super) fn poll_wait(&mut self, seq: Seq) -> bool {
        let Some(Pending { work: PendingWork::Wait(wait), .. }) = self.client.replies.get_mut(seq) else {
            return true;
        };
        match wait.poll(&self.client.written, self.driver) {
            WaitStep::Answer(replicas) => {
                self.finish_with(seq, Counted::Done, |writer| {
                    writer.integer(i64::try_from(replicas).unwrap_or(i64::MAX))
                });
                return true;
            }
            WaitStep::Read(_) => self.start_parts(seq),
            WaitStep::Nothing => {}
        }
        false
    }
}
