//! The subscriptions of one server, as far as a sequencer needs them: to count receivers, and to spare servers without any.

use crate::limits::MATCH_STEPS;
use alloc::collections::BTreeMap;
use bytes::Bytes;
use clockwise_commands::Topic;
use clockwise_wire::glob::Pattern;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The longest prefix by which a pattern is indexed.
pub const PREFIX_BYTES: usize = 128;
/// The memory of a channel, and that of a pattern besides its text.
const CHANNEL_BYTES: usize = 32;
const PATTERN_BYTES: usize = 400;

/// The length of a pattern's *prefix*: the bytes before its first special character.
pub fn prefix_length(pattern: &[u8]) -> usize {
    pattern.iter().take(PREFIX_BYTES).take_while(|byte| !b"*?[\\".contains(byte)).count()
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Name {
    /// A hash. Channels that collide get each other's counts, but no wrong message.
    Channel(u64),
    Pattern(Bytes),
}

impl Name {
    pub(crate) fn of(topic: Topic, name: &Bytes) -> Name {
        match topic {
            Topic::Pattern => Name::Pattern(name.clone()),
            _ => Name::Channel(xxh3_64_with_seed(name, u64::from(topic == Topic::ShardChannel))),
        }
    }
}

/// The number of subscriptions for each name.
#[derive(Debug, Default)]
pub(crate) struct Interest {
    channels: BTreeMap<u64, u32>,
    /// By prefix and text.
    patterns: BTreeMap<Bytes, BTreeMap<Bytes, (u32, Pattern)>>,
    /// How many patterns have a prefix of each length.
    prefix_lengths: BTreeMap<usize, usize>,
    pattern_bytes: usize,
    /// A name has found no room.
    is_partial: bool,
}

impl Interest {
    pub(crate) fn bytes(&self) -> usize {
        self.channels.len() * CHANNEL_BYTES + self.pattern_bytes
    }

    pub(crate) fn get(&self, name: &Name) -> u32 {
        match name {
            Name::Channel(hash) => self.channels.get(hash).copied().unwrap_or(0),
            Name::Pattern(text) => self
                .patterns
                .get(&text[..prefix_length(text)])
                .and_then(|it| it.get(text))
                .map_or(0, |it| it.0),
        }
    }

    pub(crate) fn set(&mut self, name: &Name, count: u32, most_bytes: usize) {
        match name {
            _ if count > 0 && self.bytes() >= most_bytes && self.get(name) == 0 => self.is_partial = true,
            Name::Channel(hash) if count == 0 => _ = self.channels.remove(hash),
            Name::Channel(hash) => _ = self.channels.insert(*hash, count),
            // A copy, because the text is part of a frame.
            Name::Pattern(text) => self.set_pattern(Bytes::copy_from_slice(text), count),
        }
    }

    fn set_pattern(&mut self, text: Bytes, count: u32) {
        let prefix = text.slice(..prefix_length(&text));
        let (group, same_length) = (
            self.patterns.entry(prefix.clone()).or_default(),
            self.prefix_lengths.entry(prefix.len()).or_default(),
        );
        let old = group.remove(&text).map(|(_, pattern)| pattern);
        if let Some(pattern) = &old {
            self.pattern_bytes -= PATTERN_BYTES + text.len() + pattern.held();
            *same_length -= 1;
        }
        if count > 0 {
            let pattern = old.unwrap_or_else(|| Pattern::new(text.slice(prefix.len()..)));
            self.pattern_bytes += PATTERN_BYTES + text.len() + pattern.held();
            *same_length += 1;
            group.insert(text, (count, pattern));
        }
        if *same_length == 0 {
            self.prefix_lengths.remove(&prefix.len());
        }
        if group.is_empty() {
            self.patterns.remove(&prefix);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Name, u32)> {
        let patterns =
            self.patterns.values().flatten().map(|(text, (count, _))| (Name::Pattern(text.clone()), *count));
        self.channels.iter().map(|(hash, count)| (Name::Channel(*hash), *count)).chain(patterns)
    }

    /// The subscriptions that a message meets. `None`: the server does not need the message. The work is added to `steps`.
    pub(crate) fn matches(&self, is_sharded: bool, channel: &[u8], steps: &mut usize) -> Option<u32> {
        if self.bytes() == 0 {
            return self.is_partial.then_some(0);
        }
        let mut count = self.get(&Name::Channel(xxh3_64_with_seed(channel, is_sharded.into())));
        if is_sharded {
            // Patterns do not match shard channels.
            return (count > 0 || self.is_partial).then_some(count);
        }
        let most_steps = *steps + MATCH_STEPS;
        for (&length, _) in self.prefix_lengths.range(..=channel.len()) {
            for (subscriptions, pattern) in
                self.patterns.get(&channel[..length]).into_iter().flat_map(BTreeMap::values)
            {
                if *steps > most_steps {
                    return Some(count);
                }
                let (is_match, taken) = pattern.matches_with_steps(&channel[length..]);
                *steps += 16 + taken;
                count = count.saturating_add(if is_match { *subscriptions } else { 0 });
            }
        }
        (count > 0 || self.is_partial).then_some(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channels_and_patterns_are_counted_and_leave_nothing_behind() {
        let names = [
            (Topic::Channel, "a:1"),
            (Topic::Pattern, "a:*"),
            (Topic::Pattern, "*1"),
            (Topic::ShardChannel, "a:1"),
        ];
        let (names, mut interest) =
            (names.map(|(topic, name)| Name::of(topic, &name.into())), Interest::default());
        for (at, name) in names.iter().enumerate() {
            interest.set(name, 99, usize::MAX);
            interest.set(name, 1 << at, usize::MAX);
        }
        let asked = [(false, "a:1"), (false, "a:2"), (false, "1"), (true, "a:1"), (true, "a:2"), (false, "")];
        let counts =
            asked.map(|(is_sharded, channel)| interest.matches(is_sharded, channel.as_bytes(), &mut 0));
        assert_eq!(counts, [Some(7), Some(2), Some(4), Some(8), None, None]);
        names.iter().for_each(|name| interest.set(name, 0, usize::MAX));
        assert_eq!((interest.bytes(), interest.patterns.len(), interest.prefix_lengths.len()), (0, 0, 0));
    }

    #[test]
    fn a_server_with_too_many_names_gets_every_message() {
        let mut interest = Interest::default();
        for name in ["a", "b"] {
            interest.set(&Name::of(Topic::Channel, &name.into()), 1, CHANNEL_BYTES);
        }
        assert_eq!([b"a", b"b"].map(|channel| interest.matches(false, channel, &mut 0)), [Some(1), Some(0)]);
    }
}
