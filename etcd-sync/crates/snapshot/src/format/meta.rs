//! The two meta pages at the start of a bbolt file. Source: `internal/common/meta.go` in etcd-io/bbolt.

/// The number of bytes that contain both meta pages, for every supported page size.
pub const HEAD_BYTES: usize = (256 << 10) + META_END;

const PAGE_SIZES: [usize; 9] = [1 << 10, 2 << 10, 4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10, 128 << 10, 256 << 10];
pub(crate) const MAGIC: u64 = 0xED0C_DAED;
const VERSION: u64 = 2;
const META_END: usize = 80;

/// bbolt writes numbers in the byte order of its machine.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ByteOrder {
    Little,
    Big,
}

impl ByteOrder {
    pub(crate) const BOTH: [ByteOrder; 2] = [ByteOrder::Little, ByteOrder::Big];

    /// Reads an unsigned number of up to eight bytes.
    pub(crate) fn number(self, bytes: &[u8]) -> u64 {
        let append = |number: u64, byte: &u8| (number << 8) | u64::from(*byte);
        match self {
            ByteOrder::Little => bytes.iter().rev().fold(0, append),
            ByteOrder::Big => bytes.iter().fold(0, append),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Meta {
    pub order: ByteOrder,
    pub page_size: u64,
    /// The root page of the bucket that lists all others.
    pub root: u64,
    /// The number of pages in use. A member's file can be longer.
    pub pages: u64,
    transaction: u64,
}

impl Meta {
    /// The valid meta page of the later transaction. If the first is damaged, the second must be found by trial.
    pub(crate) fn newest(head: &[u8]) -> Option<Meta> {
        let first = Meta::parse(head);
        let mut sizes = PAGE_SIZES.into_iter().filter(|&size| first.is_none_or(|first| first.page_size == size as u64));
        let second = sizes.find_map(|size| Meta::parse(head.get(size..)?).filter(|meta| meta.page_size == size as u64));
        second.into_iter().chain(first).max_by_key(|meta| meta.transaction)
    }

    pub(crate) fn size(&self) -> u64 {
        self.pages.saturating_mul(self.page_size)
    }

    fn parse(page: &[u8]) -> Option<Meta> {
        let page = page.get(..META_END)?;
        let order = byte_order(page)?;
        let meta = Meta {
            order,
            page_size: order.number(&page[24..28]),
            root: order.number(&page[32..40]),
            pages: order.number(&page[56..64]),
            transaction: order.number(&page[64..72]),
        };
        let is_valid = order.number(&page[20..24]) == VERSION
            && PAGE_SIZES.contains(&(meta.page_size as usize))
            && order.number(&page[72..80]) == fnv1a(&page[16..72]);
        is_valid.then_some(meta)
    }
}

/// The size of the used pages, according to the first [`HEAD_BYTES`] of a database.
pub fn declared_size(head: &[u8]) -> Option<u64> {
    Meta::newest(head).map(|meta| meta.size())
}

/// The byte order of a page that has the magic number of a meta page.
pub(crate) fn byte_order(page: &[u8]) -> Option<ByteOrder> {
    let magic = page.get(16..20)?;
    ByteOrder::BOTH.into_iter().find(|order| order.number(magic) == MAGIC)
}

pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
