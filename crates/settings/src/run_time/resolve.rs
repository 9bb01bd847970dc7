//! Combines a server's own values, the cluster's values and the defaults.

use super::Row;
use crate::{OwnValues, RUN_TIME_ROWS, RunTimeValues, check::run_time_bounds};
use clockwise_admin::view::{SettingSource, SettingView, is_level};
use clockwise_core::protocol::request::ChosenLevels;
use std::collections::BTreeMap;

/// Texts by the names of settings.
pub type Texts = BTreeMap<String, String>;

/// The run-time settings of one server: the values that hold, and where they come from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Effective {
    /// The values that hold.
    pub values: RunTimeValues,
    /// The cluster's values, also those that do not hold here.
    pub stored: Texts,
    /// For each stored value that this server cannot use, the reason.
    pub skipped: Texts,
    sources: BTreeMap<&'static str, SettingSource>,
}

impl Effective {
    /// `temporary` has values that were set for this server only, which win over `stored`. `replicas` is `None` without a
    /// layout.
    pub fn new(own: &OwnValues, temporary: &Texts, stored: &Texts, replicas: Option<usize>) -> Effective {
        let mut values = own.over_defaults();
        let is_unknown = |name: &&String| RUN_TIME_ROWS.iter().all(|row| row.name != *name);
        let unknown = stored.keys().filter(is_unknown);
        let mut skipped: Texts = unknown
            .map(|name| (name.clone(), "this version has no such run-time setting".to_owned()))
            .collect();
        let mut sources = BTreeMap::new();
        for row in RUN_TIME_ROWS {
            if (row.take_own)(&mut values, own) {
                sources.insert(row.name, SettingSource::Server);
                continue;
            }
            for (texts, source) in [(temporary, SettingSource::Temporary), (stored, SettingSource::Cluster)] {
                match texts.get(row.name).map(|text| changed(&values, row, text, replicas)) {
                    None => {}
                    Some(Err(why)) => drop(skipped.insert(row.name.to_owned(), why)),
                    Some(Ok(changed)) => {
                        values = changed;
                        sources.insert(row.name, source);
                        break;
                    }
                }
            }
        }
        Effective { values, stored: stored.clone(), skipped, sources }
    }

    /// Where the value of a setting comes from.
    pub fn source(&self, row: &Row) -> SettingSource {
        self.sources.get(row.name).copied().unwrap_or_default()
    }

    /// The levels that are set. A value that equals the default counts too, because causal requests have another default.
    pub fn levels(&self) -> ChosenLevels {
        let chosen = |name, level| self.sources.contains_key(name).then_some(level);
        ChosenLevels {
            read: chosen("read-level", self.values.read_level),
            write: chosen("write-level", self.values.write_level),
        }
    }

    /// The levels that were set for this server only.
    pub fn temporary_levels(&self) -> Texts {
        let rows = RUN_TIME_ROWS
            .iter()
            .filter(|row| is_level(row.name) && self.source(row) == SettingSource::Temporary);
        rows.map(|row| (row.name.to_owned(), (row.text)(&self.values))).collect()
    }

    /// All settings, and then the stored values that this version does not know.
    pub fn view(&self) -> Vec<SettingView> {
        let defaults = RunTimeValues::default();
        let stored = |name: &str| SettingView {
            name: name.to_owned(),
            cluster: self.stored.get(name).cloned(),
            skipped: self.skipped.get(name).cloned(),
            ..SettingView::default()
        };
        let known = RUN_TIME_ROWS.iter().map(|row| SettingView {
            value: Some((row.text)(&self.values)),
            default: Some((row.text)(&defaults)),
            source: self.source(row),
            ..stored(row.name)
        });
        let unknown = self.stored.keys().filter(|name| RUN_TIME_ROWS.iter().all(|row| row.name != *name));
        known.chain(unknown.map(|name| stored(name))).collect()
    }
}

/// `values` with one more value, if all still pass their checks.
pub(super) fn changed(
    values: &RunTimeValues,
    row: &Row,
    text: &str,
    replicas: Option<usize>,
) -> Result<RunTimeValues, String> {
    let mut changed = values.clone();
    (row.parse)(&mut changed, text)?;
    run_time_bounds(&changed).map_err(|why| why.0.trim_start_matches('-').to_owned())?;
    // Only the level that changes is checked: a server's own level is not refused at its start either.
    for (level, before) in
        [(changed.read_level, values.read_level), (changed.write_level, values.write_level)]
    {
        if let Some(replicas) =
            replicas.filter(|&replicas| level != before && level.need.of(replicas) > replicas)
        {
            let need = level.need;
            return Err(format!("{} {need}: more than the {replicas} replicas that keys have", row.name));
        }
    }
    Ok(changed)
}
