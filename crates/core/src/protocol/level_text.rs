//! Levels as operators write them, in settings and in the rules of users.

use super::request::{Level, Need};
use crate::limits::REPLICAS;
use alloc::{format, string::String};
use core::{fmt, str::FromStr};

/// The needs without a number. The first word of a need is the one that is shown.
const NEEDS: [(&str, Need); 6] = [
    ("one", Need::One),
    ("quorum", Need::Quorum),
    ("majority", Need::Quorum),
    ("all", Need::All),
    ("local_quorum", Need::LocalQuorum),
    ("each_quorum", Need::EachQuorum),
];

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Need::Count(count) => write!(f, "{count}"),
            _ => f.write_str(NEEDS.iter().find(|(_, need)| need == self).expect("all others are listed").0),
        }
    }
}

/// Always ends with `:strict` or `:sloppy`.
impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.need, if self.strict { "strict" } else { "sloppy" })
    }
}

/// A level is sloppy unless `:strict` follows.
impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> Result<Level, String> {
        let lower = text.trim().to_ascii_lowercase();
        let (need, manner) = lower.split_once([':', ' ']).unwrap_or((&lower, "sloppy"));
        let count = need.parse().ok().filter(|count| (1..=REPLICAS).contains(&usize::from(*count)));
        let named = NEEDS.iter().find(|(word, _)| *word == need).map(|(_, need)| *need);
        match (named.or(count.map(Need::Count)), manner) {
            (Some(need), "strict" | "sloppy") => Ok(Level { need, strict: manner == "strict" }),
            _ => Err(format!(
                "`{text}` is not a level: write one, quorum, all, local_quorum, each_quorum or a number from 1 to {REPLICAS}, and behind it :strict if only owners may count, or :sloppy"
            )),
        }
    }
}
