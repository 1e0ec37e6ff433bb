//! Reads one top-level bucket of a bbolt database, the format of etcd's snapshots. A damaged file
//! gives an error.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

const MAGIC: u64 = 0xED0C_DAED;

/// The size in bytes of a page header. Page elements and bucket headers have the same size.
const HEADER: u64 = 16;

/// Offsets in a meta page.
const META_MAGIC: u64 = HEADER;
const META_PAGE_SIZE: u64 = HEADER + 8;
const META_ROOT: u64 = HEADER + 16;
const META_PAGE_COUNT: u64 = HEADER + 40;
const META_TRANSACTION: u64 = HEADER + 48;

/// The flag values that mark a page as a branch or a leaf of the B+tree.
const BRANCH: u64 = 1;
const LEAF: u64 = 2;

/// Keys and values are truncated to this size. Member records and etcd keys are far smaller.
const READ_BYTES_MAX: u64 = 16 << 10;

/// The largest pages of any system. A damaged file may claim more.
const PAGE_BYTES_MAX: u64 = 64 << 10;

/// The maximum number of values that [`values`] returns.
const VALUES_MAX: usize = 4_096;

/// An offset in the file, and a length.
type Extent = (u64, u64);

struct Database<'a> {
    file: &'a File,
    length: u64,
    page_size: u64,
}

/// A page, which is read with one call. Only a large value reaches beyond it.
struct Page<'a> {
    database: &'a Database<'a>,
    start: u64,
    bytes: Vec<u8>,
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it is not a valid bbolt database; it may be damaged or truncated")
}

/// Returns whether these are the first bytes of a database.
pub(super) fn has_magic(start: &[u8]) -> bool {
    start.get(META_MAGIC as usize..).is_some_and(|rest| rest.starts_with(&(MAGIC as u32).to_le_bytes()))
}

impl Page<'_> {
    fn bytes(&self, (at, length): Extent) -> io::Result<Cow<'_, [u8]>> {
        let length = length.min(READ_BYTES_MAX);
        let from = (at - self.start) as usize;
        match self.bytes.get(from..from + length as usize) {
            Some(bytes) => Ok(Cow::Borrowed(bytes)),
            None => self.database.read((at, length)).map(Cow::Owned),
        }
    }

    fn number(&self, at: u64, length: u64) -> io::Result<u64> {
        Ok(self.bytes((at, length))?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads the page number at `at`, and returns that page's offset. The offset is bounded so that
    /// later additions cannot overflow.
    fn link(&self, at: u64) -> io::Result<u64> {
        let offset = self.number(at, 8)?.checked_mul(self.database.page_size);
        offset.filter(|offset| *offset < 1 << 62).ok_or_else(damaged)
    }
}

impl Database<'_> {
    fn read(&self, (at, length): Extent) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length as usize];
        match self.file.read_exact_at(&mut bytes, at) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(damaged()),
            read => read.map(|()| bytes),
        }
    }

    fn page(&self, start: u64) -> io::Result<Page<'_>> {
        let length = self.page_size.min(PAGE_BYTES_MAX).min(self.length.saturating_sub(start));
        Ok(Page { database: self, start, bytes: self.read((start, length))? })
    }

    /// Visits the keys and values in the tree below a page, in the order of the keys.
    fn walk(&self, root: u64, mut visit: impl FnMut(&Page<'_>, Extent, Extent) -> io::Result<()>) -> io::Result<()> {
        // In a damaged file, the pages may form a cycle or overlap. Fail on the second visit to a
        // page, or after more bytes than the file holds.
        let mut visited = HashSet::new();
        let mut starts = vec![root];
        let mut budget = self.length;
        while let Some(start) = starts.pop() {
            let page = self.page(start)?;
            let flags = page.number(start + 8, 2)?;
            let count = page.number(start + 10, 2)?;
            if !matches!(flags, BRANCH | LEAF) || !visited.insert(start) {
                return Err(damaged());
            }
            budget = budget.checked_sub(count * HEADER).ok_or_else(damaged)?;

            let elements = (1..=count).map(|position| start + position * HEADER);
            if flags == BRANCH {
                starts.extend(elements.rev().map(|element| page.link(element + 8)).collect::<io::Result<Vec<_>>>()?);
                continue;
            }
            for element in elements {
                let key = (element + page.number(element + 4, 4)?, page.number(element + 8, 4)?);
                let value = (key.0 + key.1, page.number(element + 12, 4)?);
                budget = budget.checked_sub(key.1 + value.1).ok_or_else(damaged)?;
                visit(&page, key, value)?;
            }
        }
        Ok(())
    }
}

/// Returns all values in `bucket`. Fails if there are more than `VALUES_MAX`.
pub fn values(file: &File, bucket: &str) -> io::Result<Vec<Vec<u8>>> {
    let mut values = Vec::new();
    for_each(file, bucket, |_, value, _| (values.len() < VALUES_MAX).then(|| values.push(value.to_vec())))?;
    Ok(values)
}

/// Calls `visit` with each key, value and untruncated value size of a bucket, in key order.
/// `visit` can return `None` to reject a pair as invalid.
pub(super) fn for_each(
    file: &File,
    bucket: &str,
    mut visit: impl FnMut(&[u8], &[u8], u64) -> Option<()>,
) -> io::Result<()> {
    let mut database = Database { file, length: file.metadata()?.len(), page_size: 0 };
    database.page_size = database.page(0)?.number(META_PAGE_SIZE, 4)?;
    let (first, second) = (database.page(0)?, database.page(database.page_size)?);
    let transaction = |meta: &Page<'_>| meta.number(meta.start + META_TRANSACTION, 8);
    let meta = if transaction(&second)? > transaction(&first)? { second } else { first };
    if meta.number(meta.start + META_MAGIC, 4)? != MAGIC || meta.link(meta.start + META_PAGE_COUNT)? > database.length {
        return Err(damaged());
    }

    let mut root = None;
    database.walk(meta.link(meta.start + META_ROOT)?, |page, key, (header, _)| {
        if *page.bytes(key)? == *bucket.as_bytes() {
            // A small bucket has no root page. It consists of one leaf, stored right after the
            // bucket's header.
            root = Some(page.link(header)?).filter(|root| *root != 0).or(Some(header + HEADER));
        }
        Ok(())
    })?;
    let root =
        root.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, format!("it has no bucket `{bucket}`")))?;
    database.walk(root, |page, key, value| visit(&page.bytes(key)?, &page.bytes(value)?, value.1).ok_or_else(damaged))
}
