//! Commands about the connection itself: `HELLO` and `CLIENT …`.

use super::{
    authentication,
    client_control::{ClientList, describe},
    connection::PendingWork,
    handler::Handler,
    reply_mode::Silence,
};
use crate::shared::{ClientListQuery, Port, Purpose, ShardMessage};
use clockwise_commands::{ClientCommand, Hello, HelloReply, ReplyMode};

impl Handler<'_> {
    pub(super) fn hello(&mut self, hello: Hello) {
        if let Some((user, password)) = &hello.credentials
            && let Err(text) = authentication::log_in(self, user, password)
        {
            return self.reply(|writer| writer.error(text));
        }
        let session = &mut self.client.session;
        if !session.login.is_authenticated() {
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
                let policy = self.driver.shared.policy.current();
                if let Some(user) = kill.user.as_ref().filter(|user| policy.users.get(user).is_none()) {
                    let text = format!("ERR No such user '{}'", clockwise_wire::error::echo(user));
                    return self.reply(|writer| writer.error(&text));
                }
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
