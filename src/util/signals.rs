//! Signals that ask the program to end.
//!
//! Kept true: a hang-up that was ignored when the program started stays ignored, as `nohup` means it. Others are heard all the
//! same: shells let programs in the background ignore SIGINT, and whoever sends it to one means it.
//! Not here: what the end of a program does.

use std::future::poll_fn;
use std::io;
use std::process::{Command, Stdio};
use std::task::Poll;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

/// What ends every program.
pub const ENDING: &[(SignalKind, &str)] = &[
    (SignalKind::interrupt(), "SIGINT"),
    (SignalKind::terminate(), "SIGTERM"),
    (SignalKind::hangup(), "SIGHUP"),
    (SignalKind::quit(), "SIGQUIT"),
];

/// What ends a program that runs on without a terminal: a closed one is no reason to.
pub const ENDING_SERVICE: &[(SignalKind, &str)] =
    &[(SignalKind::interrupt(), "SIGINT"), (SignalKind::terminate(), "SIGTERM"), (SignalKind::quit(), "SIGQUIT")];

/// What would end a program without a word: one that has changed its terminal must give it back first.
pub const ENDING_WINDOW: &[(SignalKind, &str)] = &[
    (SignalKind::interrupt(), "SIGINT"),
    (SignalKind::terminate(), "SIGTERM"),
    (SignalKind::hangup(), "SIGHUP"),
    (SignalKind::quit(), "SIGQUIT"),
    (SignalKind::alarm(), "SIGALRM"),
    (SignalKind::user_defined1(), "SIGUSR1"),
    (SignalKind::user_defined2(), "SIGUSR2"),
    (kind(Signal::ABORT), "SIGABRT"),
    (kind(Signal::TRAP), "SIGTRAP"),
    (kind(Signal::SYS), "SIGSYS"),
    (kind(Signal::XCPU), "SIGXCPU"),
    (kind(Signal::VTALARM), "SIGVTALRM"),
    (kind(Signal::PROF), "SIGPROF"),
    (kind(Signal::IO), "SIGIO"),
    #[cfg(target_os = "linux")]
    (kind(Signal::POWER), "SIGPWR"),
    #[cfg(target_os = "linux")]
    (kind(Signal::STKFLT), "SIGSTKFLT"),
];

const fn kind(signal: Signal) -> SignalKind {
    SignalKind::from_raw(signal.as_raw())
}

/// Listens to some signals from now on.
#[derive(Debug)]
pub struct Signals(Vec<(unix::Signal, &'static str)>);

impl Signals {
    /// Must be called within a tokio runtime.
    pub fn listen(kinds: &[(SignalKind, &'static str)]) -> io::Result<Self> {
        let heard = kinds.iter().filter(|(kind, _)| *kind != SignalKind::hangup() || !ignores_hangup());
        let heard = heard.map(|(kind, name)| Ok((signal(*kind)?, *name)));
        heard.collect::<io::Result<_>>().map(Self)
    }

    /// The name of the next one.
    pub async fn next(&mut self) -> &'static str {
        poll_fn(|context| {
            let came = |(signal, name): &mut (unix::Signal, &'static str)| match signal.poll_recv(context) {
                Poll::Ready(Some(())) => Some(*name),
                Poll::Ready(None) | Poll::Pending => None,
            };
            self.0.iter_mut().find_map(came).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Whether this process ignores SIGHUP.
pub fn ignores_hangup() -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // macOS has no `/proc`. A child inherits ignored signals, so this one survives only if SIGHUP is ignored.
        let mut probe = Command::new("/bin/sh");
        probe.args(["-c", "kill -HUP $$"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        return probe.status().is_ok_and(|status| status.success());
    };
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    // Signal 1 has the lowest bit.
    mask >> (Signal::HUP.as_raw() - 1) & 1 == 1
}
