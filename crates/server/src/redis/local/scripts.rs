//! `EVAL`, `EVALSHA` and `SCRIPT`: a script becomes a read-modify-write of its key, and runs on the proposer. A script
//! that declares no key runs at the client's server. If it uses a key, that run is discarded, and the key's proposer runs it.
//!
//! Servers send each other new scripts, so that a client can name a script by its digest at any server. A server that
//! does not know the script asks the others before it answers `NOSCRIPT`.
//!
//! Scripts of `SCRIPT LOAD` are cached apart from those of `EVAL`, so that a client that puts its values into the source cannot
//! evict them.

use crate::{
    driver::Driver,
    limits::SCRIPTS_BYTES,
    redis::connection::Connection,
    state::clients::pubsub::{SCRIPT, with_namespace},
    state::{Shared, queues::ShardMessage},
};
use bytes::Bytes;
use clockwise_commands::{
    Call, Change, ChangeResult, Command, Eval, NO_SCRIPT, Script, ScriptCommand, ScriptEnd, ScriptState,
    Source,
};
use clockwise_core::{
    changes::change::{Channel, Conditions, Entry, Unavailable, View},
    records::key::Namespace,
};
use clockwise_wire::{error::WireError, limits::PUBSUB_MESSAGE_BYTES, resp::Reply};
use std::sync::atomic::Ordering::Relaxed;

/// What a script sees at its client's server: subscriptions, but no keys.
struct KeylessView<'a>(&'a Driver);

impl View for KeylessView<'_> {
    fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
        Err(Unavailable)
    }

    fn subscribers(&self, channel: &Channel) -> Result<u32, Unavailable> {
        Ok(self.0.subscriptions().count(channel))
    }
}

/// Whether the source or an argument names `PUBLISH` or `SPUBLISH`.
fn may_publish(script: &Script) -> bool {
    let names =
        |text: &Bytes| text.windows(7).any(|it| it[2] | 0x20 == b'b' && it.eq_ignore_ascii_case(b"publish"));
    names(&script.text) || script.args.iter().any(|it| it.len() <= 8 && names(it))
}

/// Turns script commands into read-modify-writes or replies, using the scripts that this server knows.
pub(crate) struct ScriptRunner<'a> {
    driver: &'a Driver,
    client: &'a Connection,
    shared: &'a Shared,
    wall_ms: u64,
}

impl<'a> ScriptRunner<'a> {
    pub(crate) fn new(driver: &'a Driver, client: &'a Connection) -> ScriptRunner<'a> {
        ScriptRunner { driver, client, shared: &driver.shared, wall_ms: driver.reading.now.wall_ms }
    }

    fn namespace(&self) -> Option<Namespace> {
        self.client.session.database.namespace()
    }

    /// The command that runs a script: a read-modify-write of its key, or a ready reply if the script names no key or cannot run.
    pub(crate) fn command(&self, eval: Eval) -> Command {
        clockwise_script::begin_in(self.wall_ms);
        self.command_in_time(eval)
    }

    /// Turns the scripts of a transaction that use keys into read-modify-writes. The others run later, each in its turn.
    pub(crate) fn prepare(&self, calls: &mut [Call], is_watched: bool) {
        // The scripts share the time for checking their syntax.
        clockwise_script::begin();
        for Call { command, .. } in &mut *calls {
            if let Command::Eval(eval) = command
                && !eval.keys.is_empty()
            {
                *command = self.command_in_time(eval.clone());
            }
        }
        if calls.len() == 1 && !is_watched {
            return;
        }
        // Only a run shows whether a script without declared keys has a slot.
        for Call { command, .. } in calls {
            if let Command::Eval(eval @ Eval { once: None, .. }) = command
                && let Ok(script) = self.script(eval.clone())
                && self.run_here(&script, true).is_err()
            {
                *command = self.command_in_time(eval.clone());
            }
        }
    }

    /// Like `command`, but without a new time budget: uses the time that earlier scripts have left.
    fn command_in_time(&self, eval: Eval) -> Command {
        let (has_text, once) = (matches!(eval.source, Source::Text(_)), eval.once);
        let script = match self.script(eval) {
            Ok(script) => script,
            Err(error) => return Command::Reply(Reply::from(&error)),
        };
        self.client.has_atomic_messages.update(|it| it || self.namespace().is_none() && may_publish(&script));
        if has_text {
            match self.shared.admin.scripts.check(self.namespace(), &script.text) {
                Ok(true) => self.share_with_others(&script.text, false),
                Ok(false) => {}
                Err(error) => return Command::Reply(Reply::Error(error.into())),
            }
        }
        if script.keys == 0 {
            // A retry token belongs to one key, and a second run might begin with another key.
            let result = match self.run_here(&script, once.is_none()) {
                Ok(result) => result,
                Err(key) => match self.publish_without_majority(&script) {
                    Some(result) => result,
                    None => return Command::Modify { key, change: Change::Eval(script) },
                },
            };
            self.client.audit_scripts(self.driver, &result);
            if once.is_some() && result.publishes() {
                return Command::Reply(Reply::Error(
                    "ERR CW.ONCE needs a key to remember that a script has published".into(),
                ));
            }
            return Command::of_result(result);
        }
        let (key, change) = (script.key.clone(), Change::Eval(script));
        let change = match once {
            Some(token) => Change::Once { token, change: change.into() },
            None => change,
        };
        Command::Modify { key, change }
    }

    fn script(&self, eval: Eval) -> Result<Script, WireError> {
        let rights = self.client.session.login.script_rights().cloned();
        // A retry token has no room for a report, so such a script drops its client's cache.
        let reports_keys = self.client.is_tracking() && eval.once.is_none();
        self.source(&eval.source)
            .and_then(|text| eval.with_text(text, rights))
            .map(|script| Script { reports_keys, ..script })
    }

    /// Runs a script that declares no key. If `may_use_keys`, it ends at its first key, which is the error.
    fn run_here(&self, script: &Script, may_use_keys: bool) -> Result<ChangeResult, Bytes> {
        let state = ScriptState::without_slot(script, Conditions::at(self.wall_ms));
        let state = if may_use_keys { state } else { state.without_other_keys() };
        match clockwise_script::run(script, &state, &KeylessView(self.driver)) {
            Ok((result, _)) => Ok(result),
            Err(ScriptEnd::Error(text)) => Ok(ChangeResult::error(text)),
            Err(ScriptEnd::Fault(fault)) => Ok(ChangeResult::error(fault.text())),
            Err(ScriptEnd::Exceeds(limit)) => Ok(ChangeResult::error(limit.text())),
            Err(ScriptEnd::NeedsListing(_)) => unreachable!("a script asks for its slot first"),
            Err(ScriptEnd::NeedsKey(key)) => Err(key),
        }
    }

    /// Messages need no majority. So a server that is cut off runs a script itself that only publishes, unless it
    /// sends its clients away.
    fn publish_without_majority(&self, script: &Script) -> Option<ChangeResult> {
        let core = self.driver.core()?;
        let owners = core.layout().owners(self.namespace()?.into());
        if 2 * owners.iter().filter(|it| core.is_live(**it)).count() > owners.len()
            || self.shared.settings.closes_when_cut_off()
        {
            return None;
        }
        let state = ScriptState::without_slot(script, Conditions::at(self.wall_ms)).without_counts();
        clockwise_script::run(script, &state, &KeylessView(self.driver)).ok().map(|(result, _)| result)
    }

    /// Sends a script to the other servers.
    fn share_with_others(&self, text: &[u8], is_loaded: bool) {
        let message = with_namespace(self.namespace(), &[&[SCRIPT, is_loaded.into()], text].concat());
        let (sharing, bytes) = (&self.shared.admin.scripts.sharing, message.len());
        // Over the limit the script is not shared: a client sends the source again to a server that does not know it.
        if bytes <= PUBSUB_MESSAGE_BYTES && sharing.load(Relaxed) + bytes <= SCRIPTS_BYTES {
            sharing.fetch_add(bytes, Relaxed);
            self.shared.mailboxes[0].post(ShardMessage::Script(message.into()));
        }
    }

    /// `SCRIPT LOAD`. Returns the digest.
    fn load_script(&self, text: &[u8]) -> Result<String, String> {
        clockwise_script::begin();
        clockwise_script::check(text)?;
        let digest = clockwise_script::digest(text);
        self.shared.admin.scripts.load(self.namespace(), &digest, text);
        // Shared even if this server knows the script: another server may have restarted and answered `NOSCRIPT`.
        self.share_with_others(text, true);
        Ok(digest)
    }

    fn source(&self, source: &Source) -> Result<Bytes, WireError> {
        match source {
            Source::Text(text) => Ok(text.clone()),
            Source::Digest(digest) => self
                .shared
                .admin
                .scripts
                .find(self.namespace(), digest)
                .ok_or(WireError::Answer(NO_SCRIPT.into())),
        }
    }

    /// `SCRIPT`.
    pub(super) fn administer(&self, command: ScriptCommand) -> Reply {
        let scripts = &self.shared.admin.scripts;
        match command {
            ScriptCommand::Load(text) => match self.load_script(&text) {
                Ok(digest) => Reply::Bulk(digest.into()),
                Err(error) => Reply::Error(error.into()),
            },
            ScriptCommand::Exists(digests) => Reply::Array(
                digests
                    .iter()
                    .map(|digest| Reply::Integer(i64::from(scripts.find(self.namespace(), digest).is_some())))
                    .collect(),
            ),
            ScriptCommand::Flush => {
                scripts.flush(self.namespace(), 0);
                Reply::Simple("OK".into())
            }
        }
    }
}
