//! Recognizes a file by its content. k3s and RKE2 give their snapshots no extension.

use super::meta::{byte_order, declared_size};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Database,
    Gzip,
    Zstd,
    Zip,
    Tar,
    /// A file that is encrypted with age, as talos-backup writes it.
    Age,
    /// A list of events that Gardener's etcd-backup-restore writes between two full snapshots.
    GardenerDelta,
    /// A compression that is not supported, with the name of its program.
    OtherCompression(&'static str),
    Other,
}

impl Form {
    /// Decides by the first [`super::HEAD_BYTES`] of a file.
    pub fn of(head: &[u8]) -> Form {
        let text = Vec::from_iter(head.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).take(32));
        match head {
            _ if head.get(257..262) == Some(b"ustar") && head[..265].contains(&0) => Form::Tar,
            [0x1f, 0x8b, ..] => Form::Gzip,
            // pzstd begins with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Form::Zstd,
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Form::Zip,
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Form::OtherCompression("xz"),
            [b'B', b'Z', b'h', ..] => Form::OtherCompression("bzip2"),
            [0x04, 0x22, 0x4d, 0x18, ..] => Form::OtherCompression("lz4"),
            _ if byte_order(head).is_some() || declared_size(head).is_some() => Form::Database,
            _ if text.starts_with(b"age-encryption.org/") || text.starts_with(b"-----BEGINAGEENCRYPTED") => Form::Age,
            _ if text.starts_with(br#"[{"etcdEvent""#) => Form::GardenerDelta,
            _ => Form::Other,
        }
    }
}
