//! `CONFIG GET`: settings under the names that clients and benchmarks of Redis ask for, and Clockwise's own with the
//! prefix `cw-`.
//!
//! `CONFIG SET` changes the settings of the slow log, until the server stops. All others are only read when a server
//! starts. Setting one to the value that it has succeeds, because tools do that.

use crate::{
    limits::SLOW_COMMANDS,
    settings::{Settings, compression_text, durability_text, rmw_text},
    shared::SlowLog,
};
use bytes::Bytes;
use clockwise_core::{
    limits::VALUE_BYTES,
    request::{Level, Need},
    shard::Durability,
};
use clockwise_wire::{glob, resp::ReplyWriter};
use std::sync::atomic::Ordering::Relaxed;

const SLOWER_THAN: &str = "slowlog-log-slower-than";
const SLOW_ENTRIES: &str = "slowlog-max-len";
/// The longest part of an unknown name that an error quotes.
const NAME_BYTES: usize = 128;

/// R or W as text.
pub(super) fn need_text(need: Need) -> String {
    match need {
        Need::Count(count) => count.to_string(),
        Need::One => "one".to_owned(),
        Need::Quorum => "quorum".to_owned(),
        Need::All => "all".to_owned(),
        Need::LocalQuorum => "local_quorum".to_owned(),
        Need::EachQuorum => "each_quorum".to_owned(),
    }
}

fn level_text(level: Level) -> String {
    format!("{}{}", need_text(level.need), if level.strict { " strict" } else { "" })
}

/// All names and values. A name that also exists in Redis has the same meaning here.
fn all(settings: &Settings, slow_log: &SlowLog) -> Vec<(&'static str, String)> {
    let periodic = settings.durability == Durability::Periodic;
    let yes_no = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    vec![
        ("appendfsync", if periodic { "everysec" } else { "always" }.to_owned()),
        ("appendonly", yes_no(true)),
        ("cluster-enabled", yes_no(true)),
        ("cw-clock-threshold", settings.clock_threshold.to_string()),
        ("cw-compression", compression_text(settings.compression)),
        ("cw-dc", settings.dc.clone()),
        ("cw-dc-copy-limit", settings.dc_copy_limit.map_or("none".to_owned(), |bytes| bytes.to_string())),
        ("cw-disk-reserve", settings.disk_reserve_bytes.map_or("auto".to_owned(), |bytes| bytes.to_string())),
        ("cw-down-after-ms", settings.down_after_ms.to_string()),
        ("cw-durability", durability_text(settings.durability).to_owned()),
        ("cw-gossip-interval-ms", settings.gossip_interval_ms.to_string()),
        ("cw-hints", settings.hint_bytes.to_string()),
        ("cw-memory", settings.memory_bytes.to_string()),
        ("cw-peer-encryption", settings.peer_encryption.text().to_owned()),
        ("cw-rack", settings.rack.clone()),
        ("cw-read-level", level_text(settings.read_level)),
        ("cw-rmw", rmw_text(settings.rmw).to_owned()),
        ("cw-shards", settings.shards.to_string()),
        ("cw-sync-every-ms", settings.sync_every_ms.to_string()),
        ("cw-timeout-ms", settings.timeout_ms.to_string()),
        ("cw-weight", settings.weight.unwrap_or(1).to_string()),
        ("cw-write-level", level_text(settings.write_level)),
        ("databases", clockwise_core::key::Database::COUNT.to_string()),
        ("dir", settings.data_dir.display().to_string()),
        ("latency-monitor-threshold", "0".to_owned()),
        ("latency-tracking", yes_no(false)),
        ("maxclients", settings.max_connections.to_string()),
        // In Redis, the memory at which it evicts keys or refuses writes. Here data may be larger than memory;
        // `cw-memory` shows the memory limit.
        ("maxmemory", "0".to_owned()),
        ("maxmemory-clients", settings.client_memory_bytes.to_string()),
        ("maxmemory-policy", "noeviction".to_owned()),
        ("port", settings.listen.cluster.port().to_string()),
        ("proto-max-bulk-len", VALUE_BYTES.to_string()),
        ("save", String::new()),
        (SLOWER_THAN, slow_log.from_us.load(Relaxed).to_string()),
        (SLOW_ENTRIES, slow_log.most.load(Relaxed).to_string()),
        ("timeout", "0".to_owned()),
    ]
}

/// Settings whose name matches any of the patterns, each once.
pub(super) fn find(
    settings: &Settings,
    slow_log: &SlowLog,
    patterns: &[Bytes],
) -> Vec<(&'static str, String)> {
    let matches = |name: &str| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes(), true));
    all(settings, slow_log).into_iter().filter(|(name, _)| matches(name)).collect()
}

/// Changes all the given settings, or none if one cannot be changed. The error is the reply to the client.
pub(super) fn set(settings: &Settings, slow_log: &SlowLog, pairs: &[(Bytes, Bytes)]) -> Result<(), String> {
    let known = all(settings, slow_log);
    let (mut from_us, mut most) = (None, None);
    for (at, (name, value)) in pairs.iter().enumerate() {
        let Some((name, present)) =
            known.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()))
        else {
            let name = String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES)]);
            return Err(format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'"));
        };
        let fail =
            |why: &str| Err(format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"));
        if pairs[..at].iter().any(|(before, _)| before.eq_ignore_ascii_case(name.as_bytes())) {
            return fail("duplicate parameter");
        }
        let number = || std::str::from_utf8(value).ok()?.parse::<i64>().ok();
        match *name {
            SLOWER_THAN => match number() {
                Some(us @ -1..) => from_us = Some(us),
                _ => return fail("argument must be between -1 and 9223372036854775807 inclusive"),
            },
            SLOW_ENTRIES => match number().and_then(|most| usize::try_from(most).ok()) {
                Some(entries @ 0..=SLOW_COMMANDS) => most = Some(entries),
                _ => return fail(&format!("argument must be between 0 and {SLOW_COMMANDS} inclusive")),
            },
            _ if value.eq_ignore_ascii_case(present.as_bytes()) => {}
            _ => {
                return fail(
                    "it is only read when the server starts: change the flag, the variable or the configuration \
                     file, and restart the server",
                );
            }
        }
    }
    from_us.inspect(|us| slow_log.from_us.store(*us, Relaxed));
    most.inspect(|most| slow_log.most.store(*most, Relaxed));
    Ok(())
}

/// Writes names and values as the reply.
pub(super) fn write(found: &[(&'static str, String)], writer: &mut ReplyWriter<'_>) {
    writer.map(found.len());
    for (name, value) in found {
        writer.bulk(name.as_bytes());
        writer.bulk(value.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs_find_settings_once_and_unknown_names_find_nothing() {
        let settings = Settings::default();
        let names = |patterns: &[&'static str]| {
            let patterns: Vec<Bytes> = patterns.iter().map(|pattern| Bytes::from(*pattern)).collect();
            find(&settings, &SlowLog::default(), &patterns)
                .into_iter()
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names(&["save", "APPENDONLY", "append*"]), ["appendfsync", "appendonly", "save"]);
        assert!(names(&["no-such-setting"]).is_empty());
    }
    #[test]
    fn only_settings_that_act_at_once_can_be_changed() {
        let (settings, slow_log) = (Settings::default(), SlowLog::default());
        let set = |words: &[&'static str]| {
            let pairs: Vec<(Bytes, Bytes)> =
                words.chunks(2).map(|pair| (Bytes::from(pair[0]), Bytes::from(pair[1]))).collect();
            super::set(&settings, &slow_log, &pairs)
        };
        assert_eq!(set(&["SLOWLOG-max-len", "5", "save", "", "appendonly", "YES"]), Ok(()));
        assert_eq!((slow_log.most.load(Relaxed), slow_log.from_us.load(Relaxed)), (5, 10_000));
        let cases: [(&[&'static str], &str); 5] = [
            (&["nosuch", "1"], "Unknown option"),
            (&["slowlog-max-len", "7", "databases", "3"], "only read when the server starts"),
            (&["slowlog-max-len", "7", "slowlog-max-len", "8"], "duplicate parameter"),
            (&["slowlog-log-slower-than", "-5"], "between -1 and"),
            (&["slowlog-max-len", "many"], "between 0 and"),
        ];
        for (words, text) in cases {
            assert!(set(words).is_err_and(|error| error.contains(text)), "{words:?}");
        }
        assert_eq!(slow_log.most.load(Relaxed), 5, "all or nothing");
    }
}
