//! Segments: sequences of length-delimited [`Commit`]s, stored as LZ4 frames. Concatenated segments are a valid segment.

use std::io::{Read, Write};

use bytes::{Buf, Bytes};
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use prost::Message;

use crate::entry::Commit;

/// An uncompressed segment.
#[derive(Clone, Default)]
pub struct Segment(Vec<u8>);

impl Segment {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Uses LZ4, because gzip would double the CPU time that the log costs the leader.
    pub fn compress(&self) -> Bytes {
        let info = FrameInfo::new()
            .block_size(BlockSize::Max256KB)
            .block_mode(BlockMode::Linked)
            .content_size(Some(self.0.len() as u64))
            .content_checksum(true);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&self.0).expect("writing to memory cannot fail");
        encoder.finish().expect("the frame has the stated size").into()
    }

    pub fn push(&mut self, commit: &Commit) {
        commit.encode_length_delimited(&mut self.0).expect("a vector grows as needed");
    }

    /// Decodes a compressed segment. Returns `None` if it is invalid or its checksum does not match.
    pub(crate) fn commits(mut compressed: &[u8]) -> Option<Vec<Commit>> {
        let mut raw = Vec::new();
        while !compressed.is_empty() {
            FrameDecoder::new(&mut compressed).read_to_end(&mut raw).ok()?;
        }
        let mut raw = Bytes::from(raw);
        let mut commits = Vec::new();
        while raw.has_remaining() {
            commits.push(Commit::decode_length_delimited(&mut raw).ok()?);
        }
        Some(commits)
    }
}

/// Prints only the length, because the values may be secrets.
impl std::fmt::Debug for Segment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Segment({} bytes)", self.0.len())
    }
}
