//! Tells the server's lines from those of other programs in the same file, such as a host's journal.
//!
//! A program is a syslog tag or a section of a bundle, and its lines in klog's form count as another
//! one, because k3s runs Kubernetes under its own tag. The server is whichever logged Raft messages or,
//! failing that, has a known name. Where nothing shows the server, any other tag may be it.

use std::collections::BTreeSet;

use super::complaints::Topic;
use super::entry::{Entry, leading_time};
use super::event::Id;
use super::faults::Meaning;
use super::groups::Group;
use super::store::Strings;

const SERVERS: [&str; 11] =
    ["etcd", "vault", "bao", "nomad", "consul", "nats-server", "nats", "k3s", "rke2", "rqlited", "raft-tui"];
/// Units with these words only work for the server that they are named after.
const HELPERS: [&str; 5] = ["backup", "snapshot", "defrag", "exporter", "template"];
/// What systemd and the kernel log when a process dies.
const DEATHS: [&str; 3] = ["Main process exited", "Failed with result", "Killed process"];
const KLOG: &str = "(klog)";
const NAME_MAX: usize = 64;
const PROGRAMS_MAX: usize = 2_000;

/// The programs of one file.
#[derive(Default)]
pub(super) struct Programs {
    names: Strings,
    section: String,
    with_raft: BTreeSet<Id>,
}

/// Returns `PROGRAM` from syslog's `HOST PROGRAM[PID]:`, or from the fields of journald.
fn tag<'a>(entry: &Entry<'a>) -> Option<&'a str> {
    if entry.has_prefix_words {
        for (index, word) in entry.prefix.split_ascii_whitespace().enumerate() {
            let Some(word) = word.strip_suffix(':') else { continue };
            let name = word.split('[').next().unwrap_or_default();
            // A first word without a process ID is a host or a file.
            if name.contains(char::is_lowercase) && (index > 0 || name != word || name == "kernel") {
                return Some(name);
            }
        }
    }
    let mut fields = entry.wrapper?.structure.as_ref()?.fields.clone();
    fields.find(|field| field.key == "SYSLOG_IDENTIFIER").map(|field| field.value)
}

fn is_klog(prefix: &str) -> bool {
    prefix.strip_suffix("] ").is_some_and(|rest| rest.ends_with(|c: char| c.is_ascii_digit()) && rest.contains(".go:"))
        && prefix.match_indices(['I', 'W', 'E', 'F']).any(|(at, _)| {
            let rest = prefix.split_at(at).1;
            rest.as_bytes().get(1).is_some_and(u8::is_ascii_digit) && leading_time(rest).is_some()
        })
}

impl Programs {
    /// Follows headings such as `==> etcd [0a1b] <==`. Those that `tail` prints name a file instead.
    pub(super) fn read_heading(&mut self, line: &str) {
        if let Some(title) = line.strip_suffix(" <==")
            && let Some((_, title)) = title.split_once("==> ")
        {
            let name = title.split(" [").next().unwrap_or_default();
            self.section.clear();
            if !name.contains(['.', '/']) {
                self.section.push_str(name);
            }
        }
    }

    /// Identifies the program that wrote a line, if the line shows one.
    pub(super) fn of(&mut self, entry: &Entry<'_>, is_raft_message: bool) -> Option<Id> {
        let name = tag(entry).unwrap_or(&self.section);
        if name.len() > NAME_MAX || self.names.len() > PROGRAMS_MAX {
            return None;
        }
        let program = if is_klog(entry.prefix) {
            self.names.intern(format!("{name} {KLOG}").trim_start())
        } else if name.is_empty() {
            return None;
        } else {
            self.names.intern(name)
        };
        if is_raft_message {
            self.with_raft.insert(program);
        }
        Some(program)
    }

    /// Returns the known products that logged Raft messages.
    pub(super) fn products(&self) -> Vec<&str> {
        self.with_raft
            .iter()
            .map(|id| self.names.get(*id))
            .filter(|name| ["vault", "nomad", "consul"].contains(name))
            .collect()
    }

    /// Takes the meaning from the groups of other programs, and finds the reports of the server's death.
    pub(super) fn mark(&self, groups: &mut [Group]) {
        let mut servers: Vec<&str> = self.with_raft.iter().map(|id| self.names.get(*id)).collect();
        if servers.is_empty() {
            servers.extend(SERVERS.into_iter().filter(|name| self.names.find(name).is_some()));
        }
        for group in groups {
            let Some(name) = group.place.program.map(|id| self.names.get(id)) else { continue };
            let counts = if matches!(name, "systemd" | "init.scope" | "kernel" | "dmesg") {
                if DEATHS.iter().any(|text| group.quote.contains(text)) {
                    group.topic = Topic::Death;
                }
                group.is_by_supervisor = true;
                names_one_of(&group.quote, if servers.is_empty() { &SERVERS } else { &servers })
            } else if servers.is_empty() {
                !name.ends_with(KLOG)
            } else {
                servers.contains(&name) || group.place.member.is_some()
            };
            if !counts {
                group.other_program = Some(name.trim_end_matches(KLOG).trim_end().to_owned());
                group.meaning = Meaning::Unknown;
                group.is_about_raft = false;
            }
        }
    }
}

/// Whether a line of systemd or the kernel is about a unit or a process whose name contains a server's.
fn names_one_of(text: &str, servers: &[&str]) -> bool {
    let names = text.split([' ', ':', ',']).filter(|word| word.contains(".service") || word.starts_with('('));
    names.filter(|name| !HELPERS.iter().any(|helper| name.contains(helper))).any(|name| {
        servers.iter().any(|server| name.contains(server.trim_end_matches(".service").trim_end_matches("-server")))
    })
}
