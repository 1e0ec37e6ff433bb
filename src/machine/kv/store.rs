//! The key-value store's command execution, digest and snapshot format.
//!
//! Entries live in a persistent ordered map, so taking a snapshot only copies a pointer and `LIST`
//! needs no sorting. Equal entries always produce equal digests and snapshots.
//!
//! A snapshot body contains, in little endian: the format version (1 byte); the entry count (u64);
//! for each entry in key order, the key length (u32), key, value length (u32) and value; and the
//! digest (u128). Trailing bytes are an error.

use std::io::{self, BufReader, Read, Write};

use bytes::Bytes;

use super::command::{FORMAT_VERSION, KvCommand, KvQuery, KvReply, LIST_BYTES_MAX};
use super::listing::KvPage;
use super::pages::{Pages, PagesBuilder};
use super::{KEY_MAX, KvCommands, LOAD_PREFIX, VALUE_MAX, print_word};
use crate::machine::{ApplyContext, CommandSet, Frozen, StateDigest, StateMachine};
use crate::util::mutants;

/// The maximum width of a key or a value in a sample, in terminal cells.
const SAMPLE_CELLS: usize = 40;

/// The size of a snapshot's version, entry count and digest.
const FRAMING_BYTES: u64 = 1 + 8 + 16;

/// The key-value store as a state machine.
#[derive(Clone, Debug, Default)]
pub struct KvStore {
    entries: Pages,
    digest: StateDigest,
    /// The size of the entries in a snapshot.
    bytes: u64,
}

impl KvStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns `true` if the store has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the value of `key`.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.entries.get(key)
    }

    /// Executes a command.
    pub fn execute(&mut self, command: KvCommand) -> KvReply {
        match command {
            KvCommand::Set { key, value } => self.set(&key, &value),
            KvCommand::Delete { key } => {
                let removed = |value: &[u8]| {
                    self.digest.remove(&key, value);
                    self.bytes -= entry_bytes(&key, value);
                };
                KvReply::Deleted(self.entries.remove(&key, removed))
            }
            KvCommand::Cas { key, expected, new } => {
                let current = self.get(&key);
                if current != expected.as_deref() {
                    return KvReply::Swapped { swapped: false, current: current.map(Bytes::copy_from_slice) };
                }
                self.put(&key, &new);
                KvReply::Swapped { swapped: true, current: None }
            }
            KvCommand::Incr { key, delta } => {
                let number = match self.get(&key).map(str::from_utf8) {
                    None => Some(0),
                    Some(text) => text.ok().and_then(|text| text.parse::<i64>().ok()),
                };
                let Some(number) = number else {
                    return KvReply::Error("the value is not a whole number of 64 bits".to_owned());
                };
                let Some(sum) = number.checked_add(delta) else {
                    return KvReply::Error(format!("{number} plus {delta} does not fit in 64 bits"));
                };
                self.put(&key, sum.to_string().as_bytes());
                KvReply::Number(sum)
            }
        }
    }

    /// Evaluates a query.
    #[must_use]
    pub fn ask(&self, query: &KvQuery) -> KvReply {
        match query {
            KvQuery::Get { key } => KvReply::Value(self.get(key).map(Bytes::copy_from_slice)),
            KvQuery::List { prefix, limit } => self.list(&KvPage { limit: *limit, ..KvPage::first(prefix.clone()) }),
            KvQuery::Page(KvPage { revision: Some(_), .. }) => KvReply::Error("this store has no revisions".to_owned()),
            KvQuery::Page(page) => self.list(page),
        }
    }

    fn list(&self, page: &KvPage) -> KvReply {
        let mut found = Vec::new();
        let mut bytes = 0;
        for (key, value) in self.entries.range_from(&page.start()).take_while(|(key, _)| key.starts_with(&page.prefix))
        {
            bytes += key.len() + value.len();
            if found.len() as u64 == page.limit || (bytes > LIST_BYTES_MAX && !found.is_empty()) {
                return KvReply::Entries(found, true);
            }
            found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        }
        KvReply::Entries(found, false)
    }

    fn set(&mut self, key: &[u8], value: &[u8]) -> KvReply {
        // Mutation testing can enable a deliberate bug here that drops writes. The bug depends on
        // the store's memory address, so only some nodes drop writes and the replicas diverge.
        if !(mutants::on("nondeterministic_apply") && std::ptr::from_ref(self).addr().is_multiple_of(48)) {
            self.put(key, value);
        }
        KvReply::Stored
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.digest.insert(key, value);
        self.bytes += entry_bytes(key, value);
        self.entries.insert(key, value, |previous| {
            self.digest.remove(key, previous);
            self.bytes -= entry_bytes(key, previous);
        });
    }
}

impl StateMachine for KvStore {
    fn apply(&mut self, command: &[u8], _context: ApplyContext) -> Bytes {
        if let Some((key, value)) = KvCommand::borrow_set(command) {
            return self.set(key, value).encode();
        }
        match KvCommand::decode(command) {
            Ok(command) => self.execute(command),
            Err(error) => KvReply::Error(error.to_string()),
        }
        .encode()
    }

    fn query(&self, query: &[u8]) -> Bytes {
        match KvQuery::decode(query) {
            Ok(query) => self.ask(&query),
            Err(error) => KvReply::Error(error.to_string()),
        }
        .encode()
    }

    /// Leaves out the keys of the load generator, unless there are no others.
    fn sample(&self, count: usize) -> Option<Vec<(String, String)>> {
        let prefix = LOAD_PREFIX.as_bytes();
        let before = self.entries.range_from(b"").take_while(|(key, _)| *key < prefix);
        let after = self.entries.range_from(prefix).skip_while(|(key, _)| key.starts_with(prefix));
        let generated = self.entries.range_from(prefix).take_while(|(key, _)| key.starts_with(prefix));
        let mut entries: Vec<_> = before.chain(after).take(count).collect();
        if entries.is_empty() {
            entries.extend(generated.take(count));
        }
        Some(
            entries
                .into_iter()
                .map(|(key, value)| (print_word(key, SAMPLE_CELLS), print_word(value, SAMPLE_CELLS)))
                .collect(),
        )
    }

    fn snapshot(&self) -> Frozen {
        let Self { entries, digest, .. } = self.clone();
        Box::new(move |body| write_snapshot(entries, digest.value(), body))
    }

    fn restore(&mut self, body: &mut dyn Read) -> io::Result<()> {
        *self = read_snapshot(body)?;
        Ok(())
    }

    fn digest(&self) -> u128 {
        self.digest.value()
    }

    fn is_quick(&self) -> bool {
        true
    }

    fn size_bytes(&self) -> Option<u64> {
        Some(FRAMING_BYTES + self.bytes)
    }

    fn memory_bytes(&self) -> Option<u64> {
        Some(self.bytes + self.entries.index_bytes())
    }

    fn summary(&self) -> String {
        if self.len() == 1 { "1 key".to_owned() } else { format!("{} keys", self.len()) }
    }

    fn commands(&self) -> &'static dyn CommandSet {
        &KvCommands
    }
}

const fn entry_bytes(key: &[u8], value: &[u8]) -> u64 {
    (2 * size_of::<u32>() + key.len() + value.len()) as u64
}

fn write_snapshot(entries: Pages, digest: u128, body: &mut dyn Write) -> io::Result<()> {
    body.write_all(&[FORMAT_VERSION])?;
    body.write_all(&(entries.len() as u64).to_le_bytes())?;
    entries.into_bytes().try_for_each(|pairs| body.write_all(&pairs))?;
    body.write_all(&digest.to_le_bytes())?;
    body.flush()
}

fn read_snapshot(body: &mut dyn Read) -> io::Result<KvStore> {
    let mut body = BufReader::with_capacity(64 << 10, body);
    let [version] = read_array(&mut body)?;
    if version != FORMAT_VERSION {
        return Err(invalid_data(format!(
            "the snapshot has format {version}, but this store reads format {FORMAT_VERSION}"
        )));
    }
    // The count may be corrupt, so don't preallocate memory based on it.
    let count = u64::from_le_bytes(read_array(&mut body)?);
    let mut entries = PagesBuilder::default();
    let mut digest = StateDigest::default();
    let mut bytes = 0;
    let mut previous = Vec::new();
    let mut key = Vec::new();
    let mut value = Vec::new();
    for number in 0..count {
        read_length_prefixed(&mut body, "key", KEY_MAX, &mut key)?;
        read_length_prefixed(&mut body, "value", VALUE_MAX, &mut value)?;
        if number > 0 && previous >= key {
            return Err(invalid_data(format!("key {number} of the snapshot is duplicated or out of order")));
        }
        entries.push(&key, &value);
        bytes += entry_bytes(&key, &value);
        digest.insert(&key, &value);
        std::mem::swap(&mut previous, &mut key);
    }
    if u128::from_le_bytes(read_array(&mut body)?) != digest.value() {
        return Err(invalid_data("the snapshot's entries do not match its fingerprint".to_owned()));
    }
    if body.read(&mut [0])? != 0 {
        return Err(invalid_data("the snapshot has extra bytes at its end".to_owned()));
    }
    Ok(KvStore { entries: entries.finish(), digest, bytes })
}

fn read_array<const N: usize>(body: &mut impl Read) -> io::Result<[u8; N]> {
    let mut array = [0; N];
    body.read_exact(&mut array)?;
    Ok(array)
}

fn read_length_prefixed(body: &mut impl Read, what: &str, max: usize, part: &mut Vec<u8>) -> io::Result<()> {
    let length = u32::from_le_bytes(read_array(body)?) as usize;
    if length > max {
        return Err(invalid_data(format!("a {what} of {length} bytes in the snapshot: at most {max} are allowed")));
    }
    part.resize(length, 0);
    body.read_exact(part)
}

fn invalid_data(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
