//! What several replies show of a record: its values and its context.

use crate::reports::version_view::bytes_of;
use clockwise_core::{
    changes::pages::ROOT_BIT,
    placement::layout::Layout,
    records::version::{Token, Version},
};
use clockwise_wire::{context, resp::ReplyWriter};

#[inline]
pub(crate) fn is_root(version: &Version) -> bool {
    version.typed && bytes_of(version).and_then(<[u8]>::first).is_some_and(|byte| byte & ROOT_BIT != 0)
}

/// The context in its text form. Null without a layout, and for a read whose context is too long.
pub(super) fn context_of(token: &Token, key: &[u8], layout: Option<&Layout>, writer: &mut ReplyWriter<'_>) {
    let sealed = layout.and_then(|it| token.seal(&it.spec().token_key, key).ok());
    writer.optional(sealed.map(|sealed| context::to_text(&sealed)).as_deref().map(str::as_bytes));
}
