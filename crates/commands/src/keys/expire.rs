//! Commands on the expiry of a key: `EXPIRE`, `PERSIST`, `TTL` and their relatives.

use crate::{
    Change, Command, Draft, ExpireIf,
    args::{LimitedArgs, Params, answer, integer_at, is},
    command::row::*,
    expiry::{LATEST_WALL_MS, invalid_expire_time},
    reply::integer,
};
use alloc::format;
use clockwise_wire::{
    error::{WireError, echo},
    resp::{Args, Reply},
};

pub(crate) static EXPIRE: CommandSpec = write("expire", Group::Generic, &[Fast], Metric::Expire)
    .args(-3, "key seconds [NX|XX|GT|LT]")
    .docs("1.0.0", "Has a key expire after so many seconds")
    .key_flags(&[Rw, Update])
    .parse(|args| parse_expire(args, 1_000, true, "expire"))
    .event(KeyEvent::Expiry);

pub(crate) static PEXPIRE: CommandSpec = write("pexpire", Group::Generic, &[Fast], Metric::Expire)
    .args(-3, "key milliseconds [NX|XX|GT|LT]")
    .docs("2.6.0", "Has a key expire after so many milliseconds")
    .key_flags(&[Rw, Update])
    .parse(|args| parse_expire(args, 1, true, "pexpire"))
    .event(KeyEvent::Expiry);

pub(crate) static EXPIREAT: CommandSpec = write("expireat", Group::Generic, &[Fast], Metric::Expire)
    .args(-3, "key unix-seconds [NX|XX|GT|LT]")
    .docs("1.2.0", "Has a key expire at an instant in seconds since 1970")
    .key_flags(&[Rw, Update])
    .parse(|args| parse_expire(args, 1_000, false, "expireat"))
    .event(KeyEvent::Expiry);

pub(crate) static PEXPIREAT: CommandSpec = write("pexpireat", Group::Generic, &[Fast], Metric::Expire)
    .args(-3, "key unix-milliseconds [NX|XX|GT|LT]")
    .docs("2.6.0", "Has a key expire at an instant in milliseconds since 1970")
    .key_flags(&[Rw, Update])
    .parse(|args| parse_expire(args, 1, false, "pexpireat"))
    .event(KeyEvent::Expiry);

pub(crate) static PERSIST: CommandSpec = write("persist", Group::Generic, &[Fast], Metric::Persist)
    .args(2, "key")
    .docs("2.2.0", "Has a key not expire any more")
    .key_flags(&[Rw, Update])
    .parse(|args| Ok(Command::Modify { key: args.key(1)?, change: Change::Persist }))
    .event(KeyEvent::Expiry);

fn parse_expire(args: &Args, unit_ms: i64, from_now: bool, command: &str) -> Result<Command, WireError> {
    let only_if = condition(args)?;
    let number = integer_at(args, 2)?;
    let latest_ms = if from_now { i64::MAX - LATEST_WALL_MS } else { i64::MAX };
    let ms = number
        .checked_mul(unit_ms)
        .filter(|ms| *ms <= latest_ms)
        .ok_or_else(|| invalid_expire_time(command))?;
    Ok(Command::Modify { key: args.key(1)?, change: Change::Expire { ms, from_now, only_if } })
}

fn condition(args: &Args) -> Result<Option<ExpireIf>, WireError> {
    let mut given = [false; 4];
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        let known = ["nx", "xx", "gt", "lt"].iter().position(|name| is(word, name));
        let text = || answer(format!("ERR Unsupported option {}", echo(word)));
        given[known.ok_or_else(text)?] = true;
    }
    match given {
        [true, true, ..] | [true, _, true, _] | [true, _, _, true] => {
            Err(WireError::answer("ERR NX and XX, GT or LT options at the same time are not compatible"))
        }
        [.., true, true] => {
            Err(WireError::answer("ERR GT and LT options at the same time are not compatible"))
        }
        [true, ..] => Ok(Some(ExpireIf::None)),
        // `GT` already fails for a value without an expiry, so `XX` makes a difference only with `LT`.
        [_, exists, _, true] => Ok(Some(if exists { ExpireIf::EarlierOfSome } else { ExpireIf::Earlier })),
        [_, _, true, _] => Ok(Some(ExpireIf::Later)),
        [_, true, ..] => Ok(Some(ExpireIf::Some)),
        _ => Ok(None),
    }
}

pub(crate) fn expire(ms: i64, from_now: bool, only_if: Option<ExpireIf>, draft: &mut Draft) -> Reply {
    let base = if from_now { i64::try_from(draft.wall_ms()).unwrap_or(i64::MAX) } else { 0 };
    let at_ms = u64::try_from(base.saturating_add(ms)).unwrap_or(0);
    let holds = match (only_if, draft.expires_ms()) {
        _ if !draft.exists() => false,
        (None, _) | (Some(ExpireIf::None | ExpireIf::Earlier), None) | (Some(ExpireIf::Some), Some(_)) => {
            true
        }
        (Some(ExpireIf::Later), Some(before)) => at_ms > before,
        (Some(ExpireIf::Earlier | ExpireIf::EarlierOfSome), Some(before)) => at_ms < before,
        (Some(ExpireIf::None), Some(_))
        | (Some(ExpireIf::Some | ExpireIf::Later | ExpireIf::EarlierOfSome), None) => false,
    };
    if holds {
        draft.set_expiry(Some(at_ms));
    }
    integer(holds)
}

pub(crate) fn persist(draft: &mut Draft) -> Reply {
    let expires = draft.expires_ms().is_some();
    // A sibling may expire although the key does not.
    if expires || draft.has_siblings() {
        draft.set_expiry(None);
    }
    integer(expires)
}

pub(crate) static TTL: CommandSpec = readonly("ttl", Group::Generic, &[Fast], Metric::Ttl)
    .args(2, "key")
    .docs("1.0.0", "Answers the seconds until a key expires, -1 without an expiry, -2 without the key")
    .tips(&[Nondeterministic])
    .read(|_, draft| Ok(time_to_live(draft, draft.wall_ms(), 1_000)));

pub(crate) static PTTL: CommandSpec = readonly("pttl", Group::Generic, &[Fast], Metric::Ttl)
    .args(2, "key")
    .docs("2.6.0", "Answers the milliseconds until a key expires, -1 without an expiry, -2 without the key")
    .tips(&[Nondeterministic])
    .read(|_, draft| Ok(time_to_live(draft, draft.wall_ms(), 1)));

/// Unlike the time left, the instant changes only with a write, so the answer is deterministic.
pub(crate) static EXPIRETIME: CommandSpec = readonly("expiretime", Group::Generic, &[Fast], Metric::Ttl)
    .args(2, "key")
    .docs(
        "7.0.0",
        "Answers when a key expires, in seconds since 1970; -1 without an expiry, -2 without the key",
    )
    .read(|_, draft| Ok(time_to_live(draft, 0, 1_000)));

pub(crate) static PEXPIRETIME: CommandSpec = readonly("pexpiretime", Group::Generic, &[Fast], Metric::Ttl)
    .args(2, "key")
    .docs(
        "7.0.0",
        "Answers when a key expires, in milliseconds since 1970; -1 without an expiry, -2 without the key",
    )
    .read(|_, draft| Ok(time_to_live(draft, 0, 1)));

/// The time from `since_ms` to the expiry, rounded as in Redis. −2 without the key, −1 without an expiry.
fn time_to_live(draft: &Draft, since_ms: u64, unit_ms: u64) -> Reply {
    match draft.entry().map(|entry| entry.expires_ms) {
        None => Reply::Integer(-2),
        Some(None) => Reply::Integer(-1),
        Some(Some(at_ms)) => integer(at_ms.saturating_sub(since_ms).saturating_add(unit_ms / 2) / unit_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::changes::change::Entry;

    #[test]
    fn the_time_to_live_is_rounded_as_in_redis() {
        let until = |expires_ms| Draft::new(Some(Entry::string("v".into(), expires_ms)), 0);
        assert_eq!(time_to_live(&Draft::default(), 0, 1_000), Reply::Integer(-2));
        assert_eq!(time_to_live(&until(None), 0, 1), Reply::Integer(-1));
        assert_eq!(time_to_live(&until(Some(1_499)), 0, 1_000), Reply::Integer(1));
        assert_eq!(time_to_live(&until(Some(1_500)), 0, 1_000), Reply::Integer(2));
        assert_eq!(time_to_live(&until(Some(1_499)), 0, 1), Reply::Integer(1_499));
    }
}
