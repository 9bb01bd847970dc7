//! `ACL LIST` and `ACL GETUSER`: the one user, `default`, with its password as a hash, as in Redis.

use super::execute::Start;
use crate::shard::ShardState;
use clockwise_wire::{command::UserQuery, resp::ReplyWriter};
use sha2::{Digest, Sha256};

impl ShardState {
    /// `ACL LIST` and `ACL GETUSER default`.
    pub(super) fn users(&mut self, start: Start, query: UserQuery) {
        let hash = self.shared.settings.password.as_ref().map(|password| {
            let digest = Sha256::digest(password.as_bytes());
            digest.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        });
        self.say(start, |writer| match query {
            UserQuery::List => {
                let password = hash.map_or("nopass".to_owned(), |hash| format!("#{hash}"));
                writer.array(1);
                writer.bulk(format!("user default on {password} ~* &* +@all").as_bytes());
            }
            UserQuery::Default => describe(hash.as_deref(), writer),
        });
    }
}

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
