//! The reply to `CW.READ` for a collection in pages, once its items are read.

use super::outcome::versions;
use crate::reports::version_view::{Viewer, put_whole};
use bytes::{Bytes, BytesMut};
use clockwise_commands::WholeReply;
use clockwise_core::{changes::change::Entry, placement::layout::Layout, protocol::request::ReadAnswer};
use clockwise_wire::resp::{Protocol, Reply, ReplyParser, ReplyWriter};
use std::sync::Arc;

/// A read that has found a root, and what is needed to show it.
#[derive(Debug)]
pub(crate) struct WholeVersions {
    pub(crate) key: Bytes,
    pub(crate) read: ReadAnswer,
    pub(crate) layout: Option<Arc<Layout>>,
    pub(crate) clock_threshold: usize,
    pub(crate) wall_ms: u64,
    pub(crate) protocol: Protocol,
}

impl WholeReply for WholeVersions {
    fn reply(&self, value: Option<Entry>) -> Reply {
        let WholeVersions { clock_threshold, wall_ms, protocol, .. } = *self;
        let viewer = Viewer { layout: self.layout.as_deref(), clock_threshold, wall_ms };
        let (mut read, mut bytes) = (self.read.clone(), Vec::new());
        put_whole(&mut read.record, wall_ms, value);
        let writer = &mut ReplyWriter::new(&mut bytes, protocol);
        writer.map(4);
        versions((&self.key, &read), true, viewer, &|version| viewer.show(&read.record, version), writer);
        let parsed = ReplyParser::new().next(&mut BytesMut::from(Bytes::from(bytes)));
        parsed
            .ok()
            .flatten()
            .unwrap_or(Reply::Error("TOOLARGE the values have too many items to be shown".into()))
    }
}
