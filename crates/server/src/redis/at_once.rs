//! Commands that are answered without asking a replica.

use super::{
    Pending, PendingWork, Ready, cluster, config,
    execute::{Start, Step},
    render::Shape,
    serve::new_session,
};
use crate::{
    shard::ShardState,
    shared::{
        ConnectionId, Control, InstallError, InstallRequester, Port, Proposal, ReplyTo, Seq, ShardMessage,
    },
};
use bytes::Bytes;
use clockwise_core::request::{Level, Rejected};
use clockwise_wire::{
    command::{ChangeCommand, ClusterCommand, Command, ScaleCommand, SessionChange, write_help},
    resp::ReplyWriter,
};
use std::time::{SystemTime, UNIX_EPOCH};

/// `TIME`: the machine's own clock, not the time that versions use.
fn write_time(writer: &mut ReplyWriter<'_>) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    writer.array(2);
    writer.bulk(now.as_secs().to_string().as_bytes());
    writer.bulk(now.subsec_micros().to_string().as_bytes());
}

impl ShardState {
    /// Answers a command that touches no key.
    pub(super) fn answer_at_once(&mut self, start: Start, command: Command) -> Step {
        match command {
            Command::Ping { message: Some(message) } | Command::Echo { message } => {
                self.say(start, |writer| writer.bulk(&message));
            }
            Command::Ping { message: None } => self.say(start, |writer| writer.simple("PONG")),
            Command::Quit => {
                self.say(start, |writer| writer.ok());
                return Step::Close;
            }
            Command::Reset => {
                let session = new_session(&self.shared);
                if let Some(client) = self.connections.get_mut(start.connection) {
                    client.session = session;
                }
                self.say(start, |writer| writer.simple("RESET"));
            }
            Command::Hello(hello) => self.hello(start, hello),
            Command::Auth { user, password } => self.auth(start, user, &password),
            Command::Client(command) => self.client(start, command),
            Command::Multi => self.begin_transaction(start),
            Command::Exec => self.end_transaction(start, true),
            Command::Discard => self.end_transaction(start, false),
            Command::Unwatch => {
                if let Some(client) = self.connections.get_mut(start.connection) {
                    client.session.watched.clear();
                }
                self.say(start, |writer| writer.ok());
            }
            Command::Select | Command::ReadOnly | Command::ReadWrite => self.say(start, |writer| writer.ok()),
            Command::Answer { reply, .. } => self.say(start, |writer| writer.reply(&reply)),
            Command::Time => self.say(start, write_time),
            Command::NewToken => self.new_token(start),
            Command::Session(change) => self.session(start, change),
            Command::Command(query) => self.say(start, |writer| query.write(writer)),
            Command::Help(row) => self.say(start, |writer| write_help(row, writer)),
            Command::Cluster(command) => self.cluster(start, command),
            Command::Status => {
                let status = crate::status::status(&self.shared);
                self.say_json(start, &status);
            }
            Command::Identify => {
                let identity = crate::status::identify(&self.shared);
                self.say_json(start, &identity);
            }
            Command::Install { layout } => self.install(start, layout),
            Command::Change(command) => self.change_layout(start, command),
            Command::Scale(command) => self.scale(start, command),
            Command::Backup { release } => self.back_up(start, release),
            Command::Meet { addresses } => {
                self.shared.book.tell(&addresses);
                self.shared.keep_addresses();
                self.say(start, |writer| writer.ok());
            }
            Command::ForceComplete { slots } => {
                let slots: Option<std::sync::Arc<[_]>> = slots.map(Into::into);
                self.shared.tell_all(|| ShardMessage::ForceComplete(slots.clone()));
                self.say(start, |writer| writer.ok());
            }
            other => self.administer(start, other),
        }
        Step::Taken
    }

    /// Commands with which tools look after a server.
    fn administer(&mut self, start: Start, command: Command) {
        match command {
            Command::LastSave => {
                let started_s = self.reading.now.wall_ms.saturating_sub(self.reading.now.mono_ms) / 1000;
                self.say(start, |writer| writer.integer(started_s as i64));
            }
            Command::MemoryStats => self.memory_stats(start),
            Command::Script(command) => self.script(start, command),
            Command::SlowLog(command) => self.slow_log(start, command),
            Command::Users(query) => self.users(start, query),
            Command::ConfigGet { patterns } => {
                let found = config::find(&self.shared.settings, &self.shared.admin.slow_log, &patterns);
                self.say(start, |writer| config::write(&found, writer));
            }
            Command::ConfigSet { pairs } => {
                let done = config::set(&self.shared.settings, &self.shared.admin.slow_log, &pairs);
                self.say(start, |writer| match done {
                    Ok(()) => writer.ok(),
                    Err(text) => writer.error(&text),
                });
            }
            Command::ResetStatistics => {
                self.shared.admin.count_from(crate::status::snapshot(&self.shared));
                self.say(start, |writer| writer.ok());
            }
            other => {
                debug_assert!(false, "{other:?} is started elsewhere");
                self.say(start, |writer| writer.error("ERR internal: this command is not served"));
            }
        }
    }

    fn cluster(&mut self, start: Start, command: ClusterCommand) {
        if self.port(start.connection) == Port::Plain {
            return self.say(start, |writer| writer.error("ERR This instance has cluster support disabled"));
        }
        if let ClusterCommand::CountKeysInSlot(slot) = command {
            return self.count_slot(start, slot);
        }
        self.tell_map(start.connection, command);
        let shared = std::sync::Arc::clone(&self.shared);
        self.say(start, |writer| cluster::write(&shared, command, writer));
    }

    fn say_json(&mut self, start: Start, value: &impl serde::Serialize) {
        match serde_json::to_string(value) {
            Ok(text) => self.say(start, |writer| writer.bulk(text.as_bytes())),
            Err(error) => self.say(start, |writer| writer.error(&format!("ERR internal: {error}"))),
        }
    }

    /// `CW.SESSION`: sets the levels and the timeout of the connection, or shows them if there are no arguments.
    fn session(&mut self, start: Start, change: SessionChange) {
        let replicas = self.core.as_ref().map(|core| core.layout().replicas());
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let session = &mut client.session;
        let (read, write) = change.levels(session.read, session.write);
        let above = |level: Level| replicas.is_some_and(|replicas| level.need.of(replicas) > replicas);
        if let Some(level) = [read, write].into_iter().find(|level| above(*level)) {
            let replicas = replicas.unwrap_or_default();
            let required = level.need.of(replicas) as u8;
            let why = Rejected::AboveReplicas { required, replicas: replicas as u8 };
            return self.refuse(start, why);
        }
        (session.read, session.write) = (read, write);
        session.timeout_ms = change.timeout_ms.unwrap_or(session.timeout_ms);
        if !change.is_question() {
            return self.say(start, |writer| writer.ok());
        }
        let (read, write, timeout_ms) = (session.read, session.write, session.timeout_ms);
        self.say(start, |writer| {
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
    fn install(&mut self, start: Start, layout: Bytes) {
        let work = PendingWork::One(Shape::Done);
        let pending = Pending::new(start.kind, self.reading.mono_us, work);
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        let asker = InstallRequester::Client { shard: self.id, connection: start.connection, seq };
        if !self.shared.control.send(Control::Layout { layout, asker }) {
            self.on_installed(start.connection, seq, Err(InstallError::Unavailable));
        }
    }

    /// `CW.CHANGE`: a proposal is answered when it has begun.
    fn change_layout(&mut self, start: Start, command: ChangeCommand) {
        match command {
            ChangeCommand::Status => {
                let change = crate::status::change(&self.shared);
                self.say_json(start, &change);
            }
            ChangeCommand::Pace { bytes_per_s } => {
                self.shared.copy_limit.set(bytes_per_s);
                self.shared.tell_all(|| ShardMessage::CopyLimit);
                // If the control thread has no room, a restart lifts the limit.
                let _kept = self.shared.control.send(Control::CopyLimit);
                self.say(start, |writer| writer.ok());
            }
            ChangeCommand::Begin { .. }
            | ChangeCommand::Abort { .. }
            | ChangeCommand::Recover { .. }
            | ChangeCommand::Renew { .. } => {
                self.ask_control(start, |to| Control::ChangeLayout(Proposal::Client(command, to)));
            }
        }
    }

    /// `CW.SCALE`: shows, pauses and resumes automatic scaling.
    fn scale(&mut self, start: Start, command: ScaleCommand) {
        if command == ScaleCommand::Status {
            let scaling = crate::shared::scaling::scaling(&self.shared);
            return self.say_json(start, &scaling);
        }
        crate::shared::scaling::pause_scaling(&self.shared, command == ScaleCommand::Pause);
        self.say(start, |writer| writer.ok());
    }

    /// `CW.BACKUP`: answered when the backup is complete, or removed.
    fn back_up(&mut self, start: Start, release: bool) {
        self.ask_control(start, |to| Control::Backup { release, to });
    }

    /// Leaves a command to the control thread.
    fn ask_control(&mut self, start: Start, step: impl FnOnce(ReplyTo) -> Control) {
        let work = PendingWork::One(Shape::Done);
        let pending = Pending::new(start.kind, self.reading.mono_us, work);
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        let to = ReplyTo { shard: self.id, connection: start.connection, seq };
        if !self.shared.control.send(step(to)) {
            self.on_answer(start.connection, seq, Err("the server is stopping or busy".to_owned()));
        }
    }

    /// The answer to a command that the control thread has worked on.
    pub(crate) fn on_answer(&mut self, connection: ConnectionId, seq: Seq, result: Result<String, String>) {
        self.answer_later(connection, seq, |writer| match result {
            Ok(text) => writer.bulk(text.as_bytes()),
            Err(why) => writer.error(&format!("ERR {why}")),
        });
    }

    /// The answer to `CW.INSTALL`.
    pub(crate) fn on_installed(
        &mut self,
        connection: ConnectionId,
        seq: Seq,
        result: Result<(), InstallError>,
    ) {
        self.answer_later(connection, seq, |writer| match result {
            Ok(()) => writer.ok(),
            Err(why) => writer.error(&format!("ERR {why}")),
        });
    }

    /// Answers a command that another thread worked on.
    fn answer_later(&mut self, connection: ConnectionId, seq: Seq, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let mut bytes = Vec::new();
        write(&mut ReplyWriter::new(&mut bytes, client.session.protocol));
        let next = client.replies.finish(seq, client.takes_reply(0), bytes.len(), |_| Ready::Bytes(bytes));
        self.render(connection, next);
    }
}
