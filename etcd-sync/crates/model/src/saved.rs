//! The file format for keys that are saved before they are deleted or replaced.
//!
//! The file has JSON lines: a [`FileHeader`], one line for each key, and a trailer that detects truncation. Encrypted
//! values stay encrypted.

use aws_lc_rs::digest::{Context, SHA256};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use common_text::encoding;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::saved::Reason;
use serde::{Deserialize, Serialize};

/// The version of the format that this program writes and reads.
pub const FORMAT: u32 = 1;

/// Which command saved the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SavedBy {
    /// Surplus keys, before `prune` deleted them.
    Prune,
    /// The values that only the old primary had, before it became a standby.
    Rejoin,
    /// The values that an approved copy deletes or replaces.
    Accept,
    /// The differences of a promoted cluster, before `discard` dropped them. The file format has one name for this
    /// command and `rejoin`.
    #[serde(rename(serialize = "rejoin"))]
    Discard,
    /// The values that `failover --to` or `rewind restore` deletes or replaces.
    Rewind,
}

impl SavedBy {
    /// The reason why this command usually saves a value.
    pub fn reason(self) -> Reason {
        match self {
            SavedBy::Prune => Reason::Pruned,
            SavedBy::Rejoin => Reason::NotReplicated,
            SavedBy::Discard => Reason::Discarded,
            SavedBy::Accept => Reason::Approved,
            SavedBy::Rewind => Reason::Rewound,
        }
    }
}

/// The first line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileHeader {
    /// The format version, [`FORMAT`].
    pub etcd_sync_saved_keys: u32,
    pub what: SavedBy,
    pub link: String,
    /// The ID of the source cluster.
    pub cluster: ClusterId,
    /// The cluster's revision when reading began. Each key has its own revisions.
    pub revision: Revision,
    /// The time of saving, in UTC.
    pub at: String,
    /// The planned number of keys. The trailer has the actual number.
    pub keys: u64,
}

/// The line of one key. `keyBase64` replaces `key` if the key is not UTF-8.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    create_revision: Revision,
    mod_revision: Revision,
    value: String,
    /// The name of a [`Reason`]. Files of earlier releases lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct End {
    /// How many keys were saved.
    end: u64,
    /// The hash of all preceding lines, in hexadecimal.
    sha256: String,
}

/// An unusable file of saved keys. Messages never include values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadFile {
    #[error("it is not a file of saved keys: the first line is not the header that `etcd-sync prune` writes")]
    NotSavedKeys,
    #[error("it has format {found}, but this version supports only format {FORMAT}: use the version that wrote it")]
    OtherFormat { found: u64 },
    #[error("line {line} is damaged: use another copy of the file")]
    Damaged { line: u64 },
    #[error("it is truncated after line {line}: use a complete copy of the file")]
    Truncated { line: u64 },
    /// The checksum or the key count does not match.
    #[error(
        "its checksum does not match: it was changed or damaged after it was written; use another copy of the file"
    )]
    Checksum,
}

/// Writes a file, line by line.
#[derive(Clone, Debug)]
pub struct Encoder {
    hash: Hash,
    keys: u64,
}

impl Encoder {
    /// Returns an encoder and the header line.
    pub fn begin(head: &FileHeader) -> (Encoder, Vec<u8>) {
        let mut encoder = Encoder { hash: Hash::new(), keys: 0 };
        let line = encoder.line(head);
        (encoder, line)
    }

    pub fn key(&mut self, kv: &KeyValue, reason: Reason) -> Vec<u8> {
        self.keys += 1;
        let text = str::from_utf8(&kv.key).ok();
        self.line(&Line {
            key: text.map(str::to_owned),
            key_base64: text.is_none().then(|| STANDARD.encode(&kv.key)),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            value: STANDARD.encode(&kv.value),
            reason: Some(reason.name().to_owned()),
        })
    }

    /// How many keys there are so far.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns the trailer line.
    pub fn end(mut self) -> Vec<u8> {
        let end = End { end: self.keys, sha256: self.hash.clone().finish() };
        self.line(&end)
    }

    fn line(&mut self, content: &impl Serialize) -> Vec<u8> {
        let mut line = serde_json::to_vec(content).expect("a line has only plain fields");
        self.hash.add_line(&line);
        line.push(b'\n');
        line
    }
}

/// Reads a file, line by line.
#[derive(Debug, Default)]
pub struct Decoder {
    hash: Option<Hash>,
    line: u64,
    keys: u64,
    ended: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecodedLine {
    Head(FileHeader),
    /// A key, whose lease is 0, and the reason why it was saved.
    Key(KeyValue, Option<Reason>),
    Blank,
    /// The trailer, whose count and checksum match.
    End,
}

impl Decoder {
    /// Decodes the next line, including its line ending. The checksum ignores changed line endings.
    pub fn line(&mut self, line: &[u8]) -> Result<DecodedLine, BadFile> {
        self.line += 1;
        let is_terminated = line.ends_with(b"\n");
        let line = line.trim_ascii();
        if line.is_empty() {
            return Ok(DecodedLine::Blank);
        }
        let Some(hash) = &mut self.hash else {
            // An editor may have put a byte order mark before the header.
            let text = encoding::decode(line).map_err(|_| BadFile::NotSavedKeys)?;
            let line = text.as_bytes();
            let head = parse_header(line)?;
            let mut hash = Hash::new();
            hash.add_line(line);
            self.hash = Some(hash);
            return Ok(DecodedLine::Head(head));
        };
        let number = self.line;
        if self.ended {
            return Err(BadFile::Damaged { line: number });
        }
        if let Ok(End { end, sha256 }) = serde_json::from_slice(line) {
            if (end, sha256) != (self.keys, hash.clone().finish()) {
                return Err(BadFile::Checksum);
            }
            self.ended = true;
            return Ok(DecodedLine::End);
        }
        if !is_terminated {
            return Err(BadFile::Truncated { line: number });
        }
        hash.add_line(line);
        self.keys += 1;
        key(line).map(|(kv, reason)| DecodedLine::Key(kv, reason)).ok_or(BadFile::Damaged { line: number })
    }

    /// Checks that the trailer was read.
    pub fn finish(self) -> Result<(), BadFile> {
        match (self.ended, self.line) {
            (true, _) => Ok(()),
            (false, _) if self.hash.is_none() => Err(BadFile::NotSavedKeys),
            (false, line) => Err(BadFile::Truncated { line }),
        }
    }
}

/// Decodes the line of a key. Returns `None` for any other line.
pub fn key(line: &[u8]) -> Option<(KeyValue, Option<Reason>)> {
    let line: Line = serde_json::from_slice(line).ok()?;
    let key = match (line.key, line.key_base64) {
        (Some(text), None) => text.into(),
        (None, Some(coded)) => Bytes::from(STANDARD.decode(coded).ok()?),
        _ => return None,
    };
    let value = STANDARD.decode(line.value).ok()?.into();
    let create_revision = line.create_revision;
    let mod_revision = line.mod_revision;
    let reason = line.reason.map(|name| Reason::from_name(name.as_bytes()));
    (!key.is_empty()).then_some((KeyValue { key, value, create_revision, mod_revision, lease: 0 }, reason))
}

/// The default file name. `at` is an RFC 3339 time in UTC.
pub fn file_name(what: SavedBy, link: &str, at: &str) -> String {
    let what = match what {
        SavedBy::Prune => "prune",
        SavedBy::Rejoin => "rejoin",
        SavedBy::Accept => "accept",
        SavedBy::Discard => "discard",
        SavedBy::Rewind => "rewind",
    };
    format!("etcd-sync-{what}-{link}-{}.jsonl", at.replace([':', '-'], ""))
}

/// The name under which a run's values are stored in etcd, from the default name of its file.
pub fn run_name(file: &str) -> String {
    let name = file.rsplit('/').next().unwrap_or(file);
    name.trim_start_matches("etcd-sync-").replace(".jsonl", "")
}

/// The place where a command saved values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    File(String),
    Etcd,
    Stdout,
}

impl Location {
    /// The name in JSON output and in the journal.
    pub fn name(&self) -> &str {
        match self {
            Location::File(path) => path,
            Location::Etcd => "the etcd of the cluster that loses them (there: `etcd-sync restore --saved --dry-run`)",
            Location::Stdout => "what was written to stdout",
        }
    }

    /// The name in the messages of `accept` and `prune`, which both save from the standby.
    pub fn describe(&self) -> &str {
        match self {
            Location::File(path) => path,
            Location::Etcd => "the standby's etcd; list them with `etcd-sync restore --saved --dry-run`",
            Location::Stdout => "this command's stdout",
        }
    }

    /// The shell command that restores the values.
    pub fn restore_command(&self) -> String {
        let argument = match self {
            Location::File(path) if path.starts_with('-') => format!("./{}", common_text::quoted(path)),
            Location::File(path) => common_text::quoted(path),
            Location::Etcd => "--saved".to_owned(),
            Location::Stdout => "FILE  # the file that stdout was redirected to".to_owned(),
        };
        format!("etcd-sync restore {argument}")
    }
}

impl Serialize for Location {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// The SHA-256 digest of a value.
pub fn fingerprint(value: &[u8]) -> [u8; 32] {
    let mut whole = [0; 32];
    whole.copy_from_slice(aws_lc_rs::digest::digest(&SHA256, value).as_ref());
    whole
}

fn parse_header(line: &[u8]) -> Result<FileHeader, BadFile> {
    let header_json: serde_json::Value = serde_json::from_slice(line).map_err(|_| BadFile::NotSavedKeys)?;
    match header_json.get("etcdSyncSavedKeys").and_then(serde_json::Value::as_u64) {
        Some(found) if found != u64::from(FORMAT) => Err(BadFile::OtherFormat { found }),
        Some(_) => serde_json::from_value(header_json).map_err(|_| BadFile::Damaged { line: 1 }),
        None => Err(BadFile::NotSavedKeys),
    }
}

#[derive(Clone)]
struct Hash(Context);

impl Hash {
    fn new() -> Self {
        Hash(Context::new(&SHA256))
    }

    fn add_line(&mut self, line: &[u8]) {
        self.0.update(line);
        self.0.update(b"\n");
    }

    fn finish(self) -> String {
        hex::encode(self.0.finish())
    }
}

impl std::fmt::Debug for Hash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hash")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn kv(key: &[u8], value: &[u8]) -> KeyValue {
        let key = Bytes::copy_from_slice(key);
        let value = Bytes::copy_from_slice(value);
        KeyValue { key, value, create_revision: 3, mod_revision: 7, lease: 0 }
    }

    fn file(keys: &[KeyValue]) -> Vec<u8> {
        let head = FileHeader {
            etcd_sync_saved_keys: FORMAT,
            what: SavedBy::Prune,
            link: "default".into(),
            cluster: ClusterId(0xc1),
            revision: 9,
            at: "2026-01-02T03:04:05.678Z".into(),
            keys: keys.len() as u64,
        };
        let (mut encoder, mut whole) = Encoder::begin(&head);
        keys.iter().for_each(|kv| whole.extend(encoder.key(kv, Reason::Pruned)));
        assert_eq!(encoder.keys(), keys.len() as u64);
        whole.extend(encoder.end());
        whole
    }

    fn read(file: &[u8]) -> Result<Vec<KeyValue>, BadFile> {
        let mut decoder = Decoder::default();
        let mut keys = Vec::new();
        for line in file.split_inclusive(|byte| *byte == b'\n') {
            if let DecodedLine::Key(kv, _) = decoder.line(line)? {
                keys.push(kv);
            }
        }
        decoder.finish().map(|()| keys)
    }

    #[test]
    fn encoded_lines_match_the_documented_format() {
        let file = String::from_utf8(file(&[kv(b"/registry/a", b"\x00v"), kv(b"\xff", b"")])).unwrap();
        let lines: Vec<&str> = file.lines().collect();
        assert_eq!(
            lines[..3],
            [
                r#"{"etcdSyncSavedKeys":1,"what":"prune","link":"default","cluster":"c1","revision":9,"at":"2026-01-02T03:04:05.678Z","keys":2}"#,
                r#"{"key":"/registry/a","createRevision":3,"modRevision":7,"value":"AHY=","reason":"pruned"}"#,
                r#"{"keyBase64":"/w==","createRevision":3,"modRevision":7,"value":"","reason":"pruned"}"#,
            ]
        );
        assert!(lines[3].starts_with(r#"{"end":2,"sha256":""#) && lines.len() == 4, "{}", lines[3]);
        assert_eq!(
            file_name(SavedBy::Prune, "a", "2026-01-02T03:04:05.678Z"),
            "etcd-sync-prune-a-20260102T030405.678Z.jsonl"
        );
    }

    #[test]
    fn any_truncation_is_detected() {
        let intact_file = file(&[kv(b"/registry/a", b"one"), kv(b"/registry/b", b"two")]);
        assert_eq!(read(&intact_file).map(|keys| keys.len()), Ok(2));
        // Only the last line feed may be missing.
        for length in 0..intact_file.len() - 1 {
            let found = read(&intact_file[..length]);
            assert!(found.is_err(), "{length} of {} bytes were taken for a whole file", intact_file.len());
        }
    }

    #[test]
    fn any_changed_byte_is_detected() {
        let intact_file = file(&[kv(b"/registry/a", b"one")]);
        for at in 0..intact_file.len() {
            let mut changed = intact_file.clone();
            changed[at] ^= 1;
            assert!(read(&changed).is_err(), "byte {at} was changed unnoticed");
        }
        assert_eq!(read(&[&intact_file[..], b"{}\n"].concat()), Err(BadFile::Damaged { line: 4 }));
        let newer = String::from_utf8(intact_file).unwrap().replace("Keys\":1", "Keys\":2");
        assert_eq!(read(newer.as_bytes()), Err(BadFile::OtherFormat { found: 2 }));
        assert_eq!(read(b"{\"a\":1}\n"), Err(BadFile::NotSavedKeys));
    }

    proptest! {
        #[test]
        fn keys_round_trip(keys in proptest::collection::vec((proptest::collection::vec(any::<u8>(), 1..9), proptest::collection::vec(any::<u8>(), 0..40)), 0..9)) {
            let keys: Vec<KeyValue> = keys.iter().map(|(key, value)| kv(key, value)).collect();
            let text = String::from_utf8(file(&keys)).unwrap();
            let edited = [text.trim_end().to_owned(), format!("{text}\n \n"), format!("\u{feff}{}", text.replace('\n', "\r\n"))];
            for text in edited.iter().chain([&text]) {
                prop_assert_eq!(read(text.as_bytes()), Ok(keys.clone()));
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(file in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = (read(&file), key(&file));
        }
    }
}
