//! Names of data centres and racks that are probably typing mistakes. Does no I/O.

use clockwise_core::layout::Member;
use std::collections::{BTreeMap, BTreeSet};
use unicode_normalization::UnicodeNormalization;

/// Warnings about names that differ only in upper and lower case, and so count as different places.
pub fn alike(members: &[Member]) -> Vec<String> {
    let mut places: BTreeMap<(Option<&str>, String), BTreeSet<&str>> = BTreeMap::new();
    for Member { dc, rack, .. } in members {
        places.entry((None, dc.to_lowercase())).or_default().insert(dc);
        places.entry((Some(dc), rack.to_lowercase())).or_default().insert(rack);
    }
    let warn = |((dc, _), names): ((Option<&str>, String), BTreeSet<&str>)| {
        let what = dc.map_or("data centres".to_owned(), |dc| format!("racks in {dc}"));
        let names = Vec::from_iter(names).join(" and ");
        format!("{names} differ only in upper and lower case, and count as different {what}")
    };
    places.into_iter().filter(|(_, names)| names.len() > 1).map(warn).collect()
}

/// Normalises a name: Unicode has several forms of the same accent or space, which look the same.
pub fn one_form(name: &str) -> String {
    let composed: String = name.nfc().map(|c| if c.is_whitespace() { ' ' } else { c }).collect();
    composed.trim().to_owned()
}
