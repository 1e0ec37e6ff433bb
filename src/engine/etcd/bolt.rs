//! Reads one top-level bucket of a bbolt database, the format of etcd's snapshots. A damaged file
//! gives an error.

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

/// The maximum number of values that [`values`] returns.
const VALUES_MAX: usize = 4_096;

/// An offset in the file, and a length.
type Extent = (u64, u64);

struct Database<'a> {
    file: &'a File,
    page_size: u64,
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it is not a valid bbolt database; it may be damaged or truncated")
}

/// Returns whether these are the first bytes of a database.
pub(super) fn has_magic(start: &[u8]) -> bool {
    start.get(META_MAGIC as usize..).is_some_and(|rest| rest.starts_with(&(MAGIC as u32).to_le_bytes()))
}

impl Database<'_> {
    fn bytes(&self, (at, length): Extent) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length.min(READ_BYTES_MAX) as usize];
        match self.file.read_exact_at(&mut bytes, at) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(damaged()),
            read => read.map(|()| bytes),
        }
    }

    fn number(&self, at: u64, length: u64) -> io::Result<u64> {
        Ok(self.bytes((at, length))?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads the page number at `at`, and returns the page's offset. The offset is bounded so that
    /// later additions cannot overflow.
    fn page(&self, at: u64) -> io::Result<u64> {
        self.number(at, 8)?.checked_mul(self.page_size).filter(|offset| *offset < 1 << 62).ok_or_else(damaged)
    }

    /// Visits the keys and values in the tree below a page, in the order of the keys.
    fn walk(&self, root: u64, mut visit: impl FnMut(Extent, Extent) -> io::Result<()>) -> io::Result<()> {
        // In a damaged file, the pages may form a cycle or overlap. Fail on the second visit to a
        // page, or after more bytes than the file holds.
        let mut visited = HashSet::new();
        let mut pages = vec![root];
        let mut budget = self.file.metadata()?.len();
        while let Some(page) = pages.pop() {
            let flags = self.number(page + 8, 2)?;
            let count = self.number(page + 10, 2)?;
            let is_valid = matches!(flags, BRANCH | LEAF) && visited.insert(page);
            budget = budget.checked_sub(count * HEADER).filter(|_| is_valid).ok_or_else(damaged)?;
            let elements = (1..=count).map(|position| page + position * HEADER);
            if flags == BRANCH {
                pages.extend(elements.rev().map(|element| self.page(element + 8)).collect::<io::Result<Vec<_>>>()?);
                continue;
            }
            for element in elements {
                let key = (element + self.number(element + 4, 4)?, self.number(element + 8, 4)?);
                let value = (key.0 + key.1, self.number(element + 12, 4)?);
                budget = budget.checked_sub(key.1 + value.1).ok_or_else(damaged)?;
                visit(key, value)?;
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
    let mut database = Database { file, page_size: 0 };
    database.page_size = database.number(META_PAGE_SIZE, 4)?;
    let second = database.page_size;
    let meta =
        if database.number(second + META_TRANSACTION, 8)? > database.number(META_TRANSACTION, 8)? { second } else { 0 };
    if database.number(meta + META_MAGIC, 4)? != MAGIC
        || database.page(meta + META_PAGE_COUNT)? > file.metadata()?.len()
    {
        return Err(damaged());
    }
    let mut root = None;
    database.walk(database.page(meta + META_ROOT)?, |key, (header, _)| {
        if database.bytes(key)? == bucket.as_bytes() {
            // A small bucket has no root page. It consists of one leaf, stored right after the
            // bucket's header.
            root = Some(database.page(header)?).filter(|root| *root != 0).or(Some(header + HEADER));
        }
        Ok(())
    })?;
    let root =
        root.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, format!("it has no bucket `{bucket}`")))?;
    database.walk(root, |key, value| visit(&database.bytes(key)?, &database.bytes(value)?, value.1).ok_or_else(damaged))
}
