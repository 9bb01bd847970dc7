//! `CLIENT TRACKING`: notes what a connection reads, and sends it invalidations (rule R103).
//!
//! A server with a tracking client subscribes to the names of all keys that the namespace writes.

use super::{
    client::PubSubClient,
    subscriber::Subscriber,
    tracked::TrackingClient,
    tracker::{Tracker, merged},
};
use crate::{limits::SUBSCRIBER_OUTPUT_BYTES, threads::ShardMessage};
use bytes::Bytes;
use clockwise_commands::{Flag, Group, TrackingCommand, TrackingMode, TrackingOptions, resolve};
use clockwise_core::key::Namespace;
use clockwise_wire::resp::{Args, Protocol, Reply, ReplyWriter};
use std::sync::Arc;

impl PubSubClient<'_> {
    fn tracker(&mut self) -> Option<&mut Tracker> {
        self.subscriber.as_mut()?.tracker.as_mut()
    }

    /// Returns the reply. `None`: tracking is on, and the reply must wait until the owners know that.
    pub(crate) fn run_tracking(&mut self, command: TrackingCommand) -> Option<Reply> {
        let result = match command {
            TrackingCommand::On(options) => Err(self.begin_tracking(*options).err()?),
            TrackingCommand::Off => {
                self.end_tracking();
                Ok(())
            }
            TrackingCommand::Caching(caches) => {
                Tracker::set_caching(self.tracker(), caches).map_err(str::to_owned)
            }
            TrackingCommand::Redirection => {
                return Some(Reply::Integer(Tracker::redirection(self.tracker().as_deref())));
            }
            TrackingCommand::Info => return Some(Tracker::info(self.tracker().as_deref())),
        };
        Some(result.map_or_else(|text| Reply::Error(text.into()), |()| Reply::Simple("OK".into())))
    }

    fn begin_tracking(&mut self, options: TrackingOptions) -> Result<(), String> {
        let namespace = self.namespace().ok_or(
            "ERR CLIENT TRACKING is not supported: clients are not told when a key changes. Use a namespace",
        )?;
        if !self.driver.has_buses() {
            return Err(
                "ERR CLIENT TRACKING is not supported until the upgrade of all servers is finished".into()
            );
        }
        // The reads of the transaction have run already.
        if self.is_executing {
            return Err("ERR CLIENT TRACKING cannot be switched on inside MULTI".into());
        }
        if options.redirect.is_some_and(|id| !self.driver.shared.admin.connections.lock().contains_key(&id)) {
            return Err("ERR The client ID you want redirect to does not exist at this server".into());
        }
        let options = merged(self.tracker().map(|it| &it.options), options)?;
        let client = TrackingClient {
            own_writer: options.no_loop.then(|| self.session.writer()),
            prefixes: options.prefixes.iter().cloned().collect(),
        };
        self.shard.tracked.set_client(namespace, self.connection.into(), Some(client));
        if self.tracker().is_none() {
            self.shard.index.count_tracker(self.driver, namespace, 1);
        }
        let subscriber = self
            .subscriber
            .get_or_insert_with(|| Box::new(Subscriber::new(Arc::clone(self.session.login.user()))));
        let tracker = subscriber.tracker.get_or_insert_with(|| Tracker::new(namespace));
        (tracker.options, tracker.is_reversed, tracker.is_redirect_broken) = (options, false, false);
        Ok(())
    }

    /// Notes the keys of a command that has started, or of the commands of a transaction.
    pub(crate) fn track(&mut self, commands: &[Args]) {
        let Some(tracker) = self.subscriber.as_mut().and_then(|it| it.tracker.as_mut()) else { return };
        let (namespace, connection, table) =
            (tracker.namespace, self.connection.into(), &mut self.shard.tracked);
        let (mut tracks, mut is_used) = (tracker.tracks_next(), false);
        for (spec, args) in commands.iter().filter_map(|args| Some((resolve(args).ok()?, args))) {
            tracks |= spec.name == "client|caching" && tracker.options.mode == TrackingMode::OptIn;
            is_used |= !spec.name.starts_with("client|");
            let names = spec.key_indices(args, 0).filter_map(|at| args.bytes(at));
            if spec.has_flag(Flag::ReadOnly) || spec.group == Group::Scripting {
                tracker.reads_end = self.places.end;
                for full in
                    names.take_while(|_| tracks).filter_map(|name| table.add(namespace, connection, &name))
                {
                    self.driver.shared.mailboxes[usize::from(self.driver.id)]
                        .post(ShardMessage::DropCaches(full));
                }
            } else if spec.has_flag(Flag::Write) && !tracker.options.no_loop {
                // The proposer's invalidation may come after the reply, and the client would read its old value meanwhile.
                names
                    .filter(|name| table.remove(namespace, connection, name))
                    .for_each(|name| tracker.push(vec![name]));
            }
        }
        tracker.is_reversed &= !is_used || self.session.transaction.is_some();
        self.send_invalidations();
    }

    /// Keys have changed that the connection tracks. No keys stand for all.
    pub(crate) fn invalidate(&mut self, mut keys: Vec<Bytes>) {
        let rights = self.session.login.keys();
        let Some(tracker) = self.tracker().filter(|it| it.is_confirmed) else { return };
        if keys.is_empty() {
            tracker.push(keys);
        } else if tracker.options.mode == TrackingMode::Broadcast {
            keys.retain(|key| rights.may_read(key));
            if !keys.is_empty() {
                tracker.push(keys);
            }
        } else {
            keys.into_iter().for_each(|key| tracker.push(vec![key]));
        }
        self.send_invalidations();
    }

    /// Another connection's invalidation.
    pub(crate) fn on_redirected(&mut self, namespace: Namespace, keys: Vec<Bytes>) {
        let is_subscribed = self.subscriber.as_ref().is_some_and(|it| it.is_subscribed());
        match self.session.protocol {
            _ if self.namespace() != Some(namespace) => {}
            Protocol::Resp3 => self.push(&["invalidate"], &list(keys)),
            Protocol::Resp2 if is_subscribed => self.push(&["message", "__redis__:invalidate"], &list(keys)),
            Protocol::Resp2 => {}
        }
    }

    pub(super) fn end_tracking(&mut self) {
        if let Some(tracker) = self.subscriber.as_mut().and_then(|it| it.tracker.take()) {
            self.shard.tracked.set_client(tracker.namespace, self.connection.into(), None);
            self.shard.index.count_tracker(self.driver, tracker.namespace, -1);
        }
    }

    /// Sends the invalidations whose reads have been answered.
    pub(super) fn send_invalidations(&mut self) {
        let (replied, has_pushes) = (self.places.start, self.session.protocol == Protocol::Resp3);
        while !self.defers_messages()
            && let Some(tracker) = self.subscriber.as_mut().and_then(|it| it.tracker.as_mut())
            && let Some(keys) = tracker.pop(replied)
        {
            let shared = &self.driver.shared;
            let target = tracker
                .options
                .redirect
                .map(|id| shared.admin.connections.lock().get(&id).copied().ok_or(id));
            tracker.is_redirect_broken = matches!(target, Some(Err(_)));
            match target {
                Some(Ok((shard, to))) => shared.mailboxes[usize::from(shard)]
                    .post(ShardMessage::Invalidated(tracker.namespace, to, keys)),
                Some(Err(id)) if has_pushes => {
                    self.push(&["tracking-redir-broken"], &Reply::Integer(id as i64))
                }
                None if has_pushes => self.push(&["invalidate"], &list(keys)),
                _ => {}
            }
        }
    }

    fn push(&mut self, words: &[&str], last: &Reply) {
        if self.broken || self.ended {
            return;
        }
        if self.output.waiting() + self.subscriber.as_ref().map_or(0, |it| it.deferred.len())
            > SUBSCRIBER_OUTPUT_BYTES
        {
            return self.close("it does not read its invalidations");
        }
        let defers = self.defers_messages();
        let buffer = match self.subscriber.as_mut() {
            Some(subscriber) if defers => &mut subscriber.deferred,
            // Only a subscriber knows where the reply to `EXEC` ends.
            None if defers || self.owes_replies => {
                let user = Arc::clone(self.session.login.user());
                &mut self
                    .subscriber
                    .insert(Subscriber { follows_transaction: true, ..Subscriber::new(user) }.into())
                    .deferred
            }
            _ => self.output.buffer(),
        };
        let writer = &mut ReplyWriter::new(buffer, self.session.protocol);
        writer.push(words.len() + 1);
        words.iter().for_each(|word| writer.bulk(word.as_bytes()));
        writer.reply(last);
        self.effects.flush = true;
    }
}

fn list(keys: Vec<Bytes>) -> Reply {
    if keys.is_empty() { Reply::Null } else { Reply::Array(keys.into_iter().map(Reply::Bulk).collect()) }
}
