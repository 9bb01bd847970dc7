//! Commands that are answered without asking a replica.

use super::{
    cluster, config,
    connection::{PendingWork, Session},
    execute::Step,
    handler::{Counted, Handler},
    render::Shape,
    scripts::ScriptRunner,
    users::{password_hash, write_users},
};
use crate::{
    process,
    shared::{Control, InstallError, InstallRequester, Port, Proposal, ReplyTo, Seq, ShardMessage},
    status::snapshot,
};
use bytes::Bytes;
use clockwise_core::request::{Level, Rejected};
use clockwise_wire::{
    command::{ChangeCommand, ClusterCommand, Command, ScaleCommand, SessionChange, write_help},
    resp::ReplyWriter,
};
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
    /// Answers a command that touches no key.
    pub(super) fn answer_locally(&mut self, command: Command) -> Step {
        match command {
            Command::Ping { message: Some(message) } | Command::Echo { message } => {
                self.reply(|writer| writer.bulk(&message));
            }
            Command::Ping { message: None } => self.reply(|writer| writer.simple("PONG")),
            Command::Quit => {
                self.reply(|writer| writer.ok());
                return Step::Close;
            }
            Command::Reset => {
                let session = Session::new(&self.driver.shared);

                self.client.session = session;

                self.reply(|writer| writer.simple("RESET"));
            }
            Command::Hello(hello) => self.hello(hello),
            Command::Auth { user, password } => self.auth(user, &password),
            Command::Client(command) => self.client(command),
            Command::Multi => self.begin_transaction(),
            Command::Exec => self.end_transaction(true),
            Command::Discard => self.end_transaction(false),
            Command::Unwatch => {
                self.client.session.watched.clear();

                self.reply(|writer| writer.ok());
            }
            Command::Select | Command::ReadOnly | Command::ReadWrite => self.reply(|writer| writer.ok()),
            Command::Answer { reply, .. } => self.reply(|writer| writer.reply(&reply)),
            Command::Time => self.reply(write_time),
            Command::NewToken => self.new_token(),
            Command::Session(change) => self.session(change),
            Command::Command(query) => self.reply(|writer| query.write(writer)),
            Command::Help(row) => self.reply(|writer| write_help(row, writer)),
            Command::Cluster(command) => self.cluster(command),
            Command::Status => {
                let status = crate::status::status(&self.driver.shared);
                self.reply_json(&status);
            }
            Command::Identify => {
                let identity = crate::status::identify(&self.driver.shared);
                self.reply_json(&identity);
            }
            Command::Install { layout } => self.install(layout),
            Command::Change(command) => self.change_layout(command),
            Command::Scale(command) => self.scale(command),
            Command::Backup { release } => self.back_up(release),
            Command::Meet { addresses } => {
                self.driver.shared.book.tell(&addresses);
                self.driver.shared.keep_addresses();
                self.reply(|writer| writer.ok());
            }
            Command::ForceComplete { slots } => {
                let slots: Option<std::sync::Arc<[_]>> = slots.map(Into::into);
                self.driver.shared.mailboxes.broadcast(|| ShardMessage::ForceComplete(slots.clone()));
                self.reply(|writer| writer.ok());
            }
            other => self.administer(other),
        }
        Step::Taken
    }

    /// Commands with which tools look after a server.
    fn administer(&mut self, command: Command) {
        match command {
            Command::LastSave => {
                let started_s =
                    self.driver.reading.now.wall_ms.saturating_sub(self.driver.reading.now.mono_ms) / 1000;
                self.reply(|writer| writer.integer(started_s as i64));
            }
            Command::MemoryStats => self.memory_stats(),
            Command::Script(command) => {
                let reply = ScriptRunner::new(self.driver).administer(command);
                self.reply(|writer| writer.reply(&reply));
            }
            Command::SlowLog(command) => {
                let shared = Arc::clone(&self.driver.shared);
                self.reply(|writer| shared.admin.slow_log.write(command, writer));
            }
            Command::Users(query) => {
                let hash = password_hash(&self.driver.shared);
                self.reply(|writer| write_users(query, hash, writer));
            }
            Command::ConfigGet { patterns } => {
                let found =
                    config::find(&self.driver.shared.settings, &self.driver.shared.admin.slow_log, &patterns);
                self.reply(|writer| config::write(&found, writer));
            }
            Command::ConfigSet { pairs } => {
                let done =
                    config::set(&self.driver.shared.settings, &self.driver.shared.admin.slow_log, &pairs);
                self.reply(|writer| match done {
                    Ok(()) => writer.ok(),
                    Err(text) => writer.error(&text),
                });
            }
            Command::ResetStatistics => {
                self.driver.shared.admin.count_from(crate::status::snapshot(&self.driver.shared));
                self.reply(|writer| writer.ok());
            }
            other => {
                debug_assert!(false, "{other:?} is started elsewhere");
                self.reply(|writer| writer.error("ERR internal: this command is not served"));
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

    fn reply_json(&mut self, value: &impl serde::Serialize) {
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
        (session.read, session.write) = (read, write);
        session.timeout_ms = change.timeout_ms.unwrap_or(session.timeout_ms);
        if !change.is_question() {
            return self.reply(|writer| writer.ok());
        }
        let (read, write, timeout_ms) = (session.read, session.write, session.timeout_ms);
        self.reply(|writer| {
            writer.map(5);
            for (name, level) in [("r", read), ("w", write)] {
                writer.bulk(name.as_bytes());
                writer.bulk(config::need_text(level.need).as_bytes());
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
        let seq = self.begin(PendingWork::One(Shape::Done));
        let asker = InstallRequester::Client { shard: self.driver.id, connection: self.connection, seq };
        if !self.driver.shared.control.send(Control::Layout { layout, asker }) {
            self.on_installed(seq, Err(InstallError::Unavailable));
        }
    }

    /// `CW.CHANGE`: a proposal is answered when it has begun.
    fn change_layout(&mut self, command: ChangeCommand) {
        match command {
            ChangeCommand::Status => {
                let change = crate::status::change(&self.driver.shared);
                self.reply_json(&change);
            }
            ChangeCommand::Pace { bytes_per_s } => {
                self.driver.shared.copy_limit.set(bytes_per_s);
                self.driver.shared.mailboxes.broadcast(|| ShardMessage::CopyLimit);
                // If the control thread has no room, a restart lifts the limit.
                let _kept = self.driver.shared.control.send(Control::CopyLimit);
                self.reply(|writer| writer.ok());
            }
            ChangeCommand::Begin { .. }
            | ChangeCommand::Abort { .. }
            | ChangeCommand::Recover { .. }
            | ChangeCommand::Renew { .. } => {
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

    /// Leaves a command to the control thread.
    fn ask_control(&mut self, step: impl FnOnce(ReplyTo) -> Control) {
        let seq = self.begin(PendingWork::One(Shape::Done));
        let to = ReplyTo { shard: self.driver.id, connection: self.connection, seq };
        if !self.driver.shared.control.send(step(to)) {
            self.on_answer(seq, Err("the server is stopping or busy".to_owned()));
        }
    }

    /// The answer to a command that the control thread has worked on.
    pub(super) fn on_answer(&mut self, seq: Seq, result: Result<String, String>) {
        self.finish_with(seq, Counted::No, |writer| match result {
            Ok(text) => writer.bulk(text.as_bytes()),
            Err(why) => writer.error(&format!("ERR {why}")),
        });
    }

    /// The answer to `CW.INSTALL`.
    pub(super) fn on_installed(&mut self, seq: Seq, result: Result<(), InstallError>) {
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
