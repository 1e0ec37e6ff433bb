//! Tokens, with which a console proves its access level without sending the secret.
//!
//! A token file has one `ACCESS NAME HEX64` line per token, allows `#` comments, and must be
//! readable only by its owner. The console sends an HMAC-SHA256 of both nonces, its session ID and
//! the requested access level, keyed with the token. The nonces are new for each connection, which
//! prevents replay attacks. The node identifies the token by trying each one.
//!
//! Secrets never appear in `Debug` output, errors or logs. Proofs are compared in constant time.
//!
//! In this formula for the proof, the session has 16 bytes in little endian, and the access level
//! is 0, 1 or 2:
//!
//! ```text
//! HMAC-SHA256(token, "raft-tui control 1" ‖ console's nonce ‖ node's nonce ‖ session ‖ access)
//! ```

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use aws_lc_rs::hmac;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};

use super::protocol::NAME_BYTES_MAX;
use crate::model::operation::Access;
use crate::util::input;
pub use crate::util::random::bytes as random_bytes;
pub(crate) use crate::util::random::id as random_session;
use crate::util::secrets::{self, SecretFileError};
use crate::util::text::Untrusted;

/// A fixed prefix of the data that a console signs. It keeps the signature from being valid for any
/// other purpose.
const PURPOSE: &[u8] = b"raft-tui control 1";

/// The maximum number of tokens in a file.
pub const TOKENS_MAX: usize = 256;

/// A 32-byte secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Token([u8; 32]);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(secret)")
    }
}

impl Token {
    /// Generates a random token.
    ///
    /// # Panics
    /// Panics if the operating system cannot provide randomness.
    pub(crate) fn random() -> Self {
        Self(random_bytes())
    }

    /// Parses a token from 64 hexadecimal digits.
    #[must_use]
    pub fn from_hex(text: &str) -> Option<Self> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?;
        bytes.try_into().ok().map(Self)
    }

    /// Formats the token as in a token file. The result is secret and must not be logged.
    #[must_use]
    pub fn to_hex(&self) -> String {
        HEXLOWER.encode(&self.0)
    }
}

/// The data that a console signs to prove that it has a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub console_nonce: [u8; 32],
    pub node_nonce: [u8; 32],
    pub session: u128,
    /// The access level that the console requests.
    pub access: Access,
}

impl Claim {
    fn bytes(&self) -> Vec<u8> {
        let mut bytes = PURPOSE.to_vec();
        bytes.extend(self.console_nonce);
        bytes.extend(self.node_nonce);
        bytes.extend(self.session.to_le_bytes());
        bytes.push(match self.access {
            Access::Viewer => 0,
            Access::Operator => 1,
            Access::Chaos => 2,
        });
        bytes
    }
}

/// Computes the HMAC that a console sends to prove that it knows `token`.
#[must_use]
pub fn proof(token: &Token, claim: &Claim) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &token.0);
    hmac::sign(&key, &claim.bytes()).as_ref().to_vec()
}

/// One line of a token file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The highest access level that the token grants.
    pub access: Access,
    pub name: String,
    pub token: Token,
}

impl Holder {
    /// Formats this holder as a line of a token file. The result is secret and must not be logged.
    pub(crate) fn line(&self) -> String {
        format!("{} {} {}", self.access, self.name, self.token.to_hex())
    }
}

/// The contents of a token file, as used by a node or a console.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    holders: Vec<Holder>,
}

/// An error from reading or updating a token file.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file could not be read or written.
    #[error("reading the token file {}: {source}", secrets::shown_path(.path))]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The file is unsafe to use, for example because other users can read or modify it.
    #[error("the token file {path} {reason}")]
    Unsafe {
        path: PathBuf,
        /// A description of the problem and how to fix it.
        reason: &'static str,
    },
    /// A line of the file is malformed.
    #[error("{path}:{line}: {reason}; each line must be `ACCESS NAME HEX64`, as printed by `raft-tui token`")]
    Line {
        path: PathBuf,
        line: usize,
        /// A description of the problem that does not reveal any secret in the line.
        reason: String,
    },
    /// The file already has a token with this name. Names must be unique to identify their holders.
    #[error("the token file {path} already has a token for {name}: choose another name, or remove that line first")]
    DuplicateName { path: PathBuf, name: String },
    /// The file has no tokens, or too many.
    #[error("the token file {path} holds {count} tokens; it must hold 1 to {TOKENS_MAX}")]
    Count { path: PathBuf, count: usize },
}

impl Tokens {
    #[must_use]
    pub const fn new(holders: Vec<Holder>) -> Self {
        Self { holders }
    }

    /// Reads a token file. Fails if other users can read or write the file.
    pub fn read(path: &Path) -> Result<Self, TokenError> {
        let text = secrets::read(path).and_then(|decoded| Ok(decoded.into_valid()?));
        Self::parse(path, &text.map_err(|error| unusable(path, error))?)
    }

    /// Appends a token to a token file, creating the file if necessary. Fails if the name is taken
    /// or if [`Self::read`] would reject the file. A partial write is rolled back.
    pub(crate) fn append(path: &Path, holder: &Holder) -> Result<(), TokenError> {
        let io = |source| TokenError::Io { path: path.to_owned(), source };
        let file = open_to_append(path)?;
        // Lock the file, so that concurrent appends see each other's names.
        rustix::fs::flock(&file, rustix::fs::FlockOperation::LockExclusive).map_err(|error| io(error.into()))?;
        let bytes = input::read_rest(&file, input::CREDENTIALS, Vec::new()).map_err(io)?;
        let text = input::decode(&bytes).and_then(input::Decoded::into_valid).map_err(io)?;

        // The new line is UTF-8 and ends with LF, which would corrupt a file of another form.
        let has_lone_returns = text.trim_end().contains('\n') && !bytes.trim_ascii_end().contains(&b'\n');
        if has_lone_returns || str::from_utf8(&bytes).is_err() {
            return Err(io(io::Error::other("to add a token, save the file as UTF-8 with LF or CRLF line endings")));
        }

        let existing = match Self::parse(path, &text) {
            Ok(existing) => existing.holders,
            Err(TokenError::Count { count: 0, .. }) => Vec::new(),
            Err(error) => return Err(error),
        };
        let line = holder.line();
        if existing.iter().any(|other| other.name == holder.name) {
            return Err(TokenError::DuplicateName { path: path.to_owned(), name: holder.name.clone() });
        }
        if existing.len() >= TOKENS_MAX || bytes.len() + line.len() + 2 > input::CREDENTIALS.bytes as usize {
            return Err(TokenError::Count { path: path.to_owned(), count: existing.len() + 1 });
        }
        let separator = if text.is_empty() || bytes.ends_with(b"\n") { "" } else { "\n" };
        let written = (&file).write_all(format!("{separator}{line}\n").as_bytes()).and_then(|()| file.sync_all());
        written.map_err(|source| {
            // Undo the failed write, because a partial line would make the whole file invalid. If
            // this fails too, the write error at least tells the user which file to check.
            let _ = file.set_len(bytes.len() as u64);
            io(source)
        })
    }

    /// Parses the contents of a token file. `path` is only used in error messages.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, TokenError> {
        let mut holders = Vec::new();
        for (number, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let holder = parse_holder(line).map_err(|reason| TokenError::Line {
                path: path.to_owned(),
                line: number + 1,
                reason,
            })?;
            holders.push(holder);
        }
        if holders.is_empty() || holders.len() > TOKENS_MAX {
            return Err(TokenError::Count { path: path.to_owned(), count: holders.len() });
        }
        Ok(Self { holders })
    }

    /// Drops the tokens that no longer appear in the file at `path`. This lets revocation work even
    /// if other lines of the file are invalid. If the file cannot be read, all tokens are kept.
    #[must_use]
    pub(super) fn retain_present(mut self, path: &Path) -> Self {
        if path.is_file()
            && let Ok(decoded) = input::read(path, input::CREDENTIALS)
        {
            let found: Vec<_> = decoded.lossy.lines().filter_map(|line| parse_holder(line).ok()).collect();
            self.holders.retain(|holder| found.contains(holder));
        }
        self
    }

    #[must_use]
    pub fn holders(&self) -> &[Holder] {
        &self.holders
    }

    /// Returns whether `token` is one of these tokens, in constant time.
    pub(crate) fn contains(&self, token: &Token) -> bool {
        // Compare HMACs under a random key, so that timing reveals nothing about the secrets.
        let key = hmac::Key::new(hmac::HMAC_SHA256, &random_bytes::<32>());
        let tag = hmac::sign(&key, &token.0);
        self.holders
            .iter()
            .fold(false, |found, holder| hmac::verify(&key, &holder.token.0, tag.as_ref()).is_ok() | found)
    }

    /// Returns the least privileged token that grants `access`.
    #[must_use]
    pub fn for_access(&self, access: Access) -> Option<&Holder> {
        self.holders.iter().filter(|holder| holder.access >= access).min_by_key(|holder| holder.access)
    }

    /// Finds the token that produced `hmac` for `claim`, and returns its holder. Returns `None` if
    /// there is no such token, or if it does not grant the claimed access.
    pub(crate) fn check(&self, claim: &Claim, hmac: &[u8]) -> Option<&Holder> {
        let bytes = claim.bytes();
        let mut found = None;
        // Always try every token, so that timing does not reveal which one matched.
        for holder in &self.holders {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &holder.token.0);
            let proved = hmac::verify(&key, &bytes, hmac).is_ok();
            if proved && holder.access >= claim.access {
                found = Some(holder);
            }
        }
        found
    }
}

fn unusable(path: &Path, error: SecretFileError) -> TokenError {
    match error {
        SecretFileError::Io(source) => TokenError::Io { path: path.to_owned(), source },
        SecretFileError::Insecure(reason) => TokenError::Unsafe { path: path.to_owned(), reason },
    }
}

fn open_private(path: &Path, options: &mut OpenOptions) -> Result<File, TokenError> {
    secrets::open(path, options).map_err(|error| unusable(path, error))
}

/// Opens a token file for appending, creating it if necessary. Never writes through a dangling
/// symbolic link.
fn open_to_append(path: &Path) -> Result<File, TokenError> {
    let mut options = OpenOptions::new();
    options.read(true).append(true);
    let has_kind = |error: &TokenError, kind| matches!(error, TokenError::Io { source, .. } if source.kind() == kind);
    match open_private(path, &mut options) {
        Err(error) if has_kind(&error, io::ErrorKind::NotFound) => {}
        opened => return opened,
    }
    match open_private(path, options.clone().create_new(true).mode(0o600)) {
        // Another process has just created the file.
        Err(error) if has_kind(&error, io::ErrorKind::AlreadyExists) => {}
        made => return made,
    }
    open_private(path, &mut options).map_err(|error| {
        if has_kind(&error, io::ErrorKind::NotFound) {
            TokenError::Unsafe {
                path: path.to_owned(),
                reason: "is a dangling symbolic link: remove it, or create its target",
            }
        } else {
            error
        }
    })
}

/// Returns whether `name` is a valid console name.
pub(crate) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed_in_name)
}

/// Spells a person's name as nodes accept it: `Ann Lee` becomes `Ann_Lee`.
#[cfg(feature = "console")]
pub(crate) fn to_valid_name(name: &str) -> String {
    name.replace(|c| !is_allowed_in_name(c), "_")
}

fn is_allowed_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

/// Parses one line of a token file. Errors avoid quoting the line, because a misplaced secret may
/// be in any field.
fn parse_holder(line: &str) -> Result<Holder, String> {
    let mut fields = line.split_whitespace();
    let (Some(access), Some(name), Some(token), None) = (fields.next(), fields.next(), fields.next(), fields.next())
    else {
        return Err("three words are expected".into());
    };
    let access = match access {
        "viewer" => Access::Viewer,
        "operator" => Access::Operator,
        "chaos" => Access::Chaos,
        other if other.len() < 20 => {
            return Err(format!(
                "`{}` is not an access level: use viewer, operator or chaos",
                Untrusted::from(other).display()
            ));
        }
        _ => return Err("the first word is not an access level: use viewer, operator or chaos".into()),
    };
    if !is_valid_name(name) {
        return Err("the second word is not a valid name: use up to 64 letters, digits, `.`, `_` or `-`".into());
    }
    let token = Token::from_hex(token).ok_or("the third word is not 64 hexadecimal digits")?;
    Ok(Holder { access, name: name.to_owned(), token })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_read_from_64_digits_in_either_case_and_written_in_lowercase() {
        let token = Token::from_hex(&"0aFf".repeat(16)).unwrap();
        assert_eq!(token.0[..], [0x0a, 0xff].repeat(16));
        assert_eq!(token.to_hex(), "0aff".repeat(16));
        for text in ["a".repeat(62), "a".repeat(63), "a".repeat(66), "g".repeat(64), "é".repeat(32)] {
            assert_eq!(Token::from_hex(&text), None, "{text}");
        }
    }
}
