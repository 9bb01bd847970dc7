//! What each change does, and what it answers: as in Redis 7.

use super::{Change, RunScript, Said, Tells, When, decimal, edit::Edit, transaction};
use crate::{command::Expiry, decimal as integers};
use alloc::vec::Vec;
use bytes::{Bytes, BytesMut};
use clockwise_core::change::{Effect, Entry};

pub(crate) type Result = (Said, Effect);

pub(super) const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
/// The answer to `RESTORE` of a key that exists.
pub(crate) const BUSY: &str = "BUSYKEY Target key name already exists.";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

impl Said {
    pub(super) fn error(text: &'static str) -> Said {
        Said::Failed(Bytes::from_static(text.as_bytes()))
    }

    pub(super) fn old(old: Option<&Entry>) -> Said {
        old.map_or(Said::Nothing, |old| Said::Bytes(old.bytes.clone()))
    }

    pub(super) fn length(bytes: &[u8]) -> Said {
        Said::Number(i64::try_from(bytes.len()).unwrap_or(i64::MAX))
    }
}

fn refuse(text: &'static str) -> Result {
    (Said::error(text), Effect::None)
}

/// Another value with the same expiry.
fn keep_expiry(old: Option<&Entry>, bytes: impl Into<Bytes>) -> Effect {
    Effect::Set(Entry { bytes: bytes.into(), expires_ms: old.and_then(|old| old.expires_ms) })
}

/// Edits a copy of the value.
fn edited(edit: Edit<'_>, old: Option<&Entry>) -> Result {
    let mut new = old.map(|old| BytesMut::from(&old.bytes[..])).unwrap_or_default();
    let (said, changed) = edit.apply(&mut new);
    (said, if changed { keep_expiry(old, new) } else { Effect::None })
}

impl Change {
    pub(crate) fn apply(self, old: Option<&Entry>, wall_ms: u64, run: RunScript) -> Result {
        match self {
            Change::Add { by } => add(by, old),
            Change::AddDecimal { by } => add_decimal(&by, old),
            Change::Append { bytes } => edited(Edit::Append(&bytes), old),
            Change::Overwrite { offset, bytes } => edited(Edit::Overwrite(offset as usize, &bytes), old),
            Change::SetBit { offset, bit } => edited(Edit::Bit(offset as usize, bit), old),
            Change::Set { value, expiry, keeps_expiry, only_if, tells } => {
                let sets = only_if.is_none_or(|exists| exists == old.is_some());
                let said = match tells {
                    Tells::Status if sets => Said::Done,
                    Tells::Status => Said::Nothing,
                    Tells::Busy if sets => Said::Done,
                    Tells::Busy => Said::error(BUSY),
                    Tells::Old => Said::old(old),
                    Tells::Number => Said::Number(i64::from(sets)),
                };
                let kept = old.and_then(|old| old.expires_ms).filter(|_| keeps_expiry);
                let expires_ms = expiry.map(|expiry| expiry.at_ms(wall_ms)).or(kept);
                let effect =
                    if sets { Effect::Set(Entry { bytes: value, expires_ms }) } else { Effect::None };
                (said, effect)
            }
            Change::Take => (Said::old(old), if old.is_some() { Effect::Delete } else { Effect::None }),
            Change::Touch { expiry } => (Said::old(old), touch(expiry, old, wall_ms)),
            Change::Expire { ms, from_now, only_if } => expire((ms, from_now), only_if, old, wall_ms),
            Change::Persist => match old {
                Some(old) if old.expires_ms.is_some() => {
                    let bytes = old.bytes.clone();
                    (Said::Number(1), Effect::Set(Entry { bytes, expires_ms: None }))
                }
                _ => (Said::Number(0), Effect::None),
            },
            Change::Look(look) => (look.answer(old, wall_ms), Effect::None),
            Change::Remove => match old {
                Some(_) => (Said::Number(1), Effect::Delete),
                None => (Said::Number(0), Effect::None),
            },
            Change::All(changes) => transaction::apply(changes, old, wall_ms, run),
            Change::Run(script) => run(&script, old, wall_ms),
            Change::Since { .. } => (Said::Changed, Effect::None),
            Change::Wrong { error } => (Said::Failed(error), Effect::None),
            Change::Fields(steps) => edited(Edit::Fields(&steps), old),
            Change::Once { change, .. } => change.apply(old, wall_ms, run),
        }
    }
}

fn add(by: i64, old: Option<&Entry>) -> Result {
    let Some(number) = old.map_or(Some(0), |old| integers::parse_i64(&old.bytes)) else {
        return refuse(NOT_AN_INTEGER);
    };
    let Some(sum) = number.checked_add(by) else {
        return refuse("ERR increment or decrement would overflow");
    };
    let mut text = Vec::new();
    integers::push_i64(&mut text, sum);
    (Said::Number(sum), keep_expiry(old, text))
}

fn add_decimal(by: &[u8], old: Option<&Entry>) -> Result {
    let old_text: &[u8] = old.map_or(b"0", |old| &old.bytes);
    let infinite = "ERR increment would produce NaN or Infinity";
    let (number, by) = match (decimal::parse(old_text), decimal::parse(by)) {
        (Some(number), Some(by)) => (number, by),
        _ if [old_text, by].into_iter().all(super::is_decimal) => return refuse(infinite),
        _ => return refuse("ERR value is not a valid float"),
    };
    let Some(sum) = number.checked_add(by) else { return refuse(infinite) };
    let text = Bytes::from(decimal::text(sum));
    (Said::Bytes(text.clone()), keep_expiry(old, text))
}

fn touch(expiry: Option<Expiry>, old: Option<&Entry>, wall_ms: u64) -> Effect {
    let Some(old) = old else { return Effect::None };
    match expiry.map(|expiry| expiry.at_ms(wall_ms)) {
        Some(at_ms) if at_ms <= wall_ms => Effect::Delete,
        expires_ms if expires_ms == old.expires_ms => Effect::None,
        expires_ms => Effect::Set(Entry { bytes: old.bytes.clone(), expires_ms }),
    }
}

fn expire((ms, from_now): (i64, bool), only_if: Option<When>, old: Option<&Entry>, wall_ms: u64) -> Result {
    let nothing = (Said::Number(0), Effect::None);
    let Some(old) = old else { return nothing };
    let base = if from_now { i64::try_from(wall_ms).unwrap_or(i64::MAX) } else { 0 };
    let at_ms = u64::try_from(base.saturating_add(ms)).unwrap_or(0);
    let holds = match (only_if, old.expires_ms) {
        (None, _) | (Some(When::None | When::Earlier), None) | (Some(When::Some), Some(_)) => true,
        (Some(When::Later), Some(before)) => at_ms > before,
        (Some(When::Earlier | When::EarlierOfSome), Some(before)) => at_ms < before,
        (Some(When::None), Some(_)) | (Some(When::Some | When::Later | When::EarlierOfSome), None) => false,
    };
    match holds {
        false => nothing,
        true if at_ms <= wall_ms => (Said::Number(1), Effect::Delete),
        true => {
            let new = Entry { bytes: old.bytes.clone(), expires_ms: Some(at_ms) };
            (Said::Number(1), Effect::Set(new))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::no_scripts;
    use alloc::{format, string::String};
    use clockwise_core::limits::VALUE_BYTES;

    fn valued(text: &str, expires_ms: Option<u64>) -> Entry {
        Entry { bytes: Bytes::copy_from_slice(text.as_bytes()), expires_ms }
    }

    /// The answer and the new value, as text.
    fn run(change: Change, old: Option<&Entry>) -> (String, String) {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (said, effect) = change.apply(old, 1_000, no_scripts);
        let said = match said {
            Said::Number(number) => format!(":{number}"),
            Said::Bytes(bytes) => text(&bytes),
            Said::Nothing => "nil".into(),
            Said::Done => "OK".into(),
            Said::Failed(error) => format!("-{}", text(&error)),
            other => panic!("{other:?} is only for transactions"),
        };
        let effect = match effect {
            Effect::None => "stays".into(),
            Effect::Delete => "deleted".into(),
            Effect::Set(Entry { bytes, expires_ms: None }) => text(&bytes),
            Effect::Set(Entry { bytes, expires_ms: Some(at) }) => format!("{} until {at}", text(&bytes)),
        };
        (said, effect)
    }

    fn is(change: Change, old: Option<&Entry>, said: &str, effect: &str) {
        assert_eq!(run(change.clone(), old), (said.into(), effect.into()), "{change:?} of {old:?}");
    }

    #[test]
    fn numbers_are_added_and_keep_their_expiry() {
        let (ten, until) = (valued("10", None), valued("10", Some(5_000)));
        is(Change::Add { by: 1 }, None, ":1", "1");
        is(Change::Add { by: -11 }, Some(&ten), ":-1", "-1");
        is(Change::Add { by: 5 }, Some(&until), ":15", "15 until 5000");
        is(Change::Add { by: 5 }, Some(&valued("1x", None)), &format!("-{NOT_AN_INTEGER}"), "stays");
        let most = valued("9223372036854775807", None);
        is(Change::Add { by: 1 }, Some(&most), "-ERR increment or decrement would overflow", "stays");
        let by = |text: &'static str| Change::AddDecimal { by: Bytes::from_static(text.as_bytes()) };
        is(by("0.1"), Some(&valued("10.50", None)), "10.6", "10.6");
        is(by("2.0e2"), Some(&valued("5.0e3", None)), "5200", "5200");
        is(by("1e400"), Some(&valued("inf", None)), "-ERR increment would produce NaN or Infinity", "stays");
        is(by("+inf"), None, "-ERR increment would produce NaN or Infinity", "stays");
        is(by("-5"), Some(&valued("3", Some(5_000))), "-2", "-2 until 5000");
    }

    #[test]
    fn parts_and_bits_extend_the_value() {
        let old = valued("Hello", None);
        is(Change::Append { bytes: "!".into() }, Some(&old), ":6", "Hello!");
        is(Change::Overwrite { offset: 4, bytes: "p me".into() }, Some(&old), ":8", "Hellp me");
        is(Change::Overwrite { offset: 2, bytes: "x".into() }, None, ":3", "\0\0x");
        is(Change::Overwrite { offset: 2, bytes: "".into() }, None, ":0", "stays");
        is(Change::SetBit { offset: 7, bit: true }, None, ":0", "\u{1}");
        is(Change::SetBit { offset: 1, bit: true }, Some(&old), ":1", "stays");
        let far = Change::Overwrite { offset: VALUE_BYTES as u32, bytes: "x".into() };
        is(far, None, &format!("-{TOO_LONG}"), "stays");
    }

    #[test]
    fn conditions_decide_whether_a_value_is_set() {
        let old = valued("old", Some(5_000));
        let set = |only_if, tells, keeps_expiry| Change::Set {
            value: "new".into(),
            expiry: None,
            keeps_expiry,
            only_if,
            tells,
        };
        is(set(Some(false), Tells::Status, false), None, "OK", "new");
        is(set(Some(false), Tells::Status, false), Some(&old), "nil", "stays");
        is(set(Some(true), Tells::Status, false), None, "nil", "stays");
        is(set(Some(true), Tells::Status, true), Some(&old), "OK", "new until 5000");
        is(set(None, Tells::Old, false), Some(&old), "old", "new");
        is(set(Some(false), Tells::Old, false), Some(&old), "old", "stays");
        is(set(Some(false), Tells::Number, false), None, ":1", "new");
        is(Change::Take, Some(&old), "old", "deleted");
        is(Change::Take, None, "nil", "stays");
    }

    #[test]
    fn expiries_change_under_conditions() {
        let (never, later) = (valued("v", None), valued("v", Some(5_000)));
        let expire = |ms, only_if| Change::Expire { ms, from_now: true, only_if };
        is(expire(1_000, None), None, ":0", "stays");
        is(expire(1_000, None), Some(&never), ":1", "v until 2000");
        is(expire(0, None), Some(&never), ":1", "deleted");
        is(expire(-5, None), Some(&later), ":1", "deleted");
        for (when, of_never, of_later) in [
            (When::None, true, false),
            (When::Some, false, true),
            (When::Later, false, false),
            (When::Earlier, true, true),
            (When::EarlierOfSome, false, true),
        ] {
            for (old, done) in [(&never, of_never), (&later, of_later)] {
                let (said, effect) = if done { (":1", "v until 2000") } else { (":0", "stays") };
                is(expire(1_000, Some(when)), Some(old), said, effect);
            }
        }
        is(Change::Persist, Some(&later), ":1", "v");
        is(Change::Persist, Some(&never), ":0", "stays");
        is(Change::Touch { expiry: Some(Expiry::InMs(500)) }, Some(&never), "v", "v until 1500");
        is(Change::Touch { expiry: None }, Some(&later), "v", "v");
    }
}
