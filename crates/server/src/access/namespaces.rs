//! What a user may learn of namespaces other than its own.

use clockwise_policy::User;
use clockwise_wire::resp::Args;

/// Whether the user may see the keys of any namespace.
pub(crate) fn may_enter(user: &User) -> bool {
    user.check(&Args::from_slices(&[b"cw.namespace", b"use", b""])).is_ok()
}

/// Whether the user may see the names and figures of all namespaces.
pub(crate) fn may_list(user: &User) -> bool {
    let may = |words: &[&[u8]]| user.check(&Args::from_slices(words)).is_ok();
    may(&[b"cw.status"]) || may(&[b"cw.namespace", b"list"])
}
