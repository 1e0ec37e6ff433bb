//! Tokens: how a console proves what it may, without ever sending the secret.
//!
//! A token file has a line a token, `ACCESS NAME HEX64`, and `#` comments; it is its owner's alone to read. The console
//! sends HMAC-SHA256 under the token over both nonces, its session and the access it asks for. Nonces are new with each
//! connection, so what was overheard once opens nothing later; which token it was, the node finds by trying.
//!
//! Kept true: a secret is in no `Debug`, no error and no log; proofs are compared in constant time.
//! Not here: what access allows (`policy.rs`), encryption (`transport/tls.rs`).

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use ring::hmac;

use super::protocol::NAME_BYTES_MAX;
use crate::model::operation::Access;
use crate::util::input;
pub use crate::util::random::{bytes as random_bytes, id as random_session};
use crate::util::secrets::{self, Unusable};
use crate::util::text::{Untrusted, without_bom};

/// What every proof is over, before the rest.
const PURPOSE: &[u8] = b"raft-tui control 1";

/// The maximum number of tokens in a file.
pub const TOKENS_MAX: usize = 256;

/// A secret of 32 bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Token([u8; 32]);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(secret)")
    }
}

impl Token {
    /// A new one.
    ///
    /// # Panics
    /// When the system has no randomness: then nothing is secret.
    #[must_use]
    pub fn random() -> Self {
        Self(random_bytes())
    }

    /// From 64 hexadecimal digits.
    #[must_use]
    pub fn from_hex(text: &str) -> Option<Self> {
        let digits = text.as_bytes();
        let mut bytes = [0; 32];
        if digits.len() != 64 {
            return None;
        }
        for (byte, pair) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
            let digit = |digit: u8| char::from(digit).to_digit(16);
            *byte = u8::try_from(digit(pair[0])? * 16 + digit(pair[1])?).ok()?;
        }
        Some(Self(bytes))
    }

    /// As it stands in a token file. Whoever calls this holds a secret in his hands.
    #[must_use]
    pub fn to_hex(&self) -> String {
        let digit = |half: u8| char::from_digit(half.into(), 16).unwrap_or('0');
        self.0.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
    }
}

/// All that a proof is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub console_nonce: [u8; 32],
    pub node_nonce: [u8; 32],
    pub session: u128,
    /// What it asks for.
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

/// What a console sends to prove that it knows `token`.
#[must_use]
pub fn proof(token: &Token, claim: &Claim) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &token.0);
    hmac::sign(&key, &claim.bytes()).as_ref().to_vec()
}

/// One line of a token file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The most that it allows.
    pub access: Access,
    pub name: String,
    pub token: Token,
}

impl Holder {
    /// As it stands in a token file. Whoever calls this holds a secret in his hands.
    #[must_use]
    pub fn line(&self) -> String {
        format!("{} {} {}", self.access, self.name, self.token.to_hex())
    }
}

/// The tokens that a node knows, or the one that a console has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    holders: Vec<Holder>,
}

/// Why a token file is of no use.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// It cannot be read.
    #[error("reading the token file {path}: {source}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Others could have read or changed it.
    #[error("the token file {path} {why}")]
    Open {
        path: PathBuf,
        /// What is wrong with it, and what helps.
        why: &'static str,
    },
    /// A line is no token.
    #[error("{path}:{line}: {why}; each line must be `ACCESS NAME HEX64`, as printed by `raft-tui token`")]
    Line {
        path: PathBuf,
        line: usize,
        /// What is wrong, without the line's words.
        why: String,
    },
    /// There is no telling two holders of one name apart.
    #[error("the token file {path} already has a token for {name}: choose another name, or remove that line first")]
    Taken { path: PathBuf, name: String },
    /// It holds none, or far too many.
    #[error("the token file {path} holds {count} tokens; it must hold 1 to {TOKENS_MAX}")]
    Count { path: PathBuf, count: usize },
}

impl Tokens {
    #[must_use]
    pub const fn new(holders: Vec<Holder>) -> Self {
        Self { holders }
    }

    /// Reads a token file; refuses one that others can read or write.
    pub fn read(path: &Path) -> Result<Self, TokenError> {
        let text = secrets::read(path).and_then(|bytes| Ok(input::into_text(bytes)?));
        Self::parse(path, &text.map_err(|error| unusable(path, error))?)
    }

    /// Puts one more into a token file, which is made if it is not there; refuses what [`Self::read`] refuses, and a name
    /// that is there already. What could not be written whole is taken back.
    pub fn append(path: &Path, holder: &Holder) -> Result<(), TokenError> {
        let io = |source| TokenError::Io { path: path.to_owned(), source };
        let file = open_to_append(path)?;
        // Two that append at once must see each other's names.
        rustix::fs::flock(&file, rustix::fs::FlockOperation::LockExclusive).map_err(|error| io(error.into()))?;
        // The text is not converted: a UTF-8 line would corrupt a file in another encoding.
        let text = input::read_rest(&file, input::CREDENTIALS, Vec::new()).and_then(input::into_text).map_err(io)?;
        let there = match Self::parse(path, &text) {
            Ok(there) => there.holders,
            Err(TokenError::Count { count: 0, .. }) => Vec::new(),
            Err(error) => return Err(error),
        };
        let line = holder.line();
        if there.iter().any(|one| one.name == holder.name) {
            return Err(TokenError::Taken { path: path.to_owned(), name: holder.name.clone() });
        }
        if there.len() >= TOKENS_MAX || text.len() + line.len() + 2 > input::CREDENTIALS.bytes as usize {
            return Err(TokenError::Count { path: path.to_owned(), count: there.len() + 1 });
        }
        let before = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let written = (&file).write_all(format!("{before}{line}\n").as_bytes()).and_then(|()| file.sync_all());
        written.map_err(|source| {
            // Half a line would make the whole file useless; if even this fails, the error tells of the file.
            let _ = file.set_len(text.len() as u64);
            io(source)
        })
    }

    /// Reads what stands in a token file; `path` is for the words of an error.
    pub fn parse(path: &Path, text: &str) -> Result<Self, TokenError> {
        let mut holders = Vec::new();
        for (number, line) in without_bom(text).lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let holder =
                holder(line).map_err(|why| TokenError::Line { path: path.to_owned(), line: number + 1, why })?;
            holders.push(holder);
        }
        if holders.is_empty() || holders.len() > TOKENS_MAX {
            return Err(TokenError::Count { path: path.to_owned(), count: holders.len() });
        }
        Ok(Self { holders })
    }

    /// Those of these tokens whose lines are still in a file that is otherwise unusable; all of them if it cannot be read.
    #[must_use]
    pub(super) fn still_in(mut self, path: &Path) -> Self {
        if path.is_file()
            && let Ok(bytes) = input::read(path, input::CREDENTIALS)
        {
            let text = String::from_utf8_lossy(&bytes);
            let found: Vec<_> = without_bom(&text).lines().filter_map(|line| holder(line).ok()).collect();
            self.holders.retain(|holder| found.contains(holder));
        }
        self
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    #[must_use]
    pub fn holders(&self) -> &[Holder] {
        &self.holders
    }

    /// Whether this is one of them.
    #[must_use]
    pub fn has(&self, token: &Token) -> bool {
        // Two hashes under a key that nobody knows are compared: how long that takes tells nothing of the secrets.
        let key = hmac::Key::new(hmac::HMAC_SHA256, &random_bytes::<32>());
        let shown = hmac::sign(&key, &token.0);
        self.holders
            .iter()
            .fold(false, |found, holder| hmac::verify(&key, &holder.token.0, shown.as_ref()).is_ok() | found)
    }

    /// The token for a console that wants this access: the least that allows it.
    #[must_use]
    pub fn for_access(&self, access: Access) -> Option<&Holder> {
        self.holders.iter().filter(|holder| holder.access >= access).min_by_key(|holder| holder.access)
    }

    /// Whose token proves this claim, if one does that allows so much.
    #[must_use]
    pub fn check(&self, claim: &Claim, hmac: &[u8]) -> Option<&Holder> {
        let bytes = claim.bytes();
        let mut found = None;
        // All are tried, whichever it is: how long it takes tells nothing.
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

fn unusable(path: &Path, error: Unusable) -> TokenError {
    match error {
        Unusable::Io(source) => TokenError::Io { path: path.to_owned(), source },
        Unusable::Open(why) => TokenError::Open { path: path.to_owned(), why },
    }
}

fn open_private(path: &Path, options: &mut OpenOptions) -> Result<File, TokenError> {
    secrets::open(path, options).map_err(|error| unusable(path, error))
}

/// Makes it if it is not there; a link that leads nowhere is not written through.
fn open_to_append(path: &Path) -> Result<File, TokenError> {
    let mut options = OpenOptions::new();
    options.read(true).append(true);
    let is = |error: &TokenError, kind| matches!(error, TokenError::Io { source, .. } if source.kind() == kind);
    match open_private(path, &mut options) {
        Err(error) if is(&error, io::ErrorKind::NotFound) => {}
        opened => return opened,
    }
    match open_private(path, options.clone().create_new(true).mode(0o600)) {
        // Somebody else has just made it.
        Err(error) if is(&error, io::ErrorKind::AlreadyExists) => {}
        made => return made,
    }
    open_private(path, &mut options).map_err(|error| {
        if is(&error, io::ErrorKind::NotFound) {
            TokenError::Open {
                path: path.to_owned(),
                why: "is a dangling symbolic link: remove it, or create its target",
            }
        } else {
            error
        }
    })
}

/// Whether this can be a console's name.
#[must_use]
pub fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// The error says nothing of what stands in the line: a secret may be where the name should be.
fn holder(line: &str) -> Result<Holder, String> {
    let mut words = line.split_whitespace();
    let (Some(access), Some(name), Some(token), None) = (words.next(), words.next(), words.next(), words.next()) else {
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
    if !is_name(name) {
        return Err("the second word is not a valid name: use up to 64 letters, digits, `.`, `_` or `-`".into());
    }
    let token = Token::from_hex(token).ok_or("the third word is not 64 hexadecimal digits")?;
    Ok(Holder { access, name: name.to_owned(), token })
}
