//! Commands that name no key: those about the connection, the server and the cluster.

use super::{
    authentication, cluster, config,
    connection::{PendingWork, Session},
    execute::Step,
    handler::{Counted, Handler},
    render::ReplyKind,
    scripts::ScriptRunner,
    users,
};
use crate::{
    process,
    shared::{Control, InstallError, InstallRequester, Port, Proposal, ReplyTo, Seq, ShardMessage},
    status::snapshot,
};
use bytes::Bytes;
use clockwise_commands::{
    AdminCommand, ClusterCommand, ConnectionCommand, LayoutCommand, ScaleCommand, ServerCommand,
    SessionChange, write_help,
};
use clockwise_core::{
    key::Database,
    request::{Level, Rejected},
};
use clockwise_policy::{EditResult, PolicyEdit};
use clockwise_wire::resp::ReplyWriter;
use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

/// `TIME`: the machine's own clock, not the time that versions use.
fn write_time(writer: &mut ReplyWriter<'_>) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    writer.array(2);
    writer.bulk(now.as_secs().to_string().as_bytes());
    writer.bulk(now.subsec_micros().to_string().as_bytes());
}

impl Handler<'_> {
    pub(super) fn connection_command(&mut self, command: ConnectionCommand) -> Step {
        match command {
            ConnectionCommand::Multi => self.begin_transaction(),
            ConnectionCommand::Exec => self.end_transaction(true),
            ConnectionCommand::Discard => self.end_transaction(false),
            ConnectionCommand::Unwatch => {
                self.client.session.watched.clear();
                self.reply(|writer| writer.ok());
            }
            ConnectionCommand::Quit => {
                self.reply(|writer| writer.ok());
                return Step::Close;
            }
            ConnectionCommand::Reset => {
                super::pubsub::leave(self);
                self.client.session = Session::new(&self.driver.shared, self.client.remote);
                self.client
                    .session
                    .login
                    .log_in_by_certificate(&self.driver.shared, self.client.output.transport());
                self.reply(|writer| writer.simple("RESET"));
            }
            ConnectionCommand::Select(database) => {
                self.client.session.database = database;
                self.reply(|writer| writer.ok());
            }
            ConnectionCommand::Hello(hello) => self.hello(hello),
            ConnectionCommand::Auth { user, password } => {
                authentication::auth(self, user.as_deref(), &password)
            }
            ConnectionCommand::Prove(proof) => super::prove::run(self, proof.as_deref()),
            ConnectionCommand::Client(command) => self.client(command),
            ConnectionCommand::Session(change) => self.session(change),
            ConnectionCommand::Wait { replicas, timeout_ms } => self.wait(replicas, timeout_ms),
            ConnectionCommand::ReadOnly => self.reply(|writer| writer.ok()),
        }
        Step::Taken
    }

    pub(super) fn server_command(&mut self, command: ServerCommand) {
        match command {
            ServerCommand::Time => self.reply(write_time),
            ServerCommand::NewToken => self.new_token(),
            ServerCommand::Command(query) => self.reply(|writer| query.write(writer)),
            ServerCommand::Help(spec) => self.reply(|writer| write_help(spec, writer)),
            ServerCommand::Cluster(command) => self.cluster(command),
            ServerCommand::Info { sections } => self.info(&sections),
            ServerCommand::LastSave => {
                let started_s =
                    self.driver.reading.now.wall_ms.saturating_sub(self.driver.reading.now.mono_ms) / 1000;
                self.reply(|writer| writer.integer(started_s as i64));
            }
            ServerCommand::MemoryStats => self.memory_stats(),
            ServerCommand::Script(command) => {
                let reply = ScriptRunner::new(self.driver, self.client).administer(command);
                self.reply(|writer| writer.reply(&reply));
            }
            ServerCommand::SlowLog(command) => {
                let (shared, keys) = (Arc::clone(&self.driver.shared), self.client.session.login.keys());
                let may_see = |key: Option<&[u8]>| key.map_or(keys.reads_all(), |key| keys.may_read(key));
                self.reply(|writer| shared.admin.slow_log.write(command, may_see, writer));
            }
            ServerCommand::Users(command) => users::execute(self, command),
            ServerCommand::Config(command) => config::run(self, command),
            ServerCommand::ResetStatistics => {
                self.driver.shared.admin.count_from(crate::status::snapshot(&self.driver.shared));
                self.reply(|writer| writer.ok());
            }
        }
    }

    pub(super) fn admin_command(&mut self, command: AdminCommand) {
        match command {
            AdminCommand::Status => {
                let mut status = crate::status::status(&self.driver.shared);
                self.client.session.login.keys().filter_errors(&mut status.metrics.traffic);
                self.reply_json(&status);
            }
            AdminCommand::History => self.reply_json(&self.driver.shared.history.view()),
            AdminCommand::Identify => self.reply_json(&crate::status::identify(&self.driver.shared)),
            AdminCommand::Policy => self.reply_json(&crate::status::policy(&self.driver.shared)),
            AdminCommand::Install { layout } => self.install(layout),
            AdminCommand::Layout(command) => self.change_layout(command),
            AdminCommand::Scale(command) => self.scale(command),
            AdminCommand::Backup { release } => self.back_up(release),
            AdminCommand::BackupPolicy => self.policy_for_backup(),
            AdminCommand::BackupDone => self.ask_control(|to| Control::BackupDone { to }),
            AdminCommand::Meet { addresses } => {
                self.driver.shared.book.add_given(&addresses);
                self.driver.shared.store_addresses();
                self.reply(|writer| writer.ok());
            }
            AdminCommand::ForceComplete { slots } => {
                let slots: Option<std::sync::Arc<[_]>> = slots.map(Into::into);
                self.driver.shared.mailboxes.broadcast(|| ShardMessage::ForceComplete(slots.clone()));
                self.reply(|writer| writer.ok());
            }
        }
    }

    fn cluster(&mut self, command: ClusterCommand) {
        if self.client.port == Port::Plain {
            return self.reply(|writer| writer.error("ERR This instance has cluster support disabled"));
        }
        if let ClusterCommand::CountKeysInSlot(slot) = command {
            return self.count_slot(slot);
        }
        self.client.note_sent_map(&self.driver.shared, command);
        let shared = std::sync::Arc::clone(&self.driver.shared);
        self.reply(|writer| cluster::write(&shared, command, writer));
    }

    pub(super) fn reply_json(&mut self, value: &impl serde::Serialize) {
        match serde_json::to_string(value) {
            Ok(text) => self.reply(|writer| writer.bulk(text.as_bytes())),
            Err(error) => self.reply(|writer| writer.error(&format!("ERR internal: {error}"))),
        }
    }

    /// `CW.SESSION`: sets the levels and the timeout of the connection, or shows them if there are no arguments.
    fn session(&mut self, change: SessionChange) {
        let replicas = self.driver.core().map(|core| core.layout().replicas());
        let session = &mut self.client.session;
        let (read, write) = change.levels(session.read, session.write);
        let above = |level: Level| replicas.is_some_and(|replicas| level.need.of(replicas) > replicas);
        if let Some(level) = [read, write].into_iter().find(|level| above(*level)) {
            let replicas = replicas.unwrap_or_default();
            let required = level.need.of(replicas) as u8;
            let why = Rejected::AboveReplicas { required, replicas: replicas as u8 };
            return self.refuse(why);
        }
        session.chosen.merge(&change);
        session.follow(self.driver.shared.run_time.requests());
        if !change.is_query() {
            return self.reply(|writer| writer.ok());
        }
        let (read, write, timeout_ms) = (session.read, session.write, session.timeout_ms);
        self.reply(|writer| {
            writer.map(5);
            for (name, level) in [("r", read), ("w", write)] {
                writer.bulk(name.as_bytes());
                writer.bulk(crate::settings::need_text(level.need).as_bytes());
            }
            for (name, strict) in [("r_level", read.strict), ("w_level", write.strict)] {
                writer.bulk(name.as_bytes());
                writer.bulk(if strict { b"strict" } else { b"sloppy" });
            }
            writer.bulk(b"timeout_ms");
            writer.integer(i64::try_from(timeout_ms).unwrap_or(i64::MAX));
        });
    }

    /// `CW.INSTALL`: answered when the layout is durable and every shard has been informed.
    fn install(&mut self, layout: Bytes) {
        let seq = self.begin(PendingWork::One(ReplyKind::Done));
        let asker = InstallRequester::Client { shard: self.driver.id, connection: self.connection, seq };
        if !self.driver.shared.control.send(Control::Layout { layout, asker }) {
            self.on_installed(seq, Err(InstallError::Unavailable));
        }
    }

    /// `CW.CHANGE`: a proposal is answered when it has begun.
    fn change_layout(&mut self, command: LayoutCommand) {
        match command {
            LayoutCommand::Status => {
                let change = crate::status::change(&self.driver.shared);
                self.reply_json(&change);
            }
            LayoutCommand::Pace { bytes_per_s } => {
                self.driver.shared.copy_limit.set(bytes_per_s);
                self.driver.shared.mailboxes.broadcast(|| ShardMessage::CopyLimit);
                // If the queue of the control thread is full, a restart lifts the limit.
                let _kept = self.driver.shared.control.send(Control::CopyLimit);
                self.reply(|writer| writer.ok());
            }
            LayoutCommand::Begin { .. }
            | LayoutCommand::Abort { .. }
            | LayoutCommand::Recover { .. }
            | LayoutCommand::Renew { .. } => {
                self.ask_control(|to| Control::ChangeLayout(Proposal::Client(command, to)));
            }
        }
    }

    /// `CW.SCALE`: shows, pauses and resumes automatic scaling.
    fn scale(&mut self, command: ScaleCommand) {
        if command == ScaleCommand::Status {
            let scaling = crate::shared::scaling::scaling(&self.driver.shared);
            return self.reply_json(&scaling);
        }
        crate::shared::scaling::pause_scaling(&self.driver.shared, command == ScaleCommand::Pause);
        self.reply(|writer| writer.ok());
    }

    /// `CW.BACKUP`: answered when the backup is complete, or removed.
    fn back_up(&mut self, release: bool) {
        self.ask_control(|to| Control::Backup { release, to });
    }

    /// `CW.BACKUP POLICY`, the first step of a backup. Listings leave out what a user may not read, so a backup by a user with
    /// fewer rights would lack keys without an error.
    fn policy_for_backup(&mut self) {
        let rights = self.client.session.login.keys();
        if !rights.reads_all() || !Database::all().all(|database| rights.may_select(database)) {
            return self.reply(|writer| {
                writer.error("NOPERM a backup needs the right to read all keys in all databases")
            });
        }
        let policy = self.driver.shared.policy.current();
        self.reply_json(&serde_json::json!({ "users": policy.users, "settings": policy.settings }));
    }

    /// Passes a command to the control thread, which answers later.
    fn ask_control(&mut self, step: impl FnOnce(ReplyTo) -> Control) {
        let seq = self.begin(PendingWork::One(ReplyKind::Done));
        let to = ReplyTo { shard: self.driver.id, connection: self.connection, seq };
        if !self.driver.shared.control.send(step(to)) {
            self.on_answer(seq, Err("the server is stopping or busy".to_owned()));
        }
    }

    /// The answer to a command that the control thread has worked on.
    pub(crate) fn on_answer(&mut self, seq: Seq, result: Result<String, String>) {
        self.finish_with(seq, Counted::No, |writer| match result {
            Ok(text) => writer.bulk(text.as_bytes()),
            Err(why) => writer.error(&format!("ERR {why}")),
        });
    }

    /// Edits the policy. The reply comes when the edit is decided and spread, and later commands wait for it.
    pub(super) fn edit_policy(&mut self, edit: PolicyEdit) {
        self.edit_policy_then(edit, |result| result);
    }

    /// Like [`Self::edit_policy`]. `then` gets the result first, on any thread, and returns the one for the reply.
    pub(super) fn edit_policy_then(
        &mut self,
        edit: PolicyEdit,
        then: impl FnOnce(EditResult) -> EditResult + Send + 'static,
    ) {
        let (connection, seq) = (self.connection, self.begin_barrier(PendingWork::One(ReplyKind::Done)));
        let (mailboxes, shard) = (self.driver.shared.mailboxes.clone(), usize::from(self.driver.id));
        let author = self.client.session.login.author();
        self.driver.shared.policy.submit(edit, author, move |result| {
            mailboxes[shard].post(ShardMessage::PolicyEdited { connection, seq, result: then(result) });
        });
    }

    /// The answer to [`Self::edit_policy`].
    pub(crate) fn on_policy_edited(&mut self, seq: Seq, result: EditResult) {
        self.finish_with(seq, Counted::Done, |writer| match result.map(|edited| edited.count) {
            Ok(None) => writer.ok(),
            Ok(Some(count)) => writer.integer(count as i64),
            Err(error) => writer.error(&error.to_string()),
        });
    }

    /// The answer to `CW.INSTALL`.
    pub(crate) fn on_installed(&mut self, seq: Seq, result: Result<(), InstallError>) {
        self.finish_with(seq, Counted::No, |writer| match result {
            Ok(()) => writer.ok(),
            Err(why) => writer.error(&format!("ERR {why}")),
        });
    }

    /// `MEMORY STATS`: the fields of Redis that are measured here, and those that are 0 in a Redis without followers and
    /// scripts.
    pub(super) fn memory_stats(&mut self) {
        let memory = process::memory();
        let metrics = snapshot(&self.driver.shared);
        let clients = self.driver.shared.client_memory.held() as u64;
        let fields = [
            ("peak.allocated", memory.peak),
            ("total.allocated", memory.resident),
            ("replication.backlog", 0),
            ("clients.slaves", 0),
            ("clients.normal", clients),
            ("aof.buffer", metrics.log_backlog_bytes),
            ("lua.caches", 0),
            ("functions.caches", 0),
        ];
        self.reply(|writer| {
            writer.map(fields.len() + 1);
            for (name, value) in fields {
                writer.bulk(name.as_bytes());
                writer.integer(i64::try_from(value).unwrap_or(i64::MAX));
            }
            writer.bulk(b"peak.percentage");
            writer.double(memory.resident as f64 * 100.0 / memory.peak.max(1) as f64);
        });
    }

    /// `CW.TOKEN`.
    pub(super) fn new_token(&mut self) {
        let mut random = [0; 16];
        if getrandom::fill(&mut random).is_err() {
            return self.reply(|writer| writer.error("ERR this machine has no random numbers"));
        }
        let token = uuid(self.driver.reading.now.wall_ms, u128::from_be_bytes(random));
        self.reply(|writer| writer.bulk(token.as_bytes()));
    }
}

/// A UUID of version 7.
fn uuid(wall_ms: u64, random: u128) -> String {
    let rest = random & !(0xf << 76) & !(0b11 << 62) & ((1 << 80) - 1);
    let digits = format!("{:032x}", u128::from(wall_ms) << 80 | 7 << 76 | 0b10 << 62 | rest);
    let parts = [(0, 8), (8, 12), (12, 16), (16, 20), (20, 32)].map(|(begin, end)| &digits[begin..end]);
    parts.join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_have_time_version_and_variant() {
        assert_eq!(uuid(0x0190_3c1e_7a5b, 0), "01903c1e-7a5b-7000-8000-000000000000");
        assert_eq!(uuid(0x0190_3c1e_7a5b, u128::MAX), "01903c1e-7a5b-7fff-bfff-ffffffffffff");
    }
}
