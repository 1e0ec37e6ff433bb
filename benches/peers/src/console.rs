//! Runs `raft-tui attach` on a 120x40 pseudo-terminal, to measure its overhead on a cluster.
//!
//! The output is drained so that the console never blocks. The process is killed on drop.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use portable_pty::{Child, CommandBuilder, PtySize, native_pty_system};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::recovery::TIMEOUT;
use crate::server::{UserAndSystem, cpu_us};

pub(crate) struct Console(Box<dyn Child + Send + Sync>);

impl Console {
    /// Starts a console with `home` as its home directory, and waits until it shows a leader.
    pub(crate) async fn attach(program: &Path, address: &str, home: &Path) -> anyhow::Result<Self> {
        let terminal = native_pty_system().openpty(PtySize { rows: 40, cols: 120, ..PtySize::default() })?;
        let mut command = CommandBuilder::new(program);
        command.args(["attach", address]);
        command.env_clear();
        command.env("HOME", home);
        command.env("TERM", "xterm-256color");
        command.env("LANG", "C.UTF-8");
        let console = Self(terminal.slave.spawn_command(command)?);
        let mut screen = terminal.master.try_clone_reader()?;
        drop(terminal);
        let (tell, shown) = oneshot::channel();
        std::thread::spawn(move || {
            let mut drawn = Vec::new();
            let mut buffer = [0; 4_096];
            while !String::from_utf8_lossy(&drawn).contains("LEADER") {
                let Ok(count @ 1..) = screen.read(&mut buffer) else { return };
                drawn.extend_from_slice(&buffer[..count]);
            }
            let _ = tell.send(());
            // The copy fails when the console exits.
            let _ = std::io::copy(&mut screen, &mut std::io::sink());
        });
        timeout(TIMEOUT, shown).await.context("the console shows no leader")?.context("the console exited")?;
        Ok(console)
    }

    pub(crate) fn cpu_us(&self) -> f64 {
        let stat = self.0.process_id().and_then(|id| std::fs::read_to_string(format!("/proc/{id}/stat")).ok());
        cpu_us(&stat.unwrap_or_default(), UserAndSystem::Own)
    }

    /// Fails if the console has exited unexpectedly.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        ensure!(self.0.try_wait()?.is_none(), "the console exited");
        Ok(())
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        if self.check().is_ok() {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }
}
