//! etcd's buckets in a bbolt file. Source: `server/storage/mvcc/kvstore.go` in etcd-io/etcd.
//!
//! The bucket `key` has one entry for each change that is not compacted, in the order of the revisions. So a key's last
//! entry is its state.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_etcd_core::kv::{KeyValue, Revision};
use common_object::wire::{WireError, fields};

use super::bolt::{Bolt, Bucket, Element, ReadAt};
use super::error::Error;
use super::meta::{HEAD_BYTES, Meta};

/// The size of the SHA-256 at the end of a snapshot.
pub const CHECKSUM_BYTES: u64 = 32;
/// A database without a checksum has a multiple of this size.
const SECTOR_BYTES: u64 = 512;

/// Keys that exist, with the places of their values.
pub type Index = BTreeMap<Bytes, Location>;

/// The place of an encoded `KeyValue` in the file.
#[derive(Clone, Copy, Debug)]
pub struct Location {
    offset: u64,
    pub bytes: usize,
}

pub struct Database<R> {
    bolt: Bolt<R>,
    keys: Bucket,
    /// Whether the file ends with a checksum of the bytes before it, which the caller should verify.
    pub has_checksum: bool,
    /// Later changes are ignored. The state is correct only from the last compaction on.
    pub last_revision: Revision,
}

/// A key that no longer exists, with its values that are not compacted.
#[derive(Clone, Debug, Default)]
pub struct Deletion {
    pub revision: Revision,
    /// The oldest comes first.
    pub values: Vec<Location>,
}

/// One change. Its key is empty in the entry that `etcdutl snapshot restore --bump-revision` adds.
pub(crate) struct Entry<'a> {
    pub revision: Revision,
    pub is_deletion: bool,
    pub record: Record<'a>,
    pub location: Location,
}

/// A `KeyValue` that borrows from its page.
#[derive(Default)]
pub(crate) struct Record<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub create_revision: Revision,
    mod_revision: Revision,
    lease: i64,
}

impl<R: ReadAt> Database<R> {
    /// Checks the size, the meta pages and the list of buckets.
    pub fn open(source: R, size: u64) -> Result<Database<R>, Error> {
        let mut head = vec![0; size.min(HEAD_BYTES as u64) as usize];
        source.read_at(0, &mut head)?;
        let meta = Meta::newest(&head).ok_or(Error::NoMetaPage)?;
        let has_checksum = match size % SECTOR_BYTES {
            _ if size < meta.size() => return Err(Error::Truncated { found: size, expected: meta.size() }),
            0 => false,
            CHECKSUM_BYTES => true,
            _ => return Err(Error::UnevenSize),
        };
        let bolt = Bolt { source, meta };
        let keys = bolt.bucket(b"key")?.ok_or(Error::NotEtcd)?;
        Ok(Database { bolt, keys, has_checksum, last_revision: Revision::MAX })
    }

    pub fn source(&self) -> &R {
        &self.bolt.source
    }

    /// Finds the wanted keys that exist, in one pass over the file.
    pub fn index(&self, mut is_wanted: impl FnMut(&[u8]) -> bool) -> Result<Index, Error> {
        let mut index = Index::new();
        self.for_each_entry(&mut |Entry { is_deletion, record: Record { key, .. }, location, .. }| {
            if is_deletion {
                // The key's earlier entries may be compacted.
                index.remove(key);
            } else if !key.is_empty() && is_wanted(key) {
                index.insert(Bytes::copy_from_slice(key), location);
            }
        })?;
        Ok(index)
    }

    /// Finds the wanted keys that were deleted and still have a value, in one pass over the file.
    pub fn deletions(&self, mut is_wanted: impl FnMut(&[u8]) -> bool) -> Result<BTreeMap<Bytes, Deletion>, Error> {
        let mut present: BTreeMap<Bytes, Vec<Location>> = BTreeMap::new();
        let mut deleted = BTreeMap::new();
        self.for_each_entry(&mut |Entry { revision, is_deletion, record: Record { key, .. }, location }| {
            if is_deletion {
                deleted.extend(present.remove_entry(key).map(|(key, values)| (key, Deletion { revision, values })));
            } else if !key.is_empty() && is_wanted(key) {
                deleted.remove(key);
                present.entry(Bytes::copy_from_slice(key)).or_default().push(location);
            }
        })?;
        Ok(deleted)
    }

    pub fn read(&self, Location { offset, bytes }: Location) -> Result<KeyValue, Error> {
        let mut encoded = vec![0; bytes];
        self.source().read_at(offset, &mut encoded)?;
        let encoded = Bytes::from(encoded);
        let Record { key, value, create_revision, mod_revision, lease } =
            Record::decode(&encoded).map_err(|_| Error::Entry { offset })?;
        Ok(KeyValue {
            key: Bytes::copy_from_slice(key),
            value: encoded.slice_ref(value),
            create_revision,
            mod_revision,
            lease,
        })
    }

    pub(crate) fn for_each_entry(&self, visit: &mut dyn FnMut(Entry<'_>)) -> Result<(), Error> {
        let mut previous = None;
        self.bolt.for_each(&self.keys, &mut |Element { key, value, offset, .. }| {
            let id = EntryId::parse(key).filter(|id| previous < Some(*id)).ok_or(Error::Entry { offset })?;
            previous = Some(id);
            let record = Record::decode(value).map_err(|_| Error::Entry { offset })?;
            let is_plausible =
                value.is_empty() || (!record.key.is_empty() && (id.is_deletion || record.mod_revision == id.revision));
            if !is_plausible {
                return Err(Error::Entry { offset });
            }
            let location = Location { offset, bytes: value.len() };
            if id.revision <= self.last_revision {
                visit(Entry { revision: id.revision, is_deletion: id.is_deletion, record, location });
            }
            Ok(())
        })
    }

    /// The revision of the last compaction, finished or not. It is higher than every entry's if it removed a deletion.
    pub(crate) fn compact_revision(&self) -> Result<Revision, Error> {
        let mut revision = 0;
        self.bolt.for_each(
            &self.bolt.bucket(b"meta")?.ok_or(Error::NotEtcd)?,
            &mut |Element { key, value, offset, .. }| {
                if matches!(key, b"finishedCompactRev" | b"scheduledCompactRev") {
                    revision = revision.max(EntryId::parse(value).ok_or(Error::Entry { offset })?.revision);
                }
                Ok(())
            },
        )?;
        Ok(revision)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EntryId {
    revision: Revision,
    /// The position of the change in its transaction.
    change: u64,
    is_deletion: bool,
}

impl EntryId {
    fn parse(bytes: &[u8]) -> Option<EntryId> {
        let (revision, rest) = bytes.split_first_chunk()?;
        let (change, mark) = rest.strip_prefix(b"_")?.split_first_chunk()?;
        let is_deletion = mark == b"t";
        let id =
            EntryId { revision: Revision::from_be_bytes(*revision), change: u64::from_be_bytes(*change), is_deletion };
        (is_deletion || mark.is_empty()).then_some(id)
    }
}

impl<'a> Record<'a> {
    fn decode(message: &'a [u8]) -> Result<Record<'a>, WireError> {
        let mut record = Record::default();
        for field in fields(message) {
            match field? {
                (1, key) => record.key = key.bytes()?,
                (2, revision) => record.create_revision = revision.number()?.cast_signed(),
                (3, revision) => record.mod_revision = revision.number()?.cast_signed(),
                (5, value) => record.value = value.bytes()?,
                (6, lease) => record.lease = lease.number()?.cast_signed(),
                _ => {}
            }
        }
        Ok(record)
    }
}
