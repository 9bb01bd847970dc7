//! `keys`: the hottest keys, the largest keys, and keys with siblings.

use crate::{
    flags::KeyspaceFlags,
    out::{self, CommandResult},
};
use clap::{ArgGroup, Args, value_parser};
use clockwise_admin::{
    amounts::{size, span},
    client::Client,
    view::{FoundKeyView, FoundKeysView, HotKeysView},
};
use clockwise_core::{key::Database, limits::SLOTS};
use std::{
    cmp::Reverse,
    ffi::OsString,
    io::{self, IsTerminal, Write},
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

/// The wait for one answer. A server may in turn wait for several owners of a slot.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// The time between two lines of progress, if standard error is no terminal.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// The wait after a part that has read no slot, because an owner was busy.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// An estimate from fewer samples is marked as rough.
const ROUGH_SAMPLES: u64 = 10;

/// Flags of `keys`.
#[derive(Args)]
#[command(group(ArgGroup::new("report").required(true)))]
pub struct Keys {
    /// The keys with the most requests in the last 10 seconds, estimated from samples
    #[arg(long, group = "report")]
    hot: bool,
    /// The keys with the most bytes of values. Reads one copy of all data
    #[arg(long, group = "report")]
    largest: bool,
    /// The keys that have several concurrent values. Reads one copy of all data
    #[arg(long, group = "report")]
    siblings: bool,
    /// Only keys that match this pattern, such as 'cart:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// The most keys to show, up to 1000
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u16).range(1..=1_000))]
    limit: u16,
    /// Only keys of this database, 0 to 15 [default: the one in the URL of --server, else all]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(..Database::COUNT as i64))]
    db: Option<u8>,
    /// End the scan after this time, such as 30s, and show what it has found until then
    #[arg(long, value_name = "TIME", value_parser = clockwise::settings::parse_ms, conflicts_with = "hot")]
    stop_after: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    keyspace: KeyspaceFlags,
}

impl Keys {
    /// Sends `CW.KEYS`, and prints the keys.
    pub fn run(self) -> CommandResult {
        let mut client = self.keyspace.server().connect()?.wait_up_to(ANSWER_TIMEOUT)?;
        if self.hot {
            let hot: HotKeysView = self.ask(&mut client, &[])?;
            hot.unanswered
                .warnings
                .iter()
                .for_each(|why| out::complain(&format!("requests are missing: {why}")));
            return out::done(if self.json { serde_json::to_string_pretty(&hot)? } else { hot_text(&hot) });
        }
        let found = self.scan(&mut client)?;
        found.unanswered.warnings.iter().for_each(|why| out::complain(&format!("not read: {why}")));
        out::line(if self.json { serde_json::to_string_pretty(&found)? } else { self.found_text(&found) })?;
        match found.missing_slots {
            0 => Ok(ExitCode::SUCCESS),
            slots => Err(format!(
                "the keys of {slots} of {SLOTS} slots are missing, because no owner could be read: see `clockwise status`"
            )
            .into()),
        }
    }

    fn ask<T: serde::de::DeserializeOwned>(&self, client: &mut Client, more: &[&[u8]]) -> CommandResult<T> {
        let report: &[u8] = match () {
            () if self.hot => b"HOT",
            () if self.largest => b"LARGEST",
            () => b"SIBLINGS",
        };
        let (limit, database) =
            (self.limit.to_string(), self.db.or(self.keyspace.server().database).map(|it| it.to_string()));
        let mut words = vec![b"CW.KEYS", report, b"LIMIT", limit.as_bytes()];
        words.extend(self.pattern.iter().flat_map(|pattern| [b"MATCH", pattern.as_encoded_bytes()]));
        words.extend(database.iter().flat_map(|database| [b"DB", database.as_bytes()]));
        words.extend(more);
        Ok(client.json(&words)?)
    }

    /// Follows the cursor, and merges the parts.
    fn scan(&self, client: &mut Client) -> CommandResult<FoundKeysView> {
        let (began, mut all) = (Instant::now(), FoundKeysView::default());
        let mut progress = Progress { shown: began, has_line: false };
        let left_ms =
            || self.stop_after.map_or(u64::MAX, |ms| ms.saturating_sub(began.elapsed().as_millis() as u64));
        loop {
            let budget_ms = left_ms().clamp(1, 1_000).to_string();
            let mut more = vec![b"BUDGET", budget_ms.as_bytes()];
            more.extend(all.cursor.iter().flat_map(|cursor| [b"CURSOR", cursor.as_bytes()]));
            let part: FoundKeysView = self.ask(client, &more)?;
            if part.cursor.is_some() && part.progress <= all.progress {
                thread::sleep(BUSY_PAUSE);
            }
            self.merge(&mut all, part);
            if all.cursor.is_none() || left_ms() == 0 {
                return Ok(all);
            }
            progress.show(&all);
        }
    }

    fn merge(&self, all: &mut FoundKeysView, part: FoundKeysView) {
        (all.cursor, all.progress) = (part.cursor, part.progress);
        all.examined += part.examined;
        all.matched += part.matched;
        all.missing_slots += part.missing_slots;
        for (member, why) in part.unanswered.unanswered.into_iter().zip(part.unanswered.warnings) {
            if !all.unanswered.unanswered.contains(&member) {
                all.unanswered.unanswered.push(member);
                all.unanswered.warnings.push(why);
            }
        }
        all.keys.extend(part.keys);
        let rank = |key: &FoundKeyView| Reverse((if self.siblings { key.values } else { 0 }, key.bytes));
        all.keys.sort_by(|a, b| (rank(a), &a.key.name).cmp(&(rank(b), &b.key.name)));
        all.keys.truncate(self.limit.into());
    }

    fn found_text(&self, found: &FoundKeysView) -> String {
        let row = |key: &FoundKeyView| {
            let (ttl, place) = (key.ttl_ms.map_or("-".to_owned(), span), &key.key);
            let (database, owners) = (place.name.db.to_string(), place.owners.join(" "));
            vec![
                size(key.bytes),
                key.r#type.clone(),
                key.values.to_string(),
                ttl,
                owners,
                database,
                out::quoted(&place.name.bytes()),
            ]
        };
        let table =
            table(&["SIZE", "TYPE", "VALUES", "TTL", "OWNERS", "DB", "KEY"], found.keys.iter().map(row));
        let mut summary = format!("keys read: {}", found.examined);
        if self.siblings || self.pattern.is_some() {
            let which = if self.siblings { "with siblings" } else { "matching" };
            summary.push_str(&format!("; {which}: {}", found.matched));
        }
        if found.cursor.is_some() {
            summary.push_str(&format!(". Stopped after {:.1} % of the slots", found.progress * 100.0));
        }
        table + &summary
    }
}

/// The progress of a scan on standard error: one line that is rewritten on a terminal, otherwise a line now and then.
struct Progress {
    shown: Instant,
    has_line: bool,
}

impl Progress {
    fn show(&mut self, found: &FoundKeysView) {
        let text = format!("{:.1} % of the slots, {} keys read", found.progress * 100.0, found.examined);
        if io::stderr().is_terminal() {
            // Progress that cannot be shown does not end the scan.
            self.has_line |= write!(io::stderr(), "\r{text}\x1b[K").is_ok();
        } else if self.shown.elapsed() >= PROGRESS_EVERY {
            self.shown = Instant::now();
            out::complain(&text);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.has_line {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

fn hot_text(hot: &HotKeysView) -> String {
    let rows = hot.keys.iter().map(|key| {
        vec![
            format!("{}{:.0}", if key.samples < ROUGH_SAMPLES { "~" } else { "" }, key.requests_per_second),
            format!("{:.0}", key.reads_per_second),
            format!("{:.0}", key.writes_per_second),
            format!("{:.1} %", key.share * 100.0),
            key.key.owners.join(" "),
            key.key.name.db.to_string(),
            out::quoted(&key.key.name.bytes()),
        ]
    });
    format!(
        "{}{}about {:.0} requests a second for all keys, in the last {} seconds; estimated from one request in {}",
        table(&["REQUESTS/S", "READS/S", "WRITES/S", "SHARE", "OWNERS", "DB", "KEY"], rows),
        if hot.keys.is_empty() { "no key is hot: " } else { "" },
        hot.requests_per_second,
        hot.window_ms / 1_000,
        hot.sample_one_in
    )
}

/// The rows under their headings, and an empty line. Nothing if there are no rows. The last column may be very wide.
fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let headings = headings.iter().map(|heading| (*heading).to_owned()).collect();
    let rows: Vec<_> = std::iter::once(headings).chain(rows).collect();
    if rows.len() == 1 { String::new() } else { out::columns(&rows) + "\n" }
}
