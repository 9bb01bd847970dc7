//! Reads of many items that are each in another page. The proposer would need too long for them in one change.

use crate::{
    KeyRead,
    args::is,
    collection::Root,
    limits::{OPTIONAL_WHOLE_BYTES, SCATTERED_PICKS, SCATTERED_READS, SLICE_ITEMS},
};
use clockwise_core::change::Entry;
use clockwise_wire::{decimal, resp::Args};

fn is_one_of(args: &Args, names: [&str; 3]) -> bool {
    args.get(0).is_some_and(|command| names.iter().any(|name| is(command, name)))
}

/// Whether a command needs only the fields or members that follow its key, and these are few enough to be sorted on a shard.
pub(super) fn is_lookup(args: &Args) -> bool {
    args.len() <= SLICE_ITEMS && is_one_of(args, ["hmget", "smismember", "zmscore"])
}

impl KeyRead {
    /// Whether the client's server should fetch the pages of this root for the read, and not ask the proposer for the reply.
    pub fn is_scattered(&self, root: &Entry) -> bool {
        let Some(root) = Root::of(root).filter(|root| root.pages() > SCATTERED_READS) else { return false };
        if is_lookup(&self.args) {
            return self.args.len() > 2 + SCATTERED_READS;
        }
        is_one_of(&self.args, ["hrandfield", "srandmember", "zrandmember"])
            && root.item_bytes() <= OPTIONAL_WHOLE_BYTES
            && self
                .args
                .get(2)
                .and_then(decimal::parse_i64)
                .is_some_and(|count| count.unsigned_abs() > SCATTERED_PICKS as u64)
    }
}
