//! Streams files through a search for known messages. Other lines are neither parsed nor kept.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use aho_corasick::{AhoCorasick, AhoCorasickKind, Match, MatchKind, packed};
use flate2::read::MultiGzDecoder;
use memchr::{memchr, memchr_iter, memrchr};

use super::event::{Event, Fact, Id, Kind, Library, Message, SECOND};
use super::line::{self, Line};
use super::members::Cluster;
use super::store::{STRINGS_MAX, Store, Strings};
use super::{Report, clocks, etcd, hashicorp, invalid, several_clusters, timeline, timestamp};

/// The size of a read. Longer lines are skipped.
const BUFFER_BYTES: usize = 256 << 10;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const DAY: i64 = 86_400 * SECOND;

/// Appears in the logs of NATS, which lack the terms that an explanation needs.
const NATS_MARKER: &str = "JetStream";

/// Returns `path`, or all files below it if it is a directory. Links to directories are not followed.
pub(crate) fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in path.read_dir()? {
        let entry = entry?;
        if entry.file_type()?.is_dir() || entry.path().is_file() {
            found.extend(files(&entry.path())?);
        }
    }
    found.sort();
    Ok(found)
}

/// Collects the logs of one cluster.
pub(crate) struct Reader {
    messages: Vec<(Library, &'static Message)>,
    /// The faster search, if the processor supports it.
    simd: Option<packed::Searcher>,
    search: AhoCorasick,
    strings: Strings,
    store: Store,
    warnings: Vec<String>,
    untimed: u64,
    saw_nats: bool,
}

impl Reader {
    pub(crate) fn new() -> io::Result<Self> {
        let tables = [(Library::Etcd, etcd::MESSAGES), (Library::Hashicorp, hashicorp::MESSAGES)];
        let messages: Vec<_> =
            tables.into_iter().flat_map(|(library, table)| table.iter().map(move |row| (library, row))).collect();
        let patterns: Vec<_> = messages.iter().map(|(_, message)| message.0).chain([NATS_MARKER]).collect();
        let search = AhoCorasick::builder()
            .match_kind(MatchKind::LeftmostFirst)
            .kind(Some(AhoCorasickKind::DFA))
            .build(&patterns);
        Ok(Self {
            messages,
            simd: packed::Searcher::new(&patterns),
            search: search.map_err(io::Error::other)?,
            strings: Strings::default(),
            store: Store::default(),
            warnings: Vec::new(),
            untimed: 0,
            saw_nats: false,
        })
    }

    /// Reads one log, which may be compressed with gzip. `name` is its path, or `-`.
    pub(crate) fn read(&mut self, name: &str, input: &mut dyn Read) -> io::Result<()> {
        let file = self.strings.intern(name);
        let mut magic = Vec::new();
        input.take(2).read_to_end(&mut magic)?;
        let mut input = magic.as_slice().chain(input);
        if magic != GZIP_MAGIC {
            return self.scan(file, &mut input);
        }
        match self.scan(file, &mut MultiGzDecoder::new(input)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.warnings.push(format!("{name} is truncated; only its start was read"));
                Ok(())
            }
            result => result,
        }
    }

    fn find(&self, bytes: &[u8]) -> Option<Match> {
        self.simd.as_ref().map_or_else(|| self.search.find(bytes), |simd| simd.find(bytes))
    }

    fn scan(&mut self, file: Id, input: &mut dyn Read) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        let (mut filled, mut number, mut is_overlong) = (0, 1, false);
        loop {
            let count = match input.read(&mut buffer[filled..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                result => result?,
            };
            filled += count;
            let end = if count == 0 { filled } else { memrchr(b'\n', &buffer[..filled]).map_or(0, |end| end + 1) };
            if end > 0 {
                let start = if is_overlong { memchr(b'\n', &buffer[..end]).unwrap_or(end) } else { 0 };
                number = self.scan_lines(file, number, &buffer[start..end]);
                buffer.copy_within(end..filled, 0);
                (filled, is_overlong) = (filled - end, false);
            } else if filled == BUFFER_BYTES {
                (filled, is_overlong) = (0, true);
            }
            if self.strings.len() > STRINGS_MAX {
                return Err(several_clusters("they name too many members"));
            }
            if count == 0 {
                return Ok(());
            }
        }
    }

    /// Scans whole lines, starting at line `number`. Returns the number of the next line.
    fn scan_lines(&mut self, file: Id, mut number: u64, mut bytes: &[u8]) -> u64 {
        while let Some(found) = self.find(bytes) {
            let start = memrchr(b'\n', &bytes[..found.start()]).map_or(0, |end| end + 1);
            let end = memchr(b'\n', &bytes[found.end()..]).map_or(bytes.len(), |end| found.end() + end);
            number += memchr_iter(b'\n', &bytes[..start]).count() as u64;
            let raw = &bytes[start..end];
            let text = str::from_utf8(raw).map_or_else(|_| String::from_utf8_lossy(raw), Into::into);
            self.add(file, number, text.trim_start_matches('\u{feff}').trim(), end < bytes.len());
            bytes = &bytes[end..];
        }
        number + memchr_iter(b'\n', bytes).count() as u64
    }

    fn add(&mut self, file: Id, number: u64, text: &str, has_newline: bool) -> Option<()> {
        let text = &*line::unwrapped(text);
        let found = self.find(text.as_bytes())?;
        let Some(&(library, &(_, kind, parse))) = self.messages.get(found.pattern().as_usize()) else {
            self.saw_nats = true;
            return None;
        };
        let line = Line { text, head: text.get(..found.start())?, tail: text.get(found.end()..)? };
        let Fact { kind, member, peer, former, term, duration } = parse(&line, Fact::new(kind))?;
        // A line that was cut off may have lost the end of a term or an address.
        let may_be_cut = !text.ends_with('}') && (!has_newline || line.head.contains("{\""));
        let ends_in_id = || [member, peer].into_iter().flatten().any(|id| text.ends_with(id));
        let is_older = || {
            term.is_some()
                && term
                    < self
                        .store
                        .events
                        .iter()
                        .rev()
                        .take_while(|event| event.file == file)
                        .find_map(|event| event.fact.term)
        };
        if line.is_client_data() || (may_be_cut && (ends_in_id() || is_older())) {
            return None;
        }
        let Some(time) = line.timestamp() else {
            self.untimed += 1;
            return None;
        };
        let [member, peer, former, label] =
            [member, peer, former, line.label()].map(|text| Some(self.strings.intern(text?)));
        let fact = Fact { kind, member, peer, former, term, duration };
        self.store
            .add(Event { fact, time, library, file, label, line: number, text: Box::default() }, || line.message());
        Some(())
    }

    fn library(&self) -> io::Result<Library> {
        let is_specific = |event: &&Event| {
            event.is_role()
                || matches!(
                    event.fact.kind,
                    Kind::Follows | Kind::LostLeader | Kind::LostQuorum | Kind::SlowSync | Kind::LateHeartbeat
                )
        };
        let mut events = self.store.events.iter().filter(is_specific);
        let Some(first) = events.next() else {
            let message = if self.saw_nats {
                "NATS logs no terms or votes by default, so its elections cannot be explained from logs"
            } else if self.untimed > 0 {
                "the Raft messages have no timestamps; add them, as `kubectl logs --timestamps` does"
            } else {
                "found no Raft messages; expected etcd, Vault, Nomad or Consul server logs at level info, as UTF-8 text or \
                 gzip, with lines such as `became leader at term 5` or `entering follower state`"
            };
            return Err(invalid(message.to_owned()));
        };
        let describe =
            |event: &Event| format!("{} has lines of {}", self.strings.get(event.file), event.library.name());
        match events.find(|event| event.library != first.library) {
            Some(other) => Err(several_clusters(&format!("{}, and {}", describe(first), describe(other)))),
            None => Ok(first.library),
        }
    }

    /// Analyzes all logs. The current Unix time `now_us` supplies the year if no line has one.
    pub(crate) fn finish(self, now_us: i64) -> io::Result<Report> {
        let library = self.library()?;
        let Self { mut warnings, strings, store, untimed, .. } = self;
        let Store { mut events, is_thinned, dropped_until, .. } = { store };
        events.retain(|event| event.library == library);
        if let Some(until) = dropped_until.map(timestamp::format) {
            warnings.push(format!("too many Raft messages: those up to {until} were left out; pass them separately"));
        } else if is_thinned {
            warnings.push("too many repeated warnings: some that were far from any election were not counted".into());
        }
        if untimed > 0 {
            warnings.push(format!("Raft messages without a timestamp were skipped: {untimed}"));
        }
        if events.iter().any(|event| !event.time.has_zone) {
            warnings.push("times without a time zone were read as UTC".into());
        }
        if events.iter().any(|event| !event.time.has_year) {
            let dated = events.iter().find(|event| event.time.has_year);
            let limit = dated.map_or(now_us + DAY, |event| event.at() + 183 * DAY);
            events.iter_mut().filter(|event| !event.time.has_year).for_each(|event| event.time.assume_year(limit));
            warnings.push("some lines have no year, so the year shown may be wrong".into());
        }
        let mut cluster = Cluster::new(library, events, strings, &mut warnings)?;
        let offsets = clocks::align(&mut cluster);
        let leaderships = timeline::leaderships(&cluster)?;
        Ok(Report::new(&cluster, &leaderships, &offsets, warnings))
    }
}
