//! Files that no etcd on this machine writes. The integration tests compare with real ones.

use proptest::prelude::*;
use proptest::sample::Index as Choice;

use super::meta::{ByteOrder, MAGIC, fnv1a};
use super::{Database, Error, Form, Survey};

const PAGE: usize = 1024;
const SAMPLE: Builder = Builder { order: ByteOrder::Little, page_size: PAGE };

type Elements = Vec<(Vec<u8>, Vec<u8>)>;

#[derive(Clone, Copy)]
struct Builder {
    order: ByteOrder,
    page_size: usize,
}

impl Builder {
    /// Encodes numbers, each with its size.
    fn numbers(self, numbers: &[(u64, usize)]) -> Vec<u8> {
        let encode = |&(number, size): &(u64, usize)| match self.order {
            ByteOrder::Little => number.to_le_bytes()[..size].to_vec(),
            ByteOrder::Big => number.to_be_bytes()[8 - size..].to_vec(),
        };
        numbers.iter().flat_map(encode).collect()
    }

    fn header(self, id: u64, flags: u64, count: usize) -> Vec<u8> {
        self.numbers(&[(id, 8), (flags, 2), (count as u64, 2), (0, 4)])
    }

    fn meta(self, id: u64, root: u64, transaction: u64) -> Vec<u8> {
        let mut meta = self.numbers(&[(MAGIC, 4), (2, 4), (self.page_size as u64, 4), (0, 4)]);
        meta.extend(self.numbers(&[root, 0, u64::MAX, 8, transaction].map(|number| (number, 8))));
        meta.extend(self.numbers(&[(fnv1a(&meta), 8)]));
        [self.header(id, 4, 0), meta].concat()
    }

    fn leaf(self, id: u64, element_flags: u64, elements: Elements) -> Vec<u8> {
        let mut page = self.header(id, 2, elements.len());
        let mut data = Vec::new();
        for (index, (key, value)) in elements.iter().enumerate() {
            let position = 16 * (elements.len() - index) + data.len();
            page.extend(
                self.numbers(&[element_flags as usize, position, key.len(), value.len()].map(|it| (it as u64, 4))),
            );
            data.extend(key.iter().chain(value));
        }
        [page, data].concat()
    }

    fn branch(self, id: u64, children: &[u64]) -> Vec<u8> {
        let elements = children.iter().flat_map(|&child| self.numbers(&[(0, 8), (child, 8)]));
        self.header(id, 1, children.len()).into_iter().chain(elements).collect()
    }

    /// A file whose older transaction has an inline bucket `key`. In the newer one, that bucket is the branch 4. Page 5
    /// is another branch, and pages 6 and 7 are leaves.
    fn file(self, branches: [&[u64]; 2]) -> Vec<u8> {
        let inline = |elements| [vec![0; 16], self.leaf(0, 0, elements)].concat();
        let buckets =
            |id, keys, meta| self.leaf(id, 1, vec![(b"key".to_vec(), keys), (b"meta".to_vec(), inline(meta))]);
        let compactions = vec![(b"finishedCompactRev".to_vec(), id(3)), (b"scheduledCompactRev".to_vec(), id(20))];
        let bump = (id(10), Vec::new());
        let pages = [
            self.meta(0, 2, 8),
            self.meta(1, 3, 9),
            buckets(2, inline(vec![put(2, b'a')]), Vec::new()),
            buckets(3, self.numbers(&[(4, 8), (0, 8)]), compactions),
            self.branch(4, branches[0]),
            self.branch(5, branches[1]),
            self.leaf(6, 0, vec![put(2, b'a'), deletion(3, b'z'), put(4, b'b')]),
            self.leaf(7, 0, vec![put(5, b'a'), deletion(6, b'b'), bump]),
        ];
        let padded = pages.map(|mut page| {
            page.resize(self.page_size, 0);
            page
        });
        padded.concat()
    }

    fn valid_file(self) -> Vec<u8> {
        self.file([&[5], &[6, 7]])
    }
}

fn id(revision: u8) -> Vec<u8> {
    [&u64::from(revision).to_be_bytes()[..], b"_", &[0; 8]].concat()
}

/// The value is the revision as a digit.
fn put(revision: u8, key: u8) -> (Vec<u8>, Vec<u8>) {
    (id(revision), vec![0x0a, 1, key, 0x10, 2, 0x18, revision, 0x2a, 1, b'0' + revision])
}

fn deletion(revision: u8, key: u8) -> (Vec<u8>, Vec<u8>) {
    ([id(revision), vec![b't']].concat(), vec![0x0a, 1, key])
}

/// The revision, and each key with its value.
fn read(file: &[u8]) -> Result<String, Error> {
    let database = Database::open(file, file.len() as u64)?;
    let mut text = Survey::of(&database)?.revision.to_string();
    for location in database.index(|_| true)?.into_values() {
        let kv = database.read(location)?;
        text += &format!(" {}={}", kv.key.escape_ascii(), kv.value.escape_ascii());
    }
    Ok(text)
}

#[test]
fn newest_valid_meta_page_counts_in_every_page_size_and_byte_order() {
    for order in ByteOrder::BOTH {
        for page_size in [4 << 10, 16 << 10, 64 << 10] {
            let without = |pages: &[usize]| {
                let mut file = Builder { order, page_size }.valid_file();
                pages.iter().for_each(|page| file[page * page_size + 25] ^= 1);
                assert_eq!(Form::of(&file), Form::Database);
                read(&file).ok()
            };
            assert_eq!(without(&[]).as_deref(), Some("20 a=5"));
            assert_eq!(without(&[0]).as_deref(), Some("20 a=5"));
            assert_eq!(without(&[1]).as_deref(), Some("2 a=2"));
            assert_eq!(without(&[0, 1]), None);
        }
    }
}

#[test]
fn every_truncation_is_an_error_except_just_before_the_checksum() {
    let file = [SAMPLE.valid_file(), vec![7; 32]].concat();
    let readable = Vec::from_iter((0..=file.len()).filter(|&size| read(&file[..size]).is_ok()));
    assert_eq!(readable, [file.len() - 32, file.len()]);
}

#[test]
fn pages_that_refer_to_each_other_or_are_out_of_order_are_damage() {
    for (branches, problem) in [
        ([&[4][..], &[]], "referred to twice"),
        ([&[5], &[6, 4]], "referred to twice"),
        ([&[6, 5], &[6]], "referred to twice"),
        ([&[5], &[]], "impossible number"),
        ([&[u64::MAX], &[]], "does not exist"),
        ([&[7, 6], &[]], "malformed"),
    ] {
        let error = read(&SAMPLE.file(branches)).unwrap_err().to_string();
        assert!(error.contains(problem), "{branches:?}: {error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(10_000))]

    #[test]
    fn damaged_file_causes_no_panic_and_no_read_beyond_its_end(
        branches in prop::option::of([prop::collection::vec(0..9u64, 0..4), prop::collection::vec(0..9u64, 0..4)]),
        edits in prop::collection::vec((2..8usize, any::<Choice>(), prop_oneof![0..9u8, any::<u8>()]), 0..6),
    ) {
        let mut file = branches.map_or_else(|| SAMPLE.valid_file(), |[first, second]| SAMPLE.file([&first, &second]));
        for (page, position, byte) in edits {
            file[page * PAGE + position.index(200)] = byte;
        }
        prop_assert!(!matches!(read(&file), Err(Error::Io(_))));
    }
}
