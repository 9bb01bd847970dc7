//! `keys`: the hottest keys, the largest keys, keys with siblings, and locked keys.

use crate::{
    flags::KeyspaceFlags,
    out::{self, CommandResult},
};
use clap::{ArgGroup, Args, value_parser};
use clockwise_admin::{
    amounts::{size, span},
    client::Client,
    view::{FoundKeyView, FoundKeysView, HotKeysView, NamespaceView, PlacedKey, Unanswered},
};
use clockwise_core::{limits::SLOTS, records::key::Database};
use indicatif::{ProgressBar, ProgressStyle};
use std::{
    cmp::Reverse,
    ffi::OsString,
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
    /// The keys that transactions across slots have locked, the oldest first. Reads one copy of all data
    #[arg(long, group = "report")]
    locked: bool,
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
    /// Cover the sharded keyspace and every namespace, as an administrator
    #[arg(long, conflicts_with = "namespace")]
    all_namespaces: bool,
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
        let mut namespaces: Vec<NamespaceView> =
            if self.all_namespaces { client.json(&[b"CW.NAMESPACE", b"LIST"])? } else { Vec::new() };
        namespaces.retain(|it| it.staged_for.is_none());
        if self.hot {
            let hot = self.hottest(&mut client, &namespaces)?;
            hot.unanswered
                .warnings
                .iter()
                .for_each(|why| out::complain(&format!("requests are missing: {why}")));
            return out::done(if self.json { serde_json::to_string_pretty(&hot)? } else { hot_text(&hot) });
        }
        let found = self.scan_all(&mut client, &namespaces)?;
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
            () if self.locked => b"LOCKED",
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

    /// The hot keys of the connection's keyspace and of `namespaces`.
    fn hottest(&self, client: &mut Client, namespaces: &[NamespaceView]) -> CommandResult<HotKeysView> {
        let mut all: HotKeysView = self.ask(client, &[])?;
        for NamespaceView { name, .. } in namespaces {
            client.call_words(&["CW.NAMESPACE", "USE", name])?;
            let mut part: HotKeysView = self.ask(client, &[])?;
            part.keys.iter_mut().for_each(|it| it.key.namespace = Some(name.clone()));
            all.namespaces_left_out.retain(|it| it != name);
            all.requests_per_second += part.requests_per_second;
            merge_unanswered(&mut all.unanswered, part.unanswered);
            all.keys.extend(part.keys);
            all.keys.sort_by(|a, b| b.requests_per_second.total_cmp(&a.requests_per_second));
            all.keys.truncate(self.limit.into());
            all.keys
                .iter_mut()
                .for_each(|it| it.share = (it.requests_per_second / all.requests_per_second).min(1.0));
        }
        Ok(all)
    }

    /// Scans the connection's keyspace, and then `namespaces` until the time is up.
    fn scan_all(&self, client: &mut Client, namespaces: &[NamespaceView]) -> CommandResult<FoundKeysView> {
        let began = Instant::now();
        let left_ms =
            || self.stop_after.map_or(u64::MAX, |ms| ms.saturating_sub(began.elapsed().as_millis() as u64));
        let mut all = self.scan(client, left_ms)?;
        for NamespaceView { name, .. } in namespaces.iter().take_while(|_| left_ms() > 0) {
            client.call_words(&["CW.NAMESPACE", "USE", name])?;
            let mut part = self.scan(client, left_ms)?;
            part.keys.iter_mut().for_each(|it| it.key.namespace = Some(name.clone()));
            all.namespaces_left_out.retain(|it| it != name || part.cursor.is_some());
            self.merge(&mut all, part);
        }
        Ok(all)
    }

    /// Follows the cursor, and merges the parts.
    fn scan(&self, client: &mut Client, left_ms: impl Fn() -> u64) -> CommandResult<FoundKeysView> {
        let mut all = FoundKeysView::default();
        // Hidden without a terminal, and erased when it is dropped.
        let line = ProgressBar::no_length().with_style(ProgressStyle::with_template("{wide_msg}")?);
        let mut printed_at = Instant::now();
        loop {
            let budget_ms = left_ms().clamp(1, 1_000).to_string();
            let mut more = vec![b"BUDGET", budget_ms.as_bytes()];
            more.extend(all.cursor.iter().flat_map(|cursor| [b"CURSOR", cursor.as_bytes()]));
            let part: FoundKeysView = self.ask(client, &more)?;
            if part.cursor.is_some() && part.progress <= all.progress {
                thread::sleep(BUSY_PAUSE);
            }
            (all.cursor, all.progress) = (part.cursor.clone(), part.progress);
            all.namespaces_left_out.clone_from(&part.namespaces_left_out);
            self.merge(&mut all, part);
            if all.cursor.is_none() || left_ms() == 0 {
                return Ok(all);
            }
            let text = format!("{:.1} % of the slots, {} keys read", all.progress * 100.0, all.examined);
            if !line.is_hidden() {
                line.set_message(text);
            } else if printed_at.elapsed() >= PROGRESS_EVERY {
                printed_at = Instant::now();
                out::complain(&text);
            }
        }
    }

    fn merge(&self, all: &mut FoundKeysView, part: FoundKeysView) {
        all.examined += part.examined;
        all.matched += part.matched;
        all.missing_slots += part.missing_slots;
        merge_unanswered(&mut all.unanswered, part.unanswered);
        all.keys.extend(part.keys);
        let rank = |key: &FoundKeyView| match &key.lock {
            Some(lock) if self.locked => Reverse((0, lock.age_ms)),
            _ => Reverse((if self.siblings { key.values } else { 0 }, key.bytes)),
        };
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
                key_text(place),
            ]
        };
        let table = match self.locked {
            true => locks_table(&found.keys),
            false => {
                table(&["SIZE", "TYPE", "VALUES", "TTL", "OWNERS", "DB", "KEY"], found.keys.iter().map(row))
            }
        };
        let mut summary = format!("keys read: {}", found.examined);
        if self.siblings || self.locked || self.pattern.is_some() {
            let which = match () {
                () if self.siblings => "with siblings",
                () if self.locked => "locked",
                () => "matching",
            };
            summary.push_str(&format!("; {which}: {}", found.matched));
        }
        if found.cursor.is_some() {
            summary.push_str(&format!(". Stopped after {:.1} % of the slots", found.progress * 100.0));
        }
        table + &left_out(&found.namespaces_left_out) + &summary
    }
}

fn merge_unanswered(all: &mut Unanswered, part: Unanswered) {
    for (member, why) in part.unanswered.into_iter().zip(part.warnings) {
        if !all.unanswered.contains(&member) {
            all.unanswered.push(member);
            all.warnings.push(why);
        }
    }
}

fn key_text(key: &PlacedKey) -> String {
    let mut text = out::quoted(&key.name.bytes());
    text.extend(key.namespace.iter().map(|name| format!(" in namespace {name}")));
    text
}

/// A line that names the namespaces, if there are any.
fn left_out(namespaces: &[String]) -> String {
    match namespaces {
        [] => String::new(),
        _ => format!(
            "namespaces left out: {}. See --all-namespaces and --namespace\n",
            clockwise_admin::names::listed(namespaces)
        ),
    }
}

fn locks_table(keys: &[FoundKeyView]) -> String {
    let rows = keys.iter().filter_map(|FoundKeyView { key, lock, .. }| {
        let lock = lock.as_ref()?;
        let (slot, owners) = (lock.primary_slot.to_string(), lock.primary_owners.join(" "));
        Some(vec![
            span(lock.age_ms),
            lock.transaction.clone(),
            slot,
            owners,
            key.name.db.to_string(),
            key_text(key),
        ])
    });
    table(
        &["AGE", "TRANSACTION", "PRIMARY SLOT", "ITS OWNERS", "DB", "KEY"],
        Vec::from_iter(rows).into_iter(),
    )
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
            key_text(&key.key),
        ]
    });
    format!(
        "{}{}{}about {:.0} requests a second for {}, in the last {} seconds; estimated from one request in {}",
        table(&["REQUESTS/S", "READS/S", "WRITES/S", "SHARE", "OWNERS", "DB", "KEY"], rows),
        left_out(&hot.namespaces_left_out),
        if hot.keys.is_empty() { "no key is hot: " } else { "" },
        hot.requests_per_second,
        if hot.namespaces_left_out.is_empty() { "all keys" } else { "the sharded keyspace" },
        hot.window_ms / 1_000,
        hot.sample_one_in
    )
}

/// The rows under their headings, and an empty line. Nothing if there are no rows. The last column may be very wide.
fn table(headings: &[&str], rows: impl ExactSizeIterator<Item = Vec<String>>) -> String {
    if rows.len() == 0 { String::new() } else { out::table(headings, rows) + "\n" }
}
