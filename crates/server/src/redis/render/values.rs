//! Finds the values of a record that replies show.

use crate::reports::version_view::bytes_of;
use clockwise_core::{changes::pages::ROOT_BIT, records::version::Version};

#[inline]
pub(crate) fn is_root(version: &Version) -> bool {
    version.typed && bytes_of(version).and_then(<[u8]>::first).is_some_and(|byte| byte & ROOT_BIT != 0)
}
