//! `EVAL`, `EVALSHA` and `SCRIPT`: a script becomes a change of its key, which runs where the change is decided.
//!
//! Servers tell each other new scripts, so that a client can name one by its digest at any of them. A server that does not
//! know it answers `NOSCRIPT`, and the client sends the source.
//!
//! Scripts of `SCRIPT LOAD` are kept apart from those of `EVAL`, so that a client that writes its values into the source cannot
//! push them out. The message between servers does not tell the kind: a loaded script is sent twice, any other one once.

use super::execute::Start;
use crate::{
    limits::{LOADED_SCRIPTS, SCRIPTS, SCRIPTS_BYTES},
    shard::{Key, ShardMessage, ShardState},
};
use bytes::Bytes;
use clockwise_wire::{
    change::Change,
    command::{Command, Eval, NO_SCRIPT, ScriptCommand, Source},
    error::WireError,
    resp::Reply,
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

/// The scripts that a server knows.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    known: Mutex<Known>,
    /// Length of the scripts that wait to be sent to other servers, in bytes.
    sharing: AtomicUsize,
}

#[derive(Debug, Default)]
struct Known {
    loaded: Cache<LOADED_SCRIPTS>,
    evaluated: Cache<SCRIPTS>,
}

/// Scripts by digest. If there are too many, those that were used longest ago are forgotten.
#[derive(Debug, Default)]
struct Cache<const MOST: usize> {
    /// The source, and the number of its last use.
    by_digest: HashMap<String, (Bytes, u64)>,
    by_use: BTreeMap<u64, String>,
    uses: u64,
    bytes: usize,
}

impl<const MOST: usize> Cache<MOST> {
    /// Counts as a use.
    fn find(&mut self, digest: &str) -> Option<Bytes> {
        let (text, used) = self.by_digest.get_mut(digest)?;
        if *used != self.uses {
            self.uses += 1;
            let digest = self.by_use.remove(&std::mem::replace(used, self.uses));
            self.by_use.insert(self.uses, digest.expect("both maps have every script"));
        }
        Some(text.clone())
    }

    fn remove(&mut self, digest: &str) {
        if let Some((text, used)) = self.by_digest.remove(digest) {
            self.by_use.remove(&used);
            self.bytes -= text.len();
        }
    }

    /// Adds a script that is not there.
    fn insert(&mut self, digest: &str, text: &[u8]) {
        self.uses += 1;
        self.bytes += text.len();
        // A copy: the argument of a command keeps the buffer in which it came.
        self.by_digest.insert(digest.to_owned(), (Bytes::copy_from_slice(text), self.uses));
        self.by_use.insert(self.uses, digest.to_owned());
        while self.by_digest.len() > MOST || self.bytes > SCRIPTS_BYTES {
            let Some((_, oldest)) = self.by_use.pop_first() else { break };
            self.remove(&oldest);
        }
    }
}

impl Known {
    fn find(&mut self, digest: &str) -> Option<Bytes> {
        self.loaded.find(digest).or_else(|| self.evaluated.find(digest))
    }

    /// Keeps a script of `EVAL`. Returns whether it is a new one.
    fn keep(&mut self, digest: &str, text: &[u8]) -> bool {
        let is_new = self.find(digest).is_none();
        if is_new {
            self.evaluated.insert(digest, text);
        }
        is_new
    }

    /// Keeps a script of `SCRIPT LOAD`.
    fn load(&mut self, digest: &str, text: &[u8]) {
        self.evaluated.remove(digest);
        if self.loaded.find(digest).is_none() {
            self.loaded.insert(digest, text);
        }
    }
}

impl Scripts {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a script of `EVAL`, if its syntax is right. Returns whether it is a new one.
    fn check(&self, text: &[u8]) -> Result<bool, String> {
        let digest = clockwise_script::digest(text);
        if self.known().find(&digest).is_some() {
            return Ok(false);
        }
        clockwise_script::check(text)?;
        Ok(self.known().keep(&digest, text))
    }

    fn find(&self, digest: &[u8]) -> Option<Bytes> {
        let digest = std::str::from_utf8(digest).ok()?.to_ascii_lowercase();
        self.known().find(&digest)
    }

    /// A script was sent to the other servers.
    pub(crate) fn shared(&self, text: &Bytes) {
        self.sharing.fetch_sub(text.len(), Relaxed);
    }

    /// Keeps a script that another server has sent. One that comes again was loaded.
    pub(crate) fn told(&self, text: &[u8]) {
        let digest = clockwise_script::digest(text);
        let mut known = self.known();
        if !known.keep(&digest, text) {
            known.load(&digest, text);
        }
    }
}

impl ShardState {
    /// Whether a script of this connection is run now: not without authentication, and not while commands are queued.
    pub(super) fn runs_scripts(&self, connection: Key) -> bool {
        let session = self.connections.get(connection).map(|client| &client.session);
        session.is_some_and(|session| session.authenticated && session.transaction.is_none())
    }

    /// The command that runs a script: a change of its key, or the answer, if it names no key or cannot be run.
    pub(super) fn script_command(&self, eval: Eval) -> Command {
        clockwise_script::begin_in(self.reading.now.wall_ms);
        self.script_command_in_time(eval)
    }

    /// The same in the time that earlier scripts have left.
    pub(super) fn script_command_in_time(&self, eval: Eval) -> Command {
        let (has_text, once) = (matches!(eval.source, Source::Text(_)), eval.once);
        let script = match self.source(&eval.source).and_then(|text| eval.with_text(text)) {
            Ok(script) => script,
            Err(error) => return answer(Reply::Error(error.text().to_owned().into())),
        };
        if has_text {
            match self.shared.admin.scripts.check(&script.text) {
                Ok(is_new) => self.share_with_others(&script.text, usize::from(is_new)),
                Err(error) => return answer(Reply::Error(error.into())),
            }
        }
        if script.keys == 0 {
            let (said, _no_key) = clockwise_script::run(&script, None, self.reading.now.wall_ms);
            return answer(said.into_reply());
        }
        let (key, change) = (script.key.clone(), Change::Run(script));
        let change = match once {
            Some(token) => Change::Once { token, change: change.into() },
            None => change,
        };
        Command::Modify { key, change }
    }

    /// Sends a script to the other servers this many times.
    fn share_with_others(&self, text: &[u8], times: usize) {
        let scripts = &self.shared.admin.scripts;
        // Clients send their scripts again if a server does not know them, so none has to wait.
        let has_room = scripts.sharing.load(Relaxed) + times * text.len() <= SCRIPTS_BYTES;
        if times > 0 && has_room && self.shared.membership().knows_scripts() {
            scripts.sharing.fetch_add(times * text.len(), Relaxed);
            for text in std::iter::repeat_n(Bytes::copy_from_slice(text), times) {
                self.shared.mailboxes[0].post(ShardMessage::Script(text));
            }
        }
    }

    /// `SCRIPT LOAD`. Returns the digest.
    fn load_script(&self, text: &[u8]) -> Result<String, String> {
        clockwise_script::begin();
        clockwise_script::check(text)?;
        let digest = clockwise_script::digest(text);
        self.shared.admin.scripts.known().load(&digest, text);
        // Also if it is known here: another server may have restarted and answered that it does not know the script.
        self.share_with_others(text, 2);
        Ok(digest)
    }

    fn source(&self, source: &Source) -> Result<Bytes, WireError> {
        match source {
            Source::Text(text) => Ok(text.clone()),
            Source::Digest(digest) => {
                self.shared.admin.scripts.find(digest).ok_or(WireError::Answer(NO_SCRIPT.into()))
            }
        }
    }

    /// `SCRIPT`.
    pub(super) fn script(&mut self, start: Start, command: ScriptCommand) {
        let shared = std::sync::Arc::clone(&self.shared);
        let scripts = &shared.admin.scripts;
        match command {
            ScriptCommand::Load(text) => match self.load_script(&text) {
                Ok(digest) => self.say(start, |writer| writer.bulk(digest.as_bytes())),
                Err(error) => self.say(start, |writer| writer.error(&error)),
            },
            ScriptCommand::Exists(digests) => self.say(start, |writer| {
                writer.array(digests.len());
                digests.iter().for_each(|digest| writer.integer(i64::from(scripts.find(digest).is_some())));
            }),
            ScriptCommand::Flush => {
                *scripts.known() = Known::default();
                self.say(start, |writer| writer.ok());
            }
        }
    }
}

fn answer(reply: Reply) -> Command {
    Command::Answer { name: "eval", reply }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scripts_that_were_used_longest_ago_are_forgotten_but_no_loaded_one() {
        let scripts = Scripts::default();
        let has = |text: &str| scripts.find(clockwise_script::digest(text.as_bytes()).as_bytes()).is_some();
        for text in ["return 0", "return 'used'", "return 'loaded'", "return 'loaded'"] {
            scripts.told(text.as_bytes());
        }
        let first = scripts.find(b"06D3D9B2060DD51343D5F19F0E531F15C507E3D1");
        assert_eq!(first, Some(Bytes::from_static(b"return 0")));
        for number in 1..=SCRIPTS {
            scripts.told(format!("return {number}").as_bytes());
            assert!(has("return 'used'"));
        }
        assert_eq!((has("return 0"), scripts.known().evaluated.by_use.len()), (false, SCRIPTS));
        scripts.told(&vec![b' '; SCRIPTS_BYTES]);
        assert_eq!(scripts.known().evaluated.by_use.len(), 1);
        assert!(has("return 'loaded'"));
    }
}
