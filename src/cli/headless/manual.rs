//! `raft-tui completions` and `raft-tui man`: generated from the definition of the command line.
//!
//! Kept true: nothing is written by hand, so it always matches the program.
//! Not here: the arguments themselves.

use std::io::Write;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use clap_complete::Shell;

use super::super::{Exit, definition};

/// Shown at the end of the help.
pub const COMPLETIONS_EXAMPLE: &str = "Example:
  raft-tui completions bash > /etc/bash_completion.d/raft-tui";

/// Shown at the end of the help.
pub const MAN_EXAMPLE: &str = "Examples:
  raft-tui man --out ~/.local/share/man/man1
  raft-tui man | man -l -";

/// The shell.
#[derive(Clone, Copy, Debug, Args)]
pub struct CompletionsArguments {
    /// The shell to print completions for
    #[arg(value_enum)]
    pub shell: Shell,
}

/// Where to write the pages.
#[derive(Clone, Debug, Args)]
pub struct ManArguments {
    /// Write one page per subcommand to this directory [default: print only the main page]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

/// Writes completions.
pub fn completions(arguments: &CompletionsArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    // The generator panics if a write fails, so it writes to memory.
    let mut text = Vec::new();
    clap_complete::generate(arguments.shell, &mut definition(), "raft-tui", &mut text);
    out.write_all(&text)?;
    Ok(Exit::Fine)
}

/// Writes manual pages.
pub fn man(arguments: &ManArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let command = definition();
    match &arguments.out {
        None => {
            let mut text = Vec::new();
            clap_mangen::Man::new(command).render(&mut text)?;
            out.write_all(&text)?;
        }
        Some(folder) => {
            std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
            clap_mangen::generate_to(command, folder)
                .with_context(|| format!("writing pages to {}", folder.display()))?;
        }
    }
    Ok(Exit::Fine)
}
