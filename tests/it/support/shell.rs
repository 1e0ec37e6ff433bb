//! Runs shell commands as a user would: in an empty home directory, with the real binary on the
//! PATH.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::command::{CommandOutput, clean_command, finish};
use super::nodes::PROGRAM;

pub struct Shell(TempDir);

impl Shell {
    pub fn new() -> Self {
        Self(tempfile::tempdir().expect("the temp dir should be created"))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("the path should have a parent"))
            .expect("the directory should be created");
        std::fs::write(path, content).expect("the file should be writable");
    }

    pub fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}")))
            .into_owned()
    }

    pub fn command(&self, script: &str) -> Command {
        let programs = Path::new(PROGRAM).parent().expect("the path should have a parent").display();
        let mut command = clean_command("bash");
        command.args(["-o", "pipefail", "-ec", script]).current_dir(self.0.path()).stdin(Stdio::null()).env_clear();
        command
            .env("HOME", self.0.path())
            .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap_or_default()));
        command
    }

    pub fn run(&self, script: &str) -> CommandOutput {
        finish(&mut self.command(script))
    }

    /// Runs a script that must exit with `code` and print all `parts`.
    #[track_caller]
    pub fn expect(&self, script: &str, code: i32, parts: &[&str]) -> CommandOutput {
        let output = self.run(script);
        assert!(
            output.code == code && output.contains_all(parts),
            "`{script}`: expected {code} {parts:?}, got {} {:.900}",
            output.code,
            output.text
        );
        output
    }

    /// Runs a script that must succeed, and returns its standard output.
    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        self.expect(script, 0, &[]).stdout
    }
}
