//! `raft-tui token` generates an access token.
//!
//! The token goes only to standard output, or to a file that only its owner can read.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;

use crate::cli::Exit;
use crate::cli::connect::contexts::AccessArg;
use crate::server::control::tokens::{Holder, Token, Tokens, is_valid_name};

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui token chaos ann --file cluster.token
  (umask 077; raft-tui token viewer probe > probe.token)

Give the file to nodes with --token-file. A console needs only its own line.";

#[derive(Clone, Debug, Args)]
pub struct TokenArguments {
    /// Access level to grant
    #[arg(value_enum, value_name = "ACCESS")]
    pub access: AccessArg,

    /// Owner's name, shown to other users and in audit logs
    #[arg(value_name = "NAME", value_parser = name)]
    pub name: String,

    /// Append the token to this file instead of printing it. New files get mode 0600; files readable by others are
    /// rejected
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

fn name(text: &str) -> Result<String, String> {
    let text = text.trim();
    if is_valid_name(text) {
        Ok(text.to_owned())
    } else {
        Err("must be 1 to 64 letters, digits, `.`, `_` or `-`".into())
    }
}

pub(crate) fn run(arguments: &TokenArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let holder = Holder { access: arguments.access.into(), name: arguments.name.clone(), token: Token::random() };
    match arguments.file.as_ref().filter(|file| !crate::util::output::is_stdout(file)) {
        None => writeln!(out, "{}", holder.line())?,
        Some(file) => {
            Tokens::append(file, &holder)?;
            writeln!(out, "added {} {} to {}", holder.access, holder.name, file.display())?;
        }
    }
    Ok(Exit::Success)
}
