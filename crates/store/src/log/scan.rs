//! Finds the valid frames in a segment and the gaps between them. Only this module has the rule for torn tails.
//!
//! Valid frames, and the header of the next segment, say how far the segment had been synced. A gap below the highest
//! of these positions is damage. The first gap above it is the torn tail, which ends the segment.

use super::{
    batch::{FRAME_ALIGN_BYTES, FRAME_HEADER_BYTES, FrameHeader, frame_bytes},
    segment,
};

/// A valid frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Frame {
    pub(super) offset: usize,
    pub(super) header: FrameHeader,
}

impl Frame {
    /// Where its payload is.
    pub(super) fn payload(&self) -> std::ops::Range<usize> {
        let start = self.offset + FRAME_HEADER_BYTES;
        start..start + self.header.payload_bytes as usize
    }

    fn end(&self) -> usize {
        self.offset + frame_bytes(self.header.payload_bytes as usize) as usize
    }
}

/// The contents of a segment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct SegmentContents {
    /// The frames to replay, in order.
    pub(super) frames: Vec<Frame>,
    /// The offset at which the frames end. Everything after it is ignored.
    pub(super) end: u64,
    /// A valid frame says that everything below this offset had been synced, in bytes; 0 if none does.
    pub(super) synced: u64,
    /// Places that had been synced and are damaged: the offset of each in bytes, and the cells whose changes it may
    /// have contained, one bit each.
    pub(super) gaps: Vec<(u64, u16)>,
    /// Bytes of the torn tail.
    pub(super) torn_bytes: u64,
    /// Whether there is any valid frame, even one in the torn tail.
    pub(super) begun: bool,
    /// Whether the last frame is that of a clean stop.
    pub(super) closed: bool,
}

enum Piece {
    Sound(Frame),
    /// The offset where it begins, and the cells whose changes it may have contained.
    Gap(usize, u16),
}

/// Scans the bytes of segment `number`. `sealed` is the end that the next segment's header names.
pub(super) fn scan(number: u64, bytes: &[u8], sealed: Option<u64>, recycled: bool) -> SegmentContents {
    let limit = sealed.map_or(bytes.len(), |end| bytes.len().min(end as usize));
    let (pieces, synced, last_end) = pieces(number, bytes, limit);
    // A sealed segment was synced up to its end, even if the file is cut off before that.
    let synced = sealed.unwrap_or(synced);
    let mut contents = SegmentContents { end: segment::HEADER_BYTES, synced, ..SegmentContents::default() };
    contents.begun = pieces.iter().any(|piece| matches!(piece, Piece::Sound(_)));
    for piece in pieces {
        match piece {
            Piece::Sound(frame) => {
                contents.end = frame.end() as u64;
                contents.closed = frame.header.closed;
                contents.frames.push(frame);
            }
            Piece::Gap(offset, cells) if (offset as u64) < synced => {
                contents.gaps.push((offset as u64, cells));
                contents.closed = false;
            }
            Piece::Gap(offset, _) => {
                let written = if recycled { last_end } else { written_end(bytes) };
                contents.torn_bytes = written.saturating_sub(offset) as u64;
                break;
            }
        }
    }
    if contents.torn_bytes > 0 {
        contents.closed = false;
    }
    if let Some(end) = sealed {
        contents.end = end;
        contents.torn_bytes = 0;
    }
    contents
}

/// All frames and gaps below `limit`, the highest position that is known to be synced, and the end of the last frame
/// with a valid header.
fn pieces(number: u64, bytes: &[u8], limit: usize) -> (Vec<Piece>, u64, usize) {
    let bytes = &bytes[..limit];
    let written = written_end(bytes);
    let (mut pieces, mut synced, mut last_end) = (Vec::new(), 0, 0);
    let mut at = segment::HEADER_BYTES as usize;
    let mut in_gap = false;
    // No frame begins after the last byte that is not zero.
    while at < written {
        let Some(header) = FrameHeader::parse(number, bytes, at) else {
            if !in_gap {
                pieces.push(Piece::Gap(at, u16::MAX));
                in_gap = true;
            }
            at += FRAME_ALIGN_BYTES;
            continue;
        };
        in_gap = false;
        // The header is valid, so what it says about earlier syncs is true even if the payload is damaged.
        synced = synced.max(header.synced);
        let frame = Frame { offset: at, header };
        if header.payload_is_sound(number, at, &bytes[frame.payload()]) {
            pieces.push(Piece::Sound(frame));
        } else {
            pieces.push(Piece::Gap(at, header.cells));
        }
        at = frame.end();
        last_end = at.min(bytes.len());
    }
    // If the file was cut off, the sealed end may lie beyond the end of the file.
    if !in_gap {
        pieces.push(Piece::Gap(at, u16::MAX));
    }
    (pieces, synced, last_end)
}

/// The offset behind the last byte that is not zero.
fn written_end(bytes: &[u8]) -> usize {
    // Most of a new segment is zeros, which are skipped in blocks.
    const ZEROS: [u8; 256] = [0; 256];
    let zeros = bytes.rchunks_exact(ZEROS.len()).take_while(|block| **block == ZEROS).count() * ZEROS.len();
    bytes[..bytes.len() - zeros].iter().rposition(|&byte| byte != 0).map_or(0, |at| at + 1)
}
