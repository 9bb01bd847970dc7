//! Commands about the connection itself: `HELLO`, `AUTH`, `CLIENT …`.

use super::{
    client_control::{ClientList, describe},
    connection::PendingWork,
    handler::Handler,
    reply_mode::Silence,
};
use crate::shared::{ClientListQuery, Port, Purpose, ShardMessage};
use bytes::Bytes;
use clockwise_commands::{ClientCommand, Hello, HelloReply, ReplyMode};

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

impl Handler<'_> {
    pub(super) fn hello(&mut self, hello: Hello) {
        if let Some((user, password)) = &hello.credentials
            && !self.is_right(Some(user), password)
        {
            return self.reply(|writer| writer.error(WRONG_PASSWORD));
        }
        let session = &mut self.client.session;
        session.authenticated |= hello.credentials.is_some();
        if !session.authenticated {
            return self.reply( |writer| {
                writer.error(
                    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
                     <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP \
                     protocol version at the same time",
                );
            });
        }
        session.protocol = hello.protocol.unwrap_or(session.protocol);
        if let Some(name) = hello.name {
            session.name = name.to_vec();
        }
        let reply = HelloReply { id: self.client.id, cluster: self.client.port == Port::Cluster };
        self.reply(|writer| reply.write(writer));
    }

    pub(super) fn auth(&mut self, user: Option<Bytes>, password: &[u8]) {
        if self.driver.shared.settings.password.is_none() && user.is_none() {
            return self.reply(|writer| {
                writer.error(
                    "ERR AUTH <password> called without any password configured for the default user. \
                              Are you sure your configuration is correct?",
                );
            });
        }
        if !self.is_right(user.as_deref(), password) {
            return self.reply(|writer| writer.error(WRONG_PASSWORD));
        }

        self.client.session.authenticated = true;

        self.reply(|writer| writer.ok());
    }

    /// There is one user. Without a configured password any password is right, as in Redis.
    fn is_right(&self, user: Option<&[u8]>, password: &[u8]) -> bool {
        let known = user.is_none_or(|user| user == b"default");
        known && self.driver.shared.settings.is_password(password)
    }

    pub(super) fn client(&mut self, command: ClientCommand) {
        let session = &mut self.client.session;
        match command {
            ClientCommand::SetName(name) => session.name = name.to_vec(),
            ClientCommand::SetLibraryName(name) => session.library = name.to_vec(),
            ClientCommand::SetLibraryVersion(version) => session.library_version = version.to_vec(),
            ClientCommand::NoEvict(_) | ClientCommand::NoTouch(_) => {}
            ClientCommand::Id => {
                let id = i64::try_from(self.client.id).unwrap_or(i64::MAX);
                return self.reply(|writer| writer.integer(id));
            }
            ClientCommand::GetName => {
                let name = session.name.clone();
                return self.reply(|writer| writer.optional((!name.is_empty()).then_some(&name[..])));
            }
            ClientCommand::Info => {
                let line = describe(self.client, self.driver.reading.now.mono_ms);
                return self.reply(|writer| writer.verbatim(line.as_bytes()));
            }
            ClientCommand::List(filter) => return self.query_all_shards(Purpose::List(filter)),
            ClientCommand::Kill(kill) => {
                let by = self.client.id;
                return self.query_all_shards(Purpose::Kill(kill, by));
            }
            ClientCommand::Unblock { id, error } => {
                return self.query_all_shards(Purpose::Unblock { id, error });
            }
            ClientCommand::Pause { ms, writes_only } => {
                let until_ms = self.driver.reading.now.mono_ms.saturating_add(ms);
                self.driver.shared.admin.pause.set(until_ms, writes_only);
            }
            ClientCommand::Reply(mode) => return self.choose_replies(mode),
        }
        self.reply(|writer| writer.ok());
    }

    /// `CLIENT REPLY`: only `ON` has a reply itself.
    pub(super) fn choose_replies(&mut self, mode: ReplyMode) {
        self.client.session.silence = match mode {
            ReplyMode::On => Silence::Nothing,
            ReplyMode::Off => Silence::All,
            // `SKIP` has no effect while all replies are off.
            ReplyMode::Skip if self.client.session.silence == Silence::All => Silence::All,
            ReplyMode::Skip => Silence::Next,
        };
        match mode {
            ReplyMode::On => self.reply(|writer| writer.ok()),
            ReplyMode::Off | ReplyMode::Skip => self.driver.metrics.commands[self.metric].done.one(),
        }
    }

    /// `CLIENT LIST` and others: asks all shards.
    pub(super) fn query_all_shards(&mut self, purpose: Purpose) {
        let list = ClientList::new(purpose.clone(), self.driver.shared.shards);
        let seq = self.begin(PendingWork::ClientList(Box::new(list)));
        let call = ClientListQuery { shard: self.driver.id, connection: self.connection, seq, purpose };
        self.driver.shared.mailboxes.broadcast(|| ShardMessage::ListClients(Box::new(call.clone())));
    }
}
