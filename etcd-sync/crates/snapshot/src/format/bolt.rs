//! Walks the B+ trees of a bbolt file. It needs no freelist. Source: `internal/common/page.go` in etcd-io/bbolt.

use std::io;

use super::error::Error;
use super::meta::Meta;

/// The size of a page's header, of an element's header, and of a bucket's header.
const HEADER_BYTES: usize = 16;
const BRANCH_PAGE: u64 = 1;
const LEAF_PAGE: u64 = 2;
const BUCKET_ELEMENT: u64 = 1;
/// The limit on a page with its overflow pages. A leaf holds a few values, and etcd advises at most 10 MiB for each.
const PAGE_BYTES_MAX: u64 = 256 << 20;

/// The bytes of a database.
pub trait ReadAt {
    /// Fills the whole buffer from this offset.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
}

impl ReadAt for &[u8] {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let bytes = self.get(offset as usize..).and_then(|rest| rest.get(..buffer.len()));
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

pub(crate) struct Bolt<R> {
    pub source: R,
    pub meta: Meta,
}

pub(crate) enum Bucket {
    Tree {
        root: u64,
    },
    /// A small bucket has its only page inside its parent's value.
    Inline {
        page: Vec<u8>,
        offset: u64,
    },
}

/// A key and its value in a leaf.
pub(crate) struct Element<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// The position of the value in the file.
    pub offset: u64,
    is_bucket: bool,
}

type Visitor<'v> = dyn FnMut(Element<'_>) -> Result<(), Error> + 'v;

impl<R: ReadAt> Bolt<R> {
    pub(crate) fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, Error> {
        let mut found = None;
        self.for_each(&Bucket::Tree { root: self.meta.root }, &mut |Element { key, value, offset, is_bucket }| {
            if is_bucket && key == name {
                let (header, page) = value.split_at_checked(HEADER_BYTES).ok_or(Error::Entry { offset })?;
                found = Some(match self.meta.order.number(&header[..8]) {
                    0 => Bucket::Inline { page: page.to_vec(), offset: offset + HEADER_BYTES as u64 },
                    root => Bucket::Tree { root },
                });
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Visits a bucket's elements in their order. No byte is read twice, so the time is linear in the file's size.
    pub(crate) fn for_each(&self, bucket: &Bucket, visit: &mut Visitor<'_>) -> Result<(), Error> {
        let mut pending = match bucket {
            Bucket::Inline { page, offset } => return self.visit_leaf(page, *offset, visit),
            Bucket::Tree { root } => vec![*root],
        };
        let mut is_visited = vec![false; self.meta.pages as usize];
        let mut buffer = Vec::new();
        while let Some(id) = pending.pop() {
            let page = self.read_page(id, &mut is_visited, &mut buffer)?;
            if self.meta.order.number(&page[8..10]) != BRANCH_PAGE {
                self.visit_leaf(page, id * self.meta.page_size, visit)?;
                continue;
            }
            let children = self.element_headers(page).filter(|children| !children.is_empty());
            let children = children.filter(|children| pending.len() + children.len() <= is_visited.len());
            let children = children.ok_or(Error::Page { page: id, problem: "has an impossible number of children" })?;
            pending.extend(children.iter().rev().map(|child| self.meta.order.number(&child[8..])));
        }
        Ok(())
    }

    /// Reads a page with its overflow pages.
    fn read_page<'b>(&self, id: u64, is_visited: &mut [bool], buffer: &'b mut Vec<u8>) -> Result<&'b [u8], Error> {
        let Meta { order, page_size, pages, .. } = self.meta;
        let damaged = |problem| Err(Error::Page { page: id, problem });
        if !(2..pages).contains(&id) {
            return damaged("is referred to, but does not exist");
        }
        let first_end = page_size as usize;
        buffer.resize(buffer.len().max(first_end), 0);
        self.source.read_at(id * page_size, &mut buffer[..first_end])?;
        if order.number(&buffer[..8]) != id {
            return damaged("has the header of another page");
        }
        let count = 1 + order.number(&buffer[12..16]);
        if id + count > pages || count * page_size > PAGE_BYTES_MAX {
            return damaged("is longer than the file, or than the limit of 256 MiB");
        }
        let covered = &mut is_visited[id as usize..][..count as usize];
        if covered.contains(&true) {
            return damaged("is referred to twice");
        }
        covered.fill(true);
        let end = (count * page_size) as usize;
        buffer.resize(buffer.len().max(end), 0);
        self.source.read_at((id + 1) * page_size, &mut buffer[first_end..end])?;
        Ok(&buffer[..end])
    }

    fn visit_leaf(&self, page: &[u8], page_offset: u64, visit: &mut Visitor<'_>) -> Result<(), Error> {
        let number = |bytes| self.meta.order.number(bytes);
        let damaged = |problem| Error::Page { page: page_offset / self.meta.page_size, problem };
        let headers = self.element_headers(page).filter(|_| number(&page[8..10]) == LEAF_PAGE);
        let headers = headers.ok_or_else(|| damaged("is neither a branch nor a leaf"))?;
        let mut end = (1 + headers.len()) * HEADER_BYTES;
        for (index, header) in headers.iter().enumerate() {
            let key_start = (1 + index) * HEADER_BYTES + number(&header[4..8]) as usize;
            let value_start = key_start + number(&header[8..12]) as usize;
            let value_end = value_start + number(&header[12..]) as usize;
            // bbolt leaves no gaps, so this also detects a wrong number of elements.
            if key_start != end || value_end > page.len() {
                return Err(damaged("has an element in the wrong place"));
            }
            end = value_end;
            visit(Element {
                key: &page[key_start..value_start],
                value: &page[value_start..value_end],
                offset: page_offset + value_start as u64,
                is_bucket: number(&header[..4]) & BUCKET_ELEMENT != 0,
            })?;
        }
        Ok(())
    }

    fn element_headers<'p>(&self, page: &'p [u8]) -> Option<&'p [[u8; HEADER_BYTES]]> {
        let (header, rest) = page.split_at_checked(HEADER_BYTES)?;
        rest.as_chunks().0.get(..self.meta.order.number(&header[10..12]) as usize)
    }
}
