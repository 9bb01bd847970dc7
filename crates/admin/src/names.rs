//! Names of members, data centres and racks. Does no I/O.

use clockwise_core::{base::ids::MemberNumber, placement::layout::Member};
use std::collections::{BTreeMap, BTreeSet};
use unicode_normalization::UnicodeNormalization;

/// Warns of data centres or racks whose names differ only in case, and so count as different.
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
pub fn normalised_name(name: &str) -> String {
    let composed: String = name.nfc().map(|c| if c.is_whitespace() { ' ' } else { c }).collect();
    composed.trim().to_owned()
}

/// The maximum number of names that a message lists. More would hide the reason.
pub(crate) const MOST_LISTED: usize = 10;

/// The member with this name, such as `s3` or `S3`.
pub fn find_member<'a>(members: impl IntoIterator<Item = &'a Member>, name: &str) -> Option<MemberNumber> {
    members
        .into_iter()
        .map(|member| member.number)
        .find(|number| number.to_string().eq_ignore_ascii_case(name))
}

/// The first names, separated by commas, and how many more there are.
pub fn listed(names: impl IntoIterator<Item: ToString>) -> String {
    listed_up_to(MOST_LISTED, names)
}

/// The same with another limit.
pub(crate) fn listed_up_to(most: usize, names: impl IntoIterator<Item: ToString>) -> String {
    let all: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    let more = if all.len() > most { format!(" and {} more", all.len() - most) } else { String::new() };
    all[..all.len().min(most)].join(", ") + &more
}
