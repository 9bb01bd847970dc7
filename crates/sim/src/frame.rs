//! Turns messages between servers into the bytes that travel, and back.

use bytes::{Bytes, BytesMut};
use clockwise_core::protocol::message::{Message, MessageRef};
use clockwise_wire::peer::{BatchWriter, FrameParser, batchable, encode_frame};

/// The borrowed form of a message that travels in a batch. Some messages are sent unbatched, as on links to older versions.
pub fn batched(message: &Message) -> Option<MessageRef<'_>> {
    batchable(message).filter(|message| !message.time.wall_ms().is_multiple_of(4))
}

/// The frame of a message; `None` if the message is too large.
pub fn pack(message: &Message, cluster_tag: u64) -> Option<Bytes> {
    let mut frame = Vec::new();
    if let Some(message) = batched(message) {
        let mut batch = BatchWriter::default();
        batch.push(&message, cluster_tag, &mut frame);
        batch.close(&mut frame);
    } else {
        encode_frame(message, cluster_tag, &mut frame).ok()?;
    }
    Some(Bytes::from(frame))
}

/// The message in a complete frame.
pub fn unpack(frame: &[u8], cluster_tag: u64) -> Option<Message> {
    let mut buffer = BytesMut::from(frame);
    let message = FrameParser::new(cluster_tag).next(&mut buffer).ok()??.into_messages().ok()?.pop()?;
    buffer.is_empty().then_some(message)
}
