//! Starts the commands that need several requests. Each is a barrier: later commands of the connection wait until it is finished.

use super::handler::{Counted, Handler};
use crate::driver::Requester;
use crate::{
    limits::INFO_COUNT_MS,
    limits::{PREFETCH_KEYS, WATCHED_KEYS},
    redis::{
        connection::{Pending, PendingRun, PendingWait, PendingWork, WaitStep},
        render::{ReplyKind, Report},
        routing::{KeylessCommand, slots_of},
        session::environment,
    },
    state::queues::{CountTargets, Port, Seq},
};
use bytes::Bytes;
use clockwise_admin::reply_error::SNAPSHOT_HAS_NAMESPACES;
use clockwise_commands::{
    Command, CountedKeys, Cursor, FlushScope, KeySelection, Runner, Scan, ScanGoal, Steps,
};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::request::Rejected,
    records::{key::Databases, slot::Slot},
    requests::snapshot::SnapshotQuery,
    shard::Durability,
};
use clockwise_wire::{glob::Pattern, resp::Reply};
use std::sync::Arc;

impl Handler<'_> {
    /// Starts a command that names its keys.
    pub(crate) fn start_many(&mut self, command: Command) {
        let (session, mut first) = (&self.client.session, None);
        let writes =
            if let Command::Steps(steps) = &command { steps.writes() } else { self.metric.is_write() };
        let mut reads = 0;
        match &command {
            Command::Steps(Steps::Watch { .. }) if session.transaction.is_some() => {
                return self.reply(|writer| writer.error("ERR WATCH inside MULTI is not allowed"));
            }
            Command::Steps(Steps::Watch { keys }) if session.watched.len() + keys.len() > WATCHED_KEYS => {
                let text = format!("ERR a connection can watch at most {WATCHED_KEYS} keys");
                return self.reply(|writer| writer.error(&text));
            }
            Command::MultiGet { keys } | Command::Lcs { keys, .. } => {
                keys.iter()
                    .take(PREFETCH_KEYS)
                    .for_each(|key| self.driver.prefetch_key(Slot::of(key), key, false));
                reads = keys.len();
                first = Some(self.driver.shared.client_memory.set_aside(keys.len()))
            }
            _ => {}
        }
        let session = &self.client.session;
        let mut env = environment(session, self.driver);
        env.accepts_lease &= !self.client.read_level().strict;
        let mut runner = Runner::of_command(command, env).expect("the command names its keys");
        runner.reserve(reads);
        let run = PendingRun { first, ..PendingRun::new(runner.watching(&session.watched), writes) };
        self.begin_run(PendingWork::Run, run);
    }

    pub(crate) fn begin_run(&mut self, work: PendingWork, run: PendingRun) {
        let seq = self.begin_barrier(work);
        self.client.runs.start(seq, run);
    }

    /// `DBSIZE`, and the number of keys for `INFO`. On the cluster port, only the slots for which the routing map names
    /// this server are counted, else all.
    pub(crate) fn count_keys(&mut self, report: Option<Report>) {
        if let Some(namespace) = self.client.session.database.namespace() {
            let mut env = environment(&self.client.session, self.driver);
            // Monitoring needs `INFO` most when the owners do not answer.
            if report.is_some() {
                (env.timeout_ms, env.deadline_ms) = (INFO_COUNT_MS, Some(INFO_COUNT_MS));
            }
            let runner = Runner::of_namespace_count(namespace, report.is_some(), env);
            let work = report.map_or(PendingWork::Run, |report| PendingWork::Info(Some(Box::new(report))));
            return self.begin_run(work, PendingRun::new(runner, false));
        }
        // `INFO` describes only this server, so an outdated routing map of the client does not matter.
        if report.is_none()
            && let Err(text) = self.client.routing().check_map(self.driver, KeylessCommand::Count)
        {
            return self.reply(|writer| writer.error(text));
        }
        let me = self.driver.me();
        let only_mine = self.client.port == Port::Cluster;
        let Some(topology) = self.driver.shared.topology() else { return self.refuse(Rejected::NotReady) };
        let mut by_master: SmallMap<MemberNumber, Vec<(Slot, Slot)>> = SmallMap::new();
        let mut ranges = Vec::new();
        for row in topology.map.rows.iter().filter(|row| !only_mine || Some(row.master) == me) {
            by_master.entry(row.master).or_default().push((row.first, row.last));
            ranges.push((row.first, row.last));
        }
        if report.is_none()
            && self.client.read_level().strict
            && let Err(reason) = topology.reaches_majorities(&ranges)
        {
            return self.refuse(reason);
        }
        let (database, permits) = (self.client.session.database, self.driver.shared.admin.look_ahead.clone());
        let counted = report.is_none().then_some(CountedKeys { database, ranges, permits });
        let targets: Arc<CountTargets> = Arc::new(by_master.into_iter().collect());
        let runner = Runner::of_count(counted, environment(&self.client.session, self.driver));
        let work = report.map_or(PendingWork::Run, |report| PendingWork::Info(Some(Box::new(report))));
        self.begin_run(work, PendingRun { targets: Some(targets), ..PendingRun::new(runner, false) });
    }

    /// `CLUSTER COUNTKEYSINSLOT`.
    pub(crate) fn count_slot(&mut self, slot: Slot) {
        let Some(topology) = self.driver.shared.topology() else { return self.refuse(Rejected::NotReady) };
        let targets = Arc::new(vec![(topology.map.row(slot).master, vec![(slot, slot)])]);
        let seq = self.begin(PendingWork::One(ReplyKind::Count(self.client.session.database)));
        self.driver.submit_count(Requester::Client(self.request_part(seq, 0)), slot.cell(), &targets, false);
    }

    /// `CW.SNAPSHOT`.
    pub(crate) fn ask_snapshot(&mut self, query: Box<SnapshotQuery>) {
        // A snapshot has all keyspaces of its slots, and a page does not say whose it is.
        let namespaces = &self.driver.shared.policy.current().namespaces;
        let backup = clockwise_wire::resp::Args::from_slices(&[b"cw.backup"]);
        if !(namespaces.is_empty() && namespaces.removed().is_empty())
            && self.client.session.login.user().check(&backup).is_err()
        {
            return self.reply(|writer| writer.error(SNAPSHOT_HAS_NAMESPACES));
        }
        let seq = self.begin_barrier(PendingWork::One(ReplyKind::Snapshot));
        self.driver.submit_snapshot(Requester::Client(self.request_part(seq, 0)), query);
    }

    /// `SCAN`.
    pub(crate) fn scan(&mut self, scan: Scan) {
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
    pub(crate) fn start_scan(&mut self, goal: ScanGoal, from: Cursor, pattern: Option<Bytes>) {
        let (ranges, part) = match slots_of(self.client.routing(), self.driver, goal, from) {
            Ok(slots) => slots,
            Err(text) => return self.reply(|writer| writer.error(&text)),
        };
        let is_all = matches!(goal, ScanGoal::DeleteAll | ScanGoal::List(..));
        let database = self.client.session.database;
        match goal {
            ScanGoal::Delete => {
                self.client.record_flush(self.driver, FlushScope::Database(database.number()))
            }
            ScanGoal::DeleteAll => self.client.record_flush(self.driver, FlushScope::All),
            _ => {}
        }
        let databases = if is_all { Databases::All(database.namespace()) } else { Databases::One(database) };
        let (session, permits) = (&self.client.session, &self.driver.shared.admin.look_ahead);
        let selection = KeySelection {
            ranges,
            databases,
            pattern: pattern.map(Pattern::new),
            rights: Box::new(session.login.keys()),
        };
        let runner = Runner::of_scan(
            goal,
            selection,
            Cursor { part, ..from },
            permits,
            environment(session, self.driver),
        );
        self.begin_run(
            PendingWork::Run,
            PendingRun::new(runner, matches!(goal, ScanGoal::Delete | ScanGoal::DeleteAll)),
        );
    }

    /// Starts a `WAIT` or `WAITAOF`. All commands before it are finished.
    pub(crate) fn wait(&mut self, local: Option<bool>, replicas: u64, timeout_ms: u64) {
        if local.is_some() && self.driver.shared.settings.durability == Durability::Periodic {
            // No owner reports its later sync, so no copy is ever known to be on a disk.
            return self.reply(|writer| match (local, replicas) {
                (Some(false), 0) => writer.reply(&Reply::Array(vec![Reply::Integer(0); 2])),
                _ => writer.error("ERR WAITAOF needs the setting durability = sync"),
            });
        }
        let wait = PendingWait::new(local, replicas, timeout_ms, self.driver.reading.now.mono_ms);
        let seq = self.begin_barrier(PendingWork::Wait(Box::new(wait)));
        if !self.poll_wait(seq) {
            self.queues.waits.push((self.connection, seq));
        }
        self.driver.metrics.traffic.blocked.set(self.queues.waits.len() as u64);
    }

    /// Answers the `WAIT` at `seq`, or reads again. Returns whether it is answered, now or earlier.
    pub(crate) fn poll_wait(&mut self, seq: Seq) -> bool {
        let (client, driver) = (&mut *self.client, &*self.driver);
        let Some(Pending { work: PendingWork::Wait(wait), .. }) = client.replies.get_mut(seq) else {
            return true;
        };
        match wait.poll(&client.written, driver, driver.is_stopping() || client.lifecycle.has_hung_up()) {
            WaitStep::Answer(replicas) => {
                let reply = wait.reply(&client.written, replicas);
                self.finish_with(seq, Counted::Done, |writer| writer.reply(&reply));
                return true;
            }
            WaitStep::Read(copies) => {
                let env = environment(&client.session, driver);
                let runner = wait.read(&client.written, copies, env, driver.reading.now.mono_ms);
                client.runs.start(seq, PendingRun::new(runner, false));
            }
            WaitStep::Nothing => {}
        }
        false
    }
}
