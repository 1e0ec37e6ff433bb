//! Writes an excerpt as the files that a user would have.

use time::OffsetDateTime;

use super::SECOND;
use super::sets::{Excerpt, Line, Log};

/// The lines of other programs on a server's host, each with its tag. None of them is about the server.
const OTHER_LINES: [&str; 9] = [
    "sshd[811]: error: kex_exchange_identification: read: Connection reset by peer",
    "CRON[812]: (root) CMD (command -v debian-sa1 > /dev/null && debian-sa1 1 1)",
    "kubelet[813]: Error: failed to get node info: dial tcp 192.0.2.7:6443: connect: connection refused",
    "kernel: Out of memory: Killed process 814 (java) total-vm:8123456kB, anon-rss:4123456kB",
    "backup[815]: fatal: write /mnt/backup/home.tar: no space left on device",
    "systemd[1]: backup.service: Main process exited, code=exited, status=1/FAILURE",
    "systemd[1]: Started backup.service - Nightly backup.",
    "sshd[816]: Received signal 15; terminating.",
    "kernel: usb 1-1: device descriptor read/64, error -71",
];

pub(super) struct File {
    pub name: String,
    pub text: String,
}

/// The prefix that `journalctl` prints, on a host that is this many minutes east of UTC.
#[derive(Clone, Copy, Debug)]
pub(super) enum Journal {
    Short(i64),
    ShortIso(i64),
}

impl Journal {
    fn time(self, at: i64) -> String {
        let (Self::Short(minutes) | Self::ShortIso(minutes)) = self;
        let local = OffsetDateTime::from_unix_timestamp(at / SECOND + minutes * 60).unwrap();
        let clock = format!("{:02}:{:02}:{:02}", local.hour(), local.minute(), local.second());
        if let Self::Short(_) = self {
            return format!("{:.3} {:02} {clock}", local.month().to_string(), local.day());
        }
        let sign = if minutes < 0 { '-' } else { '+' };
        format!("{}T{clock}{sign}{:02}:{:02}", local.date(), minutes.abs() / 60, minutes.abs() % 60)
    }
}

fn file(member: usize, lines: impl Iterator<Item = String>) -> File {
    File { name: format!("m{member}.log"), text: lines.map(|line| line + "\n").collect() }
}

pub(super) fn plain(excerpt: &Excerpt) -> Vec<File> {
    excerpt.logs.iter().map(|log| file(log.member, log.lines.iter().map(|line| line.text.clone()))).collect()
}

/// Puts the server's tag before its lines. A journal has no empty lines.
fn tagged(excerpt: &Excerpt, log: &Log) -> Vec<Line> {
    let program = match excerpt.set.product.as_str() {
        "nats" => "nats-server",
        "native" => "raft-tui",
        "openbao" => "bao",
        product => product,
    };
    let mut lines = Vec::new();
    for line in log.lines.iter().filter(|line| !line.text.is_empty()) {
        lines.push(Line { at: line.at, text: format!("{program}[123]: {}", line.text) });
    }
    lines
}

fn journal_file(member: usize, lines: &[Line], form: Journal) -> File {
    file(member, lines.iter().map(|line| format!("{} m{member} {}", form.time(line.at), line.text)))
}

pub(super) fn journal(excerpt: &Excerpt, form: Journal) -> Vec<File> {
    excerpt.logs.iter().map(|log| journal_file(log.member, &tagged(excerpt, log), form)).collect()
}

/// Writes the journal of the whole host, in which other programs log every two seconds up to the cut.
pub(super) fn busy_journal(excerpt: &Excerpt, form: Journal) -> Vec<File> {
    let mut files = Vec::new();
    for log in &excerpt.logs {
        let mut lines = tagged(excerpt, log);
        let begin = lines.first().map_or(excerpt.cut, |line| line.at);
        for (at, text) in (begin..excerpt.cut).step_by(2 * SECOND as usize).zip(OTHER_LINES.iter().cycle()) {
            lines.push(Line { at, text: (*text).to_owned() });
        }
        lines.sort_by_key(|line| line.at);
        files.push(journal_file(log.member, &lines, form));
    }
    files
}
