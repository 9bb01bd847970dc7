//! `CONFIG` and `CW.CONFIG`: shows the settings of this server, and changes the run-time settings of the cluster.
//!
//! `CONFIG` has the names that clients and benchmarks of Redis ask for, and Clockwise's own with the prefix `cw-`.
//! Setting a name to the value that it has succeeds and writes nothing, because tools do that.

use super::{reply::LocalReply, users};
use crate::{
    redis::session::Login,
    settings::{
        RUN_TIME_ROWS, Settings, durability_text, redis_advice,
        run_time::{
            Edit, Effective, Row, START_ONLY, SettingRefusal, find_row, redis_name, suggestion, unknown_name,
        },
    },
    state::{Shared, run_time},
};
use bytes::Bytes;
use clockwise_admin::view::{SettingSource, is_level};
use clockwise_commands::ConfigCommand;
use clockwise_core::{changes::events::EventFlags, limits::STRING_BYTES, shard::Durability};
use clockwise_policy::{Edited, NamespaceEdit, PolicyEdit};
use clockwise_wire::{error::echo, glob};
use std::{borrow::Cow, sync::Arc};

/// The longest part of an unknown name that an error quotes.
const NAME_BYTES: usize = 128;
/// Settings that `CONFIG SET` changes for this server alone if the policy cannot be written: the slow log is needed most
/// when the cluster is in trouble.
const SLOW_LOG_PREFIX: &str = "slowlog-";

/// The only setting that a namespace can change.
const EVENTS: &str = "notify-keyspace-events";

/// The settings of the server that a namespace sees.
const SHOWN_IN_NAMESPACES: &str = "appendfsync appendonly databases latency-monitor-threshold latency-tracking maxclients \
    proto-max-bulk-len save slowlog-log-slower-than slowlog-max-len timeout";

/// Carries out a command.
pub(super) fn run(command: ConfigCommand, login: &Login, shared: &Arc<Shared>) -> LocalReply {
    let effective = run_time::refresh(shared);
    let replicas = shared.layout().map(|layout| layout.replicas());
    let is_redis = matches!(command, ConfigCommand::Set(_));
    let edit = match command {
        ConfigCommand::Get(patterns) => {
            let found = find(shown(shared, &effective, login), &patterns);
            return LocalReply::with(move |writer| {
                writer.map(found.len());
                for (name, value) in &found {
                    writer.bulk(name.as_bytes());
                    writer.bulk(value.as_bytes());
                }
            });
        }
        ConfigCommand::Show => return LocalReply::json(&effective.view()),
        ConfigCommand::Set(pairs) if login.namespace().is_some() => {
            return set_in_namespace(&shown(shared, &effective, login), &pairs, login)
                .unwrap_or_else(LocalReply::error);
        }
        ConfigCommand::Set(pairs)
            if pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(EVENTS.as_bytes())) =>
        {
            return LocalReply::error(format!(
                "ERR Unknown option or number of arguments for CONFIG SET - '{EVENTS}': only a namespace has keyspace notifications"
            ));
        }
        ConfigCommand::Set(pairs)
            if pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(b"requirepass")) =>
        {
            return users::require_password(&pairs, login, shared);
        }
        ConfigCommand::Set(pairs) => redis_edit(&shared.settings, &effective, &pairs, replicas),
        ConfigCommand::Store(pairs) => checked(store_edit(&pairs), &effective, replicas),
        ConfigCommand::Unset(names) => checked(unset_edit(&effective, &names), &effective, replicas),
        ConfigCommand::SetTemporary(pairs) => {
            return keep_here(shared, checked(store_edit(&pairs), &effective, replicas));
        }
        ConfigCommand::UnsetTemporary(names) => {
            return keep_here(shared, unset_edit(&effective, &names).map_err(|why| format!("ERR {why}")));
        }
    };
    match edit {
        Err(text) => LocalReply::error(text),
        Ok(edit) if edit.texts.is_empty() => LocalReply::ok(),
        Ok(edit) => submit(login, Arc::clone(shared), edit, is_redis),
    }
}

/// Changes the temporary values of this server.
fn keep_here(shared: &Shared, edit: Result<Edit, String>) -> LocalReply {
    let texts = match edit {
        Ok(edit) => edit.texts,
        Err(text) => return LocalReply::error(text),
    };
    if let Some((name, _)) = texts.iter().find(|(name, text)| text.is_some() && !is_level(name)) {
        return LocalReply::error(format!("ERR {name}: only read-level and write-level can be TEMPORARY"));
    }
    run_time::set_temporary(shared, texts.iter().map(|(name, text)| (name, text.as_ref())));
    LocalReply::ok()
}

/// Writes the policy. `may_stay_here`: a change of the slow log that cannot be written holds for this server.
fn submit(login: &Login, shared: Arc<Shared>, Edit { texts }: Edit, may_stay_here: bool) -> LocalReply {
    let may_stay_here = may_stay_here && texts.keys().all(|name| name.starts_with(SLOW_LOG_PREFIX));
    LocalReply::edit_policy_then(login, PolicyEdit::SetSettings(texts.clone()), move |result| match result {
        Ok(edited) => {
            run_time::set_temporary(&shared, texts.keys().map(|name| (name, None)));
            Ok(edited)
        }
        Err(why) if may_stay_here => {
            tracing::info!(%why, "the slow log is changed for this server only, until it stops");
            run_time::set_temporary(&shared, texts.iter().map(|(name, text)| (name, text.as_ref())));
            Ok(Edited { version: shared.policy.current().version, count: None })
        }
        Err(why) => Err(why),
    })
}

fn text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

/// The names and values that do not change. A name that also exists in Redis has the same meaning here.
fn fixed(settings: &Settings) -> Vec<(&'static str, String)> {
    let periodic = settings.durability == Durability::Periodic;
    let yes_no = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    vec![
        ("appendfsync", if periodic { "everysec" } else { "always" }.to_owned()),
        ("appendonly", yes_no(true)),
        ("cluster-enabled", yes_no(true)),
        ("cw-clock-threshold", settings.clock_threshold.to_string()),
        ("cw-close-when-cut-off", settings.closes_when_cut_off().to_string()),
        ("cw-dc", settings.dc.clone()),
        ("cw-down-after-ms", settings.down_after_ms.to_string()),
        ("cw-durability", durability_text(settings.durability).to_owned()),
        ("cw-gossip-interval-ms", settings.gossip_interval_ms.to_string()),
        ("cw-memory", settings.memory_bytes.to_string()),
        ("cw-namespace-reserve", settings.namespace_reserve.to_string()),
        ("cw-peer-encryption", settings.peer_encryption.text().to_owned()),
        ("cw-rack", settings.rack.clone()),
        ("cw-sentinel-alias", settings.sentinel_alias.join(",")),
        ("cw-sentinel-login", settings.sentinel_login.to_string()),
        ("cw-sentinel-port", settings.sentinel_port.clone().unwrap_or_default()),
        ("cw-sentinel-replica", settings.sentinel_replica.to_string()),
        ("cw-shards", settings.shards.to_string()),
        ("cw-sync-every-ms", settings.sync_every_ms.to_string()),
        ("cw-weight", settings.weight.unwrap_or(1).to_string()),
        ("databases", clockwise_core::records::key::Database::COUNT.to_string()),
        ("dir", settings.data_dir.display().to_string()),
        ("latency-monitor-threshold", "0".to_owned()),
        ("latency-tracking", yes_no(false)),
        // In Redis, the memory at which it evicts keys or refuses writes. Here data may be larger than memory;
        // `cw-memory` shows the memory limit.
        ("maxmemory", "0".to_owned()),
        ("maxmemory-clients", settings.client_memory_bytes.to_string()),
        ("port", settings.listen.cluster.port().to_string()),
        ("proto-max-bulk-len", STRING_BYTES.to_string()),
        ("save", String::new()),
        ("timeout", "0".to_owned()),
    ]
}

/// A run-time setting as `CONFIG GET` shows it.
fn redis_value(row: &Row, effective: &Effective) -> String {
    let value = (row.redis_text)(&effective.values);
    match (row.name, value.as_str()) {
        ("log-level", "info") => "notice".to_owned(),
        ("log-level", "warn") => "warning".to_owned(),
        _ => value,
    }
}

/// The names and values of all settings.
fn all(settings: &Settings, effective: &Effective) -> impl Iterator<Item = (String, String)> {
    let fixed = fixed(settings).into_iter().map(|(name, value)| (name.to_owned(), value));
    fixed.chain(RUN_TIME_ROWS.iter().map(|row| (redis_name(row), redis_value(row, effective))))
}

/// The names and values that `CONFIG GET` shows to a connection.
fn shown(shared: &Shared, effective: &Effective, login: &Login) -> Vec<(String, String)> {
    let all = all(&shared.settings, effective);
    let Some(namespace) = login.namespace() else { return all.collect() };
    let own = shared.policy.current().namespaces.get(namespace).map(|entry| {
        [
            ("cluster-enabled", "no".to_owned()),
            ("tracking-table-max-keys", crate::limits::TRACKED_KEYS.to_string()),
            (EVENTS, entry.events.text()),
            ("maxmemory", entry.max_bytes.unwrap_or(0).to_string()),
            ("maxmemory-policy", entry.eviction.redis_text().to_owned()),
        ]
    });
    let own = own.into_iter().flatten().map(|(name, value)| (name.to_owned(), value));
    all.filter(|(name, _)| SHOWN_IN_NAMESPACES.split(' ').any(|shown| shown == name)).chain(own).collect()
}

/// `CONFIG SET` in a namespace may change nothing but [`EVENTS`]. The error is the reply.
fn set_in_namespace(
    shown: &[(String, String)],
    pairs: &[(Bytes, Bytes)],
    login: &Login,
) -> Result<LocalReply, String> {
    let is_same = |given: &Bytes, present: &str| given.eq_ignore_ascii_case(present.as_bytes());
    let mut events = None;
    for (name, value) in pairs {
        let failure =
            |why| format!("ERR CONFIG SET failed (possibly related to argument '{}') - {why}", echo(name));
        if is_same(name, EVENTS) {
            events = Some(
                EventFlags::parse(value)
                    .ok_or_else(|| failure("Invalid event class character. Use 'Ag$lshzxeKEtdn'."))?,
            );
        } else if !shown.iter().any(|it| is_same(name, &it.0) && is_same(value, &it.1)) {
            return Err(failure("a namespace cannot change settings"));
        }
    }
    // Applications set it at each start.
    let changed = events.filter(|it| !shown.contains(&(EVENTS.to_owned(), it.text())));
    let Some((events, name)) = changed.zip(login.namespace()) else { return Ok(LocalReply::ok()) };
    Ok(LocalReply::edit_policy(
        login,
        PolicyEdit::Namespace(NamespaceEdit::SetEvents(name.to_owned(), events)),
    ))
}

/// Settings whose name matches any of the patterns, each once.
fn find(mut found: Vec<(String, String)>, patterns: &[Bytes]) -> Vec<(String, String)> {
    found.retain(|(name, _)| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes(), true)));
    found.sort();
    found
}

/// The change that `CONFIG SET` asks for. The error is the reply, in the words of Redis.
fn redis_edit(
    settings: &Settings,
    effective: &Effective,
    pairs: &[(Bytes, Bytes)],
    replicas: Option<usize>,
) -> Result<Edit, String> {
    let failed = |name: &str, why: &str| {
        format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
    };
    let refused = |SettingRefusal { name, why }| match find_row(&name).map_or(name, redis_name).as_str() {
        name @ "slowlog-log-slower-than" => {
            failed(name, &format!("argument must be between -1 and {} inclusive", i64::MAX))
        }
        name @ "slowlog-max-len" => failed(
            name,
            &format!("argument must be between 0 and {} inclusive", crate::limits::SLOW_COMMANDS),
        ),
        name => failed(name, &why),
    };
    let (fixed, mut seen, mut edit) = (fixed(settings), Vec::new(), Edit::default());
    for (name, value) in pairs {
        let (name, value) = (text(&name[..name.len().min(NAME_BYTES)]), text(value));
        let present = fixed.iter().find(|(known, _)| name.eq_ignore_ascii_case(known));
        let row = find_row(&name);
        let Some(known) = present.map(|(known, _)| (*known).to_owned()).or(row.map(redis_name)) else {
            return Err(unknown_option(&name));
        };
        if seen.contains(&known) {
            return Err(failed(&known, "duplicate parameter"));
        }
        match row {
            Some(row) if is_settled(row, effective, &value) => {}
            Some(row) => edit.set(row, &value).map_err(refused)?,
            None if present.is_some_and(|(_, present)| value.eq_ignore_ascii_case(present)) => {}
            None => return Err(failed(&known, redis_advice(&known).unwrap_or(START_ONLY))),
        }
        seen.push(known);
    }
    edit.check(&effective.stored, replicas).map_err(refused)?;
    Ok(edit)
}

/// Whether a setting has this value already, and not just for the time being.
fn is_settled(row: &Row, effective: &Effective, value: &str) -> bool {
    // A level that is set also holds for causal requests, which have another default. Only the echo of `CONFIG GET` leaves it unset.
    let is_unset_level = is_level(row.name) && effective.source(row) == SettingSource::Default;
    (row.has_value(&effective.values, value) && !is_unset_level
        || value.eq_ignore_ascii_case(&redis_value(row, effective)))
        && effective.source(row) != SettingSource::Temporary
        && !effective.skipped.contains_key(row.name)
}

/// The error of Redis, with advice if the name resembles a setting.
fn unknown_option(name: &str) -> String {
    let advice = match suggestion(name) {
        _ if crate::settings::run_time::is_start_only(name) => format!(": {START_ONLY}"),
        Some(row) => format!(". Did you mean '{}'?", redis_name(row)),
        None => redis_advice(name).map(|advice| format!(": {advice}")).unwrap_or_default(),
    };
    format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'{advice}")
}

fn refusal_text(SettingRefusal { name, why }: SettingRefusal) -> String {
    if why.starts_with(&name) { why } else { format!("{name}: {why}") }
}

fn checked(
    edit: Result<Edit, String>,
    effective: &Effective,
    replicas: Option<usize>,
) -> Result<Edit, String> {
    edit.and_then(|edit| edit.check(&effective.stored, replicas).map(|()| edit).map_err(refusal_text))
        .map_err(|why| format!("ERR {why}"))
}

/// The change that `CW.CONFIG SET` asks for.
fn store_edit(pairs: &[(Bytes, Bytes)]) -> Result<Edit, String> {
    let mut edit = Edit::default();
    for (name, value) in pairs {
        let row = find_row(&text(name)).ok_or_else(|| unknown_name(&text(name)))?;
        edit.set(row, &text(value)).map_err(refusal_text)?;
    }
    Ok(edit)
}

/// The change that `CW.CONFIG UNSET` asks for. It may remove a value that another version has stored.
fn unset_edit(effective: &Effective, names: &[Bytes]) -> Result<Edit, String> {
    let mut edit = Edit::default();
    for name in names.iter().map(|name| text(name)) {
        match find_row(&name) {
            _ if effective.stored.contains_key(&*name) => edit.unset(&name),
            Some(row) => edit.unset(row.name),
            None => return Err(unknown_name(&name)),
        }
    }
    Ok(edit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::run_time::Texts;

    fn defaults() -> (Settings, Effective) {
        let settings = Settings::default();
        let effective = Effective::new(&settings.own, &Texts::new(), &Texts::new(), None);
        (settings, effective)
    }

    /// The names of the settings that `CONFIG SET` would write.
    fn set(pairs: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let (settings, effective) = defaults();
        let bytes = |text: &str| Bytes::from(text.to_owned());
        let pairs: Vec<_> = pairs.iter().map(|(name, value)| (bytes(name), bytes(value))).collect();
        Ok(redis_edit(&settings, &effective, &pairs, Some(3))?.texts.into_keys().collect())
    }

    #[test]
    fn globs_find_settings_once_and_unknown_names_find_nothing() {
        let (settings, effective) = defaults();
        let names = |patterns: &[&'static str]| {
            let patterns: Vec<Bytes> = patterns.iter().map(|pattern| Bytes::from(*pattern)).collect();
            find(all(&settings, &effective).collect(), &patterns)
                .into_iter()
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names(&["save", "APPENDONLY", "append*"]), ["appendfsync", "appendonly", "save"]);
        assert!(names(&["no-such-setting"]).is_empty());
    }

    #[test]
    fn everything_can_be_set_to_what_it_is_without_a_write() {
        let (settings, effective) = defaults();
        let all = find(all(&settings, &effective).collect(), &["*".into()]);
        let pairs: Vec<(&str, &str)> = all.iter().map(|(name, value)| (&**name, &**value)).collect();
        assert_eq!(set(&pairs), Ok(Vec::new()));
        assert_eq!(set(&[("cw-read-level", "quorum:strict")]).unwrap(), ["read-level"]);
        for shown in [("cw-hints", "1073741824"), ("cw-disk-reserve", "auto"), ("loglevel", "notice")] {
            assert!(pairs.contains(&shown), "{shown:?}");
        }
    }

    #[test]
    fn a_restart_is_advised_only_for_settings_that_exist() {
        for (name, _) in fixed(&Settings::default()) {
            let error = set(&[(name, "other")]).unwrap_err();
            assert_eq!(error.contains(START_ONLY), crate::settings::run_time::is_start_only(name), "{error}");
        }
    }

    #[test]
    fn only_run_time_settings_can_be_changed() {
        let pairs = [("SLOWLOG-max-len", "5"), ("save", ""), ("appendonly", "YES"), ("maxclients", "7")];
        assert_eq!(set(&pairs).unwrap(), ["max-connections", "slowlog-max-len"]);
        let cases: [(&[(&str, &str)], &str); 8] = [
            (&[("nosuch", "1")], "Unknown option"),
            (&[("maxclient", "1")], "Did you mean 'maxclients'?"),
            (&[("cw-seeds", "a")], "only read when the server starts"),
            (&[("slowlog-max-len", "7"), ("databases", "3")], "fixed at 16"),
            (&[("slowlog-max-len", "7"), ("slowlog-max-len", "8")], "duplicate parameter"),
            (&[("slowlog-log-slower-than", "-5")], "between -1 and"),
            (&[("slowlog-max-len", "many")], "between 0 and"),
            (&[("cw-read-level", "4")], "'cw-read-level') - read-level 4: more than the 3 replicas"),
        ];
        for (pairs, text) in cases {
            assert!(set(pairs).is_err_and(|error| error.contains(text)), "{pairs:?}");
        }
    }
}
