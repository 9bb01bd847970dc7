//! The client tracking of one connection: its options, and the invalidations that wait for replies.

use crate::{
    limits::{TRACKING_PREFIX_BYTES, WAITING_INVALIDATIONS},
    state::queues::Seq,
};
use bytes::Bytes;
use clockwise_commands::{ScriptKeys, TrackingMode, TrackingOptions};
use clockwise_core::records::key::Namespace;
use clockwise_wire::{error::echo, resp::Reply};
use std::collections::VecDeque;

/// A command whose keys are tracked from its reply on: a script, whose keys are unknown before, or a command that may block.
#[derive(Debug)]
pub(super) struct LateRead {
    /// The place behind its reply.
    pub(super) end: Seq,
    /// Of the table, when the command has started.
    pub(super) version: u64,
    /// The client may cache its reply.
    pub(super) tracks: bool,
    /// Whether each is only read, and its name.
    pub(super) keys: Vec<(bool, Bytes)>,
}

#[derive(Debug)]
pub(super) struct Tracker {
    pub(super) namespace: Namespace,
    pub(super) options: TrackingOptions,
    /// `CLIENT CACHING` has reversed the mode for the next command or transaction.
    pub(super) is_reversed: bool,
    /// The client has got the reply to `TRACKING ON`.
    pub(super) is_confirmed: bool,
    pub(super) is_redirect_broken: bool,
    /// The place behind the reply to the last read. An invalidation must not overtake the value that it concerns.
    pub(super) reads_end: Seq,
    pub(super) late: VecDeque<LateRead>,
    /// Each with the `reads_end` at its arrival. No keys stand for all.
    waiting: VecDeque<(Seq, Vec<Bytes>)>,
    waiting_bytes: usize,
}

fn bytes_of(keys: &[Bytes]) -> usize {
    keys.iter().map(|it| it.len() + size_of::<Bytes>()).sum::<usize>() + size_of::<(Seq, Vec<Bytes>)>()
}

/// The options after a `TRACKING ON`, which adds to the prefixes of an earlier one. The error is the reply.
pub(super) fn merged(
    before: Option<&TrackingOptions>,
    mut options: TrackingOptions,
) -> Result<TrackingOptions, String> {
    use TrackingMode::{Broadcast, OptIn, OptOut};
    let switched = match (before.map_or(options.mode, |it| it.mode), options.mode) {
        (old, new) if (old == Broadcast) != (new == Broadcast) => Some("BCAST mode on/off"),
        (OptIn, OptOut) | (OptOut, OptIn) => Some("OPTIN/OPTOUT mode"),
        _ => None,
    };
    if let Some(what) = switched {
        return Err(format!(
            "ERR You can't switch {what} before disabling tracking for this client, and then re-enabling it with a different mode."
        ));
    }
    if options.mode == Broadcast && options.prefixes.is_empty() {
        return Ok(TrackingOptions { prefixes: vec![Bytes::new()], ..options });
    }
    let mut all = before.map(|it| it.prefixes.clone()).unwrap_or_default();
    if bytes_of(&all) + bytes_of(&options.prefixes) > TRACKING_PREFIX_BYTES {
        return Err(format!(
            "ERR the prefixes of a connection may take at most {TRACKING_PREFIX_BYTES} bytes"
        ));
    }
    for prefix in options.prefixes.drain(..).rev() {
        if let Some(other) = all.iter().find(|it| it.starts_with(&prefix) || prefix.starts_with(it)) {
            return Err(format!(
                "ERR Prefix '{}' overlaps with another prefix '{}'. Prefixes for a single client must not overlap.",
                echo(&prefix),
                echo(other)
            ));
        }
        all.push(prefix);
    }
    all.sort();
    Ok(TrackingOptions { prefixes: all, ..options })
}

impl Tracker {
    pub(super) fn new(namespace: Namespace) -> Tracker {
        let (options, waiting) = Default::default();
        Tracker {
            namespace,
            options,
            is_reversed: false,
            is_confirmed: false,
            is_redirect_broken: false,
            reads_end: 0,
            late: VecDeque::new(),
            waiting,
            waiting_bytes: 0,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.waiting_bytes + 2 * bytes_of(&self.options.prefixes)
    }

    /// `CLIENT CACHING`.
    pub(super) fn set_caching(
        tracker: Option<&mut Tracker>,
        caches: Option<bool>,
    ) -> Result<(), &'static str> {
        let tracker = tracker.ok_or("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")?;
        match (caches.ok_or("ERR syntax error")?, tracker.options.mode) {
            (true, TrackingMode::OptIn) | (false, TrackingMode::OptOut) => tracker.is_reversed = true,
            (true, _) => {
                return Err("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
            }
            (false, _) => {
                return Err("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
            }
        }
        Ok(())
    }

    /// Whether the keys of the next read go into the table.
    pub(super) fn tracks_next(&self) -> bool {
        self.options.mode != TrackingMode::Broadcast
            && self.is_reversed == (self.options.mode == TrackingMode::OptIn)
    }

    /// Takes the [`ScriptKeys`] of a script. It counts for the oldest open command, whose version is not too high.
    pub(super) fn on_report(&mut self, report: &Bytes) {
        let tracks = self.late.iter().any(|it| it.tracks);
        match self.late.front_mut() {
            Some(_) if report.is_empty() => self.push(Vec::new()),
            Some(oldest) => {
                oldest.keys.extend(ScriptKeys::keys(report).filter(|(is_read, _)| tracks || !is_read))
            }
            None => {}
        }
    }

    /// Too many invalidations become one for all keys.
    pub(super) fn push(&mut self, mut keys: Vec<Bytes>) {
        if self.waiting_bytes > WAITING_INVALIDATIONS {
            (self.waiting, self.waiting_bytes, keys) = Default::default();
        }
        self.waiting_bytes += bytes_of(&keys);
        // Copies, because a key is part of a whole batch.
        self.waiting.push_back((self.reads_end, keys.iter().map(|it| Bytes::copy_from_slice(it)).collect()));
    }

    /// The next invalidation that may follow the replies before this place.
    pub(super) fn pop(&mut self, replied: Seq) -> Option<Vec<Bytes>> {
        self.waiting.front().filter(|(reads_end, _)| *reads_end <= replied)?;
        let (_, keys) = self.waiting.pop_front()?;
        self.waiting_bytes -= bytes_of(&keys);
        Some(keys)
    }

    /// `CLIENT GETREDIR`.
    pub(super) fn redirection(tracker: Option<&Tracker>) -> i64 {
        tracker.map_or(-1, |it| it.options.redirect.unwrap_or(0) as i64)
    }

    /// `CLIENT TRACKINGINFO`.
    pub(super) fn info(tracker: Option<&Tracker>) -> Reply {
        let word = |text: &'static str| Reply::Bulk(text.into());
        let flags = tracker.map_or(vec![word("off")], |it| {
            let is = |mode| it.options.mode == mode;
            let flags = [
                (true, "on"),
                (is(TrackingMode::Broadcast), "bcast"),
                (is(TrackingMode::OptIn), "optin"),
                (is(TrackingMode::OptOut), "optout"),
                (it.is_reversed, if is(TrackingMode::OptIn) { "caching-yes" } else { "caching-no" }),
                (it.options.no_loop, "noloop"),
                (it.is_redirect_broken, "broken_redirect"),
            ];
            flags.into_iter().filter(|it| it.0).map(|it| word(it.1)).collect()
        });
        let prefixes = tracker.iter().flat_map(|it| &it.options.prefixes).cloned().map(Reply::Bulk).collect();
        Reply::Map(vec![
            (word("flags"), Reply::Set(flags)),
            (word("redirect"), Reply::Integer(Tracker::redirection(tracker))),
            (word("prefixes"), Reply::Array(prefixes)),
        ])
    }
}
