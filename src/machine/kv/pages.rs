//! A sorted copy-on-write map that packs the store's key-value pairs into pages.
//!
//! A separate allocation and tree slot would cost 80 bytes per key; pages share that overhead
//! between neighbors. Clones share all pages, and a write copies only the page that it changes.
//! Pairs are laid out as in a snapshot: key length (u32, little endian), key, value length, value.
//!
//! No page is empty. Pages are indexed by the lowest key that they may contain, so a key belongs to
//! the last page that starts at or before it.

use std::cmp::Ordering;
use std::ops::{Bound, Range};
use std::sync::Arc;

use imbl::OrdMap;

const LENGTH_BYTES: usize = 4;

/// The size limits of a page. A larger page is split, unless it holds a single pair. Pages are kept
/// small because they are searched linearly and copied whole.
const PAGE_BYTES: usize = 4 << 10;
const PAGE_PAIRS: usize = 32;

/// What a page costs beside its pairs and its lowest key: two allocations, and a slot in a half-full tree.
const PAGE_COST_BYTES: usize = 128;

type Page = Arc<[u8]>;

/// A sorted key-value map that is cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages {
    /// The pages, keyed by the lowest key that each may contain.
    map: OrdMap<Arc<[u8]>, Page>,
    len: usize,
    /// The memory that the pages need beside their pairs.
    index_bytes: usize,
}

/// A key-value pair and its byte range within a page.
struct Pair<'a> {
    key: &'a [u8],
    value: &'a [u8],
    span: Range<usize>,
}

fn pairs(page: &[u8]) -> impl Iterator<Item = Pair<'_>> {
    fn part(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let (length, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
        Some(rest.split_at(u32::from_le_bytes(*length) as usize))
    }
    let mut start = 0;
    std::iter::from_fn(move || {
        let (key, rest) = part(&page[start..])?;
        let (value, rest) = part(rest)?;
        let span = start..page.len() - rest.len();
        start = span.end;
        Some(Pair { key, value, span })
    })
}

/// Returns the pair with this key, or the offset at which it would be inserted.
fn find<'a>(page: &'a [u8], key: &[u8]) -> Result<Pair<'a>, usize> {
    for pair in pairs(page) {
        match pair.key.cmp(key) {
            Ordering::Less => {}
            Ordering::Equal => return Ok(pair),
            Ordering::Greater => return Err(pair.span.start),
        }
    }
    Err(page.len())
}

fn length_prefix(part: &[u8]) -> [u8; LENGTH_BYTES] {
    (part.len() as u32).to_le_bytes()
}

/// Concatenates `parts` into a page.
fn concat(parts: &[&[u8]]) -> Page {
    let mut page: Page = std::iter::repeat_n(0, parts.iter().map(|part| part.len()).sum()).collect();
    let mut rest = Arc::make_mut(&mut page);
    for part in parts {
        let (target, after) = rest.split_at_mut(part.len());
        target.copy_from_slice(part);
        rest = after;
    }
    page
}

/// Returns the pair at which to split the page, or `None` if the page is within its limits.
fn split_point(page: &[u8]) -> Option<Pair<'_>> {
    let count = pairs(page).count();
    let is_too_large = count > PAGE_PAIRS || (count > 1 && page.len() > PAGE_BYTES);
    is_too_large.then(|| pairs(page).nth(count / 2)).flatten()
}

impl Pages {
    /// Returns the number of keys.
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn index_bytes(&self) -> u64 {
        self.index_bytes as u64
    }

    fn insert_page(&mut self, bound: Arc<[u8]>, page: Page) {
        let cost = PAGE_COST_BYTES + bound.len();
        if self.map.insert(bound, page).is_none() {
            self.index_bytes += cost;
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        find(self.map.get_prev(key)?.1, key).ok().map(|pair| pair.value)
    }

    /// Sets the value of a key. Calls `replaced` with the previous value, if there was one.
    pub(super) fn insert(&mut self, key: &[u8], value: &[u8], replaced: impl FnOnce(&[u8])) {
        let Some((bound, page)) = self.map.get_prev_mut(key) else {
            self.len += 1;
            return self.put(Arc::default(), concat(&[&length_prefix(key), key, &length_prefix(value), value]));
        };
        let span = match find(page, key) {
            Ok(Pair { value: previous, span, .. }) => {
                replaced(previous);
                if previous.len() == value.len() {
                    return Arc::make_mut(page)[span.end - value.len()..span.end].copy_from_slice(value);
                }
                span
            }
            Err(offset) => {
                self.len += 1;
                offset..offset
            }
        };
        *page =
            concat(&[&page[..span.start], &length_prefix(key), key, &length_prefix(value), value, &page[span.end..]]);
        if split_point(page).is_some() {
            let bound = Arc::clone(bound);
            let page = Arc::clone(page);
            self.put(bound, page);
        }
    }

    /// Stores a page whose lowest allowed key is `bound`, splitting the page until each part is
    /// within the size limits.
    fn put(&mut self, bound: Arc<[u8]>, page: Page) {
        if let Some(Pair { key, span, .. }) = split_point(&page) {
            self.put(bound, page[..span.start].into());
            self.put(key.into(), page[span.start..].into());
        } else {
            self.insert_page(bound, page);
        }
    }

    /// Removes a key and calls `removed` with its value. Returns `false` if the key doesn't exist.
    pub(super) fn remove(&mut self, key: &[u8], removed: impl FnOnce(&[u8])) -> bool {
        let Some((bound, page)) = self.map.get_prev(key) else { return false };
        let Ok(Pair { value, span, .. }) = find(page, key) else { return false };
        removed(value);
        let bound = Arc::clone(bound);
        let rest = concat(&[&page[..span.start], &page[span.end..]]);
        if rest.is_empty() {
            self.map.remove(&bound);
            self.index_bytes -= PAGE_COST_BYTES + bound.len();
        } else {
            self.map.insert(bound, rest);
        }
        self.len -= 1;
        true
    }

    /// Iterates in order over the pairs whose keys are at or after `first`.
    pub(super) fn range_from<'a>(&'a self, first: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let bound = self.map.get_prev(first).map_or(first, |(bound, _)| bound);
        let pages = self.map.range::<_, [u8]>((Bound::Included(bound), Bound::Unbounded));
        pages
            .flat_map(|(_, page)| pairs(page))
            .map(|pair| (pair.key, pair.value))
            .skip_while(move |(key, _)| *key < first)
    }

    /// Yields the encoded pages in order. Each page is released once consumed, so memory is freed
    /// progressively while a snapshot is written.
    pub(super) fn into_bytes(self) -> impl Iterator<Item = Page> {
        self.map.into_iter().map(|(_, page)| page)
    }
}

/// Builds [`Pages`] from keys in ascending order, without a lookup per key.
#[derive(Default)]
pub(super) struct PagesBuilder {
    built: Pages,
    page: Vec<u8>,
    pairs: usize,
}

impl PagesBuilder {
    /// Appends a pair. Its key must be greater than all previous keys.
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        if self.pairs == PAGE_PAIRS || self.page.len() + 2 * LENGTH_BYTES + key.len() + value.len() > PAGE_BYTES {
            self.end_page();
        }
        for part in [&length_prefix(key), key, &length_prefix(value), value] {
            self.page.extend_from_slice(part);
        }
        self.pairs += 1;
    }

    fn end_page(&mut self) {
        if let Some(first) = pairs(&self.page).next() {
            self.built.insert_page(first.key.into(), self.page[..].into());
        }
        self.built.len += std::mem::take(&mut self.pairs);
        self.page.clear();
    }

    pub(super) fn finish(mut self) -> Pages {
        self.end_page();
        self.built
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn all(pages: &Pages, first: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        pages.range_from(first).map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(crate::util::sweep::sweep(12, 48)))]

        #[test]
        fn paged_map_and_its_clones_behave_like_btree_map(
            steps in prop::collection::vec((0..10_u8, prop::collection::vec(0..5_u8, 0..4), any::<u8>()), 0..400),
            sizes in prop::sample::select(&[[0, 1, 2], [0, 300, 300], [8, 900, 5_000]][..]),
        ) {
            let mut pages = Pages::default();
            let mut model = BTreeMap::<Vec<u8>, Vec<u8>>::new();
            let mut frozen = (pages.clone(), model.clone());
            for (step, key, byte) in steps {
                let value = vec![byte; sizes[usize::from(byte) % 3]];
                let mut previous = None;
                match step {
                    0..5 => {
                        pages.insert(&key, &value, |value| previous = Some(value.to_vec()));
                        prop_assert_eq!(previous, model.insert(key.clone(), value));
                    }
                    5..8 => {
                        let was_there = pages.remove(&key, |value| previous = Some(value.to_vec()));
                        prop_assert_eq!(was_there, previous.is_some());
                        prop_assert_eq!(previous, model.remove(&key));
                    }
                    8 => {
                        prop_assert_eq!(all(&frozen.0, &[]), Vec::from_iter(frozen.1));
                        frozen = (pages.clone(), model.clone());
                    }
                    _ => {
                        let rest: Vec<_> = model.clone().split_off(&key).into_iter().collect();
                        prop_assert_eq!(all(&pages, &key), rest);
                        let mut builder = PagesBuilder::default();
                        for (key, value) in model.iter().filter(|_| byte < 64) {
                            builder.push(key, value);
                        }
                        pages = if byte < 64 { builder.finish() } else { pages };
                    }
                }
                prop_assert_eq!((pages.len(), pages.get(&key)), (model.len(), model.get(&key).map(Vec::as_slice)));
            }
            prop_assert_eq!(all(&pages, &[]), Vec::from_iter(model));
            prop_assert_eq!(pages.index_bytes, pages.map.keys().map(|bound| PAGE_COST_BYTES + bound.len()).sum::<usize>());
            prop_assert!(pages.into_bytes().all(|page| !page.is_empty() && split_point(&page).is_none()));
        }
    }
}
