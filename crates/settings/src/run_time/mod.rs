//! The settings that change while a cluster runs: which value holds at a server, and which changes are accepted.
//!
//! The cluster's policy stores names and texts. A server's own value wins over the stored one, and the stored one over
//! the default. The rows are declared in the parent module.

mod edit;
mod names;
mod resolve;

#[cfg(test)]
mod tests;

pub use edit::{Edit, SettingRefusal};
pub use names::{START_ONLY, find_row, is_start_only, redis_name, suggestion, unknown_name};
pub use resolve::{Effective, Texts};

use super::{OwnValues, RUN_TIME_ROWS, RunTimeValues};
use clockwise_core::placement::scale::Policy;

/// One run-time setting.
#[derive(Debug)]
pub struct Row {
    /// The name of the flag, under which the policy stores the value.
    pub name: &'static str,
    /// Sets the value from its text. It does not check the range.
    pub(super) parse: fn(&mut RunTimeValues, &str) -> Result<(), String>,
    /// The value as a flag takes it.
    pub text: fn(&RunTimeValues) -> String,
    /// The value as `CONFIG GET` shows it.
    pub redis_text: fn(&RunTimeValues) -> String,
    pub(super) parse_own: fn(&mut OwnValues, &str) -> Result<(), String>,
    /// Copies the server's own value. Returns whether there is one.
    pub(super) take_own: fn(&mut RunTimeValues, &OwnValues) -> bool,
}

/// The name under which a run-time setting is shown, from any of its spellings.
pub fn standard_name(name: &str) -> &str {
    find_row(name).map_or(name, |row| row.name)
}

impl Row {
    /// Whether `text` is a spelling of the setting's value in `values`.
    pub fn has_value(&self, values: &RunTimeValues, text: &str) -> bool {
        let mut changed = values.clone();
        (self.parse)(&mut changed, text).is_ok() && changed == *values
    }
}

impl OwnValues {
    /// Gives a value as the flag of this name does, for servers that are started without a command line.
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        (find_row(name).ok_or_else(|| unknown_name(name))?.parse_own)(self, text)
    }

    /// Whether the server has its own value of `max-connections`.
    pub fn has_max_connections(&self) -> bool {
        self.max_connections.is_some()
    }

    /// The values that hold if the cluster has none.
    pub(super) fn over_defaults(&self) -> RunTimeValues {
        let mut values = RunTimeValues::default();
        for row in RUN_TIME_ROWS {
            (row.take_own)(&mut values, self);
        }
        values
    }
}

impl RunTimeValues {
    /// The policy of automatic scaling. `None`: scaling is off.
    pub fn autoscale(&self) -> Option<Policy> {
        // Values that fail this check never take effect.
        super::autoscale::policy(self).ok().flatten()
    }
}
