//! Listens for signals that ask the program to terminate.
//!
//! If SIGHUP was ignored at startup, as under `nohup`, it stays ignored. Other signals are handled
//! even if they were ignored at startup. For example, shells start background jobs with SIGINT
//! ignored, but a user who sends SIGINT to such a job still wants it to stop.

use std::future::poll_fn;
use std::io;
use std::process::{Command, Stdio};
use std::task::Poll;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

/// The signals that terminate an ordinary command.
pub(crate) const TERMINATION_SIGNALS: &[(SignalKind, &str)] = &[
    (SignalKind::interrupt(), "SIGINT"),
    (SignalKind::terminate(), "SIGTERM"),
    (SignalKind::hangup(), "SIGHUP"),
    (SignalKind::quit(), "SIGQUIT"),
];

/// The signals that terminate a service. SIGHUP is excluded, so that the service keeps running when
/// its terminal closes.
pub(crate) const SERVICE_TERMINATION_SIGNALS: &[(SignalKind, &str)] =
    &[(SignalKind::interrupt(), "SIGINT"), (SignalKind::terminate(), "SIGTERM"), (SignalKind::quit(), "SIGQUIT")];

/// The termination signals that a full-screen program catches, so that it can restore the terminal
/// before exiting.
pub(crate) const TUI_TERMINATION_SIGNALS: &[(SignalKind, &str)] = &[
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

/// A listener for a set of signals.
#[derive(Debug)]
pub(crate) struct Signals(Vec<(unix::Signal, &'static str)>);

impl Signals {
    /// Starts listening for the given signals. Must be called within a Tokio runtime.
    pub(crate) fn listen(kinds: &[(SignalKind, &'static str)]) -> io::Result<Self> {
        let listeners = kinds.iter().filter(|(kind, _)| *kind != SignalKind::hangup() || !ignores_hangup());
        let listeners = listeners.map(|(kind, name)| Ok((signal(*kind)?, *name)));
        listeners.collect::<io::Result<_>>().map(Self)
    }

    /// Waits for the next signal and returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        poll_fn(|context| {
            let poll_signal = |(signal, name): &mut (unix::Signal, &'static str)| match signal.poll_recv(context) {
                Poll::Ready(Some(())) => Some(*name),
                Poll::Ready(None) | Poll::Pending => None,
            };
            self.0.iter_mut().find_map(poll_signal).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Returns whether this process ignores SIGHUP.
pub fn ignores_hangup() -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // macOS has no `/proc`, so test with a child shell that sends itself SIGHUP. The child
        // inherits ignored signals, so it survives only if this process ignores SIGHUP.
        let mut probe = Command::new("/bin/sh");
        probe.args(["-c", "kill -HUP $$"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        return probe.status().is_ok_and(|status| status.success());
    };
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    // Bit 0 of the mask corresponds to signal 1.
    mask >> (Signal::HUP.as_raw() - 1) & 1 == 1
}
