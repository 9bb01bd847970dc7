//! Checks a change of the cluster's values before it is written.

use super::{Effective, Row, Texts};
use crate::{OwnValues, RunTimeValues};
use clockwise_core::limits::MEMBERS;
use std::collections::BTreeMap;

/// The longest value, in bytes. Only a filter for logs is long.
const VALUE_BYTES: usize = 1_024;

/// Why a change is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingRefusal {
    /// The setting whose value would not be usable.
    pub name: String,
    /// The reason, for the user.
    pub why: String,
}

/// A change of several settings, which takes effect as a whole or not at all.
#[derive(Clone, Default, Debug)]
pub struct Edit {
    /// The new texts by name. `None` removes the cluster's value.
    pub texts: BTreeMap<String, Option<String>>,
}

impl Edit {
    /// Adds a new value, in its standard spelling.
    pub fn set(&mut self, row: &Row, text: &str) -> Result<(), SettingRefusal> {
        let refusal = |why: String| SettingRefusal { name: row.name.to_owned(), why };
        if text.len() > VALUE_BYTES || text.trim().contains(char::is_control) {
            return Err(refusal(format!("a value is one line of at most {VALUE_BYTES} bytes")));
        }
        let mut values = RunTimeValues::default();
        (row.parse)(&mut values, text).map_err(refusal)?;
        match self.texts.insert(row.name.to_owned(), Some((row.text)(&values))) {
            Some(_) => Err(refusal("duplicate parameter".to_owned())),
            None => Ok(()),
        }
    }

    /// Adds the removal of a value.
    pub fn unset(&mut self, name: &str) {
        self.texts.insert(name.to_owned(), None);
    }

    /// Refuses the change if a server without own values would skip a new value, or another value because of the change.
    pub fn check(&self, stored: &Texts, replicas: Option<usize>) -> Result<(), SettingRefusal> {
        let mut after = stored.clone();
        for (name, text) in &self.texts {
            match text {
                Some(text) => after.insert(name.clone(), text.clone()),
                None => after.remove(name),
            };
        }
        let before = skipped(stored.clone(), replicas);
        let is_caused = |name: &String| self.texts.contains_key(name) || !before.contains_key(name);
        let caused = skipped(after, replicas).into_iter().find(|(name, _)| is_caused(name));
        caused.map_or(Ok(()), |(name, why)| Err(SettingRefusal { name, why }))
    }
}

fn skipped(mut stored: Texts, replicas: Option<usize>) -> Texts {
    // The targets of scaling are checked only together with a maximum, which may be set later or by a flag.
    let most = stored.entry("autoscale-max".to_owned()).or_insert_with(|| "none".to_owned());
    if most == "none" {
        *most = MEMBERS.to_string();
    }
    Effective::new(&OwnValues::default(), &Texts::new(), &stored, replicas).skipped
}
