//! What a report about keys asks for. `CW.KEYS` and the HTTP routes under `/v1/keys` have the same options.

use alloc::{format, string::String};
use bytes::Bytes;
use clockwise_core::{
    limits::KEY_BYTES,
    records::key::{Database, Namespace},
    records::slot::Slot,
};
use clockwise_wire::decimal;

/// The keys that a report lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyReport {
    /// The keys with the most requests.
    Hot,
    /// The keys with the most bytes of values.
    Largest,
    /// The keys with several concurrent values.
    Siblings,
    /// All keys, page by page.
    Search,
    /// The keys that transactions across slots have locked, the oldest first.
    Locked,
}

impl KeyReport {
    /// All reports.
    pub const ALL: [KeyReport; 5] =
        [KeyReport::Hot, KeyReport::Largest, KeyReport::Siblings, KeyReport::Search, KeyReport::Locked];

    /// The name of the subcommand, and of the route.
    pub fn name(self) -> &'static str {
        ["hot", "largest", "siblings", "search", "locked"][self as usize]
    }

    /// The options of the report, by their names in a URL.
    pub fn options(self) -> &'static [&'static str] {
        match self {
            KeyReport::Hot => &["match", "db", "limit"],
            _ => &["match", "db", "limit", "cursor", "budget_ms"],
        }
    }
}

/// A place in the order in which reports read the keys. It has no name of a key, so any user may see it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyCursor {
    /// The slot.
    pub slot: Slot,
    /// Keys of the slot with a lower hash come before the cursor.
    pub hash: u64,
}

impl KeyCursor {
    /// The beginning of a slot.
    pub fn first(slot: Slot) -> KeyCursor {
        KeyCursor { slot, hash: 0 }
    }

    /// The cursor as clients get it: 20 hex digits.
    pub fn text(self) -> String {
        format!("{:04x}{:016x}", self.slot.number(), self.hash)
    }

    fn parse(text: &[u8]) -> Option<KeyCursor> {
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() != 20 || !text.iter().all(is_digit) {
            return None;
        }
        let text = core::str::from_utf8(text).ok()?;
        let slot = Slot::new(u16::from_str_radix(&text[..4], 16).ok()?)?;
        Some(KeyCursor { slot, hash: u64::from_str_radix(&text[4..], 16).ok()? })
    }
}

/// A request for a report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyQuery {
    /// Which report.
    pub report: KeyReport,
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// `None`: all databases that the user may select.
    pub database: Option<Database>,
    /// `None`: the sharded keyspace. It is no option: the server takes it from the login.
    pub namespace: Option<Namespace>,
    /// The most keys in the answer.
    pub limit: usize,
    /// Where a report that reads the data begins.
    pub from: KeyCursor,
    /// After this time, such a report begins no further slots.
    pub budget_ms: u64,
}

impl KeyQuery {
    /// The highest `limit`.
    pub const MOST_KEYS: usize = 1_000;
    const MOST_BUDGET_MS: u64 = 10_000;

    /// The query without options.
    pub fn new(report: KeyReport) -> KeyQuery {
        let limit = if report == KeyReport::Search { 100 } else { 20 };
        let from = KeyCursor::first(Slot::FIRST);
        KeyQuery { report, pattern: None, database: None, namespace: None, limit, from, budget_ms: 1_000 }
    }

    /// Sets one of the report's [options](KeyReport::options). The error says what was expected.
    pub fn set(&mut self, option: &str, value: &[u8]) -> Result<(), &'static str> {
        let up_to = |most: u64| decimal::parse_u64(value).filter(|number| (1..=most).contains(number));
        match option {
            "match" if value.len() > KEY_BYTES => return Err("expected a pattern of at most 4096 bytes"),
            "match" => self.pattern = Some(Bytes::copy_from_slice(value)),
            "db" => {
                let database = decimal::parse_u64(value).and_then(Database::new);
                self.database = Some(database.ok_or("expected the number of a database, 0 to 15")?);
            }
            "limit" => {
                self.limit =
                    up_to(Self::MOST_KEYS as u64).ok_or("expected a number from 1 to 1000")? as usize;
            }
            "cursor" => {
                self.from = KeyCursor::parse(value).ok_or("expected the cursor of an earlier answer")?
            }
            "budget_ms" => {
                self.budget_ms =
                    up_to(Self::MOST_BUDGET_MS).ok_or("expected milliseconds from 1 to 10000")?;
            }
            _ => return Err("there is no such option"),
        }
        Ok(())
    }
}

// The error texts above contain these numbers.
const _: () =
    assert!(KEY_BYTES == 4_096 && KeyQuery::MOST_KEYS == 1_000 && KeyQuery::MOST_BUDGET_MS == 10_000);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips() {
        let cursor = KeyCursor { slot: Slot::LAST, hash: 0xab };
        assert_eq!(cursor.text(), "3fff00000000000000ab");
        assert_eq!(KeyCursor::parse(cursor.text().as_bytes()), Some(cursor));
        for wrong in ["", "0", "400000000000000000ab", "+fff00000000000000ab", "000é000000000000000"] {
            assert_eq!(KeyCursor::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
