//! Commands about the connection itself: `HELLO`, `AUTH`, `CLIENT …`.

use super::execute::Start;
use crate::{
    shard::ShardState,
    shared::{Port, Purpose},
};
use bytes::Bytes;
use clockwise_wire::command::{ClientCommand, Hello, HelloReply};

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

impl ShardState {
    pub(super) fn hello(&mut self, start: Start, hello: Hello) {
        if let Some((user, password)) = &hello.credentials
            && !self.is_right(Some(user), password)
        {
            return self.say(start, |writer| writer.error(WRONG_PASSWORD));
        }
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let session = &mut client.session;
        session.authenticated |= hello.credentials.is_some();
        if !session.authenticated {
            return self.say(start, |writer| {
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
        let reply = HelloReply { id: client.id, cluster: client.port == Port::Cluster };
        self.say(start, |writer| reply.write(writer));
    }

    pub(super) fn auth(&mut self, start: Start, user: Option<Bytes>, password: &[u8]) {
        if self.shared.settings.password.is_none() && user.is_none() {
            return self.say(start, |writer| {
                writer.error(
                    "ERR AUTH <password> called without any password configured for the default user. \
                              Are you sure your configuration is correct?",
                );
            });
        }
        if !self.is_right(user.as_deref(), password) {
            return self.say(start, |writer| writer.error(WRONG_PASSWORD));
        }
        if let Some(client) = self.connections.get_mut(start.connection) {
            client.session.authenticated = true;
        }
        self.say(start, |writer| writer.ok());
    }

    /// There is one user. Without a configured password any password is right, as in Redis.
    fn is_right(&self, user: Option<&[u8]>, password: &[u8]) -> bool {
        let known = user.is_none_or(|user| user == b"default");
        known && self.shared.settings.is_password(password)
    }

    pub(super) fn client(&mut self, start: Start, command: ClientCommand) {
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let session = &mut client.session;
        match command {
            ClientCommand::SetName(name) => session.name = name.to_vec(),
            ClientCommand::SetLibraryName(name) => session.library = name.to_vec(),
            ClientCommand::SetLibraryVersion(version) => session.library_version = version.to_vec(),
            ClientCommand::NoEvict(_) | ClientCommand::NoTouch(_) => {}
            ClientCommand::Id => {
                let id = i64::try_from(client.id).unwrap_or(i64::MAX);
                return self.say(start, |writer| writer.integer(id));
            }
            ClientCommand::GetName => {
                let name = session.name.clone();
                return self.say(start, |writer| writer.optional((!name.is_empty()).then_some(&name[..])));
            }
            ClientCommand::Info => return self.describe_client(start),
            ClientCommand::List(filter) => return self.call_roll(start, Purpose::List(filter)),
            ClientCommand::Kill(kill) => {
                let by = client.id;
                return self.call_roll(start, Purpose::Kill(kill, by));
            }
            ClientCommand::Unblock { id, error } => {
                return self.call_roll(start, Purpose::Unblock { id, error });
            }
            ClientCommand::Pause { ms, writes_only } => {
                let until_ms = self.reading.now.mono_ms.saturating_add(ms);
                self.shared.admin.pause.set(until_ms, writes_only);
            }
            ClientCommand::Reply(mode) => return self.choose_replies(start, mode),
        }
        self.say(start, |writer| writer.ok());
    }
}
