//! Determines from the output of `strace -f -y` how much of each file a program has synced.
//!
//! Files are assumed to be written sequentially. A completed sync covers the bytes that were
//! written before the sync started. A power failure may lose all later bytes.

use std::collections::BTreeMap;
use std::path::PathBuf;

/// The system calls that the trace must include.
pub const CALLS: &str = "openat,lseek,ftruncate,write,pwrite64,fsync,fdatasync";

#[derive(Default)]
struct Files {
    /// The offset of each file descriptor, or `None` in append mode.
    positions: BTreeMap<u64, Option<u64>>,
    /// The length of each file, including preallocated space.
    lengths: BTreeMap<PathBuf, u64>,
    /// The offset up to which each file has been written.
    written: BTreeMap<PathBuf, u64>,
    /// The offset up to which each file has been synced.
    synced: BTreeMap<PathBuf, u64>,
    /// The sync in progress on each thread, with the file and the offset that the sync will cover.
    pending_syncs: BTreeMap<u64, (PathBuf, u64)>,
}

/// A system call parsed from one line of the trace. An unfinished call has no result.
struct Call<'a> {
    name: &'a str,
    descriptor: Option<(u64, PathBuf)>,
    rest: &'a str,
    result: Option<i64>,
}

impl Call<'_> {
    /// Parses the last argument as a number. strace may add spaces after the closing parenthesis.
    fn last_argument(&self) -> Option<u64> {
        let (call, _) = self.rest.rsplit_once(" = ")?;
        let (_, last) = call.trim_end().strip_suffix(')')?.rsplit_once(", ")?;
        last.trim().parse().ok()
    }
}

fn parse(text: &str) -> Option<Call<'_>> {
    let (name, rest) = text.split_once('(')?;
    let result = rest
        .rsplit_once(" = ")
        .and_then(|(_, result)| result.split(['<', ' ']).next().and_then(|number| number.parse().ok()));
    let (number, path) = rest.split_once('<').unwrap_or((rest, ""));
    let descriptor = number.parse().ok().zip(path.split_once('>')).map(|(number, (path, _))| (number, path.into()));
    Some(Call { name, descriptor, rest, result })
}

/// Returns the synced length of each file at the end of the trace. `before` holds the initial
/// lengths, which count as synced.
pub fn synced_lengths(trace: &str, before: &BTreeMap<PathBuf, u64>) -> BTreeMap<PathBuf, u64> {
    let mut files =
        Files { lengths: before.clone(), written: before.clone(), synced: before.clone(), ..Files::default() };
    // If another thread makes a system call in the meantime, strace prints a call as an
    // `unfinished` line and a `resumed` line. Keep each thread's `unfinished` line until its other
    // half arrives.
    let mut unfinished: BTreeMap<u64, String> = BTreeMap::new();
    for line in trace.lines() {
        let Some((thread, text)) = line.trim_start().split_once(' ') else { continue };
        let Ok(thread) = thread.parse::<u64>() else { continue };
        let text = text.trim_start();
        if let Some(beginning) = text.strip_suffix(" <unfinished ...>") {
            files.begin(thread, beginning);
            unfinished.insert(thread, beginning.to_owned());
        } else if let Some((_, end)) = text.strip_prefix("<... ").and_then(|resumed| resumed.split_once("resumed>")) {
            let Some(beginning) = unfinished.remove(&thread) else { continue };
            files.end(thread, &format!("{beginning}{end}"));
        } else {
            files.begin(thread, text);
            files.end(thread, text);
        }
    }
    files.synced
}

impl Files {
    fn begin(&mut self, thread: u64, text: &str) {
        let Some(call) = parse(text) else { return };
        if let ("fsync" | "fdatasync", Some((_, path))) = (call.name, call.descriptor) {
            let written = self.written.get(&path).copied().unwrap_or(0);
            self.pending_syncs.insert(thread, (path, written));
        }
    }

    fn end(&mut self, thread: u64, text: &str) {
        let Some(call) = parse(text) else { return };
        match (call.name, call.descriptor.clone(), call.result) {
            ("openat", _, Some(descriptor)) if descriptor >= 0 => {
                let position = if call.rest.contains("O_APPEND") { None } else { Some(0) };
                self.positions.insert(descriptor as u64, position);
            }
            ("ftruncate", Some((_, path)), Some(0)) => {
                let length = call.last_argument().expect("the last argument should be a number");
                for known in [&mut self.written, &mut self.synced] {
                    if let Some(known) = known.get_mut(&path) {
                        *known = length.min(*known);
                    }
                }
                self.lengths.insert(path, length);
            }
            ("lseek", Some((descriptor, _)), Some(position)) if position >= 0 => {
                self.positions.insert(descriptor, Some(position as u64));
            }
            ("write", Some((descriptor, path)), Some(count)) if count > 0 => {
                let length = self.lengths.entry(path.clone()).or_default();
                let end = match self.positions.entry(descriptor).or_insert(Some(0)) {
                    Some(position) => {
                        *position += count as u64;
                        *position
                    }
                    None => *length + count as u64,
                };
                *length = end.max(*length);
                let written = self.written.entry(path).or_default();
                *written = end.max(*written);
            }
            ("pwrite64", Some((_, path)), Some(count)) if count > 0 => {
                let end = call.last_argument().expect("the last argument should be a number") + count as u64;
                let written = self.written.entry(path).or_default();
                *written = end.max(*written);
            }
            ("fsync" | "fdatasync", _, Some(0)) => {
                if let Some((path, written)) = self.pending_syncs.remove(&thread) {
                    let synced = self.synced.entry(path).or_default();
                    *synced = written.max(*synced);
                }
            }
            _ => {}
        }
    }
}

#[test]
fn sync_covers_only_bytes_written_before_it_started() {
    let trace = "\
7 openat(AT_FDCWD</>, \"/d/0.jnl\", O_RDWR) = 5</d/0.jnl>
7 write(5</d/0.jnl>, \"abc\"..., 100) = 100
7 fdatasync(5</d/0.jnl> <unfinished ...>
8 write(5</d/0.jnl>, \"abc\"..., 50) = 50
7 <... fdatasync resumed>) = 0
8 fdatasync(5</d/0.jnl> <unfinished ...>
9 openat(AT_FDCWD</>, \"/d/1.jnl\", O_RDWR) = 6</d/1.jnl>
9 lseek(6</d/1.jnl>, 10, SEEK_SET) = 10
9 write(6</d/1.jnl>, \"x\", 1 <unfinished ...>
9 <... write resumed>) = 1
9 fsync(6</d/1.jnl>) = 0
9 ftruncate(6</d/1.jnl>, 5 <unfinished ...>
9 <... ftruncate resumed>)             = 0
9 openat(AT_FDCWD</>, \"/d/1.jnl\", O_WRONLY|O_APPEND) = 7</d/1.jnl>
9 write(7</d/1.jnl>, \"xyz\", 3) = 3
9 fsync(7</d/1.jnl>) = 0
9 write(7</d/1.jnl>, \"lost\", 4) = 4
";
    let synced = synced_lengths(trace, &BTreeMap::new());
    assert_eq!(synced[&PathBuf::from("/d/0.jnl")], 100);
    assert_eq!(synced[&PathBuf::from("/d/1.jnl")], 8);
}
