//! `ACL LIST` and `ACL GETUSER`: the one user, `default`, with its password as a hash, as in Redis.

use crate::shared::Shared;
use clockwise_commands::UserQuery;
use clockwise_wire::resp::ReplyWriter;
use sha2::{Digest, Sha256};

fn describe(hash: Option<&str>, writer: &mut ReplyWriter<'_>) {
    writer.map(6);
    writer.bulk(b"flags");
    writer.set(if hash.is_none() { 2 } else { 1 });
    writer.bulk(b"on");
    if hash.is_none() {
        writer.bulk(b"nopass");
    }
    writer.bulk(b"passwords");
    writer.array(usize::from(hash.is_some()));
    if let Some(hash) = hash {
        writer.bulk(hash.as_bytes());
    }
    for (name, value) in [("commands", "+@all"), ("keys", "~*"), ("channels", "&*")] {
        writer.bulk(name.as_bytes());
        writer.bulk(value.as_bytes());
    }
    writer.bulk(b"selectors");
    writer.array(0);
}

/// The SHA-256 of the password in hex, if there is a password.
pub(super) fn password_hash(shared: &Shared) -> Option<String> {
    let digest = Sha256::digest(shared.settings.password.as_ref()?.as_bytes());
    Some(digest.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// `ACL LIST` and `ACL GETUSER default`.
pub(super) fn write_users(query: UserQuery, hash: Option<String>, writer: &mut ReplyWriter<'_>) {
    match query {
        UserQuery::List => {
            let password = hash.map_or("nopass".to_owned(), |hash| format!("#{hash}"));
            writer.array(1);
            writer.bulk(format!("user default on {password} ~* &* +@all").as_bytes());
        }
        UserQuery::Default => describe(hash.as_deref(), writer),
    }
}
