//! `CLIENT TRACKING`: notes what a connection reads, and sends it invalidations (rule R103).
//!
//! A server with a tracking client subscribes to the names of all keys that the namespace writes.

use super::{
    client::{INVALIDATION_CHANNEL, PubSubClient},
    subscriber::Subscriber,
    tracked::TrackingClient,
    tracker::{LateRead, Tracker, merged},
};
use crate::{
    limits::{SUBSCRIBER_OUTPUT_BYTES, TRACKED_KEYS},
    state::queues::ShardMessage,
};
use bytes::Bytes;
use clockwise_commands::{Flag, Group, TrackingCommand, TrackingMode, TrackingOptions, resolve};
use clockwise_core::records::key::{self, Namespace, StoredKey};
use clockwise_wire::resp::{Args, Protocol, Reply, ReplyWriter};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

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
        // The reads of the transaction have run already.
        if self.is_executing {
            return Err("ERR CLIENT TRACKING cannot be switched on inside MULTI".into());
        }
        if options
            .redirect
            .is_some_and(|id| self.driver.shared.admin.connections.find(namespace, id).is_none())
        {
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
    pub(crate) fn track(&mut self, commands: &[Args], may_block: bool) {
        let (end, version, is_queuing) =
            (self.places.end, self.shard.tracked.version, self.session.transaction.is_some());
        let Some(tracker) = self.tracker() else { return };
        let (mut tracks, mut is_used, mut used) = (tracker.tracks_next(), false, Vec::new());
        for (spec, args) in commands.iter().filter_map(|args| Some((resolve(args).ok()?, args))) {
            tracks |= spec.name == "client|caching" && tracker.options.mode == TrackingMode::OptIn;
            is_used |= !spec.name.starts_with("client|");
            if spec.name == "cw.once" && resolve(&args.tail(2)).is_ok_and(|it| it.group == Group::Scripting) {
                // The reply may be a stored one, which does not tell what the script has read.
                tracker.reads_end = end;
                if tracks && !is_queuing {
                    tracker.push(Vec::new());
                }
                continue;
            }
            let (is_script, is_read) = (spec.group == Group::Scripting, spec.has_flag(Flag::ReadOnly));
            let counts = !is_script
                && (is_read && (tracks || may_block && tracker.options.mode == TrackingMode::Broadcast)
                    || spec.has_flag(Flag::Write));
            let keys = spec
                .key_indices(args, 0)
                .take_while(|_| counts)
                .filter_map(|at| Some((is_read, args.bytes(at)?)));
            if may_block || is_script {
                tracker.late.push_back(LateRead { end, version, tracks, keys: keys.collect() });
            } else {
                used.extend(keys);
            }
            if !may_block && (is_read || is_script || counts) {
                tracker.reads_end = end;
            }
        }
        tracker.is_reversed &= !is_used || is_queuing;
        self.note_uses(used, version);
        self.send_invalidations();
    }

    /// Tracks keys that were read at this version of the table or later, and invalidates written ones.
    fn note_uses(&mut self, keys: Vec<(bool, Bytes)>, version: u64) {
        let Some(tracker) = self.subscriber.as_mut().and_then(|it| it.tracker.as_mut()) else { return };
        let (namespace, connection, table) =
            (tracker.namespace, self.connection.into(), &mut self.shard.tracked);
        let shared = &self.driver.shared;
        for (is_read, name) in keys {
            let is_stale = match is_read {
                true => table.is_written_since(namespace, &name, version),
                // The proposer's invalidation may come long after the reply, and the client would read its old value meanwhile.
                false => !tracker.options.no_loop && table.remove(namespace, connection, &name),
            };
            if is_stale {
                tracker.push(vec![name]);
            } else if is_read
                && tracker.options.mode != TrackingMode::Broadcast
                && let Some(full) =
                    table.add(namespace, connection, &name, TRACKED_KEYS / usize::from(shared.shards))
            {
                shared.mailboxes[usize::from(self.driver.id)].post(ShardMessage::DropCaches(full));
            }
        }
    }

    /// Stored keys have changed that the connection tracks. No keys stand for all.
    pub(crate) fn invalidate(&mut self, keys: &[Bytes]) {
        let (rights, name) = (self.session.login.keys(), |key: &Bytes| key.slice_ref(key::name(key)));
        let Some(tracker) = self.tracker().filter(|it| it.is_confirmed) else { return };
        if keys.is_empty() {
            tracker.push(Vec::new());
        } else if tracker.options.mode == TrackingMode::Broadcast {
            let is_visible = |key: &&Bytes| matches!(StoredKey::parse(key), StoredKey::Client(database, name) if rights.may_select(database) && rights.may_read(name));
            // As in Redis, each prefix gets a message of its own.
            let mut by_prefix = BTreeMap::<usize, BTreeSet<Bytes>>::new();
            for name in keys.iter().filter(is_visible).map(name) {
                by_prefix
                    .entry(tracker.options.prefixes.partition_point(|it| *it <= name))
                    .or_default()
                    .insert(name);
            }
            by_prefix.into_values().for_each(|names| tracker.push(Vec::from_iter(names)));
        } else {
            keys.iter().for_each(|key| tracker.push(vec![name(key)]));
        }
        self.send_invalidations();
    }

    /// Another connection's invalidation.
    pub(crate) fn on_redirected(&mut self, namespace: Namespace, keys: Vec<Bytes>) {
        let is_subscribed = self.subscriber.as_ref().is_some_and(|it| it.is_subscribed());
        match self.session.protocol {
            _ if self.namespace() != Some(namespace) => {}
            Protocol::Resp3 => self.push(&["invalidate"], &list(keys)),
            Protocol::Resp2 if is_subscribed => self.push(&["message", INVALIDATION_CHANNEL], &list(keys)),
            Protocol::Resp2 => {}
        }
    }

    /// A gap has closed these connections. They return with new ids, so invalidations for them would be lost unnoticed.
    pub(crate) fn on_listeners_closed(&mut self, ids: &BTreeSet<u64>) {
        if self.tracker().and_then(|it| it.options.redirect).is_some_and(|id| ids.contains(&id)) {
            self.close("the listener for its invalidations is disconnected");
        }
    }

    pub(crate) fn end_tracking(&mut self) {
        if let Some(tracker) = self.subscriber.as_mut().and_then(|it| it.tracker.take()) {
            self.shard.tracked.set_client(tracker.namespace, self.connection.into(), None);
            self.shard.index.count_tracker(self.driver, tracker.namespace, -1);
        }
    }

    /// Sends the invalidations whose reads have been answered.
    pub(super) fn send_invalidations(&mut self) {
        let (replied, has_pushes) = (self.places.start, self.session.protocol == Protocol::Resp3);
        while !self.defers_messages()
            && let Some(late) = self
                .tracker()
                .map(|it| &mut it.late)
                .filter(|it| it.front().is_some_and(|it| it.end <= replied))
            && let Some(LateRead { keys, version, .. }) = late.pop_front()
        {
            self.note_uses(keys, version);
        }
        while !self.defers_messages()
            && let Some(tracker) = self.subscriber.as_mut().and_then(|it| it.tracker.as_mut())
            && let Some(keys) = tracker.pop(replied)
        {
            let shared = &self.driver.shared;
            let target = tracker.options.redirect.map(|id| {
                shared.admin.connections.find(tracker.namespace, id).map(|it| (it.shard, id)).ok_or(id)
            });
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

    pub(super) fn push(&mut self, words: &[&str], last: &Reply) {
        if self.lifecycle.is_closing() {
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
            None if defers || self.owes_replies && !self.is_blocked => {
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
        self.must_flush = true;
    }
}

fn list(keys: Vec<Bytes>) -> Reply {
    if keys.is_empty() { Reply::Null } else { Reply::Array(keys.into_iter().map(Reply::Bulk).collect()) }
}
