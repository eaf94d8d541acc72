//! Segments: sequences of length-delimited [`Commit`]s, stored as LZ4 frames. Concatenated segments are a valid segment.

use std::io::{self, Read, Write};

use bytes::{Buf, Bytes};
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use prost::Message;

use crate::blob::Blob;
use crate::entry::Commit;

/// An uncompressed segment.
#[derive(Clone, Default)]
pub struct Segment(Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("a segment of the undo log is damaged or missing. It leaves the log after --rewind-window")]
    Damaged,
    #[error("the temporary copy of the undo log cannot be read ({0}). Check TMPDIR, and run the command again")]
    TemporaryFile(io::ErrorKind),
}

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

    /// The outline of a compressed segment: the same commits with empty values, compressed too. It shows the keys and
    /// times, so a command reads only the segments whose values it needs.
    pub fn outline(compressed: &[u8]) -> Option<Bytes> {
        let mut outline = Segment::default();
        for mut commit in Segment::commits(compressed)? {
            commit.entries.iter_mut().flat_map(|entry| &mut entry.previous).for_each(|version| version.value.clear());
            outline.push(&commit);
        }
        Some(outline.compress())
    }

    /// Decodes a compressed segment.
    pub fn load(compressed: &Blob) -> Result<Vec<Commit>, Unreadable> {
        let compressed = compressed.load().map_err(|error| Unreadable::TemporaryFile(error.kind()))?;
        Segment::commits(&compressed).ok_or(Unreadable::Damaged)
    }

    /// Returns `None` if the segment is invalid or its checksum does not match.
    fn commits(mut compressed: &[u8]) -> Option<Vec<Commit>> {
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
