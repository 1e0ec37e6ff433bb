//! Finds the child process that opened a loopback connection, from Linux's `/proc`.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};

/// The number of attempts to find a socket in `/proc/net/tcp`. Reads are not atomic, so they can
/// miss a socket while others open and close.
const PASSES: usize = 3;

/// Returns the process that owns the connection from `from_port` to `to_port`.
pub(super) fn owner(processes: impl IntoIterator<Item = u32>, from_port: u16, to_port: u16) -> Option<u32> {
    let socket = format!("socket:[{}]", (0..PASSES).find_map(|_| inode(from_port, to_port))?);
    processes.into_iter().find(|process| {
        let mut descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        descriptors
            .any(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|target| target.as_os_str() == &*socket))
    })
}

fn inode(from_port: u16, to_port: u16) -> Option<u64> {
    let from = format!(":{from_port:04X}");
    let to = format!(":{to_port:04X}");
    BufReader::new(File::open("/proc/net/tcp").ok()?).lines().map_while(Result::ok).find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let is_match = fields.next()?.ends_with(&from) && fields.next()?.ends_with(&to);
        is_match.then(|| fields.nth(6)?.parse().ok()).flatten().filter(|inode| *inode != 0)
    })
}
