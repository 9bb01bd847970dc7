//! Keyspace notifications and the invalidations of client tracking. Both are published messages of a namespace (rules R102 and R103).

use crate::{
    Knob,
    base::varint::{Reader, put_bytes, put_u64},
    knob,
    limits::CHANGE_BYTES,
    records::key::{Database, Namespace, StoredKey},
};
use alloc::{format, string::String, vec::Vec};
use bytes::Bytes;

/// The shard channel of invalidations. No client gets its messages as they are.
pub const INVALIDATIONS: &[u8] = b"__clockwise__:invalidate";
/// A channel of notifications is at most so much longer than its key.
pub const CHANNEL_PREFIX_BYTES: usize = 16;
/// The letters of `notify-keyspace-events`, by their bits. `A` stands for the first ten.
const LETTERS: &[u8; 13] = b"g$lshzxetdnKE";
const ALL_CLASSES: u16 = (1 << 10) - 1;
/// A message of invalidations takes no further key beyond this size.
const INVALIDATION_BYTES: Knob = knob!(INVALIDATION_BYTES, 16 << 10, 1..=64);

/// The kinds of events, in the order of their letters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the classes of Redis")]
pub enum EventClass {
    Generic,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Expired,
    Evicted,
    Stream,
    New = 10,
}

/// The setting `notify-keyspace-events`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct EventFlags(u16);

impl EventFlags {
    const KEYSPACE: u16 = 1 << 11;
    const KEYEVENT: u16 = 1 << 12;

    /// `None`: a letter is unknown.
    pub fn parse(text: &[u8]) -> Option<EventFlags> {
        let bits = |letter: &u8| {
            if *letter == b'A' {
                Some(ALL_CLASSES)
            } else {
                Some(1 << LETTERS.iter().position(|it| it == letter)?)
            }
        };
        text.iter().try_fold(0, |all, letter| Some(all | bits(letter)?)).map(EventFlags)
    }

    /// The letters in the order of Redis.
    pub fn text(self) -> String {
        let has_all = self.0 & ALL_CLASSES == ALL_CLASSES;
        let rest = if has_all { self.0 & !ALL_CLASSES } else { self.0 };
        let letters =
            LETTERS.iter().enumerate().filter(|(bit, _)| rest >> bit & 1 == 1).map(|(_, it)| char::from(*it));
        let prefix = if has_all { "A" } else { "" };
        prefix.chars().chain(letters).collect()
    }

    /// Whether any event can be sent.
    #[inline]
    pub fn is_on(self) -> bool {
        self.0 & (EventFlags::KEYSPACE | EventFlags::KEYEVENT) != 0
    }

    pub(crate) fn has(self, class: EventClass) -> bool {
        self.is_on() && self.0 >> class as u16 & 1 == 1
    }
}

/// What the clients of a namespace want to know about its writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observers {
    /// Whose keys.
    pub namespace: Namespace,
    /// None while the namespace has no subscriber.
    pub events: EventFlags,
    /// Some client caches values.
    pub tracks: bool,
}

/// The encoded messages of one request.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Messages(Vec<u8>);

impl Messages {
    /// Beyond this size, the messages become a gap.
    const MOST_BYTES: usize = CHANGE_BYTES;

    /// The size of the encoding.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Appends a message.
    pub fn publish(&mut self, is_sharded: bool, channel: &[u8], message: &[u8]) {
        if self.bytes() <= Messages::MOST_BYTES {
            encode_message(is_sharded, channel, message, &mut self.0);
        }
    }

    /// Appends the notifications that the flags ask for, if the stored key is a client's.
    pub fn notify(&mut self, flags: EventFlags, class: EventClass, event: &str, key: &[u8]) {
        if flags.has(class)
            && let StoredKey::Client(database, name) = StoredKey::parse(key)
            && database.namespace().is_some()
        {
            let event = event.as_bytes();
            for (bit, kind, last, message) in
                [(EventFlags::KEYSPACE, "space", name, event), (EventFlags::KEYEVENT, "event", event, name)]
            {
                if flags.0 & bit != 0 {
                    self.publish(
                        false,
                        &[format!("__key{kind}@{}__:", database.number()).as_bytes(), last].concat(),
                        message,
                    );
                }
            }
        }
    }

    /// The notifications of a `SET`, which may have given an expiry. `None`: the key is deleted.
    pub fn notify_set(&mut self, flags: EventFlags, key: &[u8], existed: bool, has_expiry: Option<bool>) {
        let events = [
            (has_expiry.is_some() && !existed, EventClass::New, "new"),
            (has_expiry.is_some(), EventClass::String, "set"),
            (has_expiry == Some(true), EventClass::Generic, "expire"),
            (has_expiry.is_none() && existed, EventClass::Generic, "del"),
        ];
        events
            .into_iter()
            .filter(|it| it.0)
            .for_each(|(_, class, event)| self.notify(flags, class, event, key));
    }

    /// Appends later messages.
    #[inline]
    pub fn append(&mut self, later: Messages) {
        if self.0.is_empty() {
            *self = later;
        } else if self.bytes() <= Messages::MOST_BYTES {
            self.0.extend_from_slice(&later.0);
        }
    }

    /// Moves the messages from the offset `middle` on before those from `start` on.
    pub fn rotate(&mut self, start: usize, middle: usize) {
        self.0[start..].rotate_left(middle - start);
    }

    /// Appends invalidations: stored keys, each with the connection that has written it, or 0.
    pub(crate) fn invalidate<'k>(&mut self, keys: impl Iterator<Item = (u64, &'k [u8])>) {
        let (mut keys, mut list) = (keys.peekable(), Vec::new());
        while let Some((writer, key)) = keys.next() {
            put_u64(&mut list, writer);
            put_bytes(&mut list, key);
            if list.len() >= INVALIDATION_BYTES.get() || keys.peek().is_none() {
                self.publish(true, INVALIDATIONS, &core::mem::take(&mut list));
            }
        }
    }

    /// For [`Action::Publish`](crate::protocol::outbox::Action::Publish).
    pub(crate) fn into_payload(self) -> Bytes {
        if self.bytes() > Messages::MOST_BYTES { Bytes::new() } else { self.0.into() }
    }
}

/// Appends a published message in the form in which it travels between servers.
pub fn encode_message(is_sharded: bool, channel: &[u8], message: &[u8], out: &mut Vec<u8>) {
    out.push(is_sharded.into());
    put_bytes(out, channel);
    put_bytes(out, message);
}

/// The writers and stored keys in a message on [`INVALIDATIONS`]. An empty message stands for all keys.
pub fn invalidated_keys(message: &Bytes) -> impl Iterator<Item = (u64, Bytes)> + use<> {
    let mut input = Reader::new(message.clone());
    core::iter::from_fn(move || Some((input.u64().ok()?, input.bytes().ok()?)))
}

/// The database and the name of the key, if a message has the form of a notification.
pub fn notified_key<'m>(channel: &'m [u8], message: &'m [u8]) -> Option<(Database, &'m [u8])> {
    let of_key = channel.strip_prefix(b"__keyspace@");
    let mut parts = of_key.or_else(|| channel.strip_prefix(b"__keyevent@"))?.splitn(2, |byte| *byte == b':');
    let number = str::from_utf8(parts.next()?.strip_suffix(b"__")?).ok()?.parse::<u8>().ok()?;
    Some((Database::new(number)?, if of_key.is_some() { parts.next()? } else { message }))
}
