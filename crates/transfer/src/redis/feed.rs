//! Hears from one master which keys change: through client tracking, or else keyspace notifications.
//!
//! A thread reads all the time, because Redis closes a connection whose messages pile up. The reply to each `PING` follows the messages
//! about all earlier writes.

use super::server::RedisServer;
use crate::{Error, Result, err, error::strange_reply};
use bytes::Bytes;
use clockwise_wire::{glob::Pattern, resp::Reply};
use serde::Serialize;
use std::{
    collections::HashSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

const PING_PAUSE: Duration = Duration::from_millis(10);
/// A connection counts as broken after this silence.
const SILENCE: Duration = Duration::from_secs(15);
/// Most memory of the names that wait. Beyond it they are dropped, and a scan finds the changes.
const NAME_BYTES: usize = 64 << 20;
/// Memory of a waiting name besides its bytes.
const NAME_OVERHEAD_BYTES: usize = 64;
/// The channels of both kinds of notifications, for a source that does not tell which it sends.
pub(super) const ASSUMED_CHANNELS: &str = "__key*@*__:*";

/// How a follower learns of changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowWay {
    /// Client tracking.
    Tracking,
    /// Keyspace notifications.
    Notifications,
    /// Repeated scans.
    Scans,
}

/// What a master has told.
pub(super) struct HeardChanges {
    /// Client tracking names no database.
    pub(super) names: HashSet<Bytes>,
    name_bytes: usize,
    /// Any key may have changed.
    pub(super) has_gap: bool,
    /// All writes before this moment have been told.
    pub(super) complete_at: Instant,
    failure: Option<Error>,
}

impl HeardChanges {
    fn new(complete_at: Instant) -> HeardChanges {
        HeardChanges { names: HashSet::new(), name_bytes: 0, has_gap: false, complete_at, failure: None }
    }

    fn add(&mut self, name: &[u8], pattern: Option<&Pattern>) {
        if self.has_gap || pattern.is_some_and(|it| !it.matches(name)) || self.names.contains(name) {
            return;
        }
        self.names.insert(Bytes::copy_from_slice(name));
        self.name_bytes += name.len() + NAME_OVERHEAD_BYTES;
        self.has_gap = self.name_bytes > NAME_BYTES;
    }
}

/// Dropping the feed ends its thread.
pub(super) struct ChangeFeed {
    heard: Arc<Mutex<HeardChanges>>,
    /// The channels of the notifications. `None`: the feed uses client tracking.
    pub(super) channels: Option<&'static str>,
}

impl ChangeFeed {
    /// `None`: the master tells no changes. No notification tells of a flush, so these need the counts of commands.
    pub(super) fn start(
        mut server: RedisServer,
        counts_commands: bool,
        assumes_notifications: bool,
        pattern: Option<Bytes>,
    ) -> Result<Option<ChangeFeed>> {
        if server.call_optional(&[b"PING"])?.is_none() {
            return Ok(None);
        }
        let mut channels = None;
        if !start_tracking(&mut server)? {
            channels = notification_channels(&mut server, assumes_notifications)?;
            if !counts_commands {
                return Ok(None);
            }
            let Some(channels) = channels else { return Ok(None) };
            if server.call_optional(&[b"PSUBSCRIBE", channels.as_bytes()])?.is_none() {
                return Ok(None);
            }
        }
        server.client.set_patience(SILENCE)?;
        let heard = Arc::new(Mutex::new(HeardChanges::new(Instant::now())));
        let shared = Arc::clone(&heard);
        let run = move || {
            let failure = listen(&mut server, &shared, pattern.map(Pattern::new).as_ref()).err();
            lock(&shared).failure = failure;
        };
        thread::Builder::new().spawn(run).map_err(|error| err!(Local, "{error}"))?;
        Ok(Some(ChangeFeed { heard, channels }))
    }

    /// What the master has told since the last call.
    pub(super) fn take(&self) -> Result<HeardChanges> {
        let mut heard = lock(&self.heard);
        let next = HeardChanges::new(heard.complete_at);
        heard.failure.clone().map_or_else(|| Ok(std::mem::replace(&mut *heard, next)), Err)
    }
}

fn lock(heard: &Mutex<HeardChanges>) -> MutexGuard<'_, HeardChanges> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}

/// In RESP2 the messages must be redirected to a subscriber, which may be the same connection.
fn start_tracking(server: &mut RedisServer) -> Result<bool> {
    let Some(Reply::Integer(id)) = server.call_optional(&[b"CLIENT", b"ID"])? else { return Ok(false) };
    Ok(server
        .call_optional(&[b"CLIENT", b"TRACKING", b"ON", b"REDIRECT", id.to_string().as_bytes(), b"BCAST"])?
        .is_some()
        && server.call_optional(&[b"SUBSCRIBE", b"__redis__:invalidate"])?.is_some())
}

/// The channels on which the server announces the changes of all types, if there are such.
pub(super) fn notification_channels(
    server: &mut RedisServer,
    are_assumed: bool,
) -> Result<Option<&'static str>> {
    let reply = server.call_optional(&[b"CONFIG", b"GET", b"notify-keyspace-events"])?;
    let Some(classes) = reply.as_ref().and_then(|it| it.as_elements()?.get(1)?.as_bytes()) else {
        return Ok(are_assumed.then_some(ASSUMED_CHANNELS));
    };
    let mut kinds = [(b'E', "__keyevent@*"), (b'K', "__keyspace@*")].into_iter();
    let fits = classes.contains(&b'A');
    Ok(kinds.find(|(kind, _)| fits && classes.contains(kind)).map(|(_, channels)| channels))
}

fn listen(
    server: &mut RedisServer,
    shared: &Arc<Mutex<HeardChanges>>,
    pattern: Option<&Pattern>,
) -> Result<()> {
    while Arc::strong_count(shared) > 1 {
        let asked_at = Instant::now();
        server.send(b"*1\r\n$4\r\nPING\r\n")?;
        loop {
            let message = server.client.receive().map_err(|error| server.explain(error))?;
            let mut heard = lock(shared);
            match message.as_elements().unwrap_or_default() {
                [Reply::Bulk(kind), _] if kind == "pong" => break heard.complete_at = asked_at,
                [_, _, Reply::Array(names)] => {
                    names.iter().filter_map(Reply::as_bytes).for_each(|name| heard.add(name, pattern))
                }
                // A flush.
                [_, _, _] => heard.has_gap = true,
                [_, _, Reply::Bulk(channel), Reply::Bulk(text)] => {
                    let suffix = channel.splitn(2, |byte| *byte == b':').last().unwrap_or_default();
                    let (event, name) = if channel.starts_with(b"__keyevent") {
                        (suffix, &text[..])
                    } else {
                        (&text[..], suffix)
                    };
                    // Each read of a deleted key would announce that key again.
                    if event != b"keymiss" {
                        heard.add(name, pattern);
                    }
                }
                _ => return Err(strange_reply(server.client.address(), "PING")),
            }
        }
        thread::sleep(PING_PAUSE);
    }
    Ok(())
}
