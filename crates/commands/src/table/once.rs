//! `CW.ONCE token command …`: a read-modify-write that takes effect once, however often the client sends it. `CW.TOKEN`
//! returns a new retry token.

use crate::{
    Call, Change, Command, Eval, ServerCommand,
    args::{is, unhex},
    command::row::*,
};
use clockwise_core::records::{key::Database, version::RetryToken};
use clockwise_wire::{decimal, error::WireError, resp::Args};

pub(crate) static CW_ONCE: CommandSpec = write("cw.once", Group::String, &[DenyOom], Metric::Set)
    .args(-4, "token command arg [arg ...]")
    .docs("0.1.0", "Executes a command that changes one key, unless it was executed with this token before")
    .complexity("That of the command")
    // Nearly every inner command has its key at this index.
    .key_range(3, 3, 1);

pub(crate) static CW_TOKEN: CommandSpec = command("cw.token", Group::Connection, &[Loading, Stale, Fast])
    .docs("0.1.0", "Answers a new token for CW.ONCE")
    .tips(&[Nondeterministic])
    .parse(|_| Ok(Command::Server(ServerCommand::NewToken)));

/// Parses the inner command, and attaches the retry token to it.
pub(super) fn parse_once(args: &Args, database: Database) -> Result<Call, WireError> {
    let token = parse_token(args.get(1).unwrap_or_default()).ok_or(WireError::answer(
        "ERR invalid token: expected a UUID of version 7, such as CW.TOKEN answers, or UUID:number",
    ))?;
    let refusal = WireError::answer("ERR CW.ONCE takes a command that changes one key");
    // Nested `CW.ONCE` would recurse without a limit.
    if args.get(2).is_some_and(|name| is(name, CW_ONCE.name)) {
        return Err(refusal);
    }
    let Call { spec, command } = Call::parse_in(&args.tail(2), database)?;
    let command = match command {
        Command::Eval(eval) if !eval.reads_only => Command::Eval(Eval { once: Some(token), ..eval }),
        command => {
            let (key, change) = command.as_write().ok_or(refusal)?;
            Command::Modify { key: key.clone(), change: Change::Once { token, change: change.into() } }
        }
    };
    Ok(Call { spec, command })
}

/// Parses a version 7 UUID with an optional `:number`, which lets one UUID name several read-modify-writes.
fn parse_token(text: &[u8]) -> Option<RetryToken> {
    let (uuid, number) = match text.iter().position(|byte| *byte == b':') {
        Some(at) => (&text[..at], decimal::parse_u64(&text[at + 1..])?),
        None => (text, 0),
    };
    let mut digits = [0; 32];
    let places = [(0, 8), (9, 13), (14, 18), (19, 23), (24, 36)];
    if uuid.len() != 36 || places[..4].iter().any(|(_, end)| uuid[*end] != b'-') {
        return None;
    }
    let bytes = places.iter().flat_map(|(begin, end)| &uuid[*begin..*end]);
    digits.iter_mut().zip(bytes).for_each(|(digit, byte)| *digit = *byte);
    let name = u128::from_be_bytes(unhex(&digits)?.try_into().ok()?);
    (name >> 76 & 0xf == 7).then_some(RetryToken { name, number })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_uuids_with_a_time() {
        let token = |text: &str| parse_token(text.as_bytes()).map(|token| (token.name, token.number));
        let name = 0x0190_3c1e_7a5b_7000_8000_0000_0000_0001;
        assert_eq!(token("01903c1e-7a5b-7000-8000-000000000001"), Some((name, 0)));
        assert_eq!(token("01903C1E-7A5B-7000-8000-000000000001:12"), Some((name, 12)));
        assert_eq!(RetryToken::made_ms(name), 0x0190_3c1e_7a5b);
        for wrong in [
            "",
            "01903c1e-7a5b-4000-8000-000000000001",
            "01903c1e7a5b70008000000000000001",
            "01903c1e-7a5b-7000-8000-00000000000g",
            "01903c1e-7a5b-7000-8000-000000000001:",
            "01903c1e-7a5b-7000-8000-000000000001:-1",
        ] {
            assert_eq!(token(wrong), None, "{wrong}");
        }
    }
}
