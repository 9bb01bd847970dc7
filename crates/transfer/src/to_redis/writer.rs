//! Sends keys in one pipeline for each master, and repeats those without a reply.

use super::{
    commands::{CommandBuffer, RedisVersion},
    staged::StagedWrite,
    target::{RedisTarget, TargetRoute},
};
use crate::{
    Cluster, Entry, Error, Key, Progress, Result, Sibling,
    entry::Database,
    err,
    foreign::code_of,
    retry::{Backoff, Setback},
    skipped::{SkipReason, SkippedKey},
};
use std::{collections::BTreeMap, io};

/// A batch ends when its commands have this size.
const BATCH_BYTES: usize = 512 * 1024;
/// The same where each batch needs free memory for its worst case.
const CHECKED_BATCH_BYTES: usize = 32 * 1024;
/// The largest collection that is written in one transaction.
const TRANSACTION_BYTES: usize = 1024 * 1024;
/// Replies of Redis while a slot moves or a master changes, besides those that Clockwise has too.
const PASSING: [&str; 4] = ["ASK", "MASTERDOWN", "NOREPLICAS", "READONLY"];

/// What a [`RedisWriter`] has written.
#[derive(Clone, Copy, Default, Debug)]
pub struct SentToRedis {
    /// Keys that the target has acknowledged.
    pub keys: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// The target may have lost some of them. A warning says why.
    pub may_lack_keys: bool,
}

/// A key on its way.
struct OutgoingKey {
    /// As the target names it.
    key: Key,
    source_database: u8,
    siblings: usize,
    bytes: usize,
}

/// Writes entries to a Redis.
pub struct RedisWriter<'a> {
    target: RedisTarget,
    version: RedisVersion,
    database: Option<Database>,
    backoff: Backoff,
    progress: Progress,
    skip: &'a mut dyn FnMut(SkippedKey) -> io::Result<()>,
    batch: Vec<(OutgoingKey, CommandBuffer)>,
    batch_bytes: usize,
    sent: SentToRedis,
}

impl<'a> RedisWriter<'a> {
    /// A writer that retries as long as `source` does. All keys go to `database`, if there is one. `skip` gets the keys that are
    /// not written whole.
    pub fn new(
        target: RedisTarget,
        database: Option<Database>,
        source: &Cluster,
        progress: Progress,
        skip: &'a mut dyn FnMut(SkippedKey) -> io::Result<()>,
    ) -> Self {
        let (version, sent) = (target.version(), SentToRedis::default());
        let backoff = Backoff::new(source.patience(), &progress);
        RedisWriter {
            target,
            version,
            database,
            backoff,
            progress,
            skip,
            batch: Vec::new(),
            batch_bytes: 0,
            sent,
        }
    }

    /// Replaces the key with its newest value, now or with the next batch.
    pub fn write(&mut self, Entry { key, siblings }: Entry) -> Result<()> {
        let Some(newest) = siblings.last() else { return Ok(()) };
        let outgoing = OutgoingKey {
            key: Key::new(self.database.unwrap_or(key.database()).within(None), key.name().clone()),
            source_database: key.database().number(),
            siblings: siblings.len(),
            bytes: key.name().len() + newest.value.bytes(),
        };
        if newest.value.is_collection() && outgoing.bytes > TRANSACTION_BYTES {
            return self.write_large(&outgoing, newest);
        }
        let commands = CommandBuffer::replacing(key.name(), &newest.value, newest.expires_ms, self.version)
            .map_err(|error| error.context(format_args!("key {key}")))?;
        self.batch_bytes += commands.bytes.len();
        self.batch.push((outgoing, commands));
        let most_bytes = if self.target.checks_room { CHECKED_BATCH_BYTES } else { BATCH_BYTES };
        if self.batch_bytes < most_bytes { Ok(()) } else { self.flush() }
    }

    /// Writes the last batch.
    pub fn finish(mut self) -> Result<SentToRedis> {
        self.flush()?;
        for loss in self.target.losses() {
            self.sent.may_lack_keys = true;
            self.progress.warn(loss);
        }
        Ok(self.sent)
    }

    fn write_large(&mut self, outgoing: &OutgoingKey, newest: &Sibling) -> Result<()> {
        let mut staged = StagedWrite::new(&outgoing.key, newest);
        loop {
            let outcome = staged.attempt(&mut self.target);
            // If this fails, the next attempt or the expiry deletes the temporary key.
            let _ = staged.clean_up(&mut self.target);
            match self.settle(outgoing, outcome)? {
                Some(obstacle) => self.pause(obstacle)?,
                None => return Ok(()),
            }
        }
    }

    fn flush(&mut self) -> Result<()> {
        while let Some(obstacle) = self.send_batch()? {
            self.pause(obstacle)?;
        }
        self.batch_bytes = 0;
        Ok(())
    }

    /// Leaves the keys that need another attempt in the batch, and returns the first reason.
    fn send_batch(&mut self) -> Result<Option<Error>> {
        let mut pipelines = BTreeMap::<TargetRoute, Vec<u8>>::new();
        for (outgoing, commands) in &self.batch {
            pipelines.entry(self.target.route(&outgoing.key)).or_default().extend_from_slice(&commands.bytes);
        }
        let mut send = |route, bytes: &[u8]| {
            self.target.require_room(route, bytes).and_then(|()| self.target.send(route, bytes))
        };
        let sent =
            BTreeMap::from_iter(pipelines.into_iter().map(|(route, bytes)| (route, send(route, &bytes))));
        let outcomes = Vec::from_iter(self.batch.iter().map(|(outgoing, commands)| {
            let route = self.target.route(&outgoing.key);
            sent[&route].clone().and_then(|()| self.target.receive(route, commands.count)).map(drop)
        }));
        let mut obstacle = None;
        for ((outgoing, commands), outcome) in std::mem::take(&mut self.batch).into_iter().zip(outcomes) {
            if let Some(error) = self.settle(&outgoing, outcome)? {
                obstacle.get_or_insert(error);
                self.batch.push((outgoing, commands));
            }
        }
        Ok(obstacle)
    }

    /// Counts or names a key, or returns why it needs another attempt. Fails if the target would refuse other keys too.
    fn settle(&mut self, outgoing: &OutgoingKey, outcome: Result<()>) -> Result<Option<Error>> {
        let reason = match outcome {
            Ok(()) => {
                self.sent.keys += 1;
                self.sent.bytes += outgoing.bytes as u64;
                (outgoing.siblings > 1).then_some(SkipReason::Siblings(outgoing.siblings))
            }
            Err(error) if may_pass(&error) => return Ok(Some(error)),
            Err(error) => match error.reply() {
                Some(reply) if self.is_about_the_key(&error, &outgoing.key) => {
                    Some(SkipReason::Refused(reply.to_owned()))
                }
                _ => return Err(self.target.explain(error).context(format_args!("key {}", outgoing.key))),
            },
        };
        self.backoff.succeeded();
        if let Some(reason) = reason {
            let (database, name) = (outgoing.source_database.into(), outgoing.key.name().clone());
            (self.skip)(SkippedKey { database, name, reason }).map_err(|error| err!(Local, "{error}"))?;
        }
        Ok(None)
    }

    /// `NOPERM` is about a command if the user may ask for the key with another one.
    fn is_about_the_key(&mut self, error: &Error, key: &Key) -> bool {
        match code_of(error) {
            "NOPERM" => self.target.call(self.target.route(key), &[b"EXISTS", key.name()]).is_err(),
            code => code == "ERR",
        }
    }

    fn pause(&mut self, obstacle: Error) -> Result<()> {
        self.backoff.failed(self.target.explain(obstacle))?;
        self.target.reset();
        Ok(())
    }
}

fn may_pass(error: &Error) -> bool {
    // An `EXEC` that is refused itself has the code of the reason after its own.
    let is_code = |word: &&str| word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let code = match code_of(error) {
        "EXECABORT" => error.reply().and_then(|it| it.split([' ', '-']).skip(1).find(is_code)),
        code => Some(code),
    };
    code.is_some_and(|it| PASSING.contains(&it)) || Setback::from(error.clone()).may_pass()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_of_its_reason_has_a_transaction_retried() {
        for (reason, passes) in [("READONLY no writes", true), ("NOPERM User READONLY has no rights", false)]
        {
            let message = format!("EXECABORT Transaction discarded because of: {reason}");
            assert_eq!(may_pass(&crate::error::refused(&message)), passes);
        }
    }
}
