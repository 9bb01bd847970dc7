//! What reading and writing a Redis have in common. Versions and proxies word their errors differently, so only codes count.

use crate::{Error, ErrorKind, Result};
use clockwise_admin::{Credentials, client::Client};
use clockwise_wire::resp::Reply;

/// The code of an error reply, for those of Redis that [`ReplyError`](crate::ReplyError) lacks. Empty for other errors.
pub(crate) fn code_of(error: &Error) -> &str {
    error.reply().and_then(|reply| reply.split(' ').next()).unwrap_or_default()
}

/// A reply that is a string, as text. Any other reply counts as empty.
pub(crate) fn text_of(reply: &Reply) -> String {
    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
}

/// A field of `INFO`.
pub(crate) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

pub(crate) fn number(info: &str, name: &str) -> Option<u64> {
    field(info, name)?.parse().ok()
}

/// Each command in `INFO commandstats`, with its number of calls.
pub(crate) fn command_calls(info: &str) -> impl Iterator<Item = (&str, u64)> {
    info.lines().filter_map(|line| {
        let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
        Some((name, rest.split(',').next()?.parse().ok()?))
    })
}

/// The memory below `maxmemory`. `None`: there is no limit, or `INFO` does not tell.
pub(crate) fn free_bytes(info: &str) -> Option<u64> {
    let uncounted = number(info, "mem_not_counted_for_evict").unwrap_or(0);
    let counted = number(info, "used_memory")?.saturating_sub(uncounted);
    Some(number(info, "maxmemory").filter(|limit| *limit > 0)?.saturating_sub(counted))
}

pub(crate) fn may_evict(info: &str) -> bool {
    field(info, "maxmemory_policy").is_some_and(|policy| policy != "noeviction")
}

pub(crate) fn log_in(client: &mut Client, Credentials { user, password, .. }: &Credentials) -> Result<()> {
    let Some(password) = password else { return Ok(()) };
    let words = Vec::from_iter(["AUTH"].into_iter().chain(user.as_deref()).chain([&password[..]]));
    let Err(error) = client.call_words(&words) else { return Ok(()) };
    // The reply is not shown: a server that lacks `AUTH` repeats the arguments.
    let (kind, why) = match code_of(&error) {
        "" | "DENIED" => return Err(error),
        "ERR" if client.call(&[b"PING"]).is_err_and(|next| next.reply().is_none()) => {
            (ErrorKind::Unavailable, "refuses the connection: check its maxclients, and the password")
        }
        _ => {
            (ErrorKind::Invalid, "refuses the login: check the user and the password, and that it needs them")
        }
    };
    Err(Error { kind, message: format!("{} {why}", client.address()) })
}
