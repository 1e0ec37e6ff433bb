//! A small file system that a test can fill.

use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use super::command::clean_command;

/// A file system in memory, mounted in the namespace of a child process that ends with its input.
pub struct Volume {
    holder: Child,
    pub path: PathBuf,
}

impl Volume {
    pub fn new(options: &str) -> Self {
        let script = format!("mount -t tmpfs -o {options},mode=700 none /mnt && echo mounted && exec cat");
        let mut command = clean_command("unshare");
        command.args(["-rm", "sh", "-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = command.spawn().expect("unshare should start");
        let line = BufReader::new(holder.stdout.take().expect("it is piped")).lines().next();
        assert!(line.is_some(), "the volume should be mounted");
        Self { path: format!("/proc/{}/root/mnt", holder.id()).into(), holder }
    }

    /// Creates a file that takes all of the free space but `left` bytes.
    ///
    /// This process must not open the file. A child that another test starts would inherit it until
    /// its `exec`, and removing the file would free no space in that time.
    pub fn fill_with(&self, name: &str, left: u64) -> io::Result<()> {
        let space = rustix::fs::statvfs(&self.path)?;
        let length = space.f_bavail * space.f_frsize - left;
        let mut command = clean_command("fallocate");
        let status = command.args(["--length", &length.to_string()]).arg(self.path.join(name)).status()?;
        assert!(status.success(), "fallocate should create {name}");
        Ok(())
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = self.holder.wait();
    }
}
